//go:build integration

package integration

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func (s *store) keepHistory(days int) {
	s.Helper()
	testkit.Must(s, s.Objects.SetHistory(s.Context(), "bucket", days))
}

func (s *store) period() *status.History {
	s.Helper()
	h, err := s.History.Get(s.Context(), "bucket")
	testkit.Must(s, err)
	return h
}

func (s *store) wantPeriod(days int, versions int64) {
	s.Helper()
	if h := s.period(); h.Days != days || h.Versions != versions {
		s.Fatalf("want %d days and %d versions: %+v", days, versions, h)
	}
}

// fillHistory stores objects of all shapes, and deletes them with all others. They stay in want.
func (s *store) fillHistory() {
	s.Helper()
	s.keepHistory(3650)
	s.fill()
	s.putParts("parts", 5<<20, 70_000)
	for _, key := range slices.Sorted(maps.Keys(s.want)) {
		testkit.Must(s, s.b.Delete(s.Context(), key))
	}
}

func (s *store) bucketID() storage.BucketID {
	s.Helper()
	b, err := s.Meta.BucketNamed(s.Context(), "bucket")
	testkit.Must(s, err)
	return storage.BucketID(b.Id)
}

func (s *store) hiddenRows() []*metapb.KeyedRow {
	s.Helper()
	page, err := s.Meta.History(s.Context(), &metapb.HistoryQuery{Bucket: uint64(s.bucketID()), Limit: 1000})
	testkit.Must(s, err)
	return slices.DeleteFunc(page.Rows, func(r *metapb.KeyedRow) bool { return !rangestate.Hidden(r.Row) })
}

// wantAllInHistory shows the hidden versions again, and compares their bytes.
func (s *store) wantAllInHistory() {
	s.Helper()
	op := &metapb.RestoreKeysOp{Bucket: uint64(s.bucketID())}
	for _, r := range s.hiddenRows() {
		op.Entries = append(op.Entries, &metapb.RestoreEntry{Key: r.Key, Show: []uint64{r.Row.Seq}})
	}
	_, err := s.Meta.RestoreKeys(s.Context(), nil, op)
	testkit.Must(s, err)
	s.wantAll()
}

// openWithClock opens the store with a clock that the test sets.
func (s *store) openWithClock(clock *bubble.Clock) {
	s.Helper()
	s.Core = harness.MustOpen(s, harness.Options{
		FS: s.fs, Dir: "/data", Zones: 3, DrivesPerZone: 1, Workers: true, Env: func(e *core.Env) { e.Now = clock.Now },
		Config: func(c *config.Config) { c.LifecycleDay = 10 * time.Minute },
		Tune:   func(t *core.Tuning) { t.HistoryDay = 10 * time.Minute },
	})
	s.b = harness.MustMakeBucket(s, s.Core, "bucket")
}

// stayOff stops the store for a while, which costs no simulated heartbeats. Then clients confirm the time.
func (s *store) stayOff(d time.Duration, workers bool) {
	s.close()
	time.Sleep(d)
	s.open(workers)
	harness.TellTime(s.Core)
}

func TestScrubTakesNoHiddenChunkForAnOrphan(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := smallStore(t, false)
		s.fillHistory()
		before := s.shards()
		s.orphan("shape/9", 0) // as old as the hidden chunks
		s.stayOff(storage.OrphanAge+2*time.Hour, false)
		s.put("clock", 1)
		s.step(s.Garbage)
		s.step(s.Repair.Scrub)
		if st := s.Repair.Scrub.Stats(); st.OrphansRemoved != 1 || s.shards() != before {
			s.Fatalf("%+v, %d shards of %d", st, s.shards(), before)
		}
		s.wantClean()
		s.wantAllInHistory()
	})
}

func TestVerifyAndScrubRepairHiddenVersions(t *testing.T) {
	tier.Integration(t)
	inBubble(t, false, func(s *store) {
		s.fillHistory()
		if rep := s.wantClean(); count(rep, "versions in history") != int64(len(s.want)) || count(rep, "noncurrent versions") != 0 {
			s.Fatal(rep.Counts)
		}
		for i, repair := range []func(){func() { s.verify(true) }, func() { s.step(s.Repair.Scrub) }} {
			d := s.Controller.Drives()[i]
			s.rot(d, s.frames(d)[0], false)
			if s.verify(false).Found == 0 {
				s.Fatal("verify misses a corrupt shard")
			}
			repair()
			s.wantClean()
		}
		s.wantAllInHistory()
	})
}

func TestHiddenVersionsSurviveLostAndRetiredDrives(t *testing.T) {
	tier.Integration(t)
	inBubble(t, true, func(s *store) {
		s.fillHistory()
		const lost, retired = "/data/zone-a/drive-1", "/data/zone-b/drive-1"
		s.close()
		testkit.Must(s, s.fs.RemoveTree(lost))
		testkit.Must(s, s.fs.MkdirAll(lost, 0o700))
		s.open(true)
		_, err := s.Controller.ReplaceDrive(s.Context(), "", lost, false)
		testkit.Must(s, err)
		time.Sleep(time.Minute)
		waitClean(s.T, s.Core, 10*time.Minute)
		_, err = s.Leave(s.Context(), status.RemovalTarget{Drive: retired}, true, false)
		testkit.Must(s, err)
		s.left(retired)
		s.wantClean()
		s.withoutZone("c", (*store).wantAllInHistory)
	})
}

// The backup names chunks that were rewritten since, so the restore must also link hidden rows to their new data.
func TestHiddenVersionsAreRewrittenAndReturnFromAnOldBackup(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := smallStore(t, true)
		s.fillHistory()
		from := s.backUp()
		s.reopen(3, 2, true)
		time.Sleep(10 * time.Minute)
		s.lifted()
		time.Sleep(2 * time.Minute) // the old chunks are removed
		s.waitCollected()
		s.withoutZone("a", (*store).wantAllInHistory)
		s.close()
		s.loseAndRestore(from)
		s.open(true)
		wait.Until(s.T, time.Hour, "the drives were searched", func() bool { return s.Controller.Topology().Relink == 0 })
		s.wantPeriod(3650, int64(len(s.want)))
		s.wantAllInHistory()
	})
}

func TestEncryptionIncludesHiddenVersions(t *testing.T) {
	tier.Integration(t)
	harness.Unencrypted(t)
	bubble.Test(t, func(t *testing.T) {
		s := smallStore(t, true)
		s.fillHistory()
		plain := func(r *metapb.KeyedRow) bool { return r.Row.GetAttributes().GetEncryption() == nil }
		if !slices.ContainsFunc(s.hiddenRows(), plain) {
			s.Fatal("nothing is left to encrypt")
		}
		_, err := s.EncryptAll(s.Context(), "bucket", false)
		testkit.Must(s, err)
		wait.Until(s.T, time.Minute, "history is encrypted", func() bool { return !slices.ContainsFunc(s.hiddenRows(), plain) })
		s.waitCollected()
		s.wantClean()
		s.wantAllInHistory()
	})
}

func TestHistoryEndsOnlyAfterItsPeriod(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := newStore(t)
		s.day, s.zones, s.drives = 10*time.Second, 1, 1
		s.open(true)
		defer s.close()
		s.put("a", 5000)
		s.put("z", 5000)
		_, err := s.Splits.Split(s.Context(), topology.FirstRange, topology.Pos{Bucket: s.bucketID(), Key: "m"})
		testkit.Must(s, err)
		s.keepHistory(1)
		s.del("a")
		s.keepHistory(4) // for "a" too
		s.keepHistory(3)
		time.Sleep(3 * s.day)
		s.wantPeriod(4, 1)
		s.keepHistory(0) // waits for four days again
		time.Sleep(3 * s.day)
		s.wantPeriod(4, 0)
		s.del("z")
		time.Sleep(3 * s.day)
		s.put("unprotected", 5000)
		s.del("unprotected")
		s.wantPeriod(0, 1)
		if err := s.Objects.DeleteBucket(s.Context(), harness.Account, "bucket"); !errs.Is(err, errs.BucketNotEmpty) {
			s.Fatal(err)
		}
		time.Sleep(2 * s.day)
		s.wantPeriod(0, 0)
		wait.Until(s.T, time.Minute, "no shard is left", func() bool { return s.shards() == 0 })
		testkit.Must(s, s.Objects.DeleteBucket(s.Context(), harness.Account, "bucket"))
	})
}

func TestClockThatJumpsAheadEndsNoHistory(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s, clock := newStore(t), &bubble.Clock{}
		s.openWithClock(clock)
		defer s.close()
		s.keepHistory(1)
		s.put("a", 5000)
		testkit.Must(s, s.b.Delete(s.Context(), "a"))
		s.keepHistory(0)
		clock.Set(365 * 24 * time.Hour)
		for range 2 {
			s.put("clock", 1)
			time.Sleep(3 * time.Minute)
			s.close()
			s.openWithClock(clock)
		}
		s.wantPeriod(1, 2)
	})
}

func TestPurgeNeedsTheTokenAndFreesOnlyWhatWasPlanned(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := smallStore(t, true)
		s.keepHistory(30)
		for _, key := range []string{"a", "a", "ab", "ab", "b", "b"} {
			s.put(key, 5000)
		}
		r := status.PurgeRequest{Bucket: "bucket", Key: "a"}
		plan, err := s.History.PlanPurge(s.Context(), r, nil)
		testkit.Must(s, err)
		if _, err := s.History.Purge(s.Context(), r, nil); !errs.Is(err, errs.AccessDenied) {
			s.Fatalf("without a token: %v", err)
		}
		s.wantPeriod(30, 3)
		time.Sleep(time.Second)
		s.put("a", 5000)
		r.Through = plan.Through
		r.Token, err = s.History.Token()
		testkit.Must(s, err)
		if done, err := s.History.Purge(s.Context(), r, nil); err != nil || done.Versions != 1 || done.Bytes != plan.Bytes {
			s.Fatalf("planned %+v, purged %+v, %v", plan, done, err)
		}
		if h := s.period(); h.Versions != 3 || !h.PurgedThrough.Equal(plan.Through) {
			s.Fatalf("%+v", h)
		}
		_, err = s.History.Purge(s.Context(), status.PurgeRequest{Bucket: "bucket", Token: r.Token}, nil)
		testkit.Must(s, err)
		wait.Until(s.T, time.Minute, "only visible versions have shards", func() bool { return s.shards() == 3 })
		s.wantAll()
	})
}

func TestClockThatWasBehindShortensNoHistory(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s, clock := newStore(t), &bubble.Clock{}
		clock.Set(-30 * time.Minute) // three periods
		s.openWithClock(clock)
		defer s.close()
		s.keepHistory(1)
		s.put("a", 5000)
		s.del("a")
		s.keepHistory(0)
		clock.Set(0)
		harness.TellTime(s.Core)
		s.put("clock", 1)
		time.Sleep(2 * time.Minute)
		s.wantPeriod(1, 1)
		time.Sleep(10 * time.Minute)
		s.wantPeriod(0, 0)
	})
}

func (s *store) purgeAll() {
	s.Helper()
	token, err := s.History.Token()
	testkit.Must(s, err)
	_, err = s.History.Purge(s.Context(), status.PurgeRequest{Bucket: "bucket", Token: token}, nil)
	testkit.Must(s, err)
}

// wantAdvice waits until a condition of the store has a text.
func (s *store) wantAdvice(text string) {
	s.Helper()
	wait.NoError(s.T, time.Minute, func() error {
		st := s.Status(s.Context())
		if got := fmt.Sprint(st.Conditions); !strings.Contains(got, text) {
			return fmt.Errorf("%q is missing in %s", text, got)
		}
		return nil
	})
}

func TestCensusReportsALostHiddenVersionUntilItIsPurged(t *testing.T) {
	tier.Integration(t)
	inBubble(t, false, func(s *store) {
		s.keepHistory(30)
		s.put("a", 5000)
		s.del("a")
		s.step(s.Repair.Scrub)
		for _, d := range s.Controller.Drives() {
			for _, f := range s.frames(d) {
				s.rot(d, f, true)
			}
		}
		s.step(s.Repair.Census)
		s.wantAdvice("A lost version in history")
		s.purgeAll()
		s.step(s.Repair.Damage)
		if r, _ := s.look(); r.LostObjects != 0 {
			s.Fatalf("%+v", r)
		}
	})
}

func TestPurgeFreesAStoreThatHistoryHasFilled(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := newStore(t)
		s.openSmall(1)
		defer s.close()
		s.keepHistory(30)
		body := s.noise(1 << 20)
		overwrite := func() error { return s.b.Put(s.Context(), "a", body) }
		for _, size := range []int{len(body), 32 << 10} { // a store that still has room for the latter is not full
			if !wait.Poll(5*time.Minute, time.Second, func() bool { return s.b.Put(s.Context(), "a", body[:size]) != nil }) {
				s.Fatalf("the store keeps accepting %d bytes, want it to get full", size)
			}
		}
		s.wantAdvice("History takes")
		s.del("a")
		s.purgeAll()
		wait.NoError(s.T, 10*time.Minute, overwrite)
	})
}
