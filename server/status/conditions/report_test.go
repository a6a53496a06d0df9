package conditions

import (
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/storage/topology"
)

// threeNodes returns a healthy store with one drive on each node.
func threeNodes() *status.Status {
	s := &status.Status{Ready: true, Node: "a1", Protection: &status.Protection{Readable: true, Planned: status.Tolerance{Node: true}}}
	for _, name := range []string{"a1", "b1", "c1"} {
		s.Nodes = append(s.Nodes, status.Node{Name: name, Zone: name[:1], State: "active"})
		s.Drives = append(s.Drives, status.Drive{Node: name, Zone: name[:1], Path: "/d", State: "active", BytesTotal: 1000 << 20})
	}
	return s
}

func fail(d *status.Drive, situation string) {
	d.State, d.Fault, d.Situation = "down", "error", situation
}

func TestEachFaultHasOneWarningWithAdviceThatFits(t *testing.T) {
	full := func(s *status.Status, own int64) {
		for i := range s.Drives {
			s.Drives[i].BelowReserve, s.Drives[i].BytesLive = true, own
		}
	}
	held := func(h status.Holder) func(*status.Status) {
		return func(s *status.Status) {
			h.Bucket, s.Usage.Holder = "photos", &h
			full(s, 1000<<20)
		}
	}
	for name, c := range map[string]struct {
		cause      func(*status.Status)
		want, lack string
		step       string
	}{
		"failing repairs": {func(s *status.Status) {
			fail(&s.Drives[1], "failed")
			s.Redundancy.Repairing, s.Troubles = "drive 0123abcd is down", []status.Trouble{{Name: "old-key-shares", Node: "b1"}}
		}, "Drive b1:/d has failed. All objects are readable, but no other drive may fail. Check its cable, or mount an empty disk",
			"repair", ""},
		"last copies": {func(s *status.Status) {
			fail(&s.Drives[1], "failed")
			fail(&s.Drives[2], "failed")
			s.Protection.Readable, s.Redundancy.Unreadable = false, 1
		}, "Drives b1:/d and c1:/d have failed. Some objects cannot be read. Check their cables.", "empty", ""},
		"replaceable": {func(s *status.Status) { fail(&s.Drives[1], "other-files"); s.Drives[1].Replaceable = true },
			"run 'cairn drive replace b1:/d'", "", "drive replace b1:/d"},
		"not replaceable": {func(s *status.Status) { fail(&s.Drives[1], "other-files") }, "Mount the right disk", "'cairn", ""},
		"retirable": {func(s *status.Status) { s.Drives[1].CorruptShards, s.Drives[1].Retirable = 9, true },
			"run 'cairn drive retire b1:/d'", "", "drive retire b1:/d"},
		"not retirable": {func(s *status.Status) { s.Drives[1].CorruptShards = 9 }, "add another drive", "'cairn", ""},
		"newer node": {func(s *status.Status) { fail(&s.Drives[1], "melted"); s.Drives[1].Trouble = "It has melted" },
			"does not work. It has melted.", "", ""},
		"election": {func(s *status.Status) {
			g := status.Group{Voters: 1, Trouble: "They elect one", Replicas: []status.Replica{{Voter: true, State: "follower"}}}
			s.Groups = []status.Group{g, g}
			s.Groups[1].ID = 2
		}, "They elect one", "group", ""},
		"objects":      {func(s *status.Status) { full(s, 1000<<20) }, "The store is full. Uploads fail with 507. Delete objects", "", ""},
		"other files":  {func(s *status.Status) { full(s, 100<<20) }, "not cairn's take about 900 MiB", "objects", ""},
		"old versions": {held(status.Holder{Kind: status.HeldByVersions, Bytes: 5 << 20}), "Old versions take 5.0 MiB in bucket photos", "", ""},
		"much metadata": {func(s *status.Status) {
			full(s, 100<<20)
			for i := range s.Drives {
				s.Drives[i].BytesMetadata = 800 << 20
			}
		}, "Delete objects", "not cairn's", ""},
		"metadata without a copy": {func(s *status.Status) { full(s, 1000<<20); s.Drives[0].LacksMetadataCopy = true },
			"no room for its second copy", "", ""},
		"some old versions": {held(status.Holder{Kind: status.HeldByVersions, Count: 7, Bytes: 5 << 20, Estimated: true}),
			"Old versions (7) remain", "MiB", ""},
		"uploads": {held(status.Holder{Kind: status.HeldByUploads, Bytes: 5 << 20}), "Unfinished uploads take 5.0 MiB", "", ""},
		"history": {held(status.Holder{Kind: status.HeldByHistory, Bytes: 5 << 20}), "History takes 5.0 MiB", "", "bucket purge photos --all"},
	} {
		s := threeNodes()
		c.cause(s)
		all, warnings := Report(View{Status: s})
		if len(warnings) != 1 || !strings.Contains(warnings[0], c.want) || (c.lack != "" && strings.Contains(warnings[0], c.lack)) {
			t.Errorf("%s: got %q, want one warning with %q and without %q", name, warnings, c.want, c.lack)
		}
		step := ""
		for _, is := range all {
			if step == "" {
				step = strings.Join(slices.Concat(is.Steps...), " ")
			}
		}
		if step != c.step {
			t.Errorf("%s: got the step %q, want %q", name, step, c.step)
		}
	}
}

func TestOutageHidesOnlyItsOwnConsequences(t *testing.T) {
	replicas := func(state string, drives ...string) func(*status.Status) {
		return func(s *status.Status) {
			g := status.Group{Leader: "r"}
			if state == "stopped" {
				g.Trouble = "Its replica has stopped"
			}
			for _, id := range drives {
				g.Replicas = append(g.Replicas, status.Replica{Drive: id, Node: "b1", Voter: true, State: state})
			}
			s.Groups = []status.Group{g}
		}
	}
	risk := func(id string) func(*status.Status) {
		return func(s *status.Status) { s.Keys = &status.Keys{Risks: []status.KeyRisk{{ID: id}}} }
	}
	for name, c := range map[string]struct {
		cause    func(*status.Status)
		warnings int
	}{
		"its copy is behind":       {replicas("catching up", "failed"), 1},
		"another copy is behind":   {replicas("catching up", "failed", "other"), 2},
		"its copy has stopped":     {replicas("stopped", "failed"), 1},
		"another copy has stopped": {replicas("stopped", "other"), 2},
		"its key share is missing": {risk("data-directory"), 1},
		"the seal key is unsaved":  {risk("seal-key"), 2},
		"a check is late":          {func(s *status.Status) { s.Redundancy.Walks = []status.Walk{{Name: "scrub", Late: true}} }, 2},
	} {
		s := threeNodes()
		s.Drives[1].ID = "failed"
		fail(&s.Drives[1], "hung")
		c.cause(s)
		if _, got := Report(View{Status: s}); len(got) != c.warnings {
			t.Errorf("%s: got %q, want %d warnings", name, got, c.warnings)
		}
	}
}

// A drive that hangs counts as slow until it has been given up.
func TestSlowDriveCoversTheWarningOfItsMetadataButNotTheAlarm(t *testing.T) {
	s := threeNodes()
	s.Drives[1].ID, s.Drives[1].SlowSince = "slow", &time.Time{}
	s.Drives[1].Slowness = []topology.Slowness{{Seconds: 0.03}}
	s.Groups = []status.Group{{Leader: "r", Replicas: []status.Replica{{Drive: "slow", Node: "b1", Voter: true, State: "catching up"}}}}
	all, warnings := Report(View{Status: s})
	if len(warnings) != 1 || !strings.Contains(warnings[0], "slow") || len(all) != 2 || IsEcho(&all[0], all) || IsEcho(&all[1], all) {
		t.Errorf("got %q and %+v, want one warning and two alarms", warnings, all)
	}
}

func TestOnlyDamageFromBeforeAnOutageIsUnconfirmed(t *testing.T) {
	down := time.Unix(1_800_000_000, 0)
	open := []status.Alarm{{ID: "lost-objects", Since: down.Add(time.Hour)}, {ID: "metadata-damaged"}, {ID: "room"}}
	if got := Unconfirmed(open, []status.Node{{}, {Silent: true, DownSince: &down}}); !slices.Equal(got, []string{"metadata-damaged"}) {
		t.Errorf("got %q, want only the damage that the silent node can have found", got)
	}
}

func TestTwoFaultsKeepTheirWarningsAndAlarms(t *testing.T) {
	s := threeNodes()
	fail(&s.Drives[0], "read-only")
	s.Nodes[2].State, s.Redundancy.Repairing = "down", "it waits"
	all, warnings := Report(View{Status: s})
	if len(warnings) != 2 {
		t.Errorf("got %q, want one warning for the drive and one for the node", warnings)
	}
	for i := range all {
		if got, want := IsEcho(&all[i], all), all[i].Name == "repair-stuck"; got != want {
			t.Errorf("%s only repeats its cause: got %t, want %t", all[i].ID(), got, want)
		}
	}
}
