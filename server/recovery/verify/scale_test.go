package verify

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

type memoryFile struct{ content []byte }

func (f *memoryFile) Load() ([]byte, error) { return f.content, nil }
func (f *memoryFile) Save(b []byte) error   { f.content = b; return nil }

const slowFrames = 20

// slowWorld has slowFrames frames on each of its drives, and needs a minute for each.
func slowWorld(file *memoryFile) (*world, func(*Config)) {
	w := newWorld()
	for i := range slowFrames {
		w.put(storage.Key(fmt.Sprint("x", i)), w.coded, 128, 0)
	}
	return w, func(c *Config) {
		c.Parallel, c.Deep, c.Checkpoint = 0, false, file
		for i, d := range c.Drives {
			c.Drives[i].Bytes = slowFrames * 64
			c.Drives[i].Scan = func(ctx context.Context, from uint64, fn func(Frame) error) error {
				return d.Scan(ctx, from, func(f Frame) error { time.Sleep(time.Minute); return fn(f) })
			}
		}
	}
}

func TestAllDrivesAreReadAtOnceWithAnEstimatedEnd(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, slow := slowWorld(&memoryFile{})
		end, estimate := time.Now().Add(slowFrames*time.Minute), time.Time{}
		wantClean(t, w.check(t, slow, func(c *Config) {
			c.Progress = func(p status.Progress) {
				if p.Percent >= 50 && estimate.IsZero() {
					estimate = time.Now().Add(time.Duration(p.SecondsLeft) * time.Second)
				}
			}
		}))
		if !time.Now().Equal(end) || estimate.Sub(end).Abs() > 2*time.Minute {
			t.Errorf("it ended at %v and estimated %v, want %v", time.Now(), estimate, end)
		}
	})
}

func TestInterruptedVerificationResumes(t *testing.T) {
	for name, c := range map[string]struct {
		pause   func(w *world, file *memoryFile, beforeCrash []byte)
		minutes int // at most, and exactly if it starts over
	}{
		"canceled":     {func(*world, *memoryFile, []byte) {}, 5},
		"crashed":      {func(_ *world, f *memoryFile, b []byte) { f.content = b }, 10},
		"damaged file": {func(_ *world, f *memoryFile, _ []byte) { f.content[100]++ }, slowFrames},
		"long ago":     {func(*world, *memoryFile, []byte) { time.Sleep(resumeWithin) }, slowFrames},
		"rolled back": {func(w *world, _ *memoryFile, _ []byte) {
			id := w.Drive(1).ID
			w.Update(func(t *topology.Topology) { d := t.Drives[id]; d.RolledBackMS = 1; t.Drives[id] = d })
		}, slowFrames},
	} {
		bubble.Test(t, func(t *testing.T) {
			file := &memoryFile{}
			w, slow := slowWorld(file)
			d := w.Drive(1)
			stays, repaired := d.Shards()[0].Header, d.Shards()[1].Header
			d.Change(stays.ID, rot)
			d.Change(repaired.ID, rot)
			ctx, cancel := context.WithTimeout(t.Context(), 14*time.Minute+time.Second)
			defer cancel()
			crash := &crashFile{memoryFile: file, ctx: ctx}
			if _, err := Run(ctx, w.config(t, slow, func(c *Config) { c.Checkpoint = crash })); err == nil {
				t.Fatal("want an interrupted verification to fail")
			}
			d.Change(repaired.ID, heal)
			c.pause(w, file, crash.before)
			began := time.Now()
			rep := w.check(t, slow)
			if took := int(time.Since(began).Minutes()); took > c.minutes || c.minutes == slowFrames && took < slowFrames {
				t.Errorf("%s: it took %d minutes, want %d", name, took, c.minutes)
			}
			if rep.Found != 1 || rep.Problems[0].Key != string(stays.Owner.Key) || countOf(rep, "frames on drives") != 6*slowFrames || file.content != nil {
				t.Errorf("%s: got %v, %v and a checkpoint of %d bytes, want only %s, each frame once, and none", name, rep.Problems, rep.Counts, len(file.content), stays.Owner.Key)
			}
		})
	}
}

// crashFile remembers what a crash at the end of ctx would have left.
type crashFile struct {
	*memoryFile
	ctx    context.Context
	before []byte
}

func (f *crashFile) Save(b []byte) error {
	if f.ctx.Err() == nil {
		f.before = b
	}
	return f.memoryFile.Save(b)
}

func TestIntactChunksNeedNoTemporarySpaceAndNoSecondRead(t *testing.T) {
	w := newWorld()
	for i := range 300 {
		w.put(storage.Key(fmt.Sprint("intact", i)), w.coded, 100, 0)
	}
	d, id := w.shard(w.put("x", w.copied, 100, 0), 0, 1)
	d.Drop(id)
	wantOnly(t, w.check(t, func(c *Config) {
		c.Deep, c.SortBytes = false, 1000
		c.Progress = func(p status.Progress) {
			if files, _ := filepath.Glob(filepath.Join(c.TempDir, "*", "*")); len(files) > 0 || p.Examined > 2 {
				t.Errorf("%v with the files %v, want one chunk to be checked from both sides, and no files", p, files)
			}
		}
	}), "x", KindMissing)
}

func TestMoreSuspectsThanFitIntoMemoryAreAllReported(t *testing.T) {
	const each = listChunks + 10
	w := newWorld()
	for i := range each {
		w.Write(storage.Owner{Bucket: 1, Key: "x", Write: w.next()}, w.copied, w.timeMS-2*storage.OrphanAge.Milliseconds(), noise(1), []uint64{0b110, 0b101}[i/(each-5)])
	}
	for range 50 {
		w.put("x", w.coded, 10, 0b1)
	}
	if rep := w.check(t, func(c *Config) { c.Deep, c.SortBytes = false, 1000 }); rep.Found != each+50 {
		t.Errorf("got %d problems, want %d", rep.Found, each+50)
	}
}
