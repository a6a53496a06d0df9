//go:build integration

package integration

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/s3api"
	"cairn/s3api/kms"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/monitoring/metrics"
	"cairn/server/status"
	"cairn/server/status/alarms"
	"cairn/server/status/conditions"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// row is the document of the alarms.
type row struct {
	mu         sync.Mutex
	text       []byte
	generation uint64
}

func (r *row) Load(context.Context) ([]byte, uint64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text, r.generation, nil
}

func (r *row) Save(_ context.Context, text []byte, generation uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if generation != r.generation {
		return errs.New(errs.Conflict, "", "", "")
	}
	r.text, r.generation = text, generation+1
	return nil
}

// conditionWorld is a single-node store with everything that monitors it.
type conditionWorld struct {
	*testing.T
	fs      *memfs.Mem
	core    *core.Core
	options harness.Options
	row     row
	alarms  *alarms.Alarms
	stop    func()
	caused  time.Time // when the cause of the condition began, at the earliest
	told    struct {
		sync.Mutex
		all []string
	}
}

func newConditionWorld(t *testing.T, change func(*harness.Options)) *conditionWorld {
	w := &conditionWorld{T: t, fs: memfs.New()}
	w.options = harness.Options{FS: w.fs, Dir: "/data", Zones: 3, DrivesPerZone: 2, Workers: true}
	if change != nil {
		change(&w.options)
	}
	w.open()
	return w
}

func (w *conditionWorld) open() {
	w.Helper()
	w.core = harness.MustOpen(w, w.options)
	w.alarms = alarms.New(alarms.Config{
		Status: w.status,
		Events: w.core.Events.Status,
		Leads:  w.core.Controller.LeadsSystem,
		Store:  &w.row,
		Format: func() topology.Format { return topology.FormatNewest },
		Now:    time.Now,
		Time:   w.core.Groups.Time,
		Logger: slog.New(slog.DiscardHandler),
		Notify: func(_ context.Context, _ string, message []byte) error {
			var m alarms.Message
			err := json.Unmarshal(message, &m)
			w.told.Lock()
			defer w.told.Unlock()
			w.told.all = append(w.told.all, m.State+" "+m.ID)
			return err
		},
	})
	ctx, cancel := context.WithCancel(w.Context())
	var running sync.WaitGroup
	running.Go(func() { w.alarms.Run(ctx) })
	w.stop = func() { cancel(); running.Wait() }
}

func (w *conditionWorld) close() {
	w.stop()
	if err := w.core.Close(); err != nil {
		w.Error(err)
	}
}

func (w *conditionWorld) status(ctx context.Context) (status.Status, error) {
	return w.core.Status(ctx), nil
}

func (w *conditionWorld) must(err error) { w.Helper(); testkit.Must(w, err) }

// reports returns how the condition of an ID is reported: everywhere, or nowhere. Anything between is a mistake.
func (w *conditionWorld) reports(id string) (told bool, mistakes []string) {
	w.Helper()
	name, subject, _ := strings.Cut(id, ":")
	r := conditions.ByName()[name]
	all, err := w.alarms.Alarms(w.Context())
	w.must(err)
	s, _ := w.status(w.Context())
	if r.OfBucket {
		subject = ""
	}
	line := fmt.Sprintf("cairn_condition{condition=%q,subject=%q} 1\n", name, subject)
	m := metrics.New(w.status)
	answer := httptest.NewRecorder()
	m.Handler().ServeHTTP(answer, httptest.NewRequest("GET", "/metrics", nil))
	ways := map[string]bool{
		"alarm":  slices.ContainsFunc(all.Alarms, func(a status.Alarm) bool { return a.ID == id && a.Ended == nil }),
		"status": slices.ContainsFunc(s.Conditions, func(c status.Condition) bool { return c.ID() == id }),
		"metric": strings.Contains(answer.Body.String(), line),
	}
	if !r.Shown {
		ways["warning"] = slices.ContainsFunc(s.Conditions, func(c status.Condition) bool {
			return c.ID() == id && slices.ContainsFunc(s.Warnings, func(text string) bool { return strings.HasPrefix(text, c.Title) && strings.Contains(text, c.Text) })
		})
	}
	if r.Unready {
		ways["readiness"] = w.core.Ready() != nil
		ways["status ready"] = !s.Ready && s.NotReady != ""
	}
	if r.Severity == status.Notice {
		delete(ways, "alarm")
	}
	for way, is := range ways {
		if is {
			told = true
		} else {
			mistakes = append(mistakes, "not reported by "+way)
		}
	}
	if !r.Unready && w.core.Ready() != nil {
		mistakes = append(mistakes, "not ready: "+w.core.Ready().Error())
	}
	if len(mistakes) > 0 {
		mistakes = append(mistakes, fmt.Sprintf("conditions %+v, warnings %q, ready %v", s.Conditions, s.Warnings, w.core.Ready()))
	}
	return told, mistakes
}

// wantReported checks a condition whose cause has just begun. Everything must report it within ten seconds. Only the
// alarm first waits for the time in the table.
func (w *conditionWorld) wantReported(id string) {
	w.Helper()
	const within = 10 * time.Second
	name, _, _ := strings.Cut(id, ":")
	r := conditions.ByName()[name]
	time.Sleep(within)
	if _, mistakes := w.reports(id); len(mistakes) > 0 && (len(mistakes) > 2 || mistakes[0] != "not reported by alarm") {
		w.Fatalf("%s after %s: %q", id, within, mistakes)
	}
	time.Sleep(r.After)
	if _, mistakes := w.reports(id); len(mistakes) > 0 {
		w.Fatalf("%s after %s: %q", id, r.After+within, mistakes)
	}
	all, err := w.alarms.Alarms(w.Context())
	w.must(err)
	for _, a := range all.Alarms {
		if a.ID == id && a.Since.Before(w.caused.Add(r.After)) {
			w.Errorf("the alarm %s began after %s, but the table says %s", id, a.Since.Sub(w.caused), r.After)
		}
	}
}

// wantNothing waits until nothing reports any condition.
func (w *conditionWorld) wantNothing(id string) {
	w.Helper()
	wait.NoError(w, 20*time.Minute, func() error {
		if told, mistakes := w.reports(id); told || w.core.Ready() != nil {
			return fmt.Errorf("%s is reported although its cause is gone: %q", id, mistakes)
		}
		return nil
	})
}

// tightDisk reports that the data directory's file system has only left bytes; 0: the real value.
type tightDisk struct {
	*memfs.Mem
	dir  string
	left atomic.Int64
}

// GetDiskUsage implements vfsx.FS.
func (d *tightDisk) GetDiskUsage(name string) (vfs.DiskUsage, error) {
	u, err := d.Mem.GetDiskUsage(name)
	if left := d.left.Load(); left > 0 && name == d.dir {
		u.AvailBytes = uint64(left)
	}
	return u, err
}

func tight(o *harness.Options) {
	o.FS, o.Config = &tightDisk{Mem: o.FS.(*memfs.Mem), dir: o.Dir}, func(c *config.Config) { c.Reserve = 1 << 20 }
}

// state is a way to bring a store into a condition and back.
type state struct {
	id    string
	setup func(*harness.Options)
	cause func(*conditionWorld)
	mend  func(*conditionWorld)

	keyless bool // the store starts unencrypted, because cause creates its first key
}

func states() []state {
	own, other := seal.NewKey(), seal.NewKey()
	use := func(w *conditionWorld, k seal.Key) { w.Setenv("CAIRN_SEAL_KEY", hex.EncodeToString(k[:])) }
	var remove func()
	return []state{{
		id: "drive-failing:/data/zone-a/drive-1",
		cause: func(w *conditionWorld) { // a drive that fails in a running process leaves goroutines behind, which a bubble does not allow
			w.close()
			w.must(w.fs.Rename("/data/zone-a/drive-1", "/data/away"))
			w.open()
		},
		mend: func(w *conditionWorld) { w.must(w.fs.Rename("/data/away", "/data/zone-a/drive-1")) },
	}, {
		id: "not-ready:node-1",
		cause: func(w *conditionWorld) {
			w.must(w.core.Audit.SetTrail(w.Context(), status.Trail{On: true, File: true, Hold: true}))
			w.core.Audit.Wanted()
			remove = w.fs.Inject(memfs.Fault{Ops: memfs.OpWrite | memfs.OpCreate, Path: "/data/audit", Err: errors.New("no space left on device")})
			if err := w.core.Audit.Record(&s3api.Call{}); err == nil {
				w.Error("recorded, although the disk is full")
			}
		},
		mend: func(*conditionWorld) { remove() },
	}, {
		id:    "not-ready:node-1", // before any request fails
		setup: tight,
		cause: func(w *conditionWorld) {
			w.must(w.core.Audit.SetTrail(w.Context(), status.Trail{On: true, File: true, Hold: true}))
			w.options.FS.(*tightDisk).left.Store(30 << 10)
		},
		mend: func(w *conditionWorld) { w.options.FS.(*tightDisk).left.Store(0) },
	}, {
		id:      "keys-missing:node-1",
		keyless: true,
		setup:   func(o *harness.Options) { o.Tune = harness.EncryptMetadata(false) }, // otherwise, it does not start
		cause: func(w *conditionWorld) {
			use(w, own)
			w.close()
			w.open()
			_, err := w.core.Keys.Create(w.Context(), kms.Spec{})
			w.must(err)
			w.close()
			use(w, other)
			w.open()
		},
		mend: func(w *conditionWorld) {
			w.close()
			use(w, own)
			w.open()
		},
	}, {
		id:      "keys-unsaved:seal-key",
		keyless: true,
		cause: func(w *conditionWorld) {
			use(w, own)
			w.close()
			w.open()
			_, err := w.core.Keys.Create(w.Context(), kms.Spec{})
			w.must(err)
		},
		mend: func(w *conditionWorld) {
			_, err := w.core.Escrow.Export(w.Context())
			w.must(err)
		},
	}, {
		id:    "data-directory-full:node-1",
		setup: tight,
		cause: func(w *conditionWorld) { w.options.FS.(*tightDisk).left.Store(100 << 10) },
		mend:  func(w *conditionWorld) { w.options.FS.(*tightDisk).left.Store(0) },
	}, {
		id: "drive-slow:/data/zone-a/drive-1",
		cause: func(w *conditionWorld) {
			w.fs.Inject(memfs.Fault{Ops: memfs.OpWrite, Path: "/probe", Delay: time.Millisecond})
			b, err := harness.MakeBucket(w.Context(), w.core, "used")
			w.must(err)
			for i := range 15 { // drives are probed while clients use them, and a slow one even afterwards
				w.must(b.Put(w.Context(), fmt.Sprint(i), make([]byte, 200_000)))
				time.Sleep(time.Second)
			}
			w.caused, remove = time.Now(), w.fs.Inject(memfs.Fault{Ops: memfs.OpWrite, Path: "/data/zone-a/drive-1/probe",
				Delay: 200 * time.Millisecond})
			w.must(b.Put(w.Context(), "last", make([]byte, 200_000)))
		},
		mend: func(*conditionWorld) { remove() },
	}, {
		id:    "paused",
		cause: func(w *conditionWorld) { w.must(w.core.Controller.PauseMoves(w.Context(), true)) },
		mend:  func(w *conditionWorld) { w.must(w.core.Controller.PauseMoves(w.Context(), false)) },
	}}
}

// TestConditions checks that everything that reports conditions reports each of them, and no longer reports it once it
// is resolved.
func TestConditions(t *testing.T) {
	tier.Integration(t)
	for _, s := range states() {
		name, _, _ := strings.Cut(s.id, ":")
		t.Run(name, func(t *testing.T) {
			if s.keyless {
				harness.Unencrypted(t)
			}
			bubble.Test(t, func(t *testing.T) {
				w := newConditionWorld(t, s.setup)
				defer func() { w.close() }()
				b, err := harness.MakeBucket(t.Context(), w.core, "bucket")
				w.must(err)
				w.must(b.Put(t.Context(), "key", make([]byte, 100_000)))
				w.must(w.alarms.Configure(t.Context(), status.Alarms{Targets: []string{"ops"}, CapacityDays: 14}))
				time.Sleep(time.Minute)
				if told, _ := w.reports(s.id); told {
					t.Fatalf("%s is reported before its cause", s.id)
				}
				w.caused = time.Now()
				s.cause(w)
				w.wantReported(s.id)
				s.mend(w)
				w.wantNothing(s.id)
			})
		})
	}
}
