package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
	"cairn/test/testkit/tier"
)

// physicalStore is a store whose drives report their hardware.
type physicalStore struct {
	*topology.Topology
	spaces   placement.Spaces
	storedGB int64
}

// newPhysicalStore returns a store whose groups ignore shared hardware, as after an upgrade.
func newPhysicalStore(drives string) *physicalStore {
	s := &physicalStore{spaces: placement.Spaces{}}
	s.Topology = &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{}}
	s.add(drives)
	sizes, _ := s.spaces.Sizes(s.SortedDrives())
	s.Protection.Store = placement.AutoLevel(topology.Layout{}, s.SortedDrives(), sizes)
	recordPGs(s.Topology, placement.BuildPGs(s.plan(), s.SortedDrives(), 8))
	return s
}

// add adds drives of 100 GB. Each word has one character for the zone, the machine and the node, and then the disks.
func (s *physicalStore) add(drives string) {
	for w := range strings.FieldsSeq(drives) {
		n := len(s.Drives) + 1
		d := topology.Drive{
			ID: storage.DriveID{
				byte(n),
			},
			Zone:     topology.Zone(w[:1]),
			Node:     topology.NodeID(w[1:3]),
			Path:     fmt.Sprint("/d", n),
			State:    topology.DriveActive,
			Hardware: topology.Hardware{Machine: w[1:2], Disks: topology.Disks(w[3:])},
		}
		s.Drives[d.ID], s.spaces[d.ID] = d, placement.Space{Total: 100e9, Free: 100e9}
	}
}

func (s *physicalStore) plan() placement.Plan {
	p, _ := placement.PlanFor(s.Protection, storage.Standard, s.SortedDrives(), false)
	return p
}

func (s *physicalStore) load() placement.Load {
	l, pg := placement.Load{Spaces: placement.Spaces{}, Sizes: map[storage.DriveID]map[storage.PGID]int64{}}, s.PGs[1]
	for id, space := range s.spaces {
		if l.Sizes[id] = (map[storage.PGID]int64{}); slices.Contains(pg.Drives, id) {
			l.Sizes[id][1] = s.storedGB * 1e9 / int64(pg.Scheme.K)
		}
		space.Free -= l.Sizes[id][1]
		l.Spaces[id] = space
	}
	return l
}

// review returns the scheme after a review, and what waits.
func (s *physicalStore) review(t *testing.T) string {
	t.Helper()
	for i := range 2 {
		next, ok := ReviewLayout(s.Topology, []storage.StorageClass{storage.Standard, storage.StandardIA, storage.OnezoneIA, storage.Glacier}, s.spaces, s.load)
		if !ok || i == 1 && !next.Equal(s.Protection) {
			t.Fatalf("review %d: want a decision that lasts, got %+v after %+v", i, next, s.Protection)
		}
		s.Protection = next
	}
	switch l := s.Protection.Layout; {
	case len(l.Waiting) > 0:
		return s.plan().Scheme.String() + " waiting"
	case l.SharingHeld:
		return s.plan().Scheme.String() + " held"
	}
	return s.plan().Scheme.String()
}

func TestChangesThatShrinkOrWeakenAStoreWaitForConfirmation(t *testing.T) {
	const six, pods = "aA1x aB1x aC1x aD1x aE1x aF1x", "aA1x aA2y aA3z aB1x aB2y aB3z"
	for name, c := range map[string]struct {
		drives, joining string
		storedGB        int64
		want, confirmed string
	}{
		"a small second zone":           {six, "bG1x", 1, "4+2 waiting", "1+2"},
		"the same without data":         {six, "bG1x", 0, "1+2", "1+2"},
		"another node":                  {six, "aG1x", 1, "5+2", "5+2"},
		"two equal zones":               {"aA1x aA1y", "bB1x bB1y cC1x cC1y", 90, "3+3", "3+3"},
		"zones for two machines":        {"aA1x aB1x", "bC1x bD1x cE1x cF1x", 1, "3+3", "3+3"},
		"a mirror for a full drive":     {"aA1x", "aA1y", 95, "1+1", "1+1"},
		"a small second machine":        {"aA1x aA1y aA1z", "aB1x", 1, "2+1 waiting", "1+1"},
		"new pods on two machines":      {pods, "", 0, "2+2", "2+2"},
		"upgraded pods on two machines": {pods, "", 1, "4+2 held", "2+4"},
		"three partitions and a disk":   {"aA1x aA1x aA1x aA1y", "", 1, "2+2 held", "1+1"},
		"a zone that costs voters":      {"aA1a aA1b aA1c aA1d aA1e aA1f", "bA1g bA1h bA1i bA1j bA1k bA1l", 1, "4+2 waiting", "5+7"},
		"upgraded partitions":           {"aA1x aA1x aA1y aA1y", "", 1, "2+2 held", "1+1"},
		"a volume that spans disks":     {"aA1x aA1x+y aA1y aA1z", "", 0, "1+1", "1+1"},
		"a new partition":               {"aA1x aA1y aA1z", "aA1z", 1, "2+1", "2+1"},
		"two nodes on one file server":  {"aA1server:n aB1server:n aC1x", "", 0, "1+1", "1+1"},
		"directories on one disk":       {"aA1x aA1x aA1x", "", 1, "2+1", "2+1"},
		"simulated zones":               {"aA1x aA1x bA1x bA1x cA1x cA1x", "", 1, "3+3", "3+3"},
		"pods on one machine":           {"aA1x aA2x aA3x", "", 1, "2+1", "2+1"},
	} {
		s := newPhysicalStore(c.drives)
		s.storedGB = c.storedGB
		s.add(c.joining)
		if got := s.review(t); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
		if old := WillNeedReencoding(s.Topology); c.want != c.confirmed && len(old)+len(placement.Balance(s.Topology, s.load(), 0.001, 1)) > 0 {
			t.Errorf("%s: want no data to move before the confirmation; outgrown groups: %v", name, old)
		}
		s.Protection.Layout = ConfirmedLayout(s.Topology)
		sizes, _ := s.spaces.Sizes(s.SortedDrives())
		s.Protection, _ = AdaptToDrives(s.Topology, sizes, s.load)
		if got := s.review(t); got != c.confirmed {
			t.Errorf("%s: got %s after the confirmation, want %s", name, got, c.confirmed)
		}
	}
}

func TestWaitingDrivesAreUsedWhenEnoughHaveJoined(t *testing.T) {
	s := newPhysicalStore("aA1x aA1y aA1z")
	s.storedGB = 1
	s.add("bB1x")
	s.review(t)
	s.add("bB1y bB1z cC1x cC1y cC1z")
	if got := s.review(t); got != "5+4" {
		t.Errorf("got %s with three equal zones, want 5+4", got)
	}
}

func TestRecordedSharingStaysUntilTheDrivesHaveReported(t *testing.T) {
	s := newPhysicalStore("aA1x aA1x aA1x aA1y")
	s.review(t)
	for id, d := range s.Drives {
		d.Hardware = topology.Hardware{}
		s.Drives[id] = d
	}
	if got := s.review(t); got != "1+1" {
		t.Errorf("got %s, want 1+1", got)
	}
}

func TestRestoredSettingsNeedConfirmationOnlyIfDataIsSafer(t *testing.T) {
	for _, safer := range []bool{false, true} {
		s := newPhysicalStore("aA1x aA1y aA1z")
		s.Version = topology.Era(1).Count(0)
		if safer { // as the search of the drives records it
			pg := s.PGs[1]
			pg.Scheme = storage.Scheme{K: 1, M: 2}
			recordPGs(s.Topology, []topology.PG{pg})
		}
		if s.review(t); settingsMayBeOld(s.Topology) != safer {
			t.Errorf("want a need for confirmation only with safer data; safer: %v", safer)
		}
	}
}

func TestGroupsAndVotersSurviveEachDiskAndMachine(t *testing.T) {
	tier.CI(t)
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		machines, words := 1+rnd.IntN(4), ""
		for m := range machines {
			for i := range 2 + rnd.IntN(3) {
				words += fmt.Sprintf(" a%c%d%d", 'A'+m, rnd.IntN(min(machines, 3)), min(i, 1+rnd.IntN(3)))
			}
		}
		s := newPhysicalStore(words)
		s.review(t)
		drives := s.SortedDrives()
		check := func(ids []storage.DriveID, spare int, byMachine bool) {
			disks, hosts := map[topology.Hardware]int{}, map[string]int{}
			for _, id := range ids {
				h := s.Drives[id].Hardware
				disks[h]++
				if hosts[h.Machine]++; h.Machine == "" || disks[h] > 1 || byMachine && hosts[h.Machine] > spare {
					t.Fatalf("%s: want one member on a disk and at most %d on a machine, got %v", words, spare, disks)
				}
			}
		}
		s.PGs = map[storage.PGID]topology.PG{}
		recordPGs(s.Topology, placement.BuildPGs(s.plan(), drives, 8))
		if len(s.PGs) == 0 || s.plan().Scheme.M == 0 {
			t.Fatalf("%s: want groups with redundancy, got %d for %s", words, len(s.PGs), s.plan())
		}
		recordPGs(s.Topology, placement.MorePGs(s.plan(), drives, nil, 4))
		recordPGs(s.Topology, LayerPGs(s.Topology, []storage.StorageClass{storage.Standard}, s.spaces))
		s.storedGB = 40
		for _, m := range placement.Balance(s.Topology, s.load(), 0.01, 8) {
			s.PGs[m.PG].Drives[m.Index] = m.To
		}
		for _, pg := range s.PGs {
			check(pg.Drives, int(pg.Scheme.M), machines > 1)
			if to := ReplacementDrive(s.Topology, &pg, 0); !to.ID.IsZero() {
				check(append([]storage.DriveID{to.ID}, pg.Drives[1:]...), int(pg.Scheme.M), machines > 1)
			}
		}
		voters := s.settleVoters(t)
		check(voters, len(voters)/2, machines > 2)
	}
}

// settleVoters moves the voters of a group from the first three drives until they stay.
func (s *physicalStore) settleVoters(t *testing.T) (voters []storage.DriveID) {
	drives := s.SortedDrives()
	v := View{
		Drives: drives, Usable: func(storage.DriveID) bool { return true }, Layout: s.Protection.Layout,
		Pairs: !manyNodes(drives), ByNode: manyNodes(drives), Primary: Primary(s.Topology, drives),
	}
	add := func(id storage.DriveID) {
		v.Members = append(v.Members, Member{ID: topology.ReplicaID(id.String()), Drive: id, Voter: true})
	}
	for _, d := range drives[:min(3, len(drives))] {
		add(d.ID)
	}
	for range 30 {
		switch m := v.plan(); {
		case !m.Add.IsZero():
			add(m.Add)
		case m.Remove != "":
			v.Members = slices.DeleteFunc(v.Members, func(o Member) bool { return o.ID == m.Remove })
		default:
			for _, m := range v.Members {
				voters = append(voters, m.Drive)
			}
			return voters
		}
	}
	t.Fatalf("the voters on %v should stop moving", drives)
	return nil
}
