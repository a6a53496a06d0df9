package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/server/events/target"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// config is a simulated system group.
type config struct {
	sysstate.Reader
	mu   sync.Mutex
	rows map[string]*metapb.SysIdentity
	mark uint64
}

func (c *config) ConfigMark() (uint64, bool) { c.mu.Lock(); defer c.mu.Unlock(); return c.mark, true }

func (c *config) Configuration(_ context.Context, fn func(sysstate.Reader) error) error { return fn(c) }
func (c *config) System(_ context.Context, fn func(sysstate.Reader) error) error        { return fn(c) }
func (c *config) Store() (*metapb.SysStore, error) {
	return &metapb.SysStore{StoreFormat: uint32(topology.FormatNewest)}, nil
}

func (c *config) Identities(keys ...string) (rows []*metapb.SysIdentity, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range keys {
		rows = append(rows, c.rows[k])
	}
	return rows, nil
}

func (c *config) Sys(_ context.Context, cmd *metapb.SysCommand) (*metapb.SysResult, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, ch := range cmd.GetChangeIdentities().Changes {
		if c.rows[ch.Key].GetGeneration() != ch.IfGeneration {
			return nil, errs.New(errs.Conflict, "", "", "")
		}
		c.mark++
		c.rows[ch.Key] = &metapb.SysIdentity{Generation: c.mark, Value: ch.Value}
	}
	return &metapb.SysResult{}, nil
}

// shelf is an object store that can be unavailable.
type shelf struct {
	mu   sync.Mutex
	all  map[string][]byte
	away error
	puts int
}

func (s *shelf) HeadBucket(context.Context, objects.Account, string) (objects.Bucket, error) {
	return objects.Bucket{}, nil
}

func (s *shelf) PutObject(_ context.Context, _ objects.Account, in *objects.PutInput) (*objects.PutOutput, error) {
	data, err := io.ReadAll(in.Body)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	key := in.Bucket + "/" + string(in.Key)
	switch _, there := s.all[key]; {
	case s.away != nil:
		return nil, s.away
	case there && len(in.Conditions.IfNoneMatch) > 0:
		return nil, errs.New(errs.PreconditionFailed, "", "", "")
	}
	s.all[key] = data
	s.puts++
	return &objects.PutOutput{}, nil
}

func (s *shelf) PutLog(ctx context.Context, _, _, _ string, in *objects.PutInput) error {
	_, err := s.PutObject(ctx, objects.Account{}, in)
	return err
}

func (s *shelf) GetObject(_ context.Context, _ objects.Account, in *objects.GetInput) (*objects.Object, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	data := s.all[in.Bucket+"/"+string(in.Key)]
	o := &objects.Object{Key: in.Key}
	o.Attach(func(w io.Writer) error { _, err := w.Write(data); return err }, nil)
	return o, nil
}

func (s *shelf) ListObjects(_ context.Context, _ objects.Account, in *objects.ListInput) (*objects.ListOutput, error) {
	out := &objects.ListOutput{}
	for _, key := range s.keys() {
		if key, ok := strings.CutPrefix(key, in.Bucket+"/"); ok && strings.HasPrefix(key, in.Prefix) && key > in.After {
			out.Objects = append(out.Objects, &objects.Object{Key: storage.Key(key)})
		}
	}
	return out, nil
}

func (s *shelf) keys() (keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range s.all {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

func (s *shelf) set(away error) { s.mu.Lock(); defer s.mu.Unlock(); s.away = away }

type world struct {
	t     *testing.T
	meta  *config
	shelf *shelf
	disk  *memfs.Mem
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{t, &config{rows: map[string]*metapb.SysIdentity{}}, &shelf{all: map[string][]byte{}}, memfs.New()}
	if err := vfsx.MakeDir(w.disk, "/data"); err != nil {
		t.Fatal(err)
	}
	return w
}

func (w *world) start() *Audit {
	w.t.Helper()
	a, err := New(Config{
		Meta: w.meta, Objects: w.shelf, FS: w.disk, Dir: "/data/audit", File: "/data/audit.log", Account: "owner-id", Region: "us-east-1", Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		OpenTarget: func(context.Context, string) (target.Target, error) { return nil, errors.New("none") },
	})
	if err != nil {
		w.t.Fatal(err)
	}
	a.Start()
	return a
}

func (w *world) stop(a *Audit) {
	w.t.Helper()
	if err := a.Stop(); err != nil {
		w.t.Error(err)
	}
}

// do records a request, if it is admitted, and returns its ID.
func (w *world) do(a *Audit, n int) string {
	w.t.Helper()
	c := call()
	c.ID = fmt.Sprintf("%016X", n)
	if a.Wanted() == 0 || a.Admit() != nil {
		return ""
	}
	if err := a.BeforeResponse(c); err != nil {
		w.t.Error(err)
	}
	return c.ID
}

// TestTrail: the record of each completed request is in the bucket once, even if the bucket was unavailable, the power
// failed and the trail was changed in the meantime. Searches find the record there, too.
func TestTrail(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start()
		if w.do(a, 0) != "" {
			t.Error("nobody asked for records")
		}
		if err := a.SetTrail(t.Context(), status.Trail{Bucket: "logs", Hold: true}); err != nil {
			t.Fatal(err)
		}
		var want []string
		for n := 1; n <= 400; n++ {
			switch n {
			case 100:
				w.shelf.set(errors.New("away"))
			case 200:
				w.disk = w.disk.CrashClone(uint64(n))
				old := a
				a = w.start()
				defer w.stop(old) // it continues to write into the world as it was before
			case 250:
				w.shelf.set(nil)
			case 300:
				if err := a.SetTrail(t.Context(), status.Trail{Bucket: "logs", Prefix: "more/", Hold: true}); err != nil {
					t.Fatal(err)
				}
			}
			want = append(want, w.do(a, n))
			time.Sleep(3 * time.Second)
		}
		time.Sleep(5 * time.Minute)
		found, missing, err := a.Find(t.Context(), &Query{Limit: 1000})
		if err != nil || missing != nil {
			t.Fatal(err, missing)
		}
		ids := map[string]bool{}
		for _, r := range found {
			ids[parse(r.Record).Request] = true
		}
		for _, id := range want {
			if !ids[id] {
				t.Errorf("%s is missing", id)
			}
		}
		if a.Here().Waiting != 0 || len(found) != len(want) {
			t.Errorf("%d found, %d made, %+v", len(found), len(want), a.Here())
		}
		one, _, err := a.Find(t.Context(), &Query{Limit: 1, Request: want[7]})
		if err != nil || len(one) != 1 {
			t.Error(one, err)
		}
		w.stop(a)
	})
}

func TestSearchContinuesAfterDaysWithoutRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start()
		defer w.stop(a)
		trail := status.Trail{Bucket: "logs"}
		if err := a.SetTrail(t.Context(), trail); err != nil {
			t.Fatal(err)
		}
		w.do(a, 1)
		time.Sleep(5 * time.Minute)
		f := newFound(&Query{Limit: 10, Until: time.Now().AddDate(0, 0, 5)})
		if err := a.searchBucket(t.Context(), &trail, f); err != nil || len(f.all) != 1 {
			t.Errorf("found %d records and the error %v, want the record from five days earlier", len(f.all), err)
		}
	})
}

// TestLargeObject: a segment that is read in several parts becomes one object, with each record once and in order.
func TestLargeObject(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start()
		if err := a.SetTrail(t.Context(), status.Trail{Bucket: "logs", Hold: true}); err != nil {
			t.Fatal(err)
		}
		const n = 3 * batchBytes / 800
		for i := range n {
			w.do(a, i)
		}
		time.Sleep(5 * time.Minute)
		keys := w.shelf.keys()
		if len(keys) != 1 {
			t.Fatal(keys)
		}
		z, err := gzip.NewReader(bytes.NewReader(w.shelf.all[keys[0]]))
		if err != nil {
			t.Fatal(err)
		}
		var in struct{ Records []struct{ RequestID string } }
		if err := json.NewDecoder(z).Decode(&in); err != nil || len(in.Records) != n {
			t.Fatalf("%d of %d records, %v", len(in.Records), n, err)
		}
		for i, r := range in.Records {
			if r.RequestID != fmt.Sprintf("%016X", i) {
				t.Fatalf("%s is record %d", r.RequestID, i)
			}
		}
		w.stop(a)
	})
}

// TestTrailToFile: each record is one line, even if the file is renamed.
func TestTrailToFile(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start()
		if err := a.SetTrail(t.Context(), status.Trail{File: true}); err != nil {
			t.Fatal(err)
		}
		w.do(a, 1)
		time.Sleep(time.Minute)
		if err := w.disk.Rename("/data/audit.log", "/data/audit.1"); err != nil {
			t.Fatal(err)
		}
		w.do(a, 2)
		w.do(a, 3)
		time.Sleep(time.Minute)
		for name, lines := range map[string]int{"/data/audit.1": 1, "/data/audit.log": 2} {
			f, err := w.disk.Open(name)
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(f)
			if err != nil || strings.Count(string(text), "\n") != lines {
				t.Errorf("%s: %v, %s", name, err, text)
			}
			f.Close()
		}
		w.stop(a)
	})
}

// TestBadTrails: invalid trails are rejected with instructions, and change nothing.
func TestBadTrails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start()
		for _, bad := range []status.Trail{{}, {Bucket: "a", File: true}, {Target: "none"}, {File: true, Prefix: "x"}, {Bucket: "a", Space: 1}, {Bucket: "a", Prefix: "\n"}} {
			if err := a.SetTrail(t.Context(), bad); err == nil || a.Wanted() != 0 {
				t.Errorf("%+v: %v", bad, err)
			}
		}
		if err := a.EndTrail(t.Context()); !errs.Is(err, errs.NotFound) {
			t.Error(err)
		}
		w.stop(a)
	})
}

// TestAccessLogs: lines are written in time, under the configured keys, and are dropped if they cannot be written.
func TestAccessLogs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start()
		end := func(kept string) {
			c := call()
			c.Logging, c.Received = kept, time.Now()
			a.End(c)
		}
		end(`{"bucket":"logs","prefix":"a/"}`)
		end(`{"bucket":"logs","prefix":"b/","format":"EventTime"}`)
		end(`{"bucket":"logs","prefix":"c/","format":"DeliveryTime"}`)
		time.Sleep(24 * time.Hour)
		end(`{"bucket":"logs","prefix":"b/","format":"EventTime"}`)
		time.Sleep(time.Hour)
		n := a.records.number("owner-id")
		var keys []string
		for _, k := range w.shelf.keys() {
			keys = append(keys, k[:strings.LastIndexByte(k, '-')])
		}
		want := []string{ // the test's clock starts at midnight
			"logs/a/2000-01-01-00-05-00", "logs/b/" + n + "/us-east-1/photos/2000/01/01/2000-01-01-00-00-00", "logs/b/" + n + "/us-east-1/photos/2000/01/02/2000-01-02-00-00-00",
			"logs/c/" + n + "/us-east-1/photos/2000/01/01/2000-01-01-00-05-00",
		}
		if !slices.Equal(keys, want) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(keys, "\n"), strings.Join(want, "\n"))
		}
		w.shelf.set(errs.New(errs.NoSuchBucket, "", "logs", ""))
		end(`{"bucket":"logs"}`)
		time.Sleep(time.Hour)
		if s := a.Here(); s.AccessLines != 5 || s.AccessDropped != 1 || a.access.bytes != 0 {
			t.Errorf("%+v, %d bytes", s, a.access.bytes)
		}
		w.stop(a)
	})
}

var _ s3api.Params = given(nil)
