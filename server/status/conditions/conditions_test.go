package conditions

import (
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/storage/topology"
)

func ids(v View) (all []string) {
	for _, c := range Of(v) {
		all = append(all, c.ID())
	}
	return all
}

// TestFound: each condition is found in the status of a store that has it, says what to do, and is not found in a
// healthy store.
func TestFound(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	well := status.Status{Ready: true, Nodes: []status.Node{{Name: "a", State: "active"}}, Drives: []status.Drive{{Path: "/d", State: "active", Node: "a"}, {Path: "/old", State: "removed"}},
		Groups: []status.Group{{ID: 1, Leader: "r"}}, Forecast: &status.CapacityForecast{Until: now.Add(15 * 24 * time.Hour)}, Redundancy: status.Redundancy{AtRisk: &status.Risk{Objects: 3}}, Keys: &status.Keys{},
		SetAside:    []status.SetAside{{Path: "/d/old", Reason: "spare"}},
		Replication: []status.Replication{{LagSeconds: 899, Comparison: &status.ReplicationComparison{Differing: 5}}, {LagSeconds: 3000, ThresholdMinutes: 60}, {Paused: true, LagSeconds: 3000, Failed: 1}}}
	if got := ids(View{Status: &well, Events: &status.Events{Targets: []status.EventLoad{{Target: "t", Kind: "webhook", OldestSeconds: 10}}}, Now: now}); len(got) != 0 {
		t.Errorf("a store that is well: %q", got)
	}
	ill := status.Status{
		Nodes: []status.Node{{Name: "a", State: "active", Silent: true}, {Name: "n", State: "active", NotReady: "full", Trouble: "full"}, {Name: "gone", State: "down", Leaving: true}},
		Drives: []status.Drive{{Path: "/away", State: "down", Node: "a"}, {Path: "/image", State: "active", RolledBack: &now, CatchingUp: true}, {Path: "/1", State: "none", Node: "b"}, {Path: "/2", State: "active", CorruptShards: 12, Trouble: "12 corrupt shards found"},
			{Path: "/3", State: "active", Slow: true, SlowSince: &now, Slowness: []topology.Slowness{{Seconds: 0.03}}},
			{Path: "/4", State: "active", BelowReserve: true, Zone: "z"},
			{Path: "/5", State: "active", Slow: true, Disks: []status.Disk{{Device: "sda", Health: status.DiskFailing}}},
			{Path: "/6", State: "none", Retired: true, Trouble: "take it out"}},
		Groups: []status.Group{{ID: 7, Trouble: "bring back b"}, {ID: 8, Leader: "r", Trouble: "stopped", Replicas: []status.Replica{{Node: "n", Voter: true, State: "catching up"}}}}, Forecast: &status.CapacityForecast{Until: now.Add(13 * 24 * time.Hour)},
		Redundancy: status.Redundancy{AtRisk: &status.Risk{BareObjects: 3}, LostObjects: 1, Unreadable: 1, Faults: []status.Problem{{Kind: "metadata"}}, Repairing: "one chunk waits", Walks: []status.Walk{{Name: "scrub", Late: true}}},
		Proof:      status.Proof{Violations: []string{"x"}}, Removals: []status.RemovalProgress{{Who: "node gone", Stuck: true, Why: "last copies"}}, Paused: true,
		Protection:   &status.Protection{Planned: status.Tolerance{Drives: 1}, Shortfall: "Space is missing"},
		Media:        &status.Media{ColdProblem: "The cold drives are full", Classes: []status.ClassMedium{{Class: "STANDARD", Medium: "ssd", Full: true}, {Class: "GLACIER", Medium: "hdd", Unmet: true}}},
		Level:        &status.Level{Unmet: "the level drives=2 needs at least three drives", Held: "New drives get no data"},
		Certificates: []status.Certificate{status.NewCertificate(status.CertificateS3, "a", now.Add(24*time.Hour), now)},
		WrongClocks:  []status.NodeClock{{Node: "a", Text: "its clock is off"}},
		Replication: []status.Replication{{Site: "east", Error: "unreachable"}, {Site: "north", LagSeconds: 901, Failed: 1,
			Comparison: &status.ReplicationComparison{Differing: 1, Lacking: 1}}},
		Failover: &status.Homes{Held: []string{"deletes"}, Closed: "this store was restored",
			Homes: []status.Home{{Bucket: "b", Moving: true}}, Mirror: &status.Mirror{Site: "east", Error: "unreachable"}},
		SetAside: []status.SetAside{{Path: "/1/old", Reason: "outdated"}},
		Import:   &status.Import{Error: "unreachable", Failed: 1},
		Troubles: []status.Trouble{{Name: "lifecycle-late", Node: "x", Text: "why"}},
		Keys:     &status.Keys{Risks: []status.KeyRisk{{ID: "seal-key", Failure: "your seal key", Loses: "all", Do: "export"}}},
	}
	ill.StoppedSites = []status.StoppedSite{{Name: "east", Why: "why"}}
	ill.Offsite = []status.OffsiteBucket{{
		Location: "cloud/b", InUse: true, Schedule: &status.BackupSchedule{}, LostPacks: 1, OnlyBytes: 1,
		Backup: &status.Round{Absent: 1, Fuller: &status.FullerRound{}}, Change: &status.BackupChange{What: []string{"was stopped"}},
		Policy:       status.ProviderPolicy{Expiry: "a rule", Hoards: true},
		PruneFailure: &status.OffsiteFailure{Why: "denied"}, Others: []status.OtherWriter{{}}, LostRound: &status.LostRound{},
	}}
	for _, name := range []string{
		"second-cluster", "keys-missing", "archive-unreadable", "quota", "quota-unknown", "history-shortened", "history-key",
		"bucket-restore", "key-service", "data-directory-full", "credentials", "settings", "audit", "proxy-untrusted", "users-partly-disabled",
		"credentials-revoked",
		"directory", "data-directory-unusable", "crypto-fault", "old-key-shares", "node-cloned", "node-excluded", "link-failing",
		"file-not-applied",
	} {
		ill.Troubles = append(ill.Troubles, status.Trouble{Name: name, Node: "x", Text: "why", Link: &status.FaultyLink{}})
	}
	all := Of(View{Status: &ill, Now: now, Events: &status.Events{Targets: []status.EventLoad{
		{Target: "t", Kind: "webhook", OldestSeconds: 301, DeadKept: 1, DropReason: "the queue was full"}, {Target: "gone", OldestSeconds: 900},
	}}})
	there := map[string]bool{}
	for i := range all {
		c := &all[i]
		there[c.Name] = true
		if c.Title == "" || c.Text == "" || c.Severity == "" || strings.Contains(c.Title+c.Text, "%s") {
			t.Errorf("%+v says too little", c)
		}
	}
	for _, r := range Table() {
		if r.Seen() && !there[r.Name] && r.Name != "zone-full" && r.Name != "not-ready" {
			t.Errorf("%s is not found", r.Name)
		}
	}
	got := ids(View{Status: &ill, Now: now})
	for _, id := range []string{"node-away:a", "drive-failing:b:/1", "drive-rotten:/2", "drive-slow:/3", "drive-full:/4", "drive-retired:/6", "metadata:7", "room", "certificate:s3:a", "clock:node a", "keys-unsaved:seal-key"} {
		if !slices.Contains(got, id) {
			t.Errorf("%s is not among %q", id, got)
		}
	}
	for _, id := range []string{"drive-failing:/2", "drive-failing:/3", "drive-failing:/6", "drive-slow:/5", "drive-failing:a:/away", "node-away:gone"} {
		if slices.Contains(got, id) {
			t.Errorf("%s is among %q", id, got)
		}
	}
	ill.Groups = nil
	if got := ids(View{Status: &ill, Now: now}); !slices.Contains(got, "not-ready:n") {
		t.Errorf("a node that serves nothing is not among %q", got)
	}
}

// TestDriveOfReturningNode: a node that was down for a long time has returned, and its drives are not recorded as
// active yet. They have not failed for all that time.
func TestDriveOfReturningNode(t *testing.T) {
	long := time.Unix(1_800_000_000, 0)
	for fault, want := range map[string]*time.Time{"": nil, "EIO": &long} {
		s := status.Status{Ready: true, Nodes: []status.Node{{Name: "b", State: "active"}}, Drives: []status.Drive{{Node: "b", Path: "/d", State: "down", DownSince: &long, Fault: fault, Trouble: fault}}}
		if got := Of(View{Status: &s}); len(got) != 1 || got[0].Since != want {
			t.Errorf("fault %q: %+v", fault, got)
		}
	}
}

func TestFullZonesAreNamed(t *testing.T) {
	for _, c := range []struct{ full, want string }{{"", ""}, {"a1", ""}, {"a1 a2", "zone a "}, {"a1 a2 b1", "zone b "}, {"a1 a2 b1 c1", "The store is full"}, {"a1 uploads", "The store is full"}} {
		s := status.Status{Ready: true, Space: &status.Space{Full: strings.Contains(c.full, "uploads")}}
		for _, id := range []string{"a1", "a2", "b1", "c1"} {
			s.Drives = append(s.Drives, status.Drive{Zone: id[:1], State: "active", BelowReserve: strings.Contains(c.full, id)})
		}
		s.Drives = append(s.Drives, status.Drive{Zone: "a", State: "down"}, status.Drive{Zone: "d", State: "down"})
		said := ""
		for _, is := range Of(View{Status: &s}) {
			if is.Name == "zone-full" {
				said += is.Title + " "
			}
		}
		if !strings.Contains(said, c.want) || (said == "") != (c.want == "") {
			t.Errorf("%s full: %q", c.full, said)
		}
	}
}

func TestOnlyClustersThatCouldDoBetterAreShort(t *testing.T) {
	for _, c := range []struct {
		nodes int
		want  bool
	}{{1, false}, {2, false}, {3, true}} {
		s := status.Status{Nodes: make([]status.Node, c.nodes), Protection: &status.Protection{}}
		if got := slices.Contains(ids(View{Status: &s, Events: &status.Events{}}), "class-short:STANDARD"); got != c.want {
			t.Errorf("%d machines that must not fail: class-short is %t, want %t", c.nodes, got, c.want)
		}
	}
}
