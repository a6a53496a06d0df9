package walker

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"cairn/storage/base/retry"
	"cairn/test/testkit/bubble"
)

type memFile struct{ b atomic.Pointer[[]byte] }

func (f *memFile) Save(b []byte) error { f.b.Store(&b); return nil }
func (f *memFile) Load() ([]byte, error) {
	if b := f.b.Load(); b != nil {
		return *b, nil
	}
	return nil, nil
}

// fixture is a walk whose parts have 100 items of a second each.
type fixture struct {
	Config[int]
	parts  []Part[int]
	visits atomic.Int64
}

func simulate(t *testing.T, parts int, test func(*testing.T, *fixture)) {
	f := &fixture{}
	for i := range parts {
		f.parts = append(f.parts, Part[int]{Name: fmt.Sprint(i), Size: 100})
	}
	f.Config = Config[int]{Period: time.Hour, File: &memFile{}, Walk: f.walk, Parts: func(context.Context) ([]Part[int], error) { return f.parts, nil }}
	bubble.Test(t, func(t *testing.T) { test(t, f) })
}

func (f *fixture) walk(ctx context.Context, c *Cursor[int]) error {
	for i := c.Position(); i < 100; i++ {
		began := time.Now()
		if !retry.Sleep(ctx, time.Second) {
			return nil // the walker must not take this for the end
		}
		f.visits.Add(1)
		c.Advance(ctx, i+1, 1)
		_ = c.Rest(ctx, began)
	}
	return nil
}

// run starts a walker from the file, and stops it after a time at the latest.
func (f *fixture) run(limit time.Duration) (Status, time.Duration, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit+time.Millisecond)
	defer cancel()
	w, began := New(f.Config), time.Now()
	_, _, err := w.Step(ctx)
	return w.Status(), time.Since(began), err
}

func TestPassTakesItsShareOfEachPart(t *testing.T) {
	for _, c := range []struct {
		parallel     int
		share        float64
		period, want time.Duration // seconds
	}{{0, 0, 3600, 100}, {2, 0, 3600, 400}, {0, 0.05, 3600, 2000}, {0, 0.05, 1000, 790}, {0, 0.05, 10, 400}} {
		simulate(t, 8, func(t *testing.T, f *fixture) {
			f.Parallel, f.Share, f.Period = c.parallel, c.share, c.period*time.Second
			if _, took, err := f.run(time.Hour); err != nil || (took-c.want*time.Second).Abs() > took/5 {
				t.Errorf("%+v: took %v, %v", c, took, err)
			}
		})
	}
}

func TestPassResumesAndIsLateAfterItsPeriod(t *testing.T) {
	simulate(t, 3, func(t *testing.T, f *fixture) {
		if s, _, _ := f.run(25 * time.Second); s.Late || s.Done != 0.25 || s.Left.Round(time.Second) != 75*time.Second {
			t.Errorf("want a quarter done and 75 s left: %+v", s)
		}
		time.Sleep(f.Period)
		if s, _, _ := f.run(time.Second); !s.Late {
			t.Errorf("want a late pass: %+v", s)
		}
		for _, want := range []int64{300, 600, 600} { // the next pass is due, but not the one after it
			if s, _, _ := f.run(time.Hour); s.Late || s.Ended.IsZero() || f.visits.Load() != want {
				t.Errorf("%d visits, want %d and an ended pass: %+v", f.visits.Load(), want, s)
			}
		}
	})
}

func TestPositionIsSavedBeforeACrash(t *testing.T) {
	simulate(t, 1, func(t *testing.T, f *fixture) {
		time.AfterFunc(80*time.Second, func() {
			if s := New(f.Config).Status(); s.Done < 0.5 {
				t.Errorf("want the work of a minute in the file: %+v", s)
			}
		})
		_, _, _ = f.run(time.Hour)
	})
}

func TestBrokenPartsDelayNoOtherAndKeepThePassOpen(t *testing.T) {
	simulate(t, 3, func(t *testing.T, f *fixture) {
		broken := errors.New("broken")
		f.parts[1].Away = true
		f.Walk = func(ctx context.Context, c *Cursor[int]) error {
			if c.Part == "0" {
				return broken
			}
			return f.walk(ctx, c)
		}
		for _, want := range []int64{100, 200} {
			if s, _, err := f.run(time.Hour); err != broken || !s.Ended.IsZero() || f.visits.Load() != want {
				t.Errorf("%d visits, want %d and an open pass: %+v, %v", f.visits.Load(), want, s, err)
			}
			time.Sleep(f.Period)
		}
		f.parts = f.parts[2:]
		if s, _, err := f.run(time.Hour); err != nil || s.Ended.IsZero() {
			t.Errorf("want the pass to end without the removed parts: %+v, %v", s, err)
		}
	})
}

func TestAnotherNodeContinuesWithTheSameFixedParts(t *testing.T) {
	simulate(t, 2, func(t *testing.T, f *fixture) {
		f.Fixed, f.Ready = true, func() bool { return f.visits.Load() < 50 }
		_, _, _ = f.run(time.Hour)
		snapshot, _ := f.File.Load()
		f.File, f.Ready, f.parts = nil, nil, nil
		w := New(f.Config)
		for range 2 { // the second time, the snapshot is outdated
			w.Adopt([]byte(`{"changed_ms":9999999999999,"parts":{"0":null}}`))
			w.Adopt(snapshot)
			if err := w.Run(t.Context()); err != nil || f.visits.Load() != 200 {
				t.Errorf("%d visits, want 200: %v", f.visits.Load(), err)
			}
		}
	})
}

func TestFileOfAReleasedScrubKeepsItsLastPass(t *testing.T) {
	simulate(t, 1, func(t *testing.T, f *fixture) {
		_ = f.File.Save([]byte(`{"format":1,"pg":7,"chunk":"00","pass_started_ms":9,"pass_ended_ms":5,"last_pass":{"shards":3}}`))
		if s := New(f.Config).Status(); s.Late || s.Began.IsZero() || s.Ended.UnixMilli() != 5 || s.LastCounts["shards"] != 3 {
			t.Errorf("want a new pass, and the results of the last one: %+v", s)
		}
	})
}

func TestPartThatKeepsFailingLetsTheOthersRepeat(t *testing.T) {
	simulate(t, 2, func(t *testing.T, f *fixture) {
		f.Walk = func(ctx context.Context, c *Cursor[int]) error {
			if c.Part == "0" {
				return errors.New("broken")
			}
			return f.walk(ctx, c)
		}
		for _, want := range []int64{100, 200, 300} {
			if s, _, _ := f.run(time.Hour); !s.Ended.IsZero() || f.visits.Load() != want {
				t.Errorf("%d visits, want %d and an open pass: %+v", f.visits.Load(), want, s)
			}
			time.Sleep(f.Period)
		}
	})
}

func TestFailedPartDoesNotWaitForOneThatHasRecovered(t *testing.T) {
	simulate(t, 2, func(t *testing.T, f *fixture) {
		var failed [2]bool
		f.Walk = func(ctx context.Context, c *Cursor[int]) error {
			if i := c.Part[0] - '0'; !failed[i] {
				failed[i] = true
				time.Sleep(time.Duration(i) * 30 * time.Second)
				return errors.New("busy")
			}
			return f.walk(ctx, c)
		}
		if s, _, err := f.run(160 * time.Second); err != nil || s.Ended.IsZero() {
			t.Errorf("%d visits, want both parts to run at the same time: %v", f.visits.Load(), err)
		}
	})
}
