package alarms

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// world is a store, the clock of its nodes and the targets, all controlled by the test.
type world struct {
	*testing.T
	mu         sync.Mutex
	now        time.Time
	status     status.Status
	row        []byte
	generation uint64
	writes     int
	told       []string
	away       map[string]bool // unreachable targets
}

func newWorld(t *testing.T) *world {
	return &world{T: t, now: time.Unix(1_800_000_000, 0), away: map[string]bool{}}
}

func (w *world) Load(context.Context) ([]byte, uint64, error) { return w.row, w.generation, nil }

func (w *world) Save(_ context.Context, text []byte, generation uint64) error {
	if generation != w.generation {
		return errs.New(errs.Conflict, "", "", "")
	}
	w.row, w.generation, w.writes = text, w.generation+1, w.writes+1
	return nil
}

func (w *world) tell(_ context.Context, target string, body []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	var m Message
	if err := json.Unmarshal(body, &m); err != nil || m.Title == "" || m.Service != "cairn" {
		w.Errorf("message %s: %v", body, err)
	}
	if w.away[target] {
		return errors.New("away")
	}
	w.told = append(w.told, fmt.Sprintf("%s %s %s", target, m.State, m.ID))
	return nil
}

func (w *world) node() *Alarms {
	return New(Config{
		Status: func(context.Context) (status.Status, error) { return w.status, nil },
		Events: func(context.Context) (status.Events, error) { return status.Events{}, nil },
		Store:  w,
		Format: func() topology.Format { return topology.FormatNewest },
		Notify: w.tell,
		Leads:  func() bool { return true },
		Now:    func() time.Time { return w.now },
		Time:   func() topology.Time { return topology.TimeOf(w.now.UnixMilli()) },
		Logger: slog.New(slog.DiscardHandler),
	})
}

// pass advances the time, with a check every three seconds, or less often if the time is long.
func (w *world) pass(a *Alarms, d time.Duration) {
	w.Helper()
	for end := w.now.Add(d); w.now.Before(end); w.now = w.now.Add(max(lookEvery, d/500)) {
		if err := a.look(w.Context()); err != nil {
			w.Fatal(err)
		}
	}
}

func (w *world) wantTold(what string, want ...string) {
	w.Helper()
	slices.Sort(w.told)
	if !slices.Equal(w.told, want) {
		w.Errorf("%s: told %q, want %q", what, w.told, want)
	}
	w.told = nil
}

func down(node string) []status.Node { return []status.Node{{Name: node, State: "down", Version: "1"}} }

// Targets are notified once when a problem begins, once a day until it is acknowledged, and once when it
// ends. A recurring problem counts as one.
func TestTargetsAreNotifiedAtStartDailyAndAtEnd(t *testing.T) {
	w := newWorld(t)
	a := w.node()
	if err := a.Configure(t.Context(), status.Alarms{Targets: []string{"hook", "ops", "hook"}, CapacityDays: 14}); err != nil {
		t.Fatal(err)
	}
	w.pass(a, time.Hour)
	w.wantTold("all is well")
	if w.writes != 1 {
		t.Errorf("%d writes of a store that is well", w.writes)
	}
	w.status.Nodes, w.away["ops"] = down("b1"), true
	w.pass(a, 70*time.Second)
	w.wantTold("a node is away, and so is a target", "hook ALARM node-away:b1")
	w.away["ops"] = false
	w.pass(a, time.Minute)
	w.wantTold("the target is back", "ops ALARM node-away:b1")
	for range 5 { // the problem comes and goes
		w.status.Nodes = nil
		w.pass(a, time.Minute)
		w.status.Nodes = down("b1")
		w.pass(a, time.Minute)
	}
	w.wantTold("flapping")
	a = w.node() // another leader
	w.pass(a, 25*time.Hour)
	w.wantTold("a day later", "hook ALARM node-away:b1", "ops ALARM node-away:b1")
	if err := a.Acknowledge(t.Context(), "node-away:b1", "ann"); err != nil {
		t.Fatal(err)
	}
	w.pass(a, 25*time.Hour)
	w.wantTold("ann looks after it")
	w.status.Nodes = nil
	w.pass(a, 10*time.Minute)
	w.wantTold("it is over", "hook OK node-away:b1", "ops OK node-away:b1")
	all, err := a.Alarms(t.Context())
	if err != nil || len(all.Alarms) != 1 || all.Alarms[0].Ended == nil || all.Alarms[0].Acknowledged != "ann" {
		t.Errorf("%+v, %v", all, err)
	}
	w.status.Nodes = down("b1")
	w.pass(a, 70*time.Second)
	w.wantTold("again", "hook ALARM node-away:b1", "ops ALARM node-away:b1")
	if w.writes > 20 {
		t.Errorf("%d writes", w.writes)
	}
}

func TestLaterChangeOfTheBackupIsNotCoveredByASilenceOrAcknowledgment(t *testing.T) {
	const id = "backup-changed:cloud/b"
	w := newWorld(t)
	a := w.node()
	if err := a.Configure(t.Context(), status.Alarms{Targets: []string{"ops"}, CapacityDays: 14}); err != nil {
		t.Fatal(err)
	}
	for _, ahead := range []time.Duration{0, 0, time.Hour} { // the clock of the node that records the change
		change := &status.BackupChange{At: w.now.Add(ahead), What: []string{"was stopped"}}
		w.status.Offsite = []status.OffsiteBucket{{Location: "cloud/b", Change: change}}
		w.pass(a, 25*time.Hour)
		w.wantTold("a change and its reminder", "ops ALARM "+id, "ops ALARM "+id)
		if err := errors.Join(a.Silence(t.Context(), id, silenceMax), a.Acknowledge(t.Context(), id, "ann")); err != nil {
			t.Fatal(err)
		}
		a = w.node() // another leader
		w.pass(a, 25*time.Hour)
		w.wantTold("the same change")
	}
}

// TestMoments: a condition that exists for short times becomes an alarm when these times add up to its minimum
// duration.
func TestMoments(t *testing.T) {
	w := newWorld(t)
	a := w.node()
	if err := a.Configure(t.Context(), status.Alarms{Targets: []string{"ops"}, CapacityDays: 14}); err != nil {
		t.Fatal(err)
	}
	for _, want := range [][]string{nil, {"ops ALARM node-away:b1"}} {
		for range 6 {
			w.status.Nodes = down("b1")
			w.pass(a, 2*lookEvery)
			w.status.Nodes = nil
			w.pass(a, time.Minute)
		}
		w.wantTold("six moments more", want...)
	}
}

// TestSilence: no target is notified while an alarm is silenced, and all are notified afterwards.
func TestSilence(t *testing.T) {
	w := newWorld(t)
	a := w.node()
	w.status.Nodes = down("b1")
	w.pass(a, 70*time.Second)
	if err := a.Silence(t.Context(), "node-away:b1", time.Hour); err != nil {
		t.Fatal(err)
	}
	if err := a.Configure(t.Context(), status.Alarms{Targets: []string{"hook"}, CapacityDays: 14}); err != nil {
		t.Fatal(err)
	}
	w.pass(a, 59*time.Minute)
	w.wantTold("silent")
	w.pass(a, 2*time.Minute)
	w.wantTold("no more", "hook ALARM node-away:b1")
	for what, err := range map[string]error{"unknown": a.Silence(t.Context(), "x", time.Hour), "over": a.Acknowledge(t.Context(), "x", "ann")} {
		if !errs.Is(err, errs.NotFound) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if err := a.Silence(t.Context(), "node-away:b1", -1); !errs.Is(err, errs.InvalidArgument) {
		t.Errorf("negative: %v", err)
	}
}

// TestSettings: if two users change the settings at the same time, the second one gets an error.
func TestSettings(t *testing.T) {
	w := newWorld(t)
	a := w.node()
	seen, err := a.Alarms(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	seen.Targets = []string{"one"}
	if err := a.Configure(t.Context(), seen); err != nil {
		t.Fatal(err)
	}
	seen.Targets = []string{"two"}
	if err := a.Configure(t.Context(), seen); !errs.Is(err, errs.Conflict) {
		t.Errorf("the second: %v", err)
	}
	for _, days := range []int{0, -1, 366} {
		if err := a.Configure(t.Context(), status.Alarms{CapacityDays: days}); !errs.Is(err, errs.InvalidArgument) {
			t.Errorf("%d days: %v", days, err)
		}
	}
}

// TestJoining: while a node joins, it is down for a moment, and its drives do not work yet. This causes no
// notification, but the failure of an existing node does.
func TestJoining(t *testing.T) {
	w := newWorld(t)
	a := w.node()
	if err := a.Configure(t.Context(), status.Alarms{Targets: []string{"hook"}, CapacityDays: 14}); err != nil {
		t.Fatal(err)
	}
	w.status.Nodes, w.status.Drives = []status.Node{{Name: "b1", State: "down", Silent: true}}, []status.Drive{{Path: "/1", Node: "b1", State: "none"}}
	w.pass(a, 3*time.Second)
	w.status.Nodes[0] = status.Node{Name: "b1", State: "active", Version: "1"}
	w.pass(a, 3*time.Second)
	w.status.Drives[0].State = "active"
	w.pass(a, 5*time.Minute)
	w.wantTold("it joined")
	w.status.Nodes[0].Silent = true
	w.pass(a, 70*time.Second)
	w.wantTold("it is silent", "hook ALARM node-away:b1")
}

// TestLeaderChanges: changes of the metadata leader do not affect the duration of conditions.
func TestLeaderChanges(t *testing.T) {
	w := newWorld(t)
	if err := w.node().Configure(t.Context(), status.Alarms{Targets: []string{"hook"}, CapacityDays: 14}); err != nil {
		t.Fatal(err)
	}
	change := func(d time.Duration) {
		for end := w.now.Add(d); w.now.Before(end); {
			w.pass(w.node(), 20*time.Second)
		}
	}
	w.status.Nodes = down("b1")
	change(40 * time.Second)
	w.wantTold("before it lasted long enough")
	change(40 * time.Second)
	w.wantTold("while the leader changes", "hook ALARM node-away:b1")
	w.status.Nodes = nil
	change(100 * time.Second)
	w.wantTold("before it was over for long enough")
	change(50 * time.Second)
	w.wantTold("while the leader changes", "hook OK node-away:b1")
	w.status.Unsure, w.status.Nodes = "no contact", down("b1")
	change(2 * time.Minute)
	w.wantTold("without contact", "hook ALARM node-away:b1")
	w.status.Nodes = nil
	change(10 * time.Minute)
	w.wantTold("what is not seen without contact may still be there")
}

// TestPlannedRestart: the restart of one node is no alarm, but several restarts at the same time may make data
// unreadable.
func TestPlannedRestart(t *testing.T) {
	w := newWorld(t)
	a := w.node()
	if err := a.Configure(t.Context(), status.Alarms{Targets: []string{"hook"}, CapacityDays: 14}); err != nil {
		t.Fatal(err)
	}
	for range 6 { // one after another
		w.status.Nodes = down("b1")
		w.pass(a, 40*time.Second)
		w.status.Nodes = nil
		w.pass(a, 3*time.Minute)
	}
	w.wantTold("restarts")
	w.status.Nodes, w.status.Redundancy.Unreadable = down("b1"), 1
	w.pass(a, 15*time.Second)
	w.wantTold("data cannot be read", "hook ALARM unreadable")
}

// TestWorse: targets are notified when a slow drive fails, and again when an alarm becomes critical.
func TestWorse(t *testing.T) {
	w := newWorld(t)
	a := w.node()
	if err := a.Configure(t.Context(), status.Alarms{Targets: []string{"hook"}, CapacityDays: 14}); err != nil {
		t.Fatal(err)
	}
	since := w.now
	w.status.Drives = []status.Drive{{Node: "c1", Path: "/2", State: "active", Slow: true, SlowSince: &since,
		Slowness: []topology.Slowness{{Seconds: 0.03}}}}
	w.pass(a, 50*time.Minute)
	w.wantTold("slow for a while")
	w.pass(a, 15*time.Minute)
	w.wantTold("slow for long", "hook ALARM drive-slow:c1:/2")
	w.status.Drives[0] = status.Drive{Node: "c1", Path: "/2", State: "active", Trouble: "input/output error", Fault: "input/output error"}
	w.pass(a, 15*time.Second)
	w.wantTold("it died", "hook ALARM drive-failing:c1:/2")
	w.status = status.Status{Forecast: &status.CapacityForecast{Until: w.now.Add(10 * 24 * time.Hour)}}
	w.pass(a, 3*time.Minute)
	w.wantTold("another one", "hook ALARM room", "hook OK drive-failing:c1:/2", "hook OK drive-slow:c1:/2")
	w.status.Forecast.Until = w.now.Add(24 * time.Hour)
	w.pass(a, time.Minute)
	w.wantTold("it became critical", "hook ALARM room")
	w.pass(a, time.Hour)
	w.wantTold("it remains so")
}

func TestAlarmForDroppedEventsOutlastsARestart(t *testing.T) {
	w := newWorld(t)
	a := w.node()
	if err := a.Configure(t.Context(), status.Alarms{Targets: []string{"ops"}, CapacityDays: 14}); err != nil {
		t.Fatal(err)
	}
	a.cfg.Events = func(context.Context) (status.Events, error) {
		return status.Events{Targets: []status.EventLoad{{Target: "hooks", DropReason: "the queue was full"}}}, nil
	}
	w.pass(a, time.Minute)
	w.wantTold("events were dropped", "ops ALARM events-dropped:hooks")
	a = w.node() // it knows of no drop
	w.pass(a, 23*time.Hour)
	w.wantTold("within a day")
	var st status.Status
	if a.AddLasting(t.Context(), &st); len(st.Conditions) != 1 || st.Conditions[0].ID() != "events-dropped:hooks" || len(st.Warnings) != 1 {
		t.Errorf("got %+v and %q, want the status to remember the drop", st.Conditions, st.Warnings)
	}
	if err := a.Acknowledge(t.Context(), "events-dropped:hooks", "ann"); err != nil {
		t.Fatalf("got %v, want an alarm that is still open", err)
	}
	w.pass(a, 2*time.Hour)
	w.wantTold("after a day", "ops OK events-dropped:hooks")
	st = status.Status{}
	if a.AddLasting(t.Context(), &st); len(st.Warnings) > 0 {
		t.Errorf("got %q, want no warning after a day", st.Warnings)
	}
}

func TestConsequenceHasNoAlarmUntilItsCauseEnds(t *testing.T) {
	w := newWorld(t)
	a := w.node()
	if err := a.Configure(t.Context(), status.Alarms{Targets: []string{"ops"}, CapacityDays: 14}); err != nil {
		t.Fatal(err)
	}
	w.status.Nodes, w.status.Redundancy.Repairing = down("b1"), "it waits"
	w.pass(a, 2*time.Hour)
	w.wantTold("repairs wait for a node", "ops ALARM node-away:b1")
	w.status.Nodes = nil
	w.pass(a, 2*time.Hour)
	w.wantTold("they still fail", "ops ALARM repair-stuck", "ops OK node-away:b1")
}
