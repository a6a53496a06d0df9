package repair

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/storagetest"
)

func rot(s *storagetest.Shard) { s.Corrupt = true }

func resyncer(w *world) *Resync {
	return NewResync(ResyncConfig{Slots: w, Plane: w, Refers: w, Damage: w.known(nil), PageMax: 16, Parallel: 3})
}

func (w *world) dirty() (n int) {
	for _, pg := range w.Topology().PGs {
		for _, since := range pg.DirtySince {
			if since != 0 {
				n++
			}
		}
	}
	return n
}

// fillWorld returns a world with objects of several sizes in groups with erasure coding and with copies.
func fillWorld() *world {
	w := newWorld(3, 2)
	pgs := []storage.PGID{
		w.AddPG(storage.Scheme{K: 3, M: 3}, 1, 2, 3, 4, 5, 6), w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3),
		w.AddPG(storage.Scheme{K: 3, M: 3}, 6, 5, 4, 3, 2, 1),
	}
	for i := range 58 {
		w.put(storage.Key(fmt.Sprint(i)), pgs[i%3], 1+i*50, 0)
	}
	for i := range 2 {
		key := storage.Key(fmt.Sprint("moved", i))
		w.put(key, pgs[0], 4000, 0)
		w.cut(key, 2)
	}
	return w
}

// TestResyncByNode checks that each node fills only the groups whose first dirty slot is on its own drives, so that no
// group is filled twice.
func TestResyncByNode(t *testing.T) {
	w := fillWorld()
	var nodes []*Resync
	for n := range byte(3) { // with drives 1 and 2, 3 and 4, 5 and 6
		node := oneNode{w, func(id storage.DriveID) bool { return (id[0]-1)/2 == n }}
		nodes = append(nodes, NewResync(ResyncConfig{Slots: node, Plane: w, Refers: w, Damage: w.known(nil), PageMax: 16}))
	}
	for _, n := range []byte{1, 4} {
		w.SetState(n, topology.DriveDown)
		w.Drive(n).Reset()
		w.SetState(n, topology.DriveActive)
	}
	filled := int64(0)
	for _, i := range []int{2, 1, 0, 1, 2} {
		settle(t, nodes[i])
		if i == 2 && nodes[i].Status().SlotsFilled != 0 {
			t.Error("a node filled groups without a dirty drive of its own first")
		}
	}
	for _, r := range nodes {
		filled += r.Status().SlotsFilled
	}
	w.wantWhole(t)
	if w.dirty() != 0 || filled != 5 || nodes[0].Status().SlotsFilled == 0 || nodes[1].Status().SlotsFilled == 0 {
		t.Errorf("%d dirty, %d slots filled", w.dirty(), filled)
	}
}

func TestResyncEmptiedDrives(t *testing.T) {
	w := fillWorld()
	r := resyncer(w)
	settle(t, r) // there are no dirty slots
	for _, n := range []byte{1, 4} {
		w.SetState(n, topology.DriveDown)
		w.Drive(n).Reset()
	}
	settle(t, r)
	if s := r.Status(); s.WaitSlots != 5 || s.DirtySlots != 0 || s.Rebuilt != 0 {
		t.Fatalf("%+v", s)
	}
	for _, n := range []byte{1, 4} {
		w.SetState(n, topology.DriveActive)
	}
	settle(t, r)
	w.wantWhole(t)
	if s := r.Status(); w.dirty() != 0 || s.DirtySlots != 0 || s.SlotsFilled != 5 || s.Rebuilt != 60 {
		t.Fatalf("%d dirty, %+v", w.dirty(), s)
	}
	for id, pg := range w.Topology().PGs {
		for _, d := range pg.Drives {
			if e := w.Drives[d].Epoch(id); e != pg.Epoch {
				t.Fatalf("drive %v was not told the epoch: %d, want %d", d.Short(), e, pg.Epoch)
			}
		}
	}
}

// TestResyncReturnedDrive checks that a drive that returns with its data gets only the missing shards, and that its
// existing shards are probed.
func TestResyncReturnedDrive(t *testing.T) {
	w := fillWorld()
	w.SetState(2, topology.DriveDown)
	shards := w.Drive(2).Shards()
	w.Drive(2).Drop(shards[3].Header.ID)
	w.Drive(2).Change(shards[40].Header.ID, rot)
	w.SetState(2, topology.DriveActive)
	r := resyncer(w)
	settle(t, r)
	w.wantWhole(t)
	if s := r.Status(); s.Rebuilt != 2 || w.dirty() != 0 {
		t.Fatalf("%+v, %d dirty", s, w.dirty())
	}
}

// TestResyncTooFew checks a chunk of which too few shards are left. If it is referenced, the slot stays dirty, and the
// chunk is reported as a problem. Otherwise, it has no effect. Nothing is removed.
func TestResyncTooFew(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(3, 2)
		pg := w.AddPG(storage.Scheme{K: 3, M: 3}, 1, 2, 3, 4, 5, 6)
		w.put("good", pg, 4000, 0)
		w.put("unfinished", pg, 4000, 0b111100)
		delete(w.rows, "unfinished")
		w.SetState(1, topology.DriveDown)
		w.Drive(1).Reset()
		w.SetState(1, topology.DriveActive)
		r := resyncer(w)
		settle(t, r)
		w.wantWhole(t)
		if w.dirty() != 0 || len(r.Problems()) != 0 {
			t.Fatalf("%d dirty, %+v", w.dirty(), r.Problems())
		}
		bad := w.put("bad", pg, 4000, 0b111100) // two of the three required shards are left
		w.SetState(1, topology.DriveDown)
		w.SetState(1, topology.DriveActive)
		before := len(w.Drive(2).Shards())
		settle(t, r) // slot 0 has its shard
		if p := r.Problems(); w.dirty() != 0 || len(p) != 0 {
			t.Fatalf("%d dirty, %+v", w.dirty(), p)
		}
		w.SetState(3, topology.DriveDown)
		w.SetState(3, topology.DriveActive)
		for range 100 {
			_, _, _ = r.Step(t.Context())
			time.Sleep(time.Minute)
		}
		if p := r.Problems(); w.dirty() != 1 || len(p) != 1 {
			t.Fatalf("%d dirty, %+v", w.dirty(), p)
		}
		if len(w.Drive(2).Shards()) != before {
			t.Fatal("something was removed")
		}
		delete(w.rows, "bad")
		w.Remove(t.Context(), bad.data.Chunks)
		time.Sleep(time.Hour)
		settle(t, r)
		if p := r.Problems(); w.dirty() != 0 || len(p) != 0 {
			t.Fatalf("%d dirty, %+v", w.dirty(), p)
		}
	})
}

// TestResyncNeedsTheOthers checks that a slot is not marked as complete while an active drive does not respond.
func TestResyncNeedsTheOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(2, 1)
		pg := w.AddPG(storage.Scheme{K: 1, M: 1}, 1, 2)
		w.put("a", pg, 100, 0)
		w.SetState(1, topology.DriveDown)
		w.Drive(1).Reset()
		w.SetState(1, topology.DriveActive)
		for _, method := range []string{"epochs", "list"} {
			w.Drive(2).Fail = func(m string) error {
				if m == method {
					return errs.New(errs.Timeout, m, "", "hangs")
				}
				return nil
			}
			r := resyncer(w)
			for range 5 {
				_, _, _ = r.Step(t.Context())
			}
			if w.dirty() != 1 {
				t.Fatalf("cleared without %s of the only drive that has the data", method)
			}
		}
		w.Drive(2).Fail = nil
		settle(t, resyncer(w))
		w.wantWhole(t)
		if w.dirty() != 0 {
			t.Fatal("still dirty")
		}
	})
}

// TestResyncOneAfterTheOther checks a slot that was cleared while the only drive with a chunk was down: the pass of
// that drive repairs the chunk.
func TestResyncOneAfterTheOther(t *testing.T) {
	w := newWorld(2, 1)
	pg := w.AddPG(storage.Scheme{K: 1, M: 1}, 1, 2)
	w.put("a", pg, 100, 0)
	w.SetState(2, topology.DriveDown)
	w.SetState(1, topology.DriveDown)
	w.Drive(1).Reset()
	w.SetState(1, topology.DriveActive)
	r := resyncer(w)
	settle(t, r)
	if w.dirty() != 1 {
		t.Fatalf("%d dirty", w.dirty())
	}
	w.SetState(2, topology.DriveActive)
	settle(t, r)
	w.wantWhole(t)
	if w.dirty() != 0 {
		t.Fatalf("%d dirty", w.dirty())
	}
}

// TestResyncManyCannotFinish checks groups that cannot be completed. However many there are and however little
// redundancy they have, they must not prevent the others from being filled, and must not be tried all the time.
func TestResyncManyCannotFinish(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(3, 2)
		const stuck, fine = 40, 10
		for range stuck {
			w.AddPG(storage.Scheme{K: 1, M: 1}, 1, 2)
		}
		for i := range fine {
			pg := w.AddPG(storage.Scheme{K: 1, M: 2}, 3, 1, 4)
			w.put(storage.Key(fmt.Sprint(i)), pg, 100, 0)
		}
		w.SetState(1, topology.DriveDown)
		w.Drive(1).Reset()
		w.SetState(1, topology.DriveActive)
		var asked atomic.Int64
		var well atomic.Bool
		w.Drive(2).Fail = func(m string) error { // recorded as active, but does not respond
			if asked.Add(1); well.Load() {
				return nil
			}
			return errs.New(errs.Timeout, m, "", "hangs")
		}
		runner := worker.New(worker.Config{})
		defer runner.Stop()
		h, err := runner.Add(resyncer(w), worker.Options{Interval: 3 * time.Second, BackoffMax: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if d := w.dirty(); d != stuck {
			t.Fatalf("%d slots are dirty after a minute, want %d", d, stuck)
		}
		time.Sleep(time.Hour)
		if n := asked.Load() / stuck; n < 5 || n > 20 {
			t.Fatalf("each group was tried %d times in an hour", n)
		}
		if h.Status().Failures == 0 {
			t.Fatal("the status shows no failure")
		}
		// The drive fails and returns: its groups do not have to wait for their backoff.
		well.Store(true)
		w.SetState(1, topology.DriveDown)
		w.SetState(1, topology.DriveActive)
		time.Sleep(10 * time.Second)
		w.wantWhole(t)
		if w.dirty() != 0 {
			t.Fatalf("%d dirty", w.dirty())
		}
	})
}

// TestResyncEpochChanges changes the table in the middle of a pass. The slot is cleared at its new epoch only after a
// new pass.
func TestResyncEpochChanges(t *testing.T) {
	w := newWorld(3, 1)
	pg := w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3)
	for i := range 40 {
		w.put(storage.Key(fmt.Sprint(i)), pg, 100, 0)
	}
	w.SetState(1, topology.DriveDown)
	w.Drive(1).Reset()
	w.SetState(1, topology.DriveActive)
	var n atomic.Int64
	w.FailLate = func(method string) error {
		if n.Add(1) == 39 && method == "rebuild" {
			w.SetState(2, topology.DriveDown) // another drive is lost and returns empty
			w.Drive(2).Reset()
			w.SetState(2, topology.DriveActive)
		}
		return nil
	}
	settle(t, resyncer(w))
	w.wantWhole(t)
	if w.dirty() != 0 {
		t.Fatalf("%d dirty", w.dirty())
	}
}

// TestResyncTableLags checks a group that has changed while the local table does not contain the change yet. Nothing
// may be repeated until it does.
func TestResyncTableLags(t *testing.T) {
	w := newWorld(3, 1)
	pg := w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3)
	w.put("a", pg, 100, 0)
	w.SetState(1, topology.DriveDown)
	w.SetState(1, topology.DriveActive)
	tries := 0
	w.Fail = func(method string) error {
		if method != "clear" {
			return nil
		}
		tries++
		return errs.New(errs.Conflict, "clear", "", "the group is at another epoch")
	}
	r := resyncer(w)
	more := true
	for step := 0; more && step < 100; step++ {
		var err error
		if _, more, err = r.Step(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if more || tries != 1 {
		t.Fatalf("tried %d times, there is more to do: %v", tries, more)
	}
	w.Fail = nil
	w.SetState(2, topology.DriveDown) // the table is newer
	w.SetState(2, topology.DriveActive)
	settle(t, r)
	if w.dirty() != 0 {
		t.Fatalf("%d dirty", w.dirty())
	}
}

// TestResyncRefusedForAMoment checks that resync continues when the reason that prevented clearing a slot disappears
// without any change of the table. The removal of a drive used to wait for this forever.
func TestResyncRefusedForAMoment(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(3, 1)
		pg := w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3)
		w.put("a", pg, 100, 0)
		w.SetState(1, topology.DriveDown)
		w.SetState(1, topology.DriveActive)
		w.Fail = func(method string) error {
			if method != "clear" {
				return nil
			}
			return errs.New(errs.Conflict, "clear", "", "the drive is down: it cannot be in sync")
		}
		r := resyncer(w)
		settle(t, r)
		w.Fail = nil // the drive responds, and the table is unchanged
		time.Sleep(time.Minute)
		settle(t, r)
		if w.dirty() != 0 {
			t.Fatalf("%d dirty", w.dirty())
		}
	})
}

func TestResyncFailuresAnywhere(t *testing.T) {
	seed := seed.Of(t)
	for round := range uint64(12) {
		bubble.Test(t, func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, round))
			w := fillWorld()
			boom := func(string) error {
				if rnd.IntN(20) == 0 {
					return errs.New(errs.Timeout, "test", "", "injected")
				}
				return nil
			}
			w.Fail, w.FailLate, w.meta = boom, boom, boom
			newOne := func() *Resync {
				r := resyncer(w)
				r.cfg.Parallel, r.cfg.Groups = 1, 1
				r.cfg.StepTime = time.Nanosecond
				return r
			}
			r := newOne()
			for range 200 {
				switch rnd.IntN(12) {
				case 0:
					r = newOne()
				case 1:
					if w.dirty() == 0 { // never more drives than may be lost
						n := byte(1 + rnd.IntN(6))
						w.SetState(n, topology.DriveDown)
						w.Drive(n).Reset()
						w.SetState(n, topology.DriveActive)
					}
				case 2:
					for key := range w.rows {
						w.Fail, w.FailLate = nil, nil
						w.remove(key)
						w.Fail, w.FailLate = boom, boom
						break
					}
				case 3:
					time.Sleep(time.Duration(rnd.IntN(60)) * time.Second)
				}
				_, _, _ = r.Step(t.Context())
			}
			w.Fail, w.FailLate, w.meta = nil, nil, nil
			r.cfg.StepTime = time.Second
			for range 5 {
				time.Sleep(time.Hour)
				settle(t, r)
			}
			w.wantWhole(t)
			if w.dirty() != 0 {
				t.Fatalf("%d dirty, %+v", w.dirty(), r.Problems())
			}
		})
	}
}

// TestResyncWaitsForWrites checks a write that began before a position without redundancy moved, and is committed after
// the pass. Its data is on the previous drive, which is read only until the slot is cleared.
func TestResyncWaitsForWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(1, 2)
		pg := w.AddPG(storage.Scheme{K: 1}, 1)
		w.put("there", pg, 2500, 0)
		late := w.putBorn("late", pg, 5000, 0, time.Now())
		w.cut("late", 2) // the part that has arrived
		delete(w.rows, "late")
		w.putBorn("given up", pg, 5000, 0, time.Now())
		w.cut("given up", 1)
		delete(w.rows, "given up")
		w.move(pg, 0, 2)
		r := resyncer(w)
		for range 3 {
			_, _, _ = r.Step(t.Context())
			time.Sleep(time.Minute)
		}
		if w.dirty() != 1 {
			t.Fatal("cleared while writes that began before are under way")
		}
		w.rows["late"] = late
		for range 20 {
			_, _, _ = r.Step(t.Context())
			time.Sleep(time.Minute)
		}
		if w.dirty() != 0 {
			t.Fatal("a write that was given up keeps the place dirty for ever")
		}
		w.wantWhole(t)
	})
}

func TestResyncComparesOnlyTheDaysThatDiffer(t *testing.T) {
	const days = 100
	for name, c := range map[string]struct {
		meanwhile func(w *world, pg storage.PGID)
		compared  int64
	}{
		"nothing happened":      {func(*world, storage.PGID) {}, 0},
		"an object was written": {func(w *world, pg storage.PGID) { w.put("new", pg, 10, 0b10).data.Chunks[0].Missing = 0 }, 1},
		"an old shard vanished": {func(w *world, _ storage.PGID) { w.Drive(2).Drop(w.Drive(2).Shards()[30].Header.ID) }, 1},
		"a file vanished":       {func(w *world, _ storage.PGID) { w.Drive(2).Change(w.Drive(2).Shards()[30].Header.ID, rot) }, days},
		"rolled back or replaced": {func(w *world, pg storage.PGID) {
			w.Update(func(t *topology.Topology) { t.PGs[pg].DirtySince[1] = 1 })
		}, days},
	} {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(3, 1)
			pg := w.AddPG(storage.Scheme{K: 2, M: 1}, 1, 2, 3)
			for day := range days {
				w.putBorn(storage.Key(fmt.Sprint(day)), pg, 10, 0, time.Now().AddDate(0, 0, -3-day))
			}
			w.SetState(2, topology.DriveDown)
			c.meanwhile(w, pg)
			w.SetState(2, topology.DriveActive)
			// A second goroutine with an older topology may repeat a part of the pass, which is harmless but would count.
			r := NewResync(ResyncConfig{Slots: w, Plane: w, Refers: w, Damage: w.known(nil), PageMax: 16, Parallel: 3, Groups: 1})
			if compared, _, err := r.Step(t.Context()); err != nil || compared != c.compared || w.dirty() != 0 {
				t.Errorf("%s: compared %d chunks and left %d dirty slots (%v), want %d and none", name, compared, w.dirty(), err, c.compared)
			}
			w.wantWhole(t)
		})
	}
}
