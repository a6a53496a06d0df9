package repair

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/storagetest"
)

func sweeper(w *world) *Sweep {
	return NewSweep(SweepConfig{Cluster: w, Rest: w, Refers: w, Complete: w, PageMax: 16})
}

// otherTable is a world whose recorded topology comes from read.
type otherTable struct {
	*world
	read func() *topology.Topology
}

func (o otherTable) Table(context.Context) (*topology.Topology, error) { return o.read(), nil }

// move assigns position i of a group to drive n, like the controller.
func (w *world) move(id storage.PGID, i int, n byte) {
	w.Update(func(t *topology.Topology) {
		pg := t.PGs[id]
		pg.Epoch++
		pg.Previous[i], pg.Drives[i], pg.DirtySince[i] = pg.Drives[i], w.Drive(n).ID, 1
		t.PGs[id] = pg
	})
}

// holds returns the number of shards of a group on drive n.
func (w *world) holds(n byte, pg storage.PGID) (shards int) {
	for _, s := range w.Drive(n).Shards() {
		if s.Header.ID.PG == pg {
			shards++
		}
	}
	return shards
}

// sweep lets the given time pass while the worker runs.
func sweep(t *testing.T, s *Sweep, d time.Duration) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Minute) {
		settle(t, s)
	}
}

// TestSweep checks that a drive keeps its shards until the drive that took over its position has all of them, and for a
// while after that.
func TestSweep(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(3, 3)
		pg, other := w.AddPG(storage.Scheme{K: 3, M: 3}, 1, 2, 3, 4, 5, 6), w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3)
		for i := range 20 {
			w.put(storage.Key(fmt.Sprint("a", i)), pg, 1+300*i, 0)
			w.put(storage.Key(fmt.Sprint("b", i)), other, 1+300*i, 0)
		}
		s, all, others := sweeper(w), w.holds(1, pg), w.holds(1, other)
		w.move(pg, 0, 7)
		sweep(t, s, 2*time.Hour)
		w.SetState(5, topology.DriveDown)
		settle(t, resyncer(w))
		sweep(t, s, 2*time.Hour)
		w.SetState(5, topology.DriveActive)
		sweep(t, s, 2*time.Hour)
		if n := w.holds(1, pg); n != all {
			t.Fatalf("%d of %d shards are left while the group lacks some", n, all)
		}
		settle(t, resyncer(w))
		sweep(t, s, 9*time.Minute)
		if n := w.holds(1, pg); n != all || s.Stats().Left == 0 {
			t.Fatalf("%d of %d shards are left at once, %+v", n, all, s.Stats())
		}
		sweep(t, s, 5*time.Minute)
		if n, m := w.holds(1, pg), w.holds(1, other); n != 0 || m != others || s.Stats().Left != 0 || s.Stats().Released == 0 || s.Stats().Brought != 0 {
			t.Fatalf("%d shards are left, %d of %d of another group, %+v", n, m, others, s.Stats())
		}
		w.wantWhole(t)
	})
}

// TestSweepAsItComesBack moves the position back to the drive at the moment when the drive should release its shards.
func TestSweepAsItComesBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(3, 3)
		pg := w.AddPG(storage.Scheme{K: 1}, 1)
		for i := range 20 {
			w.put(storage.Key(fmt.Sprint(i)), pg, 1+300*i, 0)
		}
		w.move(pg, 0, 7)
		settle(t, resyncer(w))
		s, back := sweeper(w), false
		s.cfg.Cluster = otherTable{w, func() *topology.Topology {
			before := w.Topology()
			if !back {
				back = true
				w.move(pg, 0, 1)
				settle(t, resyncer(w))
			}
			return before
		}}
		for range 60 {
			if settle(t, s); back {
				break
			}
			time.Sleep(time.Minute)
		}
		if !back {
			t.Fatal("it was never to be released")
		}
		w.wantWhole(t)
	})
}

// TestSweepLateCommit checks chunks that had no reference when the position moved, and were left on the old drive. They
// are copied when a row refers to them, and removed when they are orphans.
func TestSweepLateCommit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(1, 3)
		pg := w.AddPG(storage.Scheme{K: 1}, 1)
		for _, key := range []storage.Key{"late", "never"} {
			w.putBorn(key, pg, 3000, 0, time.Now().Add(-time.Hour)) // slower than the time for which resync waits
		}
		late := w.rows["late"]
		clear(w.rows)
		for _, x := range w.Drive(1).Shards() { // like a write in progress: the length is known only at the end
			w.Drive(1).Change(x.Header.ID, func(x *storagetest.Shard) { x.Header.Layout.Length = 0 })
		}
		w.move(pg, 0, 2)
		settle(t, resyncer(w))
		if w.dirty() != 0 || w.holds(2, pg) != 0 {
			t.Fatal("the chunks were brought over before a row names them")
		}
		s := sweeper(w)
		sweep(t, s, time.Hour)
		if w.holds(1, pg) != 6 {
			t.Fatal("what may be named yet was given up")
		}
		w.rows["late"] = late
		sweep(t, s, 3*time.Hour)
		w.wantWhole(t)
		if w.holds(1, pg) != 3 || s.Stats().Brought != 3 {
			t.Fatalf("%d shards are left, %+v", w.holds(1, pg), s.Stats())
		}
		w.timeMS += 25 * time.Hour.Milliseconds()
		sweep(t, s, 3*time.Hour)
		if w.holds(1, pg) != 0 {
			t.Fatal("the orphan stays")
		}
	})
}

// TestSweepGoneGroup checks that only chunks without references are released from a removed group.
func TestSweepGoneGroup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(1, 3)
		pg := w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3)
		w.putBorn("named", pg, 3000, 0, time.Now().Add(-48*time.Hour))
		w.orphan(pg, time.Now().Add(-48*time.Hour))
		w.Update(func(t *topology.Topology) { delete(t.PGs, pg) })
		sweep(t, sweeper(w), 3*time.Hour)
		for n := range byte(3) {
			if got := w.holds(n+1, pg); got != 3 {
				t.Errorf("drive %d has %d shards, want those of the chunk that a row names", n+1, got)
			}
		}
	})
}

// heldReads is a drive whose reads wait until a channel is closed.
type heldReads struct {
	*storagetest.Drive
	until <-chan struct{}
}

func (d heldReads) Behind() storage.ShardStore { return d }

func (d heldReads) ReadAt(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	<-d.until
	return d.Drive.ReadAt(ctx, id, off, p)
}

// TestSweepBesideScrub checks that scrub finds no damage if it uses a list that it read before the drive released its
// shards.
func TestSweepBesideScrub(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(3, 3)
		pg := w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3)
		for i := range 5 {
			w.put(storage.Key(fmt.Sprint(i)), pg, 1000, 0)
		}
		w.AddPG(storage.Scheme{K: 1}, 1) // so that the drive stays in the pass
		sc := scrubber(w)
		released, ended := make(chan struct{}), make(chan error)
		sc.cfg.Cluster = otherStores{w, func(id storage.DriveID) storage.ShardStore { return heldReads{w.Drives[id], released} }}
		go func() {
			_, _, err := sc.Step(t.Context())
			ended <- err
		}()
		time.Sleep(time.Second)
		w.move(pg, 0, 4)
		settle(t, resyncer(w))
		sweep(t, sweeper(w), time.Hour)
		close(released)
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
		if st := sc.Stats(); w.holds(1, pg) != 0 || st.BadShards != 0 || st.Chunks != 5 {
			t.Fatalf("%d shards are left, scrub: %+v", w.holds(1, pg), st)
		}
	})
}

// TestSweepAnyOrder moves positions while objects are created and deleted. All objects must stay intact, and in the
// end, no drive may have shards that do not belong to it.
func TestSweepAnyOrder(t *testing.T) {
	seed := seed.Of(t)
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(seed, 7))
		w := newWorld(1, 6)
		pgs := []storage.PGID{w.AddPG(storage.Scheme{K: 2, M: 1}, 1, 2, 3), w.AddPG(storage.Scheme{K: 1}, 4), w.AddPG(storage.Scheme{K: 1, M: 1}, 5, 6)}
		s, r := sweeper(w), resyncer(w)
		step := func(x stepper) {
			if _, _, err := x.Step(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 400 {
			id := pgs[rnd.IntN(len(pgs))]
			pg := w.Topology().PGs[id]
			switch rnd.IntN(10) {
			case 0:
				n := byte(1 + rnd.IntN(6))
				if w.dirty() == 0 && !slices.Contains(pg.Drives, w.Drive(n).ID) {
					w.move(id, rnd.IntN(len(pg.Drives)), n)
				}
			case 1, 2:
				w.put(storage.Key(fmt.Sprint(i)), id, 1+rnd.IntN(3000), 0)
			case 3:
				for key := range w.rows {
					w.remove(key)
					break
				}
			case 4, 5:
				step(r)
			case 6:
				time.Sleep(time.Duration(rnd.IntN(30)) * time.Minute)
			default:
				step(s)
			}
		}
		settle(t, r)
		w.wantWhole(t)
		w.timeMS = time.Now().Add(48 * time.Hour).UnixMilli()
		sweep(t, s, 3*time.Hour)
		w.wantWhole(t)
		for n := range byte(6) {
			for _, id := range pgs {
				if !takesPart(w.Topology(), held{w.Drive(n + 1).ID, id}) && w.holds(n+1, id) > 0 {
					t.Errorf("drive %d has %d shards of group %d", n+1, w.holds(n+1, id), id)
				}
			}
		}
		if s.Stats().Released == 0 {
			t.Error("nothing was ever released")
		}
	})
}

// The collector does not visit a drive that has left the group.
func TestSweepSoonReleasesChunksThatWereRewrittenAfterAMove(t *testing.T) {
	for _, removed := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(1, 3)
			id := w.AddPG(storage.Scheme{K: 1, M: 1}, 1, 2)
			w.putBorn("key", id, 3000, 0, time.Now().Add(-time.Hour))
			w.move(id, 0, 3)
			settle(t, resyncer(w))
			if _, err := w.Remove(t.Context(), w.rows["key"].data.Chunks); err != nil || w.holds(1, id) == 0 {
				t.Fatalf("got %v, want a removal that misses the former drive", err)
			}
			clear(w.rows)
			w.Update(func(t *topology.Topology) {
				pg := t.PGs[id]
				pg.Closed, t.NextPG = true, id+1
				if t.PGs[id] = pg; removed {
					delete(t.PGs, id)
				}
			})
			sweep(t, sweeper(w), 2*time.Minute)
			if n := w.holds(1, id); n > 0 {
				t.Errorf("group removed %t: the former drive has %d shards, want none", removed, n)
			}
		})
	}
}
