package overview

import (
	"testing"

	"cairn/cluster"
	"cairn/server/status"
	"cairn/storage"
)

func TestOnlyFinishedRemovalsCountAsRemoved(t *testing.T) {
	top := &cluster.Topology{
		Nodes: map[cluster.NodeID]cluster.Node{
			"a1": {ID: "a1", Zone: "a", State: cluster.NodeActive},
			"b1": {ID: "b1", Zone: "b", State: cluster.NodeRemoved},
		},
		Drives: map[storage.DriveID]cluster.Drive{},
	}
	for i, d := range []cluster.Drive{
		{Path: "/mnt/old/cairn", State: cluster.DriveRemoved, Leaving: true},
		{Path: "zone-a/drive-1", State: cluster.DriveRemoved, Leaving: true},
		{Path: "/mnt/replaced", State: cluster.DriveRemoved},
		{Path: "/mnt/new/cairn", State: cluster.DriveActive},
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
