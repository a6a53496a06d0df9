package show

import (
	"strings"
	"testing"
	"time"

	"cairn/server/status"
)

func TestPrintSaysWhatIsWrong(t *testing.T) {
	now := time.Unix(10000, 0)
	s := status.Status{Version: "v0", StoreID: "st", Started: now.Add(-time.Minute), NotReady: "no leader", S3: "http://x:1",
		Zones: []status.Zone{{Name: "a", State: "down", Drives: 2}, {Name: "b", State: "up", Drives: 2, Active: 2}},
		Drives: []status.Drive{{ID: "0123456789abcdef", Zone: "a", Path: "/d1", State: "down", Seen: &now, Shards: 7},
			{ID: "ff", Zone: "b", Path: "/d2", State: "active", BelowReserve: true},
			{ID: "ee", Zone: "b", Path: "/d3", State: status.Unknown, Unknown: true}},
		Groups: []status.Group{{ID: 1, Role: "system", Voters: 3, Survives: "any zone", Replicas: []status.Replica{{ID: "r", Drive: "ff",
			Zone: "b", State: "catching up"}}}},
		PGs: []status.PGs{{Class: "STANDARD", Scheme: "3+3", Count: 4, Healthy: 1, Degraded: 2, Refused: 1}},
		Plans: []status.Plan{{Class: "STANDARD", Scheme: "3+3", Small: "1+2", Target: "any zone and one more drive", Survives: "any zone",
			Why: "three zones are needed"}},
		Proof: status.Proof{Line: "4 of 5 groups", Violations: []string{"pg 7 has 4 shards in zone a"}},
		Redundancy: status.Redundancy{DirtySlots: 3, RepairQueue: 1000, RepairMore: true, GarbageQueue: 1000, GarbageMore: true,
			AtRisk: &status.Risk{Objects: 12345, Bytes: 1 << 30, BareObjects: 5, BareBytes: 1 << 20}},
		Moves: []status.Move{{Kind: status.MoveRepair, Left: 1 << 30, Objects: 3000, Rate: 10 << 20, Seconds: 102.4},
			{Kind: status.MoveEven, Left: 5 << 30, WaitsFor: "repair"}},
		Usage:    status.Usage{Unknown: []string{"buckets", "objects"}},
		Forecast: &status.CapacityForecast{Until: now, PerDay: 1 << 30}, Warnings: []string{"copy credentials.json"}}
	var b strings.Builder
	StatusAll(&b, &s, now)
	for _, want := range []string{"NOT READY: no leader", "DOWN", "FULL", "7 shards, 0 B",
		"when last seen, 1970-01-01 02:46 UTC", "contents unknown", "NO LEADER", "b/ff (catching up)",
		"these drives cannot give its target, any zone and one more drive", "2 DEGRADED", "1 TAKE NO WRITES", "AT RISK: 1.0 MiB may be lost",
		"zone rule VIOLATED: pg 7", "\n! copy credentials.json\n", "01234567 ", "up 1m00s", "a (DOWN), b", "unknown: the metadata is unavailable",
		"1.0 GiB left, 10.0 MiB/s, about 1m42s left", "5.0 GiB left; waiting: repair",
		"more than 1000 removals have to be reclaimed", "full around 1970-01-01 at 1.0 GiB per day"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
	if n := strings.Count(b.String(), "copy credentials.json"); n != 1 {
		t.Errorf("a warning stands %d times", n)
	}
}

// TestPrintIsShort: the status of a healthy store takes a dozen lines.
func TestPrintIsShort(t *testing.T) {
	now := time.Unix(10000, 0)
	s := status.Status{Version: "v1", Ready: true, Started: now, S3: "http://x:1", Proof: status.Proof{OK: true, Line: "all"},
		Redundancy: status.Redundancy{Whole: true, Checked: &now, AtRisk: &status.Risk{}}}
	for _, zone := range []string{"a", "b", "c"} {
		s.Zones = append(s.Zones, status.Zone{Name: zone, State: "up", Drives: 2, Active: 2, BytesTotal: 2 << 30, BytesFree: 1 << 30})
		s.Nodes = append(s.Nodes, status.Node{Name: zone + "1", Zone: zone, State: "active"})
		d := status.Drive{Node: zone + "1", Zone: zone, State: "active", FileSystem: "1", BytesTotal: 2 << 30, BytesFree: 1 << 30}
		s.Drives = append(s.Drives, d, d)
	}
	for _, class := range []string{"STANDARD", "STANDARD_IA"} {
		s.Plans = append(s.Plans, status.Plan{Class: class, Met: true, Survives: "any zone"})
	}
	s.Groups = []status.Group{{ID: 1, Leader: "r"}, {ID: 2, Leader: "r"}}
	s.Protection, s.Space = &status.Protection{Text: "Any one zone can fail."}, &status.Space{UsableBytes: 1 << 30}
	var b strings.Builder
	Status(&b, &s, now)
	got := b.String()
	if n := strings.Count(got, "\n"); n > 13 || strings.ContainsAny(got, "!") || strings.Contains(got, "DEGRADED") {
		t.Errorf("%d lines:\n%s", n, got)
	}
	for _, want := range []string{
		"ready", "healthy; last full check", "3 of 3 up", "6 of 6 up in zones a, b, c",
		"room for about 1.0 GiB of objects; the drives have 3.0 GiB free of 6.0 GiB", "protection  Any one zone can fail.",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
}

// TestLostComesFirst: data that clients can no longer read comes first, and nothing that was not checked is reported as
// healthy.
func TestLostComesFirst(t *testing.T) {
	var b strings.Builder
	s := status.Status{Ready: true, Redundancy: status.Redundancy{LostObjects: 12, Unreadable: 1, DamagedShards: 3,
		NotKnown: []string{"what node b has found"},
		Faults:   []status.Problem{{Kind: "metadata missing", Bucket: "b", Detail: "1 row"}}, MoreFaults: 2}}
	for range 12 {
		s.Redundancy.Lost = append(s.Redundancy.Lost, status.LostObject{Bucket: "b", Key: "k\n", Why: "gone"})
	}
	Status(&b, &s, time.Now())
	if got := b.String(); !strings.HasPrefix(got, "DATA LOST: 12 objects") || strings.Contains(got, "healthy") {
		t.Error(got)
	}
	for _, want := range []string{"\nUNAVAILABLE: some objects ", "DAMAGED: 3 shards missing or corrupt; cairn cannot repair",
		"DAMAGED: metadata missing: bucket b: 1 row", `! LOST b/"k\n"` + "\n", "! and 2 more", "unknown: what node b has found"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
}

func TestReportPrint(t *testing.T) {
	r := status.Report{Found: 3, Problems: []status.Problem{{Kind: "shard corrupt", Bucket: "b", Key: "a\nb", Version: "null", Drive: "/d",
		Zone: "a", Detail: "block 3"}, {Kind: "unreferenced"}},
		Notes: []string{"n"}, Finished: time.Unix(1, 0),
		Counts:  []status.Count{{What: "objects", N: 5}, {What: "shards", N: 30}, {What: "bytes on drives", N: 3 << 20}},
		Started: time.Unix(0, 0)}
	var b strings.Builder
	Report(&b, &r)
	want := `PROBLEM  shard corrupt: b/"a\nb" version null on drive /d in zone a: block 3
PROBLEM  unreferenced
PROBLEM  and 1 more
note     n
checked  5 objects (3.0 MiB on drives) in 1s
verify   3 problems
`
	if b.String() != want {
		t.Errorf("got\n%s\nwant\n%s", b.String(), want)
	}
	b.Reset()
	Report(&b, &status.Report{})
	if !strings.Contains(b.String(), "clean") {
		t.Errorf("clean report: %s", b.String())
	}
}

func TestUnreadableObjectsAreNotCalledAtRisk(t *testing.T) {
	var b strings.Builder
	s := status.Status{Ready: true, Redundancy: status.Redundancy{Unreadable: 1, AtRisk: &status.Risk{Objects: 3, BareObjects: 3}}}
	Status(&b, &s, time.Now())
	if got := strings.Join(strings.Fields(b.String()), " "); !strings.Contains(got, "data UNAVAILABLE") || strings.Contains(got, "AT RISK") {
		t.Errorf("status says %q, want the data to be unavailable instead of at risk", got)
	}
}

func TestReportIsCleanOnlyIfEverythingWasChecked(t *testing.T) {
	left := []status.NotChecked{{What: "node b1 and its drives", Why: "Start it."}}
	for want, r := range map[string]status.Report{
		"SKIPPED  node b1 and its drives. Start it.\nverify   incomplete: no damage found, but 1 item not checked\n": {
			Found: 1, Problems: []status.Problem{{Kind: "metadata replica", Unchecked: true}}, NotChecked: left,
		},
		"verify   incomplete": {NotChecked: left, Importing: true},
		"verify   1 problem, 1 of them repaired, and 1 item not checked\n": {Found: 1, Repaired: 1, NotChecked: left},
		"verify   clean as of 1970-01-01 00:01 UTC":                        {Started: time.Unix(60, 0), Resumed: true},
	} {
		var b strings.Builder
		if Report(&b, &r); !strings.Contains(b.String(), want) || r.Passed() != r.Resumed {
			t.Errorf("got\n%spassed: %v, want\n%s", &b, r.Passed(), want)
		}
	}
}
