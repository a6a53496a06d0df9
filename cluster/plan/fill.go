package plan

import (
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// MediumFill returns the share of the usable space of a medium that its classes take with the setting p, when all data
// has moved to the drives that stay. known is false if the load lacks a drive of the medium.
func MediumFill(t *topology.Topology, p topology.Protection, medium topology.Label, load placement.Load) (share float64, known bool) {
	drives := placement.ShardDrives(t)
	if !countsAll(load, placement.Plan{Medium: medium}.OnMedium(drives)) {
		return 0, false
	}
	return placement.FillOf(p, drives, shardSpace(drives, load), storedByClass(t, load))[medium], true
}

// fillWith estimates how full the drives would be with other levels or media. It errs on the high side.
func fillWith(t *topology.Topology, next topology.Protection, drives []topology.Drive, load placement.Load) placement.FillShares {
	data := storedByClass(t, load)
	for class, d := range data {
		large, _ := placement.PlanFor(next, class, drives, false) // it fails only without drives
		copies, _ := placement.PlanFor(next, class, drives, true)
		if large.Scheme.K > 1 {
			d.Bytes += d.Small * int64(copies.Scheme.M)
		}
		data[class] = placement.Stored{Bytes: d.Bytes}
	}
	return placement.FillOf(next, drives, shardSpace(drives, load), data)
}

// shardSpace returns the bytes that shards could use on each drive: other programs may share a file system.
func shardSpace(drives []topology.Drive, load placement.Load) map[storage.DriveID]int64 {
	space := map[storage.DriveID]int64{}
	for _, d := range drives {
		space[d.ID] = load.Spaces[d.ID].ForClients()
		for _, bytes := range load.Sizes[d.ID] {
			space[d.ID] += bytes
		}
	}
	return space
}

// storedByClass returns the data of each class. Copies count as small chunks unless large ones are copied as well.
func storedByClass(t *topology.Topology, load placement.Load) map[storage.StorageClass]placement.Stored {
	data := map[storage.StorageClass]placement.Stored{}
	for id, pg := range t.PGs {
		bytes, class := load.ObjectBytes(&topology.Topology{PGs: map[storage.PGID]topology.PG{id: pg}}), placement.SameTarget(pg.Class)
		d := data[class]
		if d.Bytes += bytes; pg.Scheme.K == 1 {
			d.Small += bytes
		}
		data[class] = d
	}
	for class, d := range data {
		if now, err := placement.PlanFor(t.Protection, class, placement.ShardDrives(t), false); err != nil || now.Scheme.K == 1 {
			data[class] = placement.Stored{Bytes: d.Bytes}
		}
	}
	return data
}
