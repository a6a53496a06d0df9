package overview

import (
	"slices"
	"strings"
	"testing"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

func TestDeadDriveCountsOnceWhileClientsWrite(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*repair.Missed)
		want   int
	}{
		"only the dead drive lacks shards":   {func(*repair.Missed) {}, 1},
		"a working drive lacks one too":      {func(m *repair.Missed) { m.OnWorking = 1 }, 0},
		"the rows were tried before it died": {func(m *repair.Missed) { m.AfterMS-- }, 0},
		"the rows of a range were not tried": {func(m *repair.Missed) { m.Ranges = nil }, 0},
	} {
		for _, writes := range []int64{20, 1 << 20} {
			s := newExampleStore(t, 2, "a1 b1 c1")
			s.failDrives(status.Risk{Objects: 900}, 2)
			s.missedWrites = writes
			s.first().Missed = repair.Missed{Ranges: []topology.GroupID{topology.FirstRange}, AfterMS: repair.LatestFailureMS(s.top)}
			c.change(&s.first().Missed)
			if got := s.status().Protection; got.Drives != c.want {
				t.Errorf("%s, %d writes: got %q, want %d more drives", name, writes, got.Text, c.want)
			}
		}
	}
}

func TestWritesThatNoRepairHasSeenMayHaveOnlyOneSpareShard(t *testing.T) {
	for writes, want := range map[int64]int{0: 2, 20: 1, 1 << 20: 1} {
		s := newExampleStore(t, 8, "")
		clear(s.top.PGs)
		s.top.Protection = topology.Protection{} // a level would add its own groups
		s.addPG(topology.PG{Class: storage.Standard, Scheme: storage.Scheme{K: 5, M: 3}, Drives: s.ids,
			DirtySince: make([]storage.Epoch, 8), Previous: make([]storage.DriveID, 8)})
		s.failDrives(status.Risk{Objects: 900}, slices.IndexFunc(s.ids, func(id storage.DriveID) bool {
			return !slices.ContainsFunc(s.top.Groups[topology.SystemGroup].Replicas, func(r topology.Replica) bool { return r.Drive == id })
		}))
		s.missedWrites = writes
		s.first().Missed = repair.Missed{Ranges: []topology.GroupID{topology.FirstRange}, AfterMS: repair.LatestFailureMS(s.top)}
		if got := s.status().Protection; got.Drives != want {
			t.Errorf("%d writes: got %q, want %d more drives", writes, got.Text, want)
		}
	}
}

func TestNodeThatIsDownDoesNotRaiseTheProtectionByHidingItsDamage(t *testing.T) {
	s := newExampleStore(t, 1, "a1 a2 a3 a4 a5 a6")
	s.reports["a6"].Damage.Shards = []uint64{1, 2}
	if got := s.status().Protection; got.Drives != 0 {
		t.Fatalf("with two damaged shards: got %q, want no drive that can fail", got.Text)
	}
	s.first().Groups = nil // the next status reports them again
	s.stopNode("a6", status.Risk{Objects: 900})
	got := s.status()
	if got.Protection.Drives != 0 || !got.Protection.Readable {
		t.Errorf("got %+v, want enough drives to read, and none that can fail", got.Protection)
	}
	for _, n := range got.Nodes {
		if n.MayStop {
			t.Errorf("node %s may stop, want none while one does not report", n.Name)
		}
	}
}

func TestSimulatedZonesSayWhatSeparateDisksWouldSurvive(t *testing.T) {
	s := newExampleStore(t, 6, "")
	for id, d := range s.top.Drives {
		d.Path, d.Hardware.Disks = strings.TrimPrefix(d.Path, "/"), "sda"
		s.top.Drives[id] = d
	}
	const want = "The 6 drives are simulated on one disk, which must not fail. On separate disks, any two drives could fail."
	if got := s.status().Protection; got.Text != want || got.Drives != 0 {
		t.Errorf("got %+v, want %q, and no promise", got, want)
	}
}
