package overview

import (
	"slices"
	"strings"
	"testing"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

const testDriveBytes = 1 << 40

// filled returns the load of a store whose drives all use some share of their space for large STANDARD objects.
func (s *judgedStore) filled(share float64) placement.Load {
	t, used := s.Evidence.Topology, int64(share*testDriveBytes)
	t.Format = topology.FormatNewest
	for id, pg := range t.PGs {
		pg.ID = id
		t.PGs[id] = pg
	}
	load := placement.Load{Spaces: placement.Spaces{}, Sizes: map[storage.DriveID]map[storage.PGID]int64{}}
	for id := range t.Drives {
		load.Spaces[id] = placement.Space{Total: testDriveBytes, Free: testDriveBytes - used}
		load.Sizes[id] = map[storage.PGID]int64{1: used}
	}
	for i := range s.Drives {
		s.Drives[i].BytesLive = used
	}
	return load
}

func TestPlanProtectPredictsRefusalsAndRewrites(t *testing.T) {
	for _, c := range []struct {
		name, level, class string
		drives             int
		full               float64
		cause              func(*judgedStore, placement.Load)
		after, refused     string
		lowers, rewrites   bool
	}{
		{name: "three copies become 2+1", drives: 3, full: 0.5, level: "auto", after: "2+1", lowers: true, rewrites: true},
		{name: "same scheme", drives: 6, full: 0.5, level: "drives=2", after: "4+2"},
		{name: "more parity", drives: 6, full: 0.5, level: "drives=3", after: "3+3", rewrites: true},
		{name: "another class", drives: 6, full: 0.5, level: "none", class: "standard_ia", after: "1+0", lowers: true},
		{name: "a full store may use less space", drives: 6, full: 0.99, level: "none", after: "1+0", lowers: true, rewrites: true},
		{name: "no space", drives: 6, full: 0.8, level: "drives=3", refused: "107% of the usable space"},
		{name: "one machine", drives: 6, level: "node", refused: "at least two nodes"},
		{name: "too few drives", drives: 2, level: "drives=2", refused: "at least three drives"},
		{name: "a drive is down", drives: 6, level: "auto", refused: "all drives are up", cause: func(_ *judgedStore, l placement.Load) { delete(l.Spaces, storage.DriveID{1}) }},
	} {
		s := newJudgedStore(t, c.drives, "a1")
		load := s.filled(c.full)
		if c.cause != nil {
			c.cause(s, load)
		}
		change, err := ParseLevelChange(status.ProtectRequest{Level: c.level, Class: c.class})
		if err != nil {
			t.Fatal(err)
		}
		p, _ := PlanProtect(s.Evidence.Topology, &s.Status, load, change)
		if !strings.Contains(p.Refused, c.refused) || (p.Refused == "") != (c.refused == "") {
			t.Errorf("%s: want the refusal %q, got %q", c.name, c.refused, p.Refused)
		} else if c.refused == "" && (p.After.Layers[0].Scheme != c.after || (len(p.Lowered) > 0) != c.lowers || (p.RewriteBytes > 0) != c.rewrites) {
			t.Errorf("%s: want %s, lowered %v and rewritten %v, got %+v and %+v", c.name, c.after, c.lowers, c.rewrites, p, p.After)
		}
	}
}

func TestPlanCountsSharedDisksAndKeys(t *testing.T) {
	s := newJudgedStore(t, 3, "a1")
	s.putKeysOn(1, 3)
	change := LevelChange{Level: topology.Level{Mode: topology.LevelDrives, Drives: 1}}
	if p, _ := PlanProtect(s.Evidence.Topology, &s.Status, s.filled(0), change); p.After.Protection.Drives != 0 {
		t.Errorf("want no tolerance with the keys on one disk, got %+v", p.After)
	}
	s.shareFileSystem()
	if p, _ := PlanProtect(s.Evidence.Topology, &s.Status, s.filled(0), change); p.After.Layers[0].Scheme != "1+1" {
		t.Errorf("want two copies instead of 2+1, because two of the three drives share a disk, got %+v", p.After)
	}
}

func TestUpgradedStoreGetsHintOnlyIfAutoIsBetter(t *testing.T) {
	for want, stores := range map[string][]*judgedStore{
		"loss of a machine": {newJudgedStore(t, 4, "a1", "a2", "a3")},
		"more usable space": {newJudgedStore(t, 3, "a1"), newJudgedStore(t, 1, "a1", "a2", "a3")},
		"":                  {newJudgedStore(t, 1, "a1"), newJudgedStore(t, 6, "a1"), newJudgedStore(t, 2, "a1", "b1", "c1")},
	} {
		for i, s := range stores {
			s.Status.Plans = Plans(s.Evidence.Topology)
			spaces := s.filled(0).Spaces
			if l := Level(s.Evidence.Topology, &s.Status, spaces); !strings.Contains(l.Hint, want) || (l.Hint == "") != (want == "") || l.Unmet != "" {
				t.Errorf("store %d: want the hint %q, got %+v", i, want, l)
			}
		}
	}
}

func TestFullStoreSaysWhatHelps(t *testing.T) {
	for _, c := range []struct {
		store *judgedStore
		roomy int // drives that have space left
		want  string
	}{
		{newJudgedStore(t, 1, "a1"), 0, "add 2 drives: a second drive adds a copy, but no space."},
		{newJudgedStore(t, 3, "a1"), 0, "add 2 drives: fewer add no space"},
		{newJudgedStore(t, 3, "a1"), 1, "add a drive."},
		{newJudgedStore(t, 1, "a1", "a2", "a3"), 1, "add a drive to machine a2."},
		{newJudgedStore(t, 2, "a1", "b1", "c1"), 0, "add a drive to each of the zones a, b, c."},
	} {
		top, spaces := c.store.Evidence.Topology, c.store.filled(1).Spaces
		top.Protection.Store = topology.Level{Mode: topology.LevelAuto, Drives: 1, Nodes: true}
		for n := range c.roomy {
			spaces[storage.DriveID{byte(n + 1)}] = placement.Space{Total: 2 * testDriveBytes, Free: testDriveBytes}
		}
		if got := Space(top, spaces, c.store.Drives, true); !strings.Contains(got.Advice, c.want) || (got.UnusedBytes > 0) != (c.roomy > 0) {
			t.Errorf("want %q, got %+v", c.want, got)
		}
	}
}

func TestProtectionFallsBeforeWeakerGroupsExist(t *testing.T) {
	s := newJudgedStore(t, 6, "a1")
	s.Evidence.Topology.Protection.Store = topology.Level{Mode: topology.LevelDrives, Drives: 1}
	if got := s.judged().Protection; got.Drives != 1 {
		t.Errorf("want one drive, got %+v", got)
	}
}

func TestClassThatSharesALevelCannotChangeIt(t *testing.T) {
	for class, owner := range map[string]string{"reduced_redundancy": "STANDARD", "INTELLIGENT_TIERING": "STANDARD", "GLACIER_IR": "STANDARD_IA", "DEEP_ARCHIVE": "GLACIER"} {
		if _, err := ParseLevelChange(status.ProtectRequest{Level: "none", Class: class}); err == nil || !strings.HasSuffix(err.Error(), "--class "+owner) {
			t.Errorf("%s: want a refusal that names %s, got %v", class, owner, err)
		}
		if c, err := ParseLevelChange(status.ProtectRequest{Class: class}); err != nil || string(c.Class) != owner {
			t.Errorf("%s: want to see the levels of %s, got %+v, %v", class, owner, c, err)
		}
	}
}

func TestPlanOfFirstLevelMovesTheVoters(t *testing.T) {
	s := newJudgedStore(t, 3, "a1", "a2", "a3")
	top := s.Evidence.Topology
	for _, id := range []storage.DriveID{{5}, {6}, {8}, {9}} { // 3, 1 and 1 drives are left
		delete(top.Drives, id)
		s.Drives = slices.DeleteFunc(s.Drives, func(d status.Drive) bool { return d.ID == id.String() })
	}
	s.layOut(t)
	load := s.filled(0)
	p, _ := PlanProtect(top, &s.Status, load, LevelChange{Level: topology.Level{Mode: topology.LevelAuto}})
	if now, after := p.Before.Protection, p.After.Protection; now.Drives != 2 || now.Node || after.Drives != 1 || !after.Node {
		t.Errorf("want two drives now and one machine afterwards, got %+v and %+v", now, after)
	}
}

func TestDriveCannotLeaveAMediumThatIsTooFull(t *testing.T) {
	for media, want := range map[string]int{"any": 0, "hdd,STANDARD=ssd": 1} {
		w := newMediaStore("asssshhhhhh", "drives=2", media, 0.8)
		p := PlanRemoval(w.t, w.s, loadOf(w.t, w.s.Drives), 0, []plan.Removal{plan.DriveRemoval(w.t.Drives[storage.DriveID{1}])})
		if len(p.Refused) != want {
			t.Errorf("with the media %q, got the refusals %q, want %d", media, p.Refused, want)
		}
	}
}
