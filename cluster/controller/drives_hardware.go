package controller

import (
	"context"
	"log/slog"
	"maps"

	"cairn/cluster/meta/sysstate"
	"cairn/cluster/upgrade"
	"cairn/storage"
	"cairn/storage/topology"
)

// hardwareReporter records the machine of this node, and the disks of its drives and its data directory.
type hardwareReporter struct {
	*env
	view   *clusterView
	drives *localDrives

	node     topology.Hardware // without Disks; guarded by mu
	recorded bool              // by this process; only recordLoop uses it
}

// detectNodeHardware runs once, when the data directory exists: later, nothing may wait for its disk.
func (hr *hardwareReporter) detectNodeHardware() {
	h := topology.Hardware{Machine: hr.cfg.Machine}
	if hr.cfg.Cluster != nil {
		h.Boot = hr.cfg.Boot
	}
	if hr.cfg.DisksOf != nil {
		h.DataDir = hr.cfg.DisksOf(hr.cfg.DataDir)
	}
	hr.mu.Lock()
	defer hr.mu.Unlock()
	hr.node = h
}

// localHardware returns the hardware of this node, and the disks of its open drives.
func (hr *hardwareReporter) localHardware() (topology.Hardware, map[storage.DriveID]topology.Disks) {
	hr.mu.Lock()
	defer hr.mu.Unlock()
	open := map[storage.DriveID]topology.Disks{}
	for _, s := range hr.drives.slots {
		if s.drv != nil {
			open[s.id] = s.disks
		}
	}
	return hr.node, open
}

// WithHardware returns a copy of t whose drives also have the hardware that this node knows, but that is not recorded.
// That is its own, and the disks that other nodes report with their space.
func (hr *hardwareReporter) WithHardware(t *topology.Topology) *topology.Topology {
	node, open := hr.localHardware()
	next, spaces := *t, hr.view.Spaces()
	next.Drives = maps.Clone(t.Drives)
	for id, d := range next.Drives {
		if d.Hardware != (topology.Hardware{}) {
			continue
		}
		if d.Node == hr.cfg.Node {
			d.Hardware = node
		}
		if d.Hardware.Disks = open[id]; d.Hardware.Disks == "" && spaces != nil {
			d.Hardware.Disks = topology.Disks((*spaces)[id].Disk)
		}
		next.Drives[id] = d
	}
	return &next
}

// recordHardware records the hardware of this node if it has changed. It returns false if that remains to be done.
func (hr *hardwareReporter) recordHardware(ctx context.Context) bool {
	t := hr.view.Topology()
	if upgrade.Pending(t) {
		return true // the system group would refuse; the conversion causes another round
	}
	if hr.cfg.StandsInFor != "" { // markLostWithDataDir needs the disks of the real data directory
		return true
	}
	node, open := hr.localHardware()
	changed := false
	for id, disks := range open {
		want := node
		want.Disks = disks
		d := t.Drives[id]
		changed = changed || (d.Node == hr.cfg.Node && d.State != topology.DriveRemoved && d.Hardware != want)
	}
	if changed {
		if _, err := hr.view.propose(ctx, sysstate.HardwareOp(hr.cfg.Node, node, open, !hr.recorded)); err != nil {
			if ctx.Err() == nil {
				hr.logOnce("hardware", slog.LevelWarn, "cannot record the machine and the disks of this node yet: "+err.Error())
			}
			return false
		}
		hr.drives.refresh(ctx)
	}
	hr.recorded = hr.recorded || len(open) > 0
	return true
}
