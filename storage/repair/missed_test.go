package repair

import (
	"testing"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

func TestOnlyShardsOfWorkingDrivesCountAsMissed(t *testing.T) {
	for missing, want := range map[uint64]int{0b001: 0, 0b011: 1, 0b111: 2} {
		w := newWorld(3, 2)
		pg := w.AddPG(storage.Scheme{K: 3, M: 3}, 1, 2, 3, 4, 5, 6)
		w.put("key", pg, 5000, missing)
		w.Update(func(top *topology.Topology) {
			d := top.Drives[top.PGs[pg].Drives[0]]
			d.State, d.DownSinceMS = topology.DriveDown, 7
			top.Drives[d.ID] = d
		})
		r := rowsWorker(w)
		if got := r.Missed(); len(got.Ranges) > 0 {
			t.Errorf("before the first attempt: got %+v, want no range", got)
		}
		if _, _, err := r.Step(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := r.Missed(); got.OnWorking != want || got.AfterMS != 7 || len(got.Ranges) == 0 {
			t.Errorf("shards %b are missing, and the first drive is down: got %+v, want %d on working drives", missing, got, want)
		}
	}
}

func TestAttemptBeforeAFailureIsRecordedDoesNotCountTheDriveTwice(t *testing.T) {
	for missing, want := range map[uint64]int{0b001: 0, 0b011: 1} {
		w := newWorld(3, 2)
		pg := w.AddPG(storage.Scheme{K: 3, M: 3}, 1, 2, 3, 4, 5, 6)
		w.put("key", pg, 5000, missing)
		w.Fail = func(string) error { return errs.New(errs.Unavailable, "test", "", "the drive has just died") }
		r := rowsWorker(w)
		step := func() {
			if _, _, err := r.Step(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		step()
		w.Update(func(top *topology.Topology) {
			d := top.Drives[top.PGs[pg].Drives[0]]
			d.State, d.DownSinceMS = topology.DriveDown, 7
			top.Drives[d.ID] = d
		})
		step()
		if got := r.Missed(); got.OnWorking != want || got.AfterMS != 7 {
			t.Errorf("shards %b are missing, and the first drive is down: got %+v, want %d on working drives", missing, got, want)
		}
	}
}
