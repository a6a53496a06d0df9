package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// withMedia gives the drives of a world labels, one letter each, and free space.
func (w *world) withMedia(letters string) *world {
	w.v.ByMedium, w.v.Spaces = true, placement.Spaces{}
	for i, letter := range letters {
		w.v.Drives[i].Label = map[rune]topology.Label{'s': "ssd", 'h': "hdd", 'm': "meta"}[letter]
		w.v.Spaces[w.v.Drives[i].ID] = placement.Space{Total: 1e9, Free: 5e8}
	}
	return w
}

func (w *world) voterDrives() (drives []topology.Drive) {
	for _, m := range w.v.Members {
		drives = append(drives, w.v.drive(m.Drive))
	}
	return drives
}

func TestVotersPreferFastDrives(t *testing.T) {
	free := func(drive int, bytes int64) func(*world) {
		return func(w *world) { w.v.Spaces[testID(drive)] = placement.Space{Total: 1e9, Free: bytes} }
	}
	for name, c := range map[string]struct {
		zones  []int
		media  string
		change func(*world)
		want   string
	}{
		"three SSDs get a majority":      {[]int{8}, "hhhhhsss", nil, "[+6 -r3 +7 -r4 +8 -r5]"},
		"a reserved drive comes first":   {[]int{6}, "sssssm", nil, "[+6 -r5]"},
		"a zone gets no third voter":     {[]int{2, 2, 4}, "hhhhssss", nil, "[+6 -r4]"},
		"the range does not fit":         {[]int{6}, "hhhhhs", func(w *world) { w.v.CopyBytes = 5e8 }, "[]"},
		"a voter is down":                {[]int{6}, "hhhhhs", func(w *world) { w.down(1, 1_000_000) }, "[]"},
		"a full SSD loses its voter":     {[]int{6}, "shhhhh", free(1, 1e6), "[+6 -r1]"},
		"a nearly full SSD keeps it":     {[]int{6}, "shhhhh", free(1, 1e7), "[]"},
		"but does not get it back":       {[]int{6}, "hhhhhs", free(6, 1e7), "[]"},
		"load moves none to a hard disk": {[]int{6}, "shhhhh", func(w *world) { w.v.Swap = Swap{testID(1), testID(6)} }, "[]"},
	} {
		w := newWorld(t, zoned(c.zones...), 1, 2, 3, 4, 5).withMedia(c.media)
		if c.change != nil {
			c.change(w)
		}
		if got := fmt.Sprint(w.settle()); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestMediaNeverCostVotersTheirSpread(t *testing.T) {
	for seed := range uint64(500) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		drives, letters := zoned(1+rnd.IntN(5), rnd.IntN(5), rnd.IntN(5)), ""
		for i := range drives {
			if letters += string("shhm?"[rnd.IntN(5)]); seed%2 == 0 {
				drives[i].Node = topology.NodeID(fmt.Sprint(drives[i].Zone, rnd.IntN(3)))
			}
		}
		w := newWorld(t, drives, 1)
		w.settle()
		before := w.voterDrives()
		w.withMedia(letters).settle()
		if after := w.voterDrives(); len(after) != len(before) || imbalance(after) > imbalance(before) {
			t.Fatalf("seed %d: the voters moved from %v to %v", seed, before, after)
		}
	}
}

func TestFollowerOnAHardDiskIsNotPromotedInsteadOfAnSSD(t *testing.T) {
	w := newWorld(t, zoned(2)).withMedia("hs")
	if m := w.v.promote(Move{Add: testID(2)}, []Member{{ID: "f", Drive: testID(1)}}); m.Add != testID(2) {
		t.Errorf("got %+v, want the SSD", m)
	}
}

func TestLeadersPreferFastDrives(t *testing.T) {
	for media, want := range map[string]string{"hhh": "[1 2 3]", "hsm": "[2 3]", "h?h": "[2]", "s??": "[1 3]"} {
		w := newWorld(t, zoned(3)).withMedia(media)
		w.v.Drives[2].Node = "other"
		drives, voters, got := map[storage.DriveID]topology.Drive{}, []topology.Replica(nil), []byte(nil)
		for _, d := range w.v.Drives {
			drives[d.ID], voters = d, append(voters, voterOn(d.ID))
		}
		for _, r := range FastLeaders(drives, voters) {
			got = append(got, r.Drive[15])
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%s: got %v, want %s", media, got, want)
		}
	}
}

func TestOutageOfAMediumKeepsRedundancyOnTheOther(t *testing.T) {
	drives := newWorld(t, zoned(5)).withMedia("sshhh").v.Drives
	drives[0].State = topology.DriveDown
	top := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}}
	top.Protection = topology.Protection{Store: topology.Level{Mode: topology.LevelDrives, Drives: 1}}.WithMedium(storage.Standard, "ssd")
	for _, d := range drives {
		top.Drives[d.ID] = d
	}
	p, _ := placement.PlanFor(top.Protection, storage.Standard, drives, false)
	pgs := OutagePGs(top, []storage.StorageClass{storage.Standard})
	if p.Medium != "ssd" || len(pgs) == 0 || slices.ContainsFunc(pgs, func(pg topology.PG) bool { return !p.Fits(top, &pg) }) {
		t.Errorf("the plan %v has the temporary groups %v, want some that fit", p, pgs)
	}
}

func TestMetaDriveKeepsTheVotersOfEachNode(t *testing.T) {
	for name, nodes := range map[string]string{"three nodes": "111123", "two nodes": "222111"} {
		top := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}}
		top.Protection.Store = topology.Level{Mode: topology.LevelDrives, Drives: 2}
		add := func(node topology.NodeID, label topology.Label) {
			id := storage.DriveID{byte(len(top.Drives) + 1)}
			top.Drives[id] = topology.Drive{ID: id, Node: node, Zone: "a", Label: label, State: topology.DriveActive}
		}
		voters := func() string {
			on := map[topology.NodeID]int{}
			for _, r := range IdealReplicas(top, 0) {
				if r.Voter {
					on[top.Drives[r.Drive].Node]++
				}
			}
			return fmt.Sprint(on)
		}
		for _, n := range nodes {
			add(topology.NodeID(n), "hdd")
		}
		before, to := voters(), topology.NodeID("1")
		if Primary(top, top.SortedDrives()) == "1" {
			to = "2"
		}
		if add(to, "meta"); voters() != before {
			t.Errorf("%s: voters per node %s became %s", name, before, voters())
		}
	}
}

func TestMediaNeverGatherVotersOnOneDisk(t *testing.T) {
	for seed := range uint64(500) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		drives, letters := zoned(5+rnd.IntN(5)), ""
		for i := range drives {
			letters += string("shm"[rnd.IntN(3)])
			drives[i].Node = topology.NodeID(fmt.Sprint(uint64(i) % (1 + seed%2)))
		}
		w := newWorld(t, drives, 1, 2, 3, 4, 5).withMedia(letters)
		for _, d := range drives {
			w.v.Spaces[d.ID] = placement.Space{Total: 1e9, Free: 5e8, Disk: fmt.Sprint(d.Label, rnd.IntN(2))}
		}
		disks := func() int {
			all := map[string]bool{}
			for _, d := range w.voterDrives() {
				all[string(d.Node)+w.v.Spaces[d.ID].Disk] = true
			}
			return len(all)
		}
		before := disks()
		if w.settle(); disks() < before {
			t.Fatalf("seed %d: the voters moved from %d disks to %d", seed, before, disks())
		}
	}
}

func TestVoterLeavesAFullDriveAmongEqualMedia(t *testing.T) {
	w := newWorld(t, zoned(6), 1, 2, 3, 4, 5).withMedia("hhhhhh")
	for _, step := range []struct {
		free int64
		want string
	}{
		{1e6, "[+6 -r1]"},
		{1e7, "[]"},
	} {
		w.v.Spaces[testID(1)] = placement.Space{Total: 1e9, Free: step.free}
		w.v.ByMedium = VotersByMedium(w.v.Drives, w.v.Spaces)
		if got := fmt.Sprint(w.settle()); got != step.want {
			t.Errorf("%d bytes free: got %s, want %s", step.free, got, step.want)
		}
	}
}
