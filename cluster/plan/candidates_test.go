package plan

import (
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// moveVoters makes the moves of a range as the controller does, and calls check after each one.
func moveVoters(t *testing.T, top *topology.Topology, check func(before, after []topology.Replica)) []topology.Replica {
	t.Helper()
	for range 40 {
		before := top.Groups[topology.FirstRange].Replicas
		if step(top, topology.FirstRange) == (Move{}) {
			return before
		}
		check(before, top.Groups[topology.FirstRange].Replicas)
	}
	t.Fatalf("the voters on %v should stop moving", top.SortedDrives())
	return nil
}

// withVoters gives a store a range with its ideal replicas.
func withVoters(top *topology.Topology) {
	g := topology.Group{Replicas: IdealReplicas(top, 0)}
	for i, r := range g.Replicas {
		g.Replicas[i].ID = topology.ReplicaID(r.Drive.String())
	}
	top.Groups = map[topology.GroupID]topology.Group{topology.FirstRange: g}
}

func TestNewDrivesGetNoMetadataUntilTheyAreAccepted(t *testing.T) {
	for _, c := range []struct{ drives, joining string }{
		{"aA1a aA1b aA1c aA1d aA1e aA1f", "bA1g"},
		{"aA1a aA1b aA1c", "aB1a"},
		{"aA1a aA1b", "bB1a"},
		{"aA1a aB1a aC1a aD1a aE1a", "bF1a cG1a"},
	} {
		s := newPhysicalStore(c.drives)
		s.storedGB = 1
		withVoters(s.Topology)
		s.add(c.joining)
		for _, id := range NewDrives(s.Topology) {
			s.spaces[id] = placement.Space{Total: 60e9, Free: 60e9}
		}
		stay := func(_, after []topology.Replica) { t.Fatalf("%v: want no move, got %v", c, after) }
		moveVoters(t, s.Topology, stay)
		if s.review(t); len(s.Protection.Layout.Waiting) == 0 {
			t.Fatalf("%v: want the new drives to wait", c)
		}
		was := moveVoters(t, s.Topology, stay)
		s.Protection.Layout = ConfirmedLayout(s.Topology)
		if is := moveVoters(t, s.Topology, func(_, _ []topology.Replica) {}); slices.Equal(is, was) {
			t.Errorf("%v: want a move after the confirmation", c)
		}
	}
}

func TestAcceptedDrivesGetVotersBeforeTheyHaveShards(t *testing.T) {
	s := newPhysicalStore("aA1a")
	s.storedGB = 1
	withVoters(s.Topology)
	s.add("aB1a aC1a")
	s.review(t)
	if got := moveVoters(t, s.Topology, func(_, _ []topology.Replica) {}); len(got) != 3 {
		t.Errorf("got %v, want three voters", got)
	}
}

func TestDrivesForMetadataCostNoVotersWithoutAGain(t *testing.T) {
	for _, joining := range []string{"bA1g", "bA1g cA1h", "aB1a aC1a"} {
		s := newPhysicalStore("aA1a aA1b aA1c aA1d aA1e aA1f")
		withVoters(s.Topology)
		s.add(joining)
		for _, id := range NewDrives(s.Topology) {
			d := s.Drives[id]
			d.Label = topology.MetaLabel
			s.Drives[id] = d
		}
		moveVoters(t, s.Topology, func(_, after []topology.Replica) {
			if voters, _ := votersOf(s.Topology, after); len(voters) < 5 {
				t.Fatalf("%s: got %v, want five voters", joining, after)
			}
		})
	}
}

func TestVotersAvoidSharedDisksWhileTheShardsWait(t *testing.T) {
	s := newPhysicalStore("aA1x aA1x aA1y aA1y")
	s.storedGB = 1
	withVoters(s.Topology)
	s.review(t)
	if got := moveVoters(t, s.Topology, func(_, _ []topology.Replica) {}); len(got) != 2 ||
		s.Drives[got[0].Drive].Hardware == s.Drives[got[1].Drive].Hardware {
		t.Errorf("got %v, want a voter on each disk", got)
	}
}

// Whatever is down or leaving, no move costs the quorum. The removals end when the drives return, or are removed too.
func TestNoMoveCostsTheQuorum(t *testing.T) {
	for seed := range uint64(1000) {
		rng := rand.New(rand.NewPCG(seed, 3))
		perNode := make([]int, 1+rng.IntN(2)*rng.IntN(4))
		for i := range perNode {
			perNode[i] = 1 + rng.IntN(1+6/len(perNode))
		}
		top := machines(1+rng.IntN(3), perNode...)
		withVoters(top)
		var down []storage.DriveID
		for _, d := range top.SortedDrives() {
			switch rng.IntN(5) {
			case 0:
				d.State, d.DownSinceMS, down = topology.DriveDown, 999*int64(rng.IntN(2)), append(down, d.ID)
			case 1:
				d.Leaving = true
			}
			top.Drives[d.ID] = d
		}
		spare := func(replicas []topology.Replica) int {
			voters, _ := votersOf(top, replicas)
			need := len(voters)/2 + 1
			return len(slices.DeleteFunc(voters, func(d topology.Drive) bool { return d.State != topology.DriveActive })) - need
		}
		if spare(top.Groups[topology.FirstRange].Replicas) < 0 || len(placement.RemainingDrives(top)) <= len(down) {
			continue
		}
		check := func(before, after []topology.Replica) {
			ideal, _ := votersOf(top, IdealReplicas(top, 0))
			if spare(after) < min(spare(before), (len(ideal)-1)/2) {
				t.Fatalf("seed %d: drives %v: a move leads from %v to %v", seed, top.SortedDrives(), before, after)
			}
		}
		moveVoters(t, top, check)
		for _, id := range down {
			d := top.Drives[id]
			if d.Leaving = seed%2 == 0; !d.Leaving {
				d.State = topology.DriveActive
			}
			top.Drives[id] = d
		}
		if left := moveVoters(t, top, check); slices.ContainsFunc(
			left,
			func(r topology.Replica) bool { return placement.IsLeaving(top, r.Drive) },
		) {
			t.Fatalf("seed %d: drives %v: want no replica on a leaving drive, got %v", seed, top.SortedDrives(), left)
		}
	}
}
