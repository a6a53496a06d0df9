//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// onDisks runs test on a fresh store whose disks take time.
func onDisks(t *testing.T, test func(s *store)) {
	bubble.Test(t, func(t *testing.T) {
		s := newStore(t)
		s.disks = newFaultyDisks(s.fs)
		s.open(true)
		t.Cleanup(s.close)
		time.Sleep(10 * time.Second)
		test(s)
	})
}

// clients writes and reads n objects of two sizes, with a pause after each, and returns how long each operation took.
func (s *store) clients(name string, n int, pause time.Duration) (puts, gets []time.Duration) {
	s.Helper()
	for i := range n {
		key, size := fmt.Sprintf("%s/%d", name, i), 4096
		if i%4 == 0 {
			size = 200_000
		}
		began := time.Now()
		s.put(key, size)
		puts = append(puts, time.Since(began))
		began = time.Now()
		got, err := s.b.Get(s.Context(), key)
		if err != nil || !bytes.Equal(got, s.want[key]) {
			s.Fatalf("%s: %d bytes, %v", key, len(got), err)
		}
		gets = append(gets, time.Since(began))
		time.Sleep(pause)
	}
	return puts, gets
}

func (s *store) driveAt(dir string) status.Drive {
	s.Helper()
	for _, d := range s.Status(s.Context()).Drives {
		if d.Path == dir {
			return d
		}
	}
	s.Fatalf("no drive at %s", dir)
	return status.Drive{}
}

// leads reports whether the drive has the leader of any group.
func (s *store) leads(id string) bool {
	for _, g := range s.Groups.Status() {
		for _, r := range g.Replicas {
			if r.ID == g.Leader && r.Drive.String() == id {
				return true
			}
		}
	}
	return false
}

// TestSlowDrive checks a drive that is ten times slower than the others, only in reads, writes or syncs. It must cost
// clients nothing once it is known. Status names it, it leads no metadata, it is as full as the others, and it gets
// everything that it missed when it is fast again.
func TestSlowDrive(t *testing.T) {
	tier.Integration(t)
	for _, x := range []struct {
		name, why        string
		read, write, lag float64
	}{{"reads", "a small read takes", 10, 1, 1}, {"writes", "writing 512 KiB takes", 1, 10, 1}, {"syncs", "a small write takes", 1, 1, 10}} {
		t.Run(x.name, func(t *testing.T) {
			onDisks(t, func(s *store) {
				putsWere, getsWere := s.clients("before", 200, 50*time.Millisecond)
				var victim status.Drive
				for _, d := range s.Status(s.Context()).Drives {
					if s.leads(d.ID) {
						victim = d
					}
				}
				k := s.disks.under(victim.Path)
				k.set(x.read, x.write, x.lag)
				s.clients("meanwhile", 500, 200*time.Millisecond)
				if d := s.driveAt(victim.Path); !strings.Contains(d.Trouble, x.why) || !d.Slow || d.SlowSince == nil || d.Fails() {
					t.Errorf("status does not say that it is slow: %+v", d)
				}
				if s.leads(victim.ID) {
					t.Error("it leads a group")
				}
				puts, gets := s.clients("slow", 1200, 50*time.Millisecond) // with few, chance decides the 99th percentile
				t.Logf("p99 of writes %v, was %v; of reads %v, was %v", p99(puts), p99(putsWere), p99(gets), p99(getsWere))
				const one = 5 * time.Millisecond // another short call that a client occasionally waits for, for example that of a probe
				if p99(puts) > p99(putsWere)+one || p99(gets) > p99(getsWere)+one {
					t.Error("clients notice it")
				}
				k.set(1, 1, 1)
				wait.Until(s.T, 5*time.Minute, "it is quick again", func() bool { return !s.driveAt(victim.Path).Slow })
				time.Sleep(time.Minute) // it must stay quick, and status must count again
				wait.NoError(t, 5*time.Minute, func() error {
					if r := s.Status(s.Context()).Redundancy; r.RepairQueue != 0 || r.DirtySlots != 0 {
						return fmt.Errorf("%d chunks and %d slots are still to be repaired", r.RepairQueue, r.DirtySlots)
					}
					return nil
				})
				before := k.now()
				s.clients("after", 100, 50*time.Millisecond)
				if k.now().since(before).written < 100_000 {
					t.Error("it does not take part again")
				}
				s.wantClean()
			})
		})
	}
}

// emptied replaces a drive with an empty one and waits until its data is rebuilt. It returns what each disk did for
// that, and how long it took. beside runs during the rebuild.
func (s *store) emptied(dir string, beside func()) (did map[string]work, took time.Duration) {
	s.Helper()
	s.close() // a drive that vanishes leaves goroutines behind, which a bubble does not allow
	before := map[string]work{}
	for _, d := range s.Status(s.Context()).Drives {
		before[d.Path] = s.disks.under(d.Path).now()
	}
	if err := s.fs.RemoveTree(dir); err != nil {
		s.Fatal(err)
	}
	if err := s.fs.MkdirAll(dir, 0o755); err != nil {
		s.Fatal(err)
	}
	s.open(true)
	var others sync.WaitGroup
	defer others.Wait()
	began, ended := time.Time{}, time.Time{}
	k := s.disks.under(dir)
	for end := time.Now().Add(10 * time.Minute); ; time.Sleep(20 * time.Millisecond) { // often, because this measures the time
		if time.Now().After(end) {
			s.Fatal("it is never filled")
		}
		if began.IsZero() && k.now().since(before[dir]).written > 200_000 {
			began = time.Now()
			others.Go(beside)
		}
		if t := s.Controller.Topology(); !began.IsZero() && !dirty(t.PGs) {
			ended = time.Now()
			break
		}
	}
	did = map[string]work{}
	for dir, was := range before {
		did[dir] = s.disks.under(dir).now().since(was)
	}
	return did, ended.Sub(began)
}

// TestRepairSpeed checks that an empty drive is rebuilt as fast as disks allow while nothing else happens. No other
// drive may do more than its share of the work, and clients may hardly notice.
func TestRepairSpeed(t *testing.T) {
	tier.Integration(t)
	onDisks(t, func(s *store) {
		for i := range 16 {
			s.put(fmt.Sprint("large/", i), 5<<20)
		}
		for i := range 200 {
			s.put(fmt.Sprint("small/", i), 10_000)
		}
		const dir = "/data/zone-b/drive-1"
		did, took := s.emptied(dir, func() {})
		share := did[dir].busy.Seconds() / took.Seconds()
		t.Logf("%d bytes in %v: the drive was busy for %.0f%% of it", did[dir].written, took, 100*share)
		if share < 0.7 {
			t.Error("the drive could have been filled faster")
		}
		sum, most := int64(0), int64(0)
		for d, w := range did {
			if d != dir {
				sum, most = sum+w.read, max(most, w.read)
			}
			t.Logf("%s: %+v", d, w)
		}
		if most > sum/5*5/4 {
			t.Errorf("one drive read %d bytes for it, all others together %d", most, sum-most)
		}

		// One rebuild lasts for so few requests that chance would decide their 99th percentile.
		const rebuilds, requests, pause = 4, 250, 5 * time.Millisecond
		var puts, gets, putsWere, getsWere []time.Duration
		for range rebuilds {
			p, g := s.clients("alone", requests, pause)
			putsWere, getsWere = append(putsWere, p...), append(getsWere, g...)
		}
		for range rebuilds {
			var p, g []time.Duration
			_, took = s.emptied(dir, func() { p, g = s.clients("beside", requests, pause) })
			puts, gets = append(puts, p...), append(gets, g...)
		}
		t.Logf("beside clients it took %v. p99 of writes %v, was %v; of reads %v, was %v", took, p99(puts), p99(putsWere), p99(gets), p99(getsWere))
		if p99(puts) > p99(putsWere)*7/4 || p99(gets) > p99(getsWere)*7/4 {
			t.Error("clients notice it")
		}
		s.wantClean()
	})
}

// TestFlappingDrive checks that a drive that repeatedly disappears gets what was written meanwhile, and that no other
// data is moved or read for it.
func TestFlappingDrive(t *testing.T) {
	tier.Integration(t)
	onDisks(t, func(s *store) {
		for i := range 300 {
			s.put(fmt.Sprint("small/", i), 10_000)
		}
		for i := range 20 {
			s.put(fmt.Sprint("large/", i), 2<<20)
		}
		const dir, away = "/data/zone-b/drive-1", "/data/away"
		all := s.disks.under(dir).now().written
		time.Sleep(time.Minute) // the work that these writes cause must not be counted
		sum := func() (w work) {
			for _, d := range s.Status(s.Context()).Drives {
				o := s.disks.under(d.Path).now()
				w.read, w.written = w.read+o.read, w.written+o.written
			}
			return w
		}
		const flaps = 5
		before, stored := sum(), int64(0)
		for i := range flaps {
			s.close()
			if err := s.fs.Rename(dir, away); err != nil {
				t.Fatal(err)
			}
			s.open(true)
			time.Sleep(4 * time.Second)
			s.put(fmt.Sprint("meanwhile/", i), 150_000)
			stored += 2 * 150_000 // 3+3
			s.close()
			if err := s.fs.Rename(away, dir); err != nil {
				t.Fatal(err)
			}
			s.open(true)
			time.Sleep(6 * time.Second)
		}
		wait.Until(s.T, 10*time.Minute, "it is whole", func() bool {
			return !dirty(s.Controller.Topology().PGs) && s.Status(s.Context()).Redundancy.RepairQueue == 0
		})
		synctest.Wait()
		w := sum().since(before)
		t.Logf("%d times away: %d bytes written for %d that clients stored, %d read; the drive holds %d", flaps, w.written, stored, w.read, all)
		if w.written > 2*stored {
			t.Error("more was written than was missed")
		}
		if w.read > all/2 {
			t.Error("the drive was read anew for nothing")
		}
		s.wantClean()
		s.wantAll()
	})
}

func dirty(pgs map[storage.PGID]topology.PG) bool {
	for _, pg := range pgs {
		for _, since := range pg.DirtySince {
			if since != 0 {
				return true
			}
		}
	}
	return false
}
