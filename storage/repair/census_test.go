package repair

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// slowRows is a store of 30 objects whose rows take a second each. It counts the headers that are read.
type slowRows struct {
	*world
	headers atomic.Int64
}

func newSlowRows() *slowRows {
	w := &slowRows{world: newWorld(3, 1)}
	pg := w.AddPG(storage.Scheme{K: 2, M: 1}, 1, 2, 3)
	for i := range 30 {
		w.put(storage.Key(fmt.Sprintf("\xff%02d", i)), pg, 1000, 0)
	}
	for _, d := range w.Drives {
		d.Fail = func(method string) error {
			if method == "header" {
				w.headers.Add(1)
			}
			return nil
		}
	}
	return w
}

func (w *slowRows) Named(ctx context.Context, after Cursor) ([]NamedChunk, Cursor, error) {
	time.Sleep(time.Second)
	return w.world.Named(ctx, after)
}

func (w *slowRows) NamedChunks() Named { return w }

type snapshots [][]byte

func (s snapshots) CensusSnapshots(context.Context) [][]byte { return s }

func (w *slowRows) splitAt(key storage.Key) {
	w.Update(func(t *topology.Topology) {
		t.Groups = map[topology.GroupID]topology.Group{3: {Bounds: topology.Bounds{Start: topology.Pos{Bucket: 1, Key: key}}}}
	})
}

func (w *slowRows) census(file Progress) *Census {
	return NewCensus(CensusConfig{Damage: w.known(nil), Meta: w, Cluster: w, Rest: w, Reviewer: w, Progress: file})
}

// interrupt stops a step after some time.
func interrupt(t *testing.T, s stepper, after time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), after)
	defer cancel()
	if _, _, err := s.Step(ctx); err == nil {
		t.Fatalf("the pass took less than %v", after)
	}
}

func TestCensusVisitsEachChunkOnceDespiteRestartsLeadersAndSplits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, file := newSlowRows(), &memProgress{}
		w.splitAt("\xff15")
		interrupt(t, w.census(file), 30500*time.Millisecond)
		w.splitAt("\xff07")
		restarted := w.census(file)
		interrupt(t, restarted, 30500*time.Millisecond)
		before, leader := w.headers.Load(), w.census(nil)
		leader.cfg.Peers = snapshots{nil, restarted.Snapshot()}
		settle(t, leader)
		if s := leader.cfg.Damage.Summary(); before == 0 || w.headers.Load() != 30 || s.Counted.IsZero() {
			t.Errorf("read %d headers, %d before the new leader, want 30 and a complete pass: %+v", w.headers.Load(), before, s)
		}
		restarted.cfg.Damage.Found(Damage{Lost: true})
		if restarted.Snapshot() != nil {
			t.Error("want no position for other nodes, which would skip the lost chunk")
		}
	})
}

func TestCensusContinuesWhenDrivesChangeButCountsOnlyTheNextPass(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newSlowRows()
		c := w.census(nil)
		interrupt(t, c, 30500*time.Millisecond)
		w.Update(func(t *topology.Topology) { t.KeepMS++ })
		for _, want := range []int64{30, 60, 60} {
			settle(t, c)
			if counted := !c.cfg.Damage.Summary().Counted.IsZero(); w.headers.Load() != want || counted != (want == 60) {
				t.Errorf("read %d headers, want %d; counted: %v", w.headers.Load(), want, counted)
			}
		}
	})
}
