package multiraft

import (
	"slices"
	"testing"
	"time"

	"cairn/cluster/controller/generation"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

func TestWriteWithoutTheOtherMachineIsRememberedUntilItArrives(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		d.h.SetTopology(&topology.Topology{})
		d.h.sides.Store(&mirrorSides{"a": "a", "b": "b"})
		d.propose(1, "alone")
		d = d.restart(1, 0, 1)
		defer d.close()
		var stored []generation.Replica
		for _, ds := range d.h.openDrives() {
			all, err := d.h.Stored(ds.d.ID, noHousekeeping{})
			if stored = append(stored, all...); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.ContainsFunc(stored, func(r generation.Replica) bool { return r.Unshared }) {
			t.Errorf("the drives have %+v, want the mark to outlast a restart", stored)
		}
		for _, r := range d.h.group(1, false).replicas() {
			if r.unshared.Load() == 0 {
				continue
			}
			if !r.lacksUnshared("b") {
				t.Error("the other machine counts as current, want it to be catching up")
			}
			r.noteShared(r.unshared.Load())
		}
		if time.Sleep(time.Second); d.h.hasUnshared() {
			t.Error("the mark remains, want none after the write has arrived")
		}
	})
}

func TestOnlyALeaderOnTheOtherMachineRemovesTheMark(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := startDuo(t)
		defer d.close()
		near, far := storage.DriveID{0xa2}, storage.DriveID{0xb1}
		top := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{near: {Node: "a2"}, far: {Node: "b"}}}
		top.Groups = map[topology.GroupID]topology.Group{1: {Replicas: []topology.Replica{{ID: "near", Drive: near}, {ID: "far", Drive: far}}}}
		replicas := d.h.group(1, false).replicas()
		for _, r := range replicas {
			top.Drives[r.ds.d.ID] = topology.Drive{Node: "a1"}
		}
		d.h.topology.Store(top)
		d.h.sides.Store(&mirrorSides{"a1": "a", "a2": "a", "b": "b"})
		d.propose(1, "alone")
		for _, leader := range []topology.ReplicaID{"near", "far"} {
			for _, r := range replicas {
				r.noteLeader(leader)
			}
			if time.Sleep(time.Second); d.h.hasUnshared() != (leader == "near") {
				t.Errorf("with the %s leader, the mark is %v, want it to end only with the far one", leader, d.h.hasUnshared())
			}
		}
	})
}

type noHousekeeping struct{ StateReader }

func (noHousekeeping) IsHousekeeping(topology.GroupID, []byte) bool { return false }
