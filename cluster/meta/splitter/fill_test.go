package splitter

import (
	"testing"
	"time"

	"cairn/storage/topology"
)

func TestFillIsComputedForEachRange(t *testing.T) {
	s, now := New(Config{RowsMax: 1000, BytesMax: 100_000}), time.Now()
	s.ranges = map[topology.GroupID]*tally{
		2: {size: size{countedAt: now}},
		3: {size: size{countedAt: now, rows: 100, bytes: 1000, added: 150}},
		4: {size: size{countedAt: now, rows: 100, bytes: 25_000, added: 100}},
		5: {}, // not counted
	}
	s.publishFills()
	for g, want := range map[topology.GroupID]float64{2: 0, 3: 0.25, 4: 0.5, 5: 1, 6: 1} {
		if got := s.Fill(g); got != want {
			t.Errorf("group %d: %v, want %v", g, got, want)
		}
	}
}
