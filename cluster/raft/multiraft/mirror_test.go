package multiraft

import (
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

func TestWritesWaitForEveryMirrorThatStatusCounts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var m mirrorState
		for _, step := range []struct {
			name                     string
			absent, catchingUp, want bool
		}{
			{"unknown to a new leader", false, true, true},
			{"current", false, false, true},
			{"down", true, false, false},
			{"back, but behind", false, true, false},
			{"caught up", false, false, true},
			{"stalled", false, true, true},
			{"stalled for long", false, true, false},
		} {
			if got := m.awaited(step.absent, step.catchingUp); got != step.want {
				t.Errorf("%s: awaited is %v, want %v", step.name, got, step.want)
			}
			time.Sleep(mirrorPatience)
		}
	})
}

func TestThirdMachineWithoutMetadataDoesNotEndTheWait(t *testing.T) {
	for state, want := range map[string]int{"in use": 0, "held": 2, "not reviewed yet": 2, "leaving": 2} {
		top := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}, Nodes: map[topology.NodeID]topology.Node{}}
		for i, node := range []topology.NodeID{"a", "b", "c"} {
			id := storage.DriveID{byte(i + 1)}
			top.Drives[id] = topology.Drive{ID: id, Node: node, State: topology.DriveActive}
		}
		if top.Nodes["c"] = (topology.Node{ID: "c", Leaving: state == "leaving"}); state == "held" {
			top.Protection.Layout.Waiting = []storage.DriveID{{3}}
		}
		top.PGs = map[storage.PGID]topology.PG{1: {Drives: []storage.DriveID{{1}, {2}, {3}}}}
		if state == "not reviewed yet" || state == "held" {
			top.PGs[1] = topology.PG{Drives: []storage.DriveID{{1}, {2}}}
		}
		if sides := mirrorSidesOf(top); len(sides) != want {
			t.Errorf("with a third machine that is %s, got the sides %v, want %d", state, sides, want)
		}
	}
}
