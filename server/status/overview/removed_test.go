package overview

import (
	"testing"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
)

func TestOnlyFinishedRemovalsCountAsRemoved(t *testing.T) {
	top := &topology.Topology{
		Nodes: map[topology.NodeID]topology.Node{
			"a1": {ID: "a1", Zone: "a", State: topology.NodeActive},
			"b1": {ID: "b1", Zone: "b", State: topology.NodeRemoved},
		},
		Drives: map[storage.DriveID]topology.Drive{},
	}
	for i, d := range []topology.Drive{
		{Path: "/mnt/old/cairn", State: topology.DriveRemoved, Leaving: true},
		{Path: "zone-a/drive-1", State: topology.DriveRemoved, Leaving: true},
		{Path: "/mnt/replaced", State: topology.DriveRemoved},
		{Path: "/mnt/new/cairn", State: topology.DriveActive},
	} {
		d.ID, d.Node = storage.DriveID{byte(i + 1)}, "a1"
		top.Drives[d.ID] = d
	}
	for who, want := range map[status.RemovalTarget]bool{
		{Node: "b1"}: true, {Zone: "b"}: true, {Node: "a1"}: false, {Node: "b2"}: false, {Zone: "c"}: false,
		{Drive: "/mnt/old/cairn"}: true, {Drive: "old/cairn"}: true, {Drive: "/data/zone-a/drive-1"}: true, {Drive: "01000000"}: true,
		{Drive: "cairn"}: false, {Drive: "/mnt/replaced"}: false, {Drive: "/mnt/other"}: false, {Node: "b1", Drive: "/mnt/old/cairn"}: false,
	} {
		if got := IsRemoved(top, "a1", who); got != want {
			t.Errorf("%+v: removed is %v, want %v", who, got, want)
		}
	}
}
