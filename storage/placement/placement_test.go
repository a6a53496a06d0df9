package placement

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/tier"
)

// drivesIn returns counts[i] active drives in zone i, two per node.
func drivesIn(counts ...int) (out []topology.Drive) {
	for z, n := range counts {
		for i := range n {
			zone := string(rune('a' + z))
			out = append(out, topology.Drive{
				ID: storage.DriveID{byte(z + 1), byte(i + 1)}, Zone: topology.Zone(zone), State: topology.DriveActive,
				Node: topology.NodeID(fmt.Sprintf("%s%d", zone, i/2)), Path: fmt.Sprintf("/d%d", i),
			})
		}
	}
	return out
}

// over distributes n drives over z zones as evenly as possible.
func over(n, z int) []int {
	counts := make([]int, z)
	for i := range n {
		counts[i%z]++
	}
	return counts
}

func topologyOf(drives []topology.Drive, groups ...[]topology.PG) *topology.Topology {
	t := &topology.Topology{Drives: map[storage.DriveID]topology.Drive{}, PGs: map[storage.PGID]topology.PG{}}
	for _, d := range drives {
		t.Drives[d.ID] = d
	}
	for _, gs := range groups {
		for _, pg := range gs {
			pg.ID = storage.PGID(len(t.PGs) + 1)
			t.PGs[pg.ID] = pg
		}
	}
	return t
}

func withDown(t *topology.Topology, down func(topology.Drive) bool) *topology.Topology {
	u := *t
	u.Drives = map[storage.DriveID]topology.Drive{}
	for id, d := range t.Drives {
		if down(d) {
			d.State = topology.DriveDown
		}
		u.Drives[id] = d
	}
	return &u
}

func mustPlan(t *testing.T, class storage.StorageClass, drives []topology.Drive, small bool) Plan {
	t.Helper()
	p, err := PlanFor(topology.Protection{}, class, drives, small)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

var allClasses = []storage.StorageClass{storage.Standard, storage.StandardIA, storage.OnezoneIA, storage.IntelligentTiering,
	storage.GlacierIR, storage.Glacier, storage.DeepArchive, storage.ReducedRedundancy}

func TestPlans(t *testing.T) {
	for _, c := range []struct {
		class   storage.StorageClass
		counts  []int
		small   bool
		scheme  string
		perZone int
		reached bool
		words   string
	}{
		{storage.Standard, []int{1}, false, "1+0", 1, false, "nothing: there is one copy on one drive"},
		{storage.Standard, []int{2}, false, "1+1", 2, false, "any one drive"},
		{storage.Standard, []int{3}, false, "1+2", 3, false, "any two drives"},
		{storage.Standard, []int{4}, false, "2+2", 4, false, "any two drives"},
		{storage.Standard, []int{8}, false, "6+2", 8, false, "any two drives"},
		{storage.Standard, []int{12}, false, "6+2", 8, false, "any two drives"},
		{storage.Standard, []int{12}, true, "1+2", 3, false, "any two drives"},
		{storage.Standard, []int{1, 1}, false, "1+1", 1, false, "any zone"},
		{storage.Standard, []int{2, 1}, false, "1+2", 2, false, "any zone, or any two drives"},
		{storage.Standard, []int{2, 2}, false, "1+3", 2, true, "any zone and one more drive"},
		{storage.Standard, []int{3, 3}, false, "2+4", 3, true, "any zone and one more drive"},
		{storage.Standard, []int{3, 3}, true, "1+3", 2, true, "any zone and one more drive"},
		{storage.Standard, []int{1, 1, 1}, false, "1+2", 1, true, "any zone and one more drive"},
		{storage.Standard, []int{2, 2, 2}, false, "3+3", 2, true, "any zone and one more drive"},
		{storage.Standard, []int{2, 2, 2}, true, "1+2", 1, true, "any zone and one more drive"},
		{storage.Standard, []int{3, 3, 3}, false, "5+4", 3, true, "any zone and one more drive"},
		{storage.Standard, []int{4, 4, 4}, false, "7+5", 4, true, "any zone and one more drive"},
		{storage.Standard, []int{1, 1, 1, 1}, false, "2+2", 1, true, "any zone and one more drive"},
		{storage.Standard, []int{3, 1, 1}, false, "1+2", 1, true, "any zone and one more drive"},
		{storage.Standard, []int{2, 2, 1}, false, "2+3", 2, true, "any zone and one more drive"},
		{storage.Standard, []int{1, 1, 1, 1, 1, 1, 1, 1, 1}, false, "7+2", 1, true, "any zone and one more drive"},
		{storage.StandardIA, []int{1, 1, 1}, false, "2+1", 1, true, "any zone"},
		{storage.StandardIA, []int{2, 2, 2}, false, "4+2", 2, true, "any zone, or any two drives"},
		{storage.StandardIA, []int{4, 4, 4}, false, "4+2", 2, true, "any zone, or any two drives"},
		{storage.StandardIA, []int{2, 2, 2}, true, "1+1", 1, true, "any zone"},
		{storage.StandardIA, []int{4}, false, "3+1", 4, false, "any one drive"},
		{storage.Glacier, []int{4, 4, 4}, false, "8+4", 4, true, "any zone, or any four drives"},
		{storage.DeepArchive, []int{6, 6, 6}, false, "10+5", 5, true, "any zone, or any five drives"},
		{storage.OnezoneIA, []int{3, 3, 3}, false, "2+1", 3, true, "any one drive"},
		{storage.OnezoneIA, []int{3, 3, 3}, true, "1+1", 2, true, "any one drive"},
		{storage.OnezoneIA, []int{1, 1, 1}, false, "2+1", 3, false, "any one drive"},
		{storage.OnezoneIA, []int{1}, false, "1+0", 1, false, "nothing: there is one copy on one drive"},
	} {
		p := mustPlan(t, c.class, drivesIn(c.counts...), c.small)
		if p.Scheme.String() != c.scheme || p.PerZoneMax != c.perZone || p.Reached != c.reached || p.Survives != c.words {
			t.Errorf("%s %v small=%v: got %s, %d a zone, reached %v, %q; want %s, %d, %v, %q", c.class, c.counts, c.small,
				p.Scheme, p.PerZoneMax, p.Reached, p.Survives, c.scheme, c.perZone, c.reached, c.words)
		}
		if p.Reached != (p.Why == "") {
			t.Errorf("%s %v: reached %v but why is %q", c.class, c.counts, p.Reached, p.Why)
		}
	}
}

func TestPlansAreSaidInWords(t *testing.T) {
	p := mustPlan(t, storage.Standard, drivesIn(2, 2, 2), false)
	if got, want := p.String(), "STANDARD: 3+3, at most 2 of 6 shards in a zone; survives any zone and one more drive"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if got, want := p.Proof(), "a zone holds at most 2 of 6 shards; losing it leaves 4, 1 more drives leave 3, and 3 are needed"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	p = mustPlan(t, storage.Standard, drivesIn(3), false)
	if !strings.Contains(p.String(), "target is not reached: all drives are in one zone") {
		t.Errorf("got %s", p)
	}
}

func TestRefusals(t *testing.T) {
	if _, err := PlanFor(topology.Protection{}, "EXPRESS_ONEZONE", drivesIn(3), false); !errs.Is(err, errs.InvalidStorageClass) {
		t.Errorf("got %v", err)
	}
	gone := drivesIn(1)
	gone[0].State = topology.DriveRemoved
	if _, err := PlanFor(topology.Protection{}, storage.Standard, gone, false); !errs.Is(err, errs.Unavailable) {
		t.Errorf("got %v", err)
	}
}

func TestColdDrivesAreForArchives(t *testing.T) {
	drives := drivesIn(4, 4, 4)
	for i := range drives {
		if drives[i].Path >= "/d2" {
			drives[i].Label = topology.ColdLabel
		}
	}
	for _, class := range []storage.StorageClass{storage.Standard, storage.Glacier} {
		p := mustPlan(t, class, drives, false)
		for _, pg := range BuildPGs(p, drives, 16) {
			for _, id := range pg.Drives {
				i := slices.IndexFunc(drives, func(d topology.Drive) bool { return d.ID == id })
				if cold := drives[i].Label == topology.ColdLabel; cold != (class == storage.Glacier) {
					t.Fatalf("%s uses drive %s", class, id.Short())
				}
			}
		}
	}
	// Too few cold drives must not reduce fault tolerance.
	few := drivesIn(2, 2, 2)
	few[0].Label = topology.ColdLabel
	if p := mustPlan(t, storage.Glacier, few, false); !p.Reached {
		t.Errorf("got %s", p)
	}
}

// TestMatrix tests every store with 1 to 9 drives in 1 to 4 zones, and some larger and uneven ones. The groups must
// follow the rule of the plan, and the audit must agree. After any failures that the plan should survive are recorded,
// data must be readable, and some group must accept writes.
func TestMatrix(t *testing.T) {
	tier.CI(t)
	layouts := [][]int{{3, 1, 1}, {4, 1, 1}, {5, 1}, {2, 2, 1}, {1, 2, 3, 4}, {4, 4, 4}, {12}}
	for zones := 1; zones <= 4; zones++ {
		for n := zones; n <= 9; n++ {
			layouts = append(layouts, over(n, zones))
		}
	}
	t.Logf("%-12s %-20s %-7s %-7s %4s  %s", "drives", "class", "large", "small", "PGs", "survives")
	for _, counts := range layouts {
		drives := drivesIn(counts...)
		for _, class := range allClasses {
			large, small := mustPlan(t, class, drives, false), mustPlan(t, class, drives, true)
			for _, p := range []Plan{large, small} {
				checkPlan(t, p, drives, fmt.Sprintf("%v %s", counts, p))
			}
			if class == SameTarget(class) {
				t.Logf("%-12s %-20s %-7s %-7s %4d  %s", fmt.Sprint(counts), class, large.Scheme, small.Scheme, len(BuildPGs(large, drives, 24)), large.Survives)
			}
		}
	}
}

func checkPlan(t *testing.T, p Plan, drives []topology.Drive, name string) {
	t.Helper()
	const most = 24
	pgs := BuildPGs(p, drives, most)
	if len(pgs) == 0 || len(pgs) > most {
		t.Fatalf("%s: %d groups", name, len(pgs))
	}
	top := topologyOf(drives, pgs)
	if r := Audit(top); !r.OK {
		t.Fatalf("%s: %s", name, r.Summary)
	}
	seen := map[string]bool{}
	for _, pg := range top.PGs {
		key := fmt.Sprint(pg.Drives)
		if seen[key] || pg.Epoch != 1 || len(pg.DirtySince) != len(pg.Drives) || len(pg.Previous) != len(pg.Drives) {
			t.Fatalf("%s: bad or double group %+v", name, pg)
		}
		seen[key] = true
		provePromise(t, top, &pg, p, name)
	}
}

// provePromise records every set of failures that the plan should survive.
func provePromise(t *testing.T, top *topology.Topology, pg *topology.PG, p Plan, name string) {
	t.Helper()
	l := p.rule
	n := pg.Scheme.Shards()
	zoneOf := func(i int) topology.Zone { return top.Drives[pg.Drives[i]].Zone }
	lost := []uint64{0}
	for set := uint64(0); set < 1<<n; set++ {
		if bits.OnesCount64(set) == l.any {
			lost = append(lost, set)
		}
	}
	if l.domain == ZoneDomain {
		for _, z := range top.Zones() {
			var zone uint64
			for i := range n {
				if zoneOf(i) == z {
					zone |= 1 << i
				}
			}
			lost = append(lost, zone)
			for i := range n * l.extra {
				lost = append(lost, zone|1<<i)
			}
		}
	}
	for _, set := range lost {
		if left := n - bits.OnesCount64(set); left < int(pg.Scheme.K) {
			t.Fatalf("%s: losing shards %b leaves %d", name, set, left)
		}
		down := withDown(top, func(d topology.Drive) bool {
			i := slices.Index(pg.Drives, d.ID)
			return i >= 0 && set&(1<<i) != 0
		})
		if Durable(down, pg, set) {
			continue
		}
		// A group with only k active drives leaves its writes to another one, which may be temporary.
		onlyK := set != 0 && n-bits.OnesCount64(set) == int(pg.Scheme.K)
		if !onlyK || (InOutage(down, p) && len(OutagePGs(down, p, down.SortedDrives())) == 0) {
			t.Fatalf("%s: with shards %b recorded down the group refuses writes that reach all others", name, set)
		}
	}
}

// TestEveryAcknowledgedWriteSurvivesAnyZone proves promise 1 by brute force: every acknowledged write survives the loss
// of any one zone, in every group of every store with at least three zones.
func TestEveryAcknowledgedWriteSurvivesAnyZone(t *testing.T) {
	acks := 0
	for _, counts := range [][]int{{1, 1, 1}, {2, 2, 2}, {3, 3, 3}, {2, 2, 1}, {3, 1, 1}, {1, 1, 1, 1}, {2, 2, 2, 2}, {3, 2, 2, 1}} {
		drives := drivesIn(counts...)
		for _, class := range []storage.StorageClass{storage.Standard, storage.StandardIA, storage.Glacier} {
			for _, small := range []bool{false, true} {
				top := topologyOf(drives, BuildPGs(mustPlan(t, class, drives, small), drives, 12))
				for _, pg := range top.PGs {
					acks += proveZones(t, top, &pg)
				}
			}
		}
	}
	t.Logf("%d sets of acknowledged shards survive every zone", acks)
}

func proveZones(t *testing.T, top *topology.Topology, pg *topology.PG) (acks int) {
	t.Helper()
	n := pg.Scheme.Shards()
	all := uint64(1)<<n - 1
	for acked := uint64(0); acked <= all; acked++ {
		if !Durable(top, pg, all&^acked) {
			continue
		}
		acks++
		for _, z := range top.Zones() {
			left := 0
			for i := range n {
				if acked&(1<<i) != 0 && top.Drives[pg.Drives[i]].Zone != z {
					left++
				}
			}
			if left < int(pg.Scheme.K) {
				t.Fatalf("%s on %v: shards %b are acknowledged, zone %s is lost, %d remain", pg.Scheme, pg.Drives, acked, z, left)
			}
		}
	}
	if acks == 0 {
		t.Fatalf("%s: nothing is ever durable", pg.Scheme)
	}
	return acks
}

// TestQuorum checks the exact quorum in common cases.
func TestQuorum(t *testing.T) {
	none := func(topology.Drive) bool { return false }
	zoneA := func(d topology.Drive) bool { return d.Zone == "a" }
	first := func(d topology.Drive) bool { return d.Zone == "a" && d.Path == "/d0" }
	zoneAndDrive := func(d topology.Drive) bool { return d.Zone == "a" || (d.Zone == "b" && d.Path == "/d0") }
	for _, c := range []struct {
		name   string
		class  storage.StorageClass
		counts []int
		down   func(topology.Drive) bool
		need   int // number of shards on active drives that is always sufficient
		least  int // number of shards that may be sufficient
	}{
		{"one drive", storage.Standard, []int{1}, none, 1, 1},
		{"two drives", storage.Standard, []int{2}, none, 2, 2},
		{"two drives, one recorded down", storage.Standard, []int{2}, first, 1, 1},
		{"three drives", storage.Standard, []int{3}, none, 2, 2},
		{"three drives, one recorded down", storage.Standard, []int{3}, first, 2, 2},
		{"2+2", storage.Standard, []int{4}, none, 3, 3},
		{"6+2", storage.Standard, []int{8}, none, 7, 7},
		{"two zones of one", storage.Standard, []int{1, 1}, none, 2, 2},
		{"two zones of one, one recorded down", storage.Standard, []int{1, 1}, zoneA, 1, 1},
		{"two zones of two", storage.Standard, []int{2, 2}, none, 3, 2},
		{"two zones of two, one recorded down", storage.Standard, []int{2, 2}, zoneA, 2, 2},
		{"three zones of one", storage.Standard, []int{1, 1, 1}, none, 2, 2},
		{"three zones of one, one recorded down", storage.Standard, []int{1, 1, 1}, zoneA, 2, 2},
		{"3+3", storage.Standard, []int{2, 2, 2}, none, 5, 5},
		{"3+3, a drive recorded down", storage.Standard, []int{2, 2, 2}, first, 5, 5},
		{"3+3, a zone recorded down", storage.Standard, []int{2, 2, 2}, zoneA, 4, 4},
		{"3+3, a zone and a drive recorded down", storage.Standard, []int{2, 2, 2}, zoneAndDrive, 4, 3}, // rule 5
		{"4+2", storage.StandardIA, []int{2, 2, 2}, none, 6, 6},
		{"4+2, a zone recorded down", storage.StandardIA, []int{2, 2, 2}, zoneA, 5, 4}, // rule 5
		{"one zone of three", storage.OnezoneIA, []int{3, 3}, none, 3, 3},
	} {
		drives := drivesIn(c.counts...)
		top := topologyOf(drives, BuildPGs(mustPlan(t, c.class, drives, false), drives, 1))
		pg := top.PGs[1]
		top = withDown(top, c.down)
		q := NewQuorum(top, &pg)
		need, least := 0, 99
		for set := uint64(0); set < 1<<pg.Scheme.Shards(); set++ {
			n := bits.OnesCount64(set & q.alive)
			if q.Holds(set) {
				least = min(least, n)
			} else {
				need = max(need, n+1)
			}
		}
		if need != c.need || least != c.least {
			t.Errorf("%s: %d shards are enough, %d may be; want %d, %d", c.name, need, least, c.need, c.least)
		}
	}
}

func TestSmallCopiesUseEveryCombination(t *testing.T) {
	drives := drivesIn(2, 2, 2)
	pgs := BuildPGs(mustPlan(t, storage.Standard, drives, true), drives, 24)
	if len(pgs) != 24 { // 2*2*2 sets in 3 rotations
		t.Fatalf("%d groups", len(pgs))
	}
	first := map[storage.DriveID]int{}
	for _, pg := range pgs {
		first[pg.Drives[0]]++
	}
	for id, n := range first {
		if n != 4 {
			t.Errorf("drive %s is read first in %d groups", id.Short(), n)
		}
	}
	if got, want := Audit(topologyOf(drives, pgs)).Summary, "The check passes for 24 placement groups."; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestDataShardsAreSpread(t *testing.T) {
	drives := drivesIn(2, 2, 2)
	pgs := BuildPGs(mustPlan(t, storage.Standard, drives, false), drives, 12)
	if len(pgs) != 12 {
		t.Fatalf("%d groups", len(pgs))
	}
	top := topologyOf(drives, pgs)
	data := map[storage.DriveID]int{}
	for _, pg := range pgs {
		zones := map[topology.Zone]bool{}
		for _, id := range pg.Drives[:3] {
			data[id]++
			zones[top.Drives[id].Zone] = true
		}
		if len(zones) != 3 {
			t.Errorf("data shards on %v are in %d zones", pg.Drives[:3], len(zones))
		}
	}
	for id, n := range data {
		if n != 6 {
			t.Errorf("drive %s holds data in %d groups of 12", id.Short(), n)
		}
	}
}

// TestFewDrivesHaveManyGroups checks that a store with few drives has enough groups to balance them, because the data
// of a group on a drive moves as a whole.
func TestFewDrivesHaveManyGroups(t *testing.T) {
	for _, c := range []struct {
		counts []int
		want   int
	}{{[]int{3}, 6}, {[]int{4}, 24}, {[]int{6}, 24}, {[]int{8}, 24}, {[]int{1, 1, 1}, 6}, {[]int{2, 2, 2}, 24}, {[]int{4, 4, 4}, 24}} {
		drives := drivesIn(c.counts...)
		pgs := BuildPGs(mustPlan(t, storage.Standard, drives, false), drives, 64)
		first := map[storage.DriveID]int{}
		for _, pg := range pgs {
			first[pg.Drives[0]]++
		}
		for id, n := range first {
			if n*len(drives) != len(pgs) {
				t.Errorf("%v: drive %s is first in %d groups of %d", c.counts, id.Short(), n, len(pgs))
			}
		}
		if len(pgs) != c.want {
			t.Errorf("%v: %d groups, want %d", c.counts, len(pgs), c.want)
		}
	}
}

// TestManyDrives checks that a balanced selection is used if there are many sets of drives.
func TestManyDrives(t *testing.T) {
	drives := drivesIn(12, 12, 12)
	pgs := BuildPGs(mustPlan(t, storage.Standard, drives, false), drives, 60)
	if len(pgs) != 60 {
		t.Fatalf("%d groups", len(pgs))
	}
	used := map[storage.DriveID]int{}
	sets := map[string]bool{}
	for _, pg := range pgs {
		ids := slices.Clone(pg.Drives)
		slices.SortFunc(ids, func(a, b storage.DriveID) int { return slices.Compare(a[:], b[:]) })
		sets[fmt.Sprint(ids)] = true
		nodes := map[topology.NodeID]int{}
		for _, id := range pg.Drives {
			used[id]++
			nodes[topologyOf(drives).Drives[id].Node]++
		}
		for node, n := range nodes {
			if n > 1 {
				t.Errorf("node %s holds %d shards, though a zone has nodes enough", node, n)
			}
		}
	}
	if len(sets) != 60 {
		t.Errorf("%d different sets", len(sets))
	}
	for id, n := range used {
		if n < 15 || n > 25 { // 60*12/36 = 20
			t.Errorf("drive %s is in %d groups of 60", id.Short(), n)
		}
	}
}

func TestAuditFindsViolations(t *testing.T) {
	drives := drivesIn(2, 2, 2)
	good := BuildPGs(mustPlan(t, storage.Standard, drives, false), drives, 1)[0]
	breakIt := func(f func(*topology.PG)) topology.PG {
		pg := good
		pg.Drives = slices.Clone(good.Drives)
		f(&pg)
		return pg
	}
	removed := drives[0].ID
	for name, c := range map[string]struct {
		pg   topology.PG
		want string
	}{
		"too many data shards": {breakIt(func(pg *topology.PG) { pg.Scheme = storage.Scheme{K: 5, M: 1} }), "survives any one drive, but"},
		"doubled drive":        {breakIt(func(pg *topology.PG) { pg.Drives[1] = pg.Drives[0] }), "holds two shards"},
		"unknown drive":        {breakIt(func(pg *topology.PG) { pg.Drives[2] = storage.DriveID{9} }), "removed or not known"},
		"short":                {breakIt(func(pg *topology.PG) { pg.Drives = pg.Drives[:4] }), "4 drives for 6 shards"},
		"outgrown": {
			topology.PG{Class: storage.Standard, Scheme: storage.Scheme{K: 1}, Drives: []storage.DriveID{removed}}, "survives nothing",
		},
		"unknown class": {breakIt(func(pg *topology.PG) { pg.Class = "X" }), "no such storage class"},
	} {
		r := Audit(topologyOf(drives, []topology.PG{good, c.pg}))
		if r.OK || r.Groups != 2 || len(r.Violations) != 1 || !strings.Contains(r.Violations[0], c.want) || !strings.Contains(r.Summary, "FAILS for 1 of 2") {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestVoters(t *testing.T) {
	for _, c := range []struct {
		counts []int
		want   int
		zones  []int // number of voters in each zone
	}{
		{[]int{1}, 0, []int{1}},
		{[]int{2}, 0, []int{1}},
		{[]int{3}, 0, []int{3}},
		{[]int{6}, 0, []int{5}},
		{[]int{1, 1}, 0, []int{1}},
		{[]int{2, 2}, 0, []int{2, 1}},
		{[]int{3, 3}, 0, []int{3, 2}},
		{[]int{1, 1, 1}, 0, []int{1, 1, 1}},
		{[]int{2, 2, 2}, 0, []int{2, 2, 1}},
		{[]int{2, 2, 2}, 3, []int{1, 1, 1}},
		{[]int{2, 2, 2}, 1, []int{1}},
		{[]int{4, 1, 1}, 0, []int{1, 1, 1}},
		{[]int{1, 1, 1, 1, 1}, 0, []int{1, 1, 1, 1, 1}},
	} {
		drives := drivesIn(c.counts...)
		ids := Voters(drives, c.want)
		zones := map[topology.Zone]int{}
		for _, id := range ids {
			zones[topologyOf(drives).Drives[id].Zone]++
		}
		var got []int
		for _, n := range zones {
			got = append(got, n)
		}
		slices.Sort(got)
		slices.Reverse(got)
		if !slices.Equal(got, c.zones) {
			t.Errorf("%v want %d: got %v; want %v", c.counts, c.want, got, c.zones)
		}
	}
	down := drivesIn(1, 1, 1)
	down[0].State = topology.DriveDown
	if ids := Voters(down, 0); slices.Contains(ids, down[0].ID) {
		t.Error("a drive that is down votes")
	}
	if ids := Voters(nil, 0); len(ids) != 0 {
		t.Errorf("got %v", ids)
	}
}

// TestLocalVoters checks that a single-node store with two drives or two zones has two voters, because there, two
// voters survive the loss of either.
func TestLocalVoters(t *testing.T) {
	for _, c := range []struct {
		counts []int
		want   int
		voters int
	}{
		{[]int{1}, 0, 1},
		{[]int{2}, 0, 2},
		{[]int{2}, 3, 2},
		{[]int{2}, 1, 1},
		{[]int{1, 1}, 0, 2},
		{[]int{3, 3}, 0, 2},
		{[]int{1, 4}, 0, 2},
		{[]int{3, 3}, 3, 3},
		{[]int{3}, 0, 3},
		{[]int{1, 1, 1}, 0, 3},
	} {
		drives := drivesIn(c.counts...)
		for i := range drives {
			drives[i].Node = "node-1"
		}
		if ids := LocalVoters(drives, c.want); len(ids) != c.voters {
			t.Errorf("%v want %d: %d voters; want %d", c.counts, c.want, len(ids), c.voters)
		}
	}
}
