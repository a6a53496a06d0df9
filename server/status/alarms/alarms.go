// Package alarms watches a store and notifies people of problems: when one begins, once a day until
// a user acknowledges it, and when it ends.
//
// The node that leads the system group does that. The state of alarms is one row that every node
// can read, so another leader continues where the last one stopped. The row is written only when an
// alarm begins or ends, or when a user changes one: a healthy store writes nothing.
//
// The leader checks the status every three seconds. How long a problem has lasted is in its memory,
// so after a change of the leader, a resolved alarm may be reported two minutes later. The row
// records who was notified, so nobody is notified twice, unless a leader dies between sending and
// writing.
package alarms

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/s3api/objects/rows"
	"cairn/server/status"
	"cairn/server/status/conditions"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// Times.
const (
	lookEvery    = 3 * time.Second
	eventsEvery  = 30 * time.Second // reading the queues of events queries every range
	calmAfter    = 2 * time.Minute  // an alarm ends after its problem has been absent for this long, so a recurring problem is a single alarm
	textEvery    = 10 * time.Minute // minimum interval for saving an alarm's changed text
	remindEvery  = 24 * time.Hour
	forgetAfter  = 7 * 24 * time.Hour
	retryAfter   = 30 * time.Second // for a target that could not be notified
	silenceMax   = 90 * 24 * time.Hour
	alarmsMax    = 500                    // if there are more, the first ones are kept: a store with so many alarms has one underlying problem
	lastingWait  = 500 * time.Millisecond // how long a status waits for the alarms
	roomDays     = 14
	roomDaysMax  = 365
	targetsMax   = 20
	changesTries = 20
	// aheadMax is how far in the future a time in the document may be. A later time comes from a clock that was ahead.
	aheadMax = time.Hour
	// stateBytesMax limits the size of the alarms in the document, which is a row of the system group. Such a row has at
	// most 256 KiB.
	stateBytesMax = 224 << 10
	textMax       = 1000 // bytes of a title or text
)

// Store keeps one small document for the whole store.
type Store interface {
	// Load returns the document and its generation, or nil and 0 if there is none.
	Load(ctx context.Context) ([]byte, uint64, error)
	// Save replaces the document of a generation. Conflict: it has been changed in the meantime.
	Save(ctx context.Context, text []byte, generation uint64) error
}

// Config contains everything that alarms need. All fields are required.
type Config struct {
	Status func(ctx context.Context) (status.Status, error)
	Events func(ctx context.Context) (status.Events, error)
	Leads  func() bool // reports whether this node leads the system group
	Store  Store
	Format func() topology.Format // of the store
	// Notify sends a message to an event target. It returns when the target has accepted the message.
	Notify func(ctx context.Context, target string, message []byte) error
	Now    func() time.Time
	Time   func() topology.Time // the store's proven time, which determines when resolved alarms are removed
	Logger *slog.Logger
}

// Alarms manages the alarms of a store. All methods may be called concurrently.
type Alarms struct {
	cfg Config

	// The following fields are used only by the goroutine of Run.
	wrote  map[string]time.Time // when the text of an alarm was last saved
	times  *times               // the current leader's values; nil: use the document's
	events status.Events
	looked time.Time          // when the queues of events were last read
	retry  map[string]failure // by target

	mu   sync.Mutex
	here *state // a document that could not be saved; nil: none
	of   uint64 // the generation that it was to replace

	telling map[string]chan result // targets that have not responded yet; also used only by the goroutine of Run
	tellers sync.WaitGroup
}

// New returns Alarms. Nothing is monitored before Run.
func New(cfg Config) *Alarms {
	return &Alarms{cfg: cfg, wrote: map[string]time.Time{}, retry: map[string]failure{}}
}

// state is the contents of the document.
type state struct {
	Targets      []string       `json:"targets,omitempty"`
	CapacityDays int            `json:"room_days,omitempty"` // 0: the default
	Settings     uint64         `json:"settings,omitempty"`  // counts changes to the two fields above
	Alarms       []status.Alarm `json:"alarms,omitempty"`
	// Reminded contains the time at which targets were last notified of an alarm, by its ID. Over contains the targets
	// that were notified of its end.
	Reminded map[string]time.Time `json:"reminded,omitempty"`
	Over     map[string][]string  `json:"over,omitempty"`
	times
}

// times are part of the document so that another leader can continue with them.
type times struct {
	Pending map[string]time.Time `json:"pending,omitempty"` // start of conditions that have not lasted long enough for an alarm
	Gone    map[string]time.Time `json:"gone,omitempty"`    // when conditions with an alarm were first absent
}

func (s *state) roomDays() int {
	if s.CapacityDays == 0 {
		return roomDays
	}
	return s.CapacityDays
}

func (s *state) find(id string) *status.Alarm {
	for i := range s.Alarms {
		if s.Alarms[i].ID == id && s.Alarms[i].Ended == nil {
			return &s.Alarms[i]
		}
	}
	return nil
}

func (a *Alarms) load(ctx context.Context) (*state, uint64, error) {
	text, generation, err := a.cfg.Store.Load(ctx)
	if err != nil {
		return nil, 0, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.here != nil && a.of == generation {
		return a.here.clone(), generation, nil
	}
	s := &state{}
	if len(text) == 0 {
		return s, generation, nil
	}
	if err := json.Unmarshal(text, s); err != nil { // an error would disable all alarms
		a.cfg.Logger.Error("alarm data damaged, starting over without notification targets: choose them with 'cairn alarms tell TARGET'", "err", err)
		s = &state{}
	}
	return s, generation, nil
}

// unsaved reports whether a document could not be saved.
func (a *Alarms) unsaved() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.here != nil
}

func (s *state) clone() *state {
	c := &state{}
	text, err := json.Marshal(s)
	if err == nil {
		err = json.Unmarshal(text, c)
	}
	if err != nil { // texts, numbers and times can always be encoded as JSON
		panic(err)
	}
	return c
}

func (a *Alarms) save(ctx context.Context, s *state, generation uint64) error {
	text, err := rows.JSON(s, a.cfg.Format())
	if err != nil {
		return err
	}
	err = a.cfg.Store.Save(ctx, text, generation)
	if err == nil {
		a.keep(nil, 0)
	}
	return err
}

// keep keeps a document that could not be saved. nil: there is none.
func (a *Alarms) keep(s *state, generation uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.here, a.of = nil, generation; s != nil {
		a.here = s.clone()
	}
}

// change applies a change requested by a user.
func (a *Alarms) change(ctx context.Context, fn func(*state) error) error {
	for try := 1; ; try++ {
		s, generation, err := a.load(ctx)
		if err != nil {
			return err
		}
		if err = fn(s); err != nil {
			return err
		}
		err = a.save(ctx, s, generation)
		if !errs.Is(err, errs.Conflict) || try == changesTries {
			return err
		}
	}
}

// Alarms returns all alarms, open ones first.
func (a *Alarms) Alarms(ctx context.Context) (status.Alarms, error) {
	s, _, err := a.load(ctx)
	if err != nil {
		return status.Alarms{}, err
	}
	out := status.Alarms{Alarms: slices.Clone(s.Alarms), Targets: s.Targets, CapacityDays: s.roomDays(), Generation: s.Settings + 1}
	slices.SortStableFunc(out.Alarms, func(x, y status.Alarm) int {
		if (x.Ended == nil) != (y.Ended == nil) {
			if x.Ended == nil {
				return -1
			}
			return 1
		}
		return y.Since.Compare(x.Since)
	})
	return out, nil
}

// Open returns the alarms of a document that have not ended.
func Open(text []byte) ([]status.Alarm, error) {
	var s state
	if len(text) == 0 {
		return nil, nil
	}
	err := json.Unmarshal(text, &s)
	return slices.DeleteFunc(s.Alarms, func(v status.Alarm) bool { return v.Ended != nil }), err
}

// AddLasting adds the conditions to a status that a restart has made the nodes forget, but whose alarms last.
func (a *Alarms) AddLasting(ctx context.Context, st *status.Status) {
	ctx, cancel := context.WithTimeout(ctx, lastingWait)
	defer cancel()
	s, _, err := a.load(ctx)
	if err != nil {
		return // the status says that the metadata is unavailable
	}
	rows := conditions.ByName()
	for _, v := range s.Alarms {
		name, subject, _ := strings.Cut(v.ID, ":")
		known := slices.ContainsFunc(st.Conditions, func(c status.Condition) bool { return c.ID() == v.ID })
		if lasts := rows[name].Lasts; !known && v.Ended == nil && lasts > 0 && a.cfg.Now().Sub(v.Since) < lasts {
			st.Conditions = append(st.Conditions, status.Condition{Name: name, Subject: subject, Severity: v.Severity, Title: v.Title, Text: v.Text})
			st.Warnings = append(st.Warnings, v.Title+". "+v.Text+".")
		}
	}
}

// Configure sets the notification targets and the free space forecast that causes an alarm. It uses only the settings
// of in, and the generation with which they were read. Generation 0 matches any. Conflict: another user has changed the
// settings.
func (a *Alarms) Configure(ctx context.Context, in status.Alarms) error {
	if in.CapacityDays < 1 || in.CapacityDays > roomDaysMax {
		return errs.Newf(errs.InvalidArgument, "alarms", "", "room_days is %d: use 1 to %d", in.CapacityDays, roomDaysMax)
	}
	if len(in.Targets) > targetsMax {
		return errs.Newf(errs.InvalidArgument, "alarms", "", "%d targets: use up to %d", len(in.Targets), targetsMax)
	}
	return a.change(ctx, func(s *state) error {
		if in.Generation != 0 && in.Generation != s.Settings+1 {
			return errs.New(errs.Conflict, "alarms", "", "another user changed this alarm: reload and try again")
		}
		s.Targets, s.CapacityDays = slices.Compact(slices.Sorted(slices.Values(in.Targets))), in.CapacityDays
		s.Settings++
		return nil
	})
}

// Acknowledge records that who takes responsibility for an alarm. NotFound: there is no open alarm with that ID.
func (a *Alarms) Acknowledge(ctx context.Context, id, who string) error {
	return a.change(ctx, func(s *state) error {
		found := s.find(id)
		if found == nil {
			return noAlarm(id)
		}
		found.Acknowledged = who
		return nil
	})
}

// Silence suppresses notifications about an alarm for a time. 0 ends the silence. Errors: NotFound, InvalidArgument.
func (a *Alarms) Silence(ctx context.Context, id string, lasts time.Duration) error {
	if lasts < 0 || lasts > silenceMax {
		return errs.Newf(errs.InvalidArgument, "alarms", id, "silence lasts up to %d days", silenceMax/24/time.Hour)
	}
	return a.change(ctx, func(s *state) error {
		found := s.find(id)
		if found == nil {
			return noAlarm(id)
		}
		until := a.cfg.Now().Add(lasts).UTC()
		if found.SilencedUntil = &until; lasts == 0 {
			found.SilencedUntil = nil
		}
		return nil
	})
}

func noAlarm(id string) error {
	return errs.New(errs.NotFound, "alarms", id, "there is no open alarm of that id: 'cairn alarms' lists them")
}

// Run monitors the store until ctx ends.
func (a *Alarms) Run(ctx context.Context) {
	tick := pulse.NewTicker(lookEvery)
	defer tick.Stop()
	defer a.tellers.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if !a.cfg.Leads() {
			clear(a.wrote)
			a.times = nil
			worker.Report(ctx, nil)
			continue
		}
		err := a.look(ctx)
		if worker.Report(ctx, err); err != nil && ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
			a.cfg.Logger.Debug("failed to update alarms", "err", err)
		}
	}
}
