//go:build integration

package integration

import (
	"fmt"
	"testing"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/wait"
)

func TestRestBeginsAfterSplitsAtDifferentTimes(t *testing.T) {
	onSleepyStore(t, "ab", 6*restDay, 0, func(s *sleepyStore) {
		for _, key := range []string{"e", "d", "c", "b"} {
			s.put(key, 100)
			_, err := s.Splits.Split(s.Context(), topology.FirstRange, topology.Pos{Bucket: s.bucketID(), Key: storage.Key(key)})
			testkit.Must(s.T, err)
			time.Sleep(15 * time.Second)
		}
		s.awaitStandby()
	})
}

func TestRestDelaysNoAlarmOfHistory(t *testing.T) {
	onSleepyStore(t, "ab", 6*restDay, 0, func(s *sleepyStore) {
		s.keepHistory(30)
		for i := range 6 { // at different points of the worker's interval
			s.awaitStandby()
			time.Sleep(time.Duration(i) * 10 * time.Second)
			days, alarms := 1, 1
			if i%2 == 1 {
				days, alarms = 30, 0
			}
			_, err := s.History.Set(s.Context(), status.HistoryChange{Bucket: "bucket", Days: days})
			testkit.Must(s.T, err)
			if !wait.Poll(2*time.Minute, time.Second, func() bool { return len(s.History.Troubles()) == alarms }) {
				s.Fatalf("want %d alarms after a change to %d days, got %+v", alarms, days, s.History.Troubles())
			}
		}
	})
}

// The damage is undone before the scrub, because a replaced store leaves goroutines in the bubble.
func TestRestDelaysNoScrubOfDamagedMetadata(t *testing.T) {
	onSleepyStore(t, "abc", 6*restDay, 0, func(s *sleepyStore) {
		for i := range 200 {
			s.put(fmt.Sprint("key-", i), 1000)
		}
		s.close()
		s.powerOn()
		s.wantClean() // from now on, the cache has the blocks
		time.Sleep(7 * time.Minute)
		s.damageLargestTable(letterDir('a') + "/state/")
		if _, err := s.Checker.IntactReplicas(s.Context()); err != nil || len(s.Checker.DamagedMetadata()) != 1 {
			s.Fatalf("want one damaged store, got %+v and %v", s.Checker.DamagedMetadata(), err)
		}
		s.damageLargestTable(letterDir('a') + "/state/") // flips the bit back
		if !wait.Poll(6*time.Minute, time.Second, func() bool { return len(s.Checker.DamagedMetadata()) == 0 }) {
			s.Errorf("want the damaged store scrubbed again before the window:%s", s.describe())
		}
	})
}

func TestSpinUpLosesNoLastUseOfAKey(t *testing.T) {
	onSleepyStore(t, "abc", 12*restDay, 0, func(s *sleepyStore) {
		ctx := s.Context()
		users, err := s.Identities.In(core.Accounts(new(config.Default()))[0].ID)
		testkit.Must(s.T, err)
		_, err = users.Create(ctx, iam.Entity{Kind: iam.KindUser, Name: "ann"})
		testkit.Must(s.T, err)
		key, _, err := users.CreateKey(ctx, "ann")
		testkit.Must(s.T, err)
		s.awaitStandby()
		credential, err := s.Identities.Credential(ctx, key.ID)
		testkit.Must(s.T, err)
		credential.Used("s3") // as in a listing from the cache
		time.Sleep(3 * time.Minute)
		s.awaitStandby() // the attempts have ended
		if _, use, err := users.LastUse(ctx, key.ID); err != nil || use.At.IsZero() {
			s.Errorf("the last use is %+v (%v), want a time", use, err)
		}
	})
}

func TestRestPostponesMovesOnlyWhileThatIsUseful(t *testing.T) {
	for name, event := range map[string]func(*sleepyStore){
		"the disks wake": func(s *sleepyStore) { s.putIn("archive", storage.Glacier, s.noise(200_000)) },
		"the SSDs fill up": func(s *sleepyStore) {
			for i := 0; s.b.Put(s.Context(), fmt.Sprint("hot", i), s.noise(ssdBytes/40)) == nil; i++ {
				if i == 200 {
					s.Fatal("all uploads succeed, want the SSDs to be full")
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSleepyStore(t, archiveLetters, 2*restDay, 0, func(s *sleepyStore) {
				s.put("logs/a", 200_000)
				s.sleepUntil(0)
				s.sleepUntil(0.05)
				s.awaitStandby()
				s.rules(moving("logs/", 0, storage.Glacier))
				time.Sleep(2 * time.Minute)
				s.wantClass("logs/a", "")
				event(s)
				time.Sleep(time.Minute)
				s.wantClass("logs/a", storage.Glacier)
			})
		})
	}
}
