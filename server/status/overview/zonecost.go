package overview

import (
	"fmt"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// ZoneCost returns what the automatic level costs in the zones of a store, or "" if it costs little. s must have its
// drives. It fails while the size of a drive is unknown.
func ZoneCost(t *topology.Topology, s *status.Status, spaces placement.Spaces) (string, error) {
	h, err := hardwareOf(t, s, spaces)
	if err != nil {
		return "", err
	}
	return h.zoneCost(), nil
}

// zoneCost compares the automatic level with the level zone, which also survives a zone. Lower levels are no
// alternative for an operator who has chosen zones.
func (h *hardware) zoneCost() string {
	if len(h.topology.Zones()) < 2 || h.topology.Protection.Of(storage.Standard).Mode != topology.LevelAuto {
		return ""
	}
	auto := h.withLevel("", topology.Level{Mode: topology.LevelAuto})
	zone := h.withLevel("", topology.Level{Mode: topology.LevelZone})
	if h.obstacle(zone, storage.Standard) != nil || h.shardsSurvive(auto, storage.Standard).Zone < 1 {
		return ""
	}
	withAuto, withZone := h.usableBytes(auto), h.usableBytes(zone)
	if float64(withZone) <= hintGainMin*float64(withAuto) {
		return ""
	}
	return fmt.Sprintf("The level auto has enough shards for the loss of a zone and one more drive, which leaves %s usable. "+
		"The level zone has enough for the loss of a zone, and leaves %s.", status.Bytes(withAuto), status.Bytes(withZone))
}
