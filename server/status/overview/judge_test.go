package overview

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/plan"
	"cairn/cmd/cairn/cli/show"
	"cairn/server/status"
	"cairn/server/status/conditions"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

func TestNoLineOfStatusPromisesMoreThanTheProtection(t *testing.T) {
	for name, cause := range map[string]func(*judgedStore){
		"one file system": (*judgedStore).shareFileSystem,
		"an outage":       func(s *judgedStore) { s.Drives[0].State = "down" },
	} {
		s := newJudgedStore(t, 2, "a1")
		s.setLevel(topology.Level{Mode: topology.LevelAuto, Drives: 1})
		cause(s)
		var text strings.Builder
		if show.StatusAll(&text, s.judged(), s.Started); s.Protection.Drives > 0 || strings.Contains(text.String(), "survives any") ||
			strings.Contains(text.String(), "survive any") {
			t.Errorf("two drives and %s: want no promise, got\n%s", name, &text)
		}
	}
}

func TestVoterThatIsBehindKeepsOtherNodesFromStopping(t *testing.T) {
	for state, want := range map[string][]string{"follower": {"a1", "b1", "c1"}, "catching up": {"c1"}} {
		s := newJudgedStore(t, 1, "a1", "b1", "c1")
		s.Groups[0].Replicas[2].State = state
		var got []string
		for _, n := range s.judged().Nodes {
			if n.MayStop {
				got = append(got, n.Name)
			}
		}
		warned := slices.ContainsFunc(conditions.Of(conditions.View{Status: &s.Status}), func(c status.Condition) bool { return c.ID() == "metadata-behind:c1" })
		if !slices.Equal(got, want) || warned != (len(want) == 1) {
			t.Errorf("c1 is %s: %v may stop (warning: %v), want %v, and a warning unless all may", state, got, warned, want)
		}
	}
}

func TestSecondOfTwoMachinesThatIsBehindRaisesAnAlarm(t *testing.T) {
	s := newJudgedStore(t, 1, "a1", "b1")
	s.Groups[0].Replicas = []status.Replica{
		{Drive: s.Drives[0].ID, Node: "a1", Voter: true, State: "leader"}, {Drive: s.Drives[1].ID, Node: "b1", State: "catching up"},
	}
	if !slices.ContainsFunc(conditions.Of(conditions.View{Status: s.judged()}), func(c status.Condition) bool { return c.ID() == "metadata-behind:b1" }) {
		t.Error("no alarm, although new writes are on one machine")
	}
}

func TestEverySecretCountsOnItsOwnDisk(t *testing.T) {
	const generated = "-"
	for name, c := range map[string]struct {
		drives, tolerated int
		dataDir, sealKey  topology.Disks
		want, risk        string
	}{
		"data directory on a drive":     {2, 0, "sd1", generated, "would be lost", "system-disk"},
		"data directory apart":          {2, 1, "virtual:vda", generated, "", ""},
		"data directory unseen":         {2, 1, "overlay:0:45", generated, "assumes that the data directory", ""},
		"unseen, but shares are enough": {3, 1, "overlay:0:45", generated, "", ""},
		"seal key on a drive":           {3, 0, "sda", "sd1", "would be lost with the disk of your seal key", ""},
		"seal key apart":                {3, 1, "sd1", "sda", "", ""},
		"seal key unseen":               {3, 1, "sda", "", "assumes that your seal key", ""},
	} {
		s := newJudgedStore(t, c.drives, "a1")
		s.putKeysOn(1, 2)
		s.Keys, s.Secrets[0].Encrypts = nil, false
		for n := byte(1); int(n) <= c.drives; n++ {
			setHardware(s.Evidence.Topology, func(h *topology.Hardware) { h.Disks, h.DataDir = topology.Disks(fmt.Sprint("sd", n)), c.dataDir }, n)
		}
		if c.sealKey != generated {
			s.Secrets = append(s.Secrets, status.Secret{Nodes: []string{"a1"}, Disks: map[string]string{"a1": string(c.sealKey)}})
		}
		p, risk := s.judged().Protection, ""
		if s.Keys != nil {
			risk = s.Keys.Risks[0].ID
		}
		if p.Drives != c.tolerated || !strings.Contains(p.Text, c.want) || strings.Contains(p.Text, "export") != (c.want != "") || risk != c.risk {
			t.Errorf("%s: got %q and the risk %q, want %d drives, %q and %q", name, p.Text, risk, c.tolerated, c.want, c.risk)
		}
	}
}

func TestNoNodeMayStopWhileUploadsLackShards(t *testing.T) {
	s := newJudgedStore(t, 1, "a1", "b1", "c1")
	if s.UploadRepairs = true; s.judged().Nodes[0].MayStop {
		t.Error("a node may stop, want it to wait for the repair")
	}
}

func TestKeysAreAtRiskOnlyIfTheirDiskLeavesTooFewShares(t *testing.T) {
	for _, c := range []struct {
		drives, need int
		want         string
	}{{1, 1, ""}, {2, 2, "system-disk"}, {3, 2, ""}, {2, 3, "data-directory"}} {
		s, got := newJudgedStore(t, c.drives, "a1"), ""
		s.putKeysOn(1, c.need)
		for _, r := range s.judged().Keys.Risks {
			got += r.ID
		}
		if got != c.want {
			t.Errorf("%d of %d shares are needed: got the risk %q, want %q", c.need, c.drives, got, c.want)
		}
	}
}

func TestOutgrownGroupIsUnavailableOnlyWithObjects(t *testing.T) {
	for want, unrewritten := range [][]storage.PGID{nil, {999}} {
		s := newJudgedStore(t, 3, "a1")
		top, d := s.Evidence.Topology, s.Evidence.Topology.Drives[storage.DriveID{1}]
		d.State = topology.DriveDown
		top.Drives[d.ID], top.PGs[999] = d, topology.PG{
			ID: 999, Class: storage.Standard, Scheme: storage.Scheme{K: 1}, Drives: []storage.DriveID{d.ID},
		}
		s.Outdated, s.Unrewritten, s.Usage.Classes = []storage.PGID{999}, unrewritten, []status.ClassUsage{{Class: "STANDARD", Objects: 1}}
		if got := s.judged().Redundancy.Unreadable; got != want {
			t.Errorf("%d groups are unavailable, want %d", got, want)
		}
	}
}

func TestPlanOfARemovalNamesTheLossOfAMirrorButNotOfTheKeys(t *testing.T) {
	withKeys := newJudgedStore(t, 3, "a1")
	withKeys.putKeysOn(1, 2)
	for want, s := range map[string]*judgedStore{"There is one copy": newJudgedStore(t, 1, "a1", "a2"), "": withKeys} {
		s.setLevel(topology.Level{Mode: topology.LevelAuto, Drives: 1, Nodes: len(s.Nodes) > 1})
		top := s.Evidence.Topology
		p := PlanRemoval(top, &s.Status, s.filled(0), 0, []plan.Removal{plan.DriveRemoval(top.Drives[storage.DriveID{2}])})
		if len(p.Weaker) != min(1, len(want)) || !strings.Contains(strings.Join(p.Weaker, ""), want) {
			t.Errorf("got %q, want only %q", p.Weaker, want)
		}
	}
}

// The free bytes would suffice, but the small drive needs a copy of everything.
func TestRemovalIsRefusedIfTheCopiesCannotBeOnDifferentDrives(t *testing.T) {
	for share, refused := range map[float64]bool{0.1: false, 0.2: true} {
		s := newJudgedStore(t, 3, "a1")
		s.setLevel(topology.Level{Mode: topology.LevelAuto, Drives: 1})
		top, load := s.Evidence.Topology, s.spread(share, false, 0)
		load.Spaces[storage.DriveID{3}] = placement.Space{Total: testDriveBytes / 4, Free: testDriveBytes/4 - s.Drives[2].BytesLive}
		for i, d := range top.SortedDrives() {
			s.Drives[i].Zone, s.Drives[i].BytesTotal, s.Drives[i].BytesFree = "a", load.Spaces[d.ID].Total, load.Spaces[d.ID].Free
		}
		if p := PlanRemoval(top, &s.Status, load, 0, []plan.Removal{plan.DriveRemoval(top.Drives[storage.DriveID{1}])}); (len(p.Refused) > 0) != refused {
			t.Errorf("large drives are %v full: got the refusals %q, want some: %v", share, p.Refused, refused)
		}
	}
}

func TestPredictionCoversSmallObjectsOfColderClasses(t *testing.T) {
	var machines []Machine
	for _, name := range []string{"a", "b", "c"} {
		machines = append(machines,
			Machine{Name: name, Zone: topology.Zone(name), Sizes: []int64{4 << 40, 4 << 40}, Labels: []string{"hdd", "hdd"}})
	}
	p, err := Predict(machines, topology.Level{Mode: topology.LevelAuto}, nil)
	if got := p.Protection; err != nil || got.Drives != 2 || !got.Zone || got.Planned.Drives != 2 || strings.Contains(got.Text, "STANDARD_IA") || p.Media.Classes[1].Survives != "any zone, or any two drives" {
		t.Errorf("got %+v, %+v, %v; want two drives for the colder classes too", got, p.Media, err)
	}
}

// BenchmarkStatusOf432Drives measures the calculations of one status, with the groups of all classes and 500 ranges.
func BenchmarkStatusOf432Drives(b *testing.B) {
	var nodes []string
	for n := range 36 {
		nodes = append(nodes, fmt.Sprintf("%c%d", 'a'+n%3, n))
	}
	s := newExampleStore(b, 12, strings.Join(nodes, " "))
	clear(s.top.PGs)
	drives := s.top.SortedDrives()
	for _, class := range levelKeys() {
		for _, small := range []bool{false, true} {
			p, _ := placement.PlanFor(s.top.Protection, class, drives, small)
			groups, _ := placement.GroupsFor(p, len(drives))
			for _, pg := range placement.MorePGs(p, drives, nil, groups) {
				s.addPG(pg)
			}
		}
	}
	for id := range topology.GroupID(500) {
		s.top.Groups[topology.SystemGroup+id] = s.top.Groups[topology.SystemGroup]
	}
	for b.Loop() {
		s.first().Groups = nil
		if p := s.status().Protection; p.Drives != 2 || !p.Zone {
			b.Fatalf("got %+v, want a zone or two drives", p)
		}
	}
}

func TestSilentHeldNodeDoesNotHideTheRiskOfKeys(t *testing.T) {
	s := newJudgedStore(t, 2, "a1")
	s.putKeysOn(1, 2)
	top, held := s.Evidence.Topology, storage.DriveID{9}
	top.Drives[held] = topology.Drive{ID: held, Node: "b1", Zone: "b", State: topology.DriveDown}
	top.Protection.Layout.Waiting = []storage.DriveID{held}
	s.Nodes = append(s.Nodes, status.Node{Name: "b1", Silent: true})
	if got := newJudge(s.Evidence, &s.Status).secrets(unsavedKeys); len(got) == 0 {
		t.Error("no secret is judged, want the one that the only node in use has reported")
	}
}

func TestKeyRiskOfEncryptedMetadataNamesAllObjects(t *testing.T) {
	s := newJudgedStore(t, 2, "a1")
	s.putKeysOn(1, 2)
	s.Secrets[0].Metadata = true
	for n := byte(1); n <= 2; n++ {
		setHardware(s.Evidence.Topology, func(h *topology.Hardware) { h.Disks, h.DataDir = topology.Disks(fmt.Sprint("sd", n)), "sd1" }, n)
	}
	if keys := s.judged().Keys; keys == nil || len(keys.Risks) != 1 || !strings.HasPrefix(keys.Risks[0].Loses, "all objects") {
		t.Errorf("the keys are %+v, want a risk to all objects", keys)
	}
}

func TestNoNodeMayStopWhileItReliesOnADriveThatHasRestedForLong(t *testing.T) {
	for rested, want := range map[time.Duration]bool{time.Minute: true, time.Hour: false} {
		s := newJudgedStore(t, 1, "a1", "b1", "c1")
		s.Drives[2].Rest = &status.DriveRest{Resting: true, Checked: time.Now().Add(-rested)}
		if n := s.judged().Nodes; n[0].MayStop != want || n[0].MayStopIfAwake == want || !n[2].MayStop {
			t.Errorf("the drive of c1 has rested for %v: got %+v, want that c1 may stop, and a1: %v", rested, n, want)
		}
	}
}
