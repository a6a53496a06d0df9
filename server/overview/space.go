package overview

import (
	"slices"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
)

// Space returns the room for further objects, or nil if a drive has not reported its space. shardsFull reports whether
// the write path finds no placement group with space.
func Space(t *cluster.Topology, spaces placement.Spaces, drives []status.Drive, shardsFull bool) *status.Space {
	if ranges, _ := FullRanges(t, spaces); shardsFull || ranges > 0 {
		return &status.Space{Full: true}
	}
	homes := plan.Homes(t)
	if _, known := spaces.Sizes(homes); !known {
		return nil
	}
	free := freeBytes(homes, spaces, drives)
	return &status.Space{UsableBytes: placement.UsableBytes(placement.Capacity(t.Protection, storage.Standard, homes, free))}
}

// freeBytes returns the space for clients on some drives. Drives on one file system share it evenly.
func freeBytes(homes []cluster.Drive, spaces placement.Spaces, drives []status.Drive) map[storage.DriveID]int64 {
	disks, sharing := map[string]string{}, map[string]int64{}
	for i := range drives {
		if disk := diskOf(&drives[i]); disk != "" && drives[i].Label != cluster.MetaLabel {
			disks[drives[i].ID] = disk
			sharing[disk]++
		}
	}
	free := map[storage.DriveID]int64{}
	for _, d := range homes {
		free[d.ID] = spaces[d.ID].ForClients() / max(1, sharing[disks[d.ID.String()]])
	}
	return free
}

// unusedBytes returns what is left of the free bytes when the layers are full.
func unusedBytes(layers []placement.Layer, free map[storage.DriveID]int64) (left int64) {
	for _, bytes := range free {
		left += bytes
	}
	for _, l := range layers {
		left -= l.Bytes / int64(l.Scheme.K) * int64(l.Scheme.Shards())
	}
	return left
}

// FullRanges returns how many of all ranges reject uploads, because one of their voters is on a drive without space.
func FullRanges(t *cluster.Topology, spaces placement.Spaces) (full, all int) {
	for id, g := range t.Groups {
		if id == cluster.SystemGroup {
			continue
		}
		all++
		if slices.ContainsFunc(g.Replicas, func(r cluster.Replica) bool { return r.Voter && plan.IsUp(t, r.Drive) && spaces[r.Drive].Out() }) {
			full++
		}
	}
	return full, all
}
