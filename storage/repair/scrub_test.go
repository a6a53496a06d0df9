package repair

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/storagetest"
)

func scrubber(w *world) *Scrub {
	return NewScrub(ScrubConfig{Cluster: w, Rest: w, Plane: w, Refers: w, Complete: w, Damage: w.known(nil), PageMax: 16})
}

func TestScrubHeals(t *testing.T) {
	seed := seed.Of(t)
	rnd := rand.New(rand.NewPCG(seed, 0))
	w := fillWorld()
	damaged := 0
	spoiled := map[storage.ChunkID]bool{}
	for _, n := range []byte{2, 5} {
		for _, s := range w.Drive(n).Shards() {
			switch id := s.Header.ID; {
			case spoiled[id.Chunk] || rnd.IntN(4) != 0:
			case rnd.IntN(2) == 0:
				spoiled[id.Chunk] = w.Drive(n).Change(id, rot)
				damaged++
			default:
				w.Drive(n).Drop(id) // no longer listed
				spoiled[id.Chunk] = true
				damaged++
			}
		}
	}
	s := scrubber(w)
	settle(t, s)
	w.wantWhole(t)
	st := s.Stats()
	if damaged == 0 || st.BadShards == 0 || st.MissingShards == 0 || st.Healed == 0 || st.PassEnded.IsZero() || st.Chunks != 60 || len(s.Problems()) != 0 {
		t.Fatalf("%d damaged, %+v, %+v", damaged, st, s.Problems())
	}
	if w.asked < len(spoiled) || w.asked > len(spoiled)+2 { // plus the two that were moved
		t.Fatalf("asked the range %d times about %d damaged chunks", w.asked, len(spoiled))
	}
	total := int64(0)
	for _, d := range w.Drives {
		for _, x := range d.Shards() {
			total += int64(len(x.Payload))
		}
	}
	if lost := total - st.Bytes; lost < 0 || lost > total/2 {
		t.Fatalf("read %d of %d bytes", st.Bytes, total)
	}
}

// orphan writes a chunk without references.
func (w *world) orphan(pg storage.PGID, born time.Time) storage.ChunkID {
	o := w.putBorn("orphan", pg, 3000, 0, born)
	delete(w.rows, "orphan")
	return storage.ChunkID(o.data.Chunks[0].Id)
}

func (w *world) holders(id storage.ChunkID) (n int) {
	for _, d := range w.Drives {
		if slices.ContainsFunc(d.Shards(), func(s storagetest.Shard) bool { return s.Header.ID.Chunk == id }) {
			n++
		}
	}
	return n
}

func TestScrubOrphans(t *testing.T) {
	day := storage.OrphanAge
	for name, c := range map[string]struct {
		age   time.Duration
		spoil func(w *world, id storage.ChunkID)
		left  int // number of drives that have the chunk afterwards
		named bool
	}{
		"old":           {day + time.Hour, nil, 0, false},
		"young":         {day - time.Hour, nil, 6, false},
		"range is late": {day + time.Hour, func(w *world, _ storage.ChunkID) { w.timeMS -= (2 * time.Hour).Milliseconds() }, 6, false},
		"range does not answer": {day + time.Hour, func(w *world, _ storage.ChunkID) {
			w.meta = func(string) error { return errs.New(errs.Unavailable, "", "", "no leader") }
		}, 6, true},
		"referred to": {day + time.Hour, func(w *world, id storage.ChunkID) {
			o := w.put("k", 1, 10, 0)
			for _, d := range w.Drives {
				for _, s := range d.Shards() {
					if s.Header.ID.Chunk == id {
						d.Change(s.Header.ID, func(s *storagetest.Shard) { s.Header.Owner = storage.Owner{Bucket: 1, Key: "k", Write: o.write} })
					}
				}
			}
			o.data.Chunks[0].Id = id[:]
			o.want = nil
		}, 6, false},
		"owners disagree": {day + time.Hour, func(w *world, id storage.ChunkID) {
			for _, s := range w.Drive(4).Shards() {
				w.Drive(4).Change(s.Header.ID, func(s *storagetest.Shard) { s.Header.Owner.Key = "other" })
			}
		}, 6, true},
		"a header cannot be read": {day + time.Hour, func(w *world, id storage.ChunkID) {
			w.Drive(4).Fail = func(m string) error {
				if m == "header" {
					return errs.New(errs.Corrupt, "", "", "header checksum")
				}
				return nil
			}
		}, 6, true},
		"one drive does not answer": {day + time.Hour, func(w *world, id storage.ChunkID) {
			w.SetState(4, topology.DriveDown)
		}, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(3, 2)
			pg := w.AddPG(storage.Scheme{K: 3, M: 3}, 1, 2, 3, 4, 5, 6)
			id := w.orphan(pg, time.Now().Add(-c.age))
			if c.spoil != nil {
				c.spoil(w, id)
			}
			s := scrubber(w)
			settle(t, s)
			if n := w.holders(id); n != c.left {
				t.Fatalf("%d drives hold it, want %d; %+v", n, c.left, s.Problems())
			}
			if named := len(s.Problems()) > 0; named != c.named {
				t.Fatalf("%+v", s.Problems())
			}
			if st := s.Stats(); (st.OrphansRemoved == 1) != (c.left < 2) {
				t.Fatalf("%+v", st)
			}
		})
	}
}

// TestScrubBeyondRepair checks that a chunk with too many bad shards is reported, and that nothing is removed.
func TestScrubBeyondRepair(t *testing.T) {
	w := newWorld(3, 1)
	pg := w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3)
	o := w.put("a", pg, 100, 0)
	w.put("b", pg, 100, 0)
	for n := byte(1); n <= 3; n++ {
		w.Drive(n).Change(storage.ShardID{PG: pg, Chunk: storage.ChunkID(o.data.Chunks[0].Id), Index: n - 1}, rot)
	}
	s := scrubber(w)
	settle(t, s)
	if p := s.Problems(); len(p) != 1 || !strings.Contains(p[0].Err, `key "a"`) {
		t.Fatalf("%+v", p)
	}
	if len(w.Drive(1).Shards()) != 2 {
		t.Fatal("something was removed")
	}
}

type memProgress struct{ b []byte }

func (p *memProgress) Load() ([]byte, error) { return p.b, nil }
func (p *memProgress) Save(b []byte) error   { p.b = slices.Clone(b); return nil }

// TestScrubAfterAWrongClock checks that passes continue after a clock that was ahead at the end of the latest pass was
// corrected.
func TestScrubAfterAWrongClock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ahead := 300 * 24 * time.Hour
		cfg := scrubber(fillWorld()).cfg
		cfg.PassEvery, cfg.Now = 24*time.Hour, func() time.Time { return time.Now().Add(ahead) }
		s := NewScrub(cfg)
		wantPasses := func(when string, n int64) {
			if settle(t, s); s.Stats().Chunks != 60*n {
				t.Errorf("%s: %d chunks, want %d passes over 60", when, s.Stats().Chunks, n)
			}
		}
		wantPasses("at first", 1)
		wantPasses("right after it", 1)
		ahead = 0
		wantPasses("once the clock is right", 2)
		time.Sleep(time.Hour)
		wantPasses("an hour later", 2)
	})
}

// slowScrub returns a store with 100 shards on each of three drives, whose reads take a second.
func slowScrub() (*world, ScrubConfig) {
	w := newWorld(3, 1)
	pgs := []storage.PGID{w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3), w.AddPG(storage.Scheme{K: 1, M: 2}, 3, 1, 2)}
	for i := range 100 {
		w.put(storage.Key(fmt.Sprint(i)), pgs[i%2], 100, 0)
	}
	for _, d := range w.Drives {
		d.Fail = func(method string) error {
			if method == "read" {
				time.Sleep(time.Second)
			}
			return nil
		}
	}
	cfg := scrubber(w).cfg
	cfg.Progress = &memProgress{}
	return w, cfg
}

func TestScrubReadsDrivesInParallelForAQuarterOfTheTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, cfg := slowScrub()
		began := time.Now()
		if settle(t, NewScrub(cfg)); time.Since(began).Round(time.Minute/2) != 390*time.Second {
			t.Errorf("the pass took %v, want about 400 s", time.Since(began))
		}
	})
}

// TestScrubResumes checks that a pass continues after a restart without the chunks that were written meanwhile, and
// that there is an interval between passes.
func TestScrubResumes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, cfg := slowScrub()
		restart := func() ScrubStats {
			s := NewScrub(cfg)
			settle(t, s)
			return s.Stats()
		}
		interrupt(t, NewScrub(cfg), 200*time.Second)
		w.putBorn("new", 1, 100, 0, time.Now())
		w.putBorn("wrong clock", 1, 100, 0, time.Now().AddDate(1, 0, 0))
		if st := restart(); st.Shards > 160 || st.LastPass.Shards != 303 || st.Chunks != 101 {
			t.Fatalf("want the second half of 303 shards: %+v", st)
		}
		if restart().Shards != 0 {
			t.Fatal("a pass began too early")
		}
		time.Sleep(ScrubPassEvery)
		if st := restart(); st.Shards != 306 {
			t.Fatalf("want all 306 shards: %+v", st)
		}
		cfg.Progress = &memProgress{[]byte(`{"pass_ended_ms":`)}
		if restart().Shards != 306 {
			t.Fatal("garbled progress was believed")
		}
	})
}

func TestScrubDoesNotEndWithoutADrive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, cfg := slowScrub()
		for _, failing := range []string{"list", "read"} {
			w.Drive(2).Fail = func(method string) error {
				if method == failing {
					return errs.New(errs.DriveFailed, "", "", "broken")
				}
				return nil
			}
			s := NewScrub(cfg)
			if _, _, err := s.Step(t.Context()); err == nil || !s.Stats().PassEnded.IsZero() || s.Stats().Pass.Shards != 200 {
				t.Errorf("%s fails: want an open pass with the other drives done: %+v, %v", failing, s.Stats(), err)
			}
		}
	})
}

// TestScrubRate checks that a pass at this rate does not exceed its maximum duration, however much data a node has.
func TestScrubRate(t *testing.T) {
	for _, c := range []struct{ bytes, shards int64 }{{0, 0}, {1 << 40, 1 << 20}, {100 << 40, 1 << 30}, {1 << 30, 1 << 34}} {
		rate := ScrubRate(c.bytes, c.shards, ScrubPassEvery)
		if took := float64(c.bytes+c.shards*scrubShardCost) / rate; took > ScrubPassEvery.Seconds()+1 || rate < scrubRateMin {
			t.Errorf("%+v: %v bytes/s, %v s", c, rate, took)
		}
	}
}

// TestScrubOnlyLocal checks that each node reads its own drives, and that only one of them queries the range about a
// chunk.
func TestScrubOnlyLocal(t *testing.T) {
	w := newWorld(3, 1)
	pg := w.AddPG(storage.Scheme{K: 1, M: 2}, 1, 2, 3)
	for i := range 10 {
		w.putBorn(storage.Key(fmt.Sprint(i)), pg, 1000, 0, time.Now().Add(-2*storage.OrphanAge))
	}
	for n := byte(1); n <= 3; n++ {
		w.asked = 0
		s := scrubber(w)
		s.cfg.Cluster = oneNode{w, func(id storage.DriveID) bool { return id == w.Drive(n).ID }}
		settle(t, s)
		if st := s.Stats(); st.Bytes != 10000 || st.Shards != 10 || (n == 2) != (w.asked == 10) {
			t.Fatalf("drive %d: %+v, asked %d times", n, st, w.asked)
		}
	}
}

func TestScrubDoesNotEndWithoutShardsThatItCouldNotRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := fillWorld()
		d, s := w.Drive(2), scrubber(w)
		d.Change(d.Shards()[0].Header.ID, rot)
		d.Fail = func(method string) error {
			if method == "read" {
				return errs.New(errs.Unavailable, "", "", "permission denied")
			}
			return nil
		}
		if _, _, err := s.Step(t.Context()); err == nil || !s.Stats().PassEnded.IsZero() {
			t.Fatalf("got %v and %+v, want an error and an open pass", err, s.Stats())
		}
		d.Fail = nil
		settle(t, s)
		w.wantWhole(t)
	})
}

func TestScrubRecordsShardsThatStayUnreadableAndContinues(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := fillWorld()
		d, s := w.Drive(2), scrubber(w)
		failures := 2 // of the first shard
		d.Fail = func(method string) error {
			if method == "read" && failures > 0 {
				failures--
				return errs.New(errs.Unavailable, "", "", "permission denied")
			}
			return nil
		}
		for try := 0; s.Stats().PassEnded.IsZero() && try < 10_000; try++ {
			_, _, _ = s.Step(t.Context()) // the first attempt fails
			time.Sleep(time.Second)
		}
		if st := s.Stats(); st.PassEnded.IsZero() || st.LastPass.Bad != 1 {
			t.Errorf("got %+v, want a complete pass with one bad shard", st)
		}
	})
}

func TestScrubRecordsABadShardWhileItsRangeHasNoLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := fillWorld()
		d, s := w.Drive(2), scrubber(w)
		d.Change(d.Shards()[0].Header.ID, rot)
		w.meta = func(string) error { return errs.New(errs.Unavailable, "", "", "no leader") }
		settle(t, s)
		if got := s.cfg.Damage.Summary().Damage; len(got) != 1 || !got[0].Repair {
			t.Errorf("got the damage %+v, want one shard to repair", got)
		}
	})
}

func TestScrubForgetsTheProblemsOfARemovedDrive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := fillWorld()
		d, s := w.Drive(2), scrubber(w)
		d.Change(d.Shards()[0].Header.ID, rot)
		w.meta = func(string) error { return errs.New(errs.Unavailable, "", "", "no leader") }
		settle(t, s)
		before := len(s.Problems())
		w.Update(func(t *topology.Topology) { x := t.Drives[d.ID]; x.State = topology.DriveRemoved; t.Drives[d.ID] = x })
		if settle(t, s); len(s.Problems()) != before-1 {
			t.Errorf("got %d problems and then %v, want that of the drive to be gone", before, s.Problems())
		}
	})
}

func TestScrubForgetsTheProblemOfADeletedObject(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(1, 1)
		pg := w.AddPG(storage.Scheme{K: 1}, 1)
		o := w.put("a", pg, 100, 0)
		w.Drive(1).Change(storage.ShardID{PG: pg, Chunk: storage.ChunkID(o.data.Chunks[0].Id)}, rot)
		s := scrubber(w)
		settle(t, s)
		wantProblems := func(when string, want int) {
			time.Sleep(reviewEvery)
			if settle(t, s); len(s.Problems()) != want {
				t.Errorf("%s, the problems are %+v, want %d", when, s.Problems(), want)
			}
		}
		wantProblems("while the object exists", 1)
		w.Remove(t.Context(), o.data.Chunks)
		wantProblems("after its removal", 0)
	})
}

func TestScrubForgetsAProblemWhenItsCauseEnds(t *testing.T) {
	for name, fail := range map[string]func(*world, error){
		"a drive cannot read": func(w *world, err error) {
			w.Drive(1).Fail = func(method string) error {
				if method == "header" {
					return err
				}
				return nil
			}
		},
		"a range does not respond": func(w *world, err error) { w.meta = func(string) error { return err } },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newWorld(1, 1)
				w.put("a", w.AddPG(storage.Scheme{K: 1}, 1), 100, 0)
				time.Sleep(storage.OrphanAge + time.Hour) // so that the scrub asks the range
				s := scrubber(w)
				wantProblems := func(when string, want bool) {
					time.Sleep(2 * time.Hour)
					if settle(t, s); len(s.Problems()) > 0 != want {
						t.Errorf("%s, the problems are %+v, want some: %v", when, s.Problems(), want)
					}
				}
				fail(w, errs.New(errs.Corrupt, "", "", "input/output error"))
				wantProblems("after the pass", true)
				wantProblems("while the cause lasts", true)
				fail(w, nil)
				wantProblems("after its end", false)
			})
		})
	}
}
