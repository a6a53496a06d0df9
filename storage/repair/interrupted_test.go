package repair

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"testing"
	"time"

	"cairn/storage"
	"cairn/test/testkit/bubble"
)

// crashingNode starts one Interrupted after the other with the same file.
type crashingNode struct {
	*world
	pg         storage.PGID
	open       map[storage.ChunkID]storage.PGID
	file       []byte
	saves      int
	discarding bool
	incomplete error // rows are missing
}

func newCrashingNode() *crashingNode {
	w := newWorld(3, 1)
	return &crashingNode{world: w, pg: w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3)}
}

func (n *crashingNode) Load() ([]byte, error) { return n.file, nil }

func (n *crashingNode) Save(b []byte) error {
	n.file, n.saves = b, n.saves+1
	return nil
}

func (n *crashingNode) CheckRows(context.Context) error { return n.incomplete }

func (n *crashingNode) Discarding() bool { return n.discarding }

func (n *crashingNode) StagedChunks() (map[storage.ChunkID]storage.PGID, int64) {
	return maps.Clone(n.open), 0
}

func (n *crashingNode) Tick(context.Context, storage.Owner) error {
	n.timeMS = time.Now().UnixMilli()
	return nil
}

func (n *crashingNode) start(t *testing.T) *Interrupted {
	n.open = map[storage.ChunkID]storage.PGID{}
	w := NewInterrupted(InterruptedConfig{
		Meta: n, Cluster: n, Rest: n, Writes: n, Complete: n, File: n, Plane: n, Logger: slog.New(slog.DiscardHandler),
		NowMS: func() int64 { return time.Now().UnixMilli() },
	})
	settle(t, w)
	return w
}

// begin writes 3,000 bytes of shards without a row.
func (n *crashingNode) begin(key storage.Key) *object {
	o := n.putBorn(key, n.pg, 1000, 0, time.Now())
	delete(n.rows, key)
	n.open[storage.ChunkID(o.data.Chunks[0].Id)] = n.pg
	return o
}

func TestInterruptedWritesAreShownAndKeptWhileRowsAreMissing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newCrashingNode()
		n.incomplete = errors.New("rows are missing")
		w := n.start(t)
		expect := func(when string, shown int64, stored int) {
			t.Helper()
			time.Sleep(storage.OrphanAge)
			settle(t, w)
			if got, chunks := w.Bytes()[n.pg], len(n.Drive(1).Shards()); got != shown || chunks != stored {
				t.Fatalf("%s: %d bytes shown and %d chunks stored, want %d and %d", when, got, chunks, shown, stored)
			}
		}
		recorded := n.begin("recorded")
		expect("during an upload", 0, 1)
		n.begin("after the record")
		late := n.begin("late")
		for d := range byte(3) {
			n.Drive(d + 1).Fail = func(string) error { return errors.New("not connected yet") }
		}
		w = n.start(t)
		for d := range byte(3) {
			n.Drive(d + 1).Fail = nil
		}
		expect("after a crash", 9000, 3)
		n.rows["late"] = late
		w = n.start(t)
		expect("after a late commit and another crash", 6000, 3)
		n.timeMS = time.Now().UnixMilli()
		expect("when they are old enough for the scrub", 6000, 3)
		if _, err := n.Remove(t.Context(), recorded.data.Chunks); err != nil {
			t.Fatal(err)
		}
		expect("after a removal", 3000, 2)
		n.wantWhole(t)
	})
}

func TestStartSearchesOnlyIfTheStopHasLeftChunks(t *testing.T) {
	for _, discarding := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			n := newCrashingNode()
			w := n.start(t)
			n.putBorn("key", n.pg, 1000, 0, time.Now())
			time.Sleep(time.Hour)
			if settle(t, w); n.saves != 1 {
				t.Errorf("%d saves without open chunks, want only that of the start", n.saves)
			}
			n.discarding = discarding
			if err := w.Close(); err != nil {
				t.Fatal(err)
			}
			if n.start(t); (n.asked > 0) != discarding {
				t.Errorf("the start checks %d chunks, want a search: %v", n.asked, discarding)
			}
		})
	}
}

func TestInterruptedWritesAreRemovedAfterADayWithoutOtherWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newCrashingNode()
		n.start(t)
		n.begin("interrupted")
		late := n.begin("late")
		w := n.start(t)
		time.Sleep(storage.OrphanAge)
		if settle(t, w); len(n.Drive(1).Shards()) != 2 {
			t.Fatal("a chunk is gone, want both to stay for a day")
		}
		n.rows["late"] = late
		time.Sleep(time.Second)
		if settle(t, w); len(n.Drive(1).Shards()) != 1 || w.Bytes()[n.pg] != 0 {
			t.Errorf("%d chunks are stored and %v bytes shown, want only the committed chunk", len(n.Drive(1).Shards()), w.Bytes())
		}
		n.wantWhole(t)
	})
}
