package quota

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/s3api/objects"
	"cairn/s3api/rules/limit"
	"cairn/s3api/wire/s3err"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/seed"
)

const size = 1000 // of the quota

// bucket is a Source with one bucket. Each access takes a random time before and after its effect.
type bucket struct {
	mu         sync.Mutex
	rnd        *rand.Rand
	sizes      map[int]int64
	used, peak int64
	readings   int
	delay      time.Duration
	err        error
}

func withBucket(t *testing.T, test func(*testing.T, *bucket, *Enforcer)) {
	rnd := rand.New(rand.NewPCG(seed.Of(t), 0))
	bubble.Test(t, func(t *testing.T) {
		b := &bucket{rnd: rnd, sizes: map[int]int64{}}
		e := New(b, s3err.QuotaExceeded)
		defer e.Close()
		test(t, b, e)
	})
}

func (b *bucket) draw(n int) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.rnd.IntN(n)
}

func (b *bucket) access(fn func()) {
	time.Sleep(time.Duration(1<<b.draw(8)) * time.Millisecond)
	b.mu.Lock()
	fn()
	b.mu.Unlock()
	time.Sleep(time.Duration(1<<b.draw(6)) * time.Millisecond)
}

func (b *bucket) Usage(context.Context, storage.BucketID, storage.BucketID) (usage map[storage.BucketID]limit.Quota, err error) {
	time.Sleep(b.delay)
	b.access(func() {
		b.readings, usage, err = b.readings+1, map[storage.BucketID]limit.Quota{1: {Bytes: b.used}}, b.err
	})
	return usage, err
}

func (*bucket) Buckets(context.Context, string) ([]storage.BucketID, error) {
	return []storage.BucketID{1}, nil
}
func (*bucket) ConfigMark() (uint64, bool) { return 1, true }

func (b *bucket) set(key int, n int64) {
	b.access(func() {
		b.used += n - b.sizes[key]
		b.sizes[key], b.peak = n, max(b.peak, b.used)
	})
}

func (b *bucket) write(key int, n int64) objects.QuotaWrite {
	return objects.QuotaWrite{Bucket: 1, BucketQuota: limit.Quota{Bytes: size}, Adds: limit.Quota{Bytes: n},
		Replaces: func() (old limit.Quota, _ error) {
			b.access(func() { old.Bytes = b.sizes[key] })
			return old, nil
		}}
}

// put returns the code of the response, or "".
func (b *bucket) put(e *Enforcer, key int, n int64) string {
	if err := e.Admit(context.Background(), b.write(key, n), func() error { b.set(key, n); return nil }); err != nil {
		return s3err.From(err).Code.String()
	}
	return ""
}

func expect(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func TestOverwritesAndDeletesNeverExceedTheQuota(t *testing.T) {
	withBucket(t, func(t *testing.T, b *bucket, e *Enforcer) {
		var wg sync.WaitGroup
		for range 5 {
			wg.Go(func() {
				for range 3000 {
					if b.draw(5) == 0 {
						b.set(b.draw(5), 0)
					} else {
						b.put(e, b.draw(5), int64(100+100*b.draw(5)))
					}
				}
			})
		}
		wg.Wait()
		if b.peak != size {
			t.Errorf("the bucket had up to %d bytes, want exactly %d", b.peak, size)
		}
	})
}

func TestUnknownOutcomeKeepsItsSpaceWhileItCanTakeEffect(t *testing.T) {
	withBucket(t, func(t *testing.T, b *bucket, e *Enforcer) {
		_ = e.Admit(t.Context(), b.write(1, 600), func() error { return errs.New(errs.OutcomeUnknown, "", "", "") })
		time.Sleep(storage.OutcomeRetention - time.Minute)
		expect(t, "a write into the reserved space", b.put(e, 2, 600), "SlowDown")
		expect(t, "a write next to it", b.put(e, 3, 400), "")
		time.Sleep(time.Minute)
		expect(t, "a write after the reservation", b.put(e, 2, 600), "")
	})
}

func TestLastSumAppliesWhileCountersCannotBeRead(t *testing.T) {
	withBucket(t, func(t *testing.T, b *bucket, e *Enforcer) {
		fail := func(err error) { b.access(func() { b.err = err }) }
		fail(errors.New("no leader"))
		expect(t, "without any sum", b.put(e, 1, 500), "ServiceUnavailable")
		fail(nil)
		expect(t, "with a sum", b.put(e, 1, 500), "")
		fail(errors.New("no leader"))
		time.Sleep(time.Hour)
		expect(t, "within the old sum", b.put(e, 2, 500), "")
		expect(t, "beyond the old sum", b.put(e, 3, 1), "ServiceUnavailable")
		reported := e.Sweep()
		fail(nil)
		expect(t, "afterwards", b.put(e, 3, 1), "QuotaExceeded")
		if !reported || e.Sweep() {
			t.Errorf("reported during the outage: %v, and after it: %v; want only during it", reported, e.Sweep())
		}
	})
}

func TestSlowCountersDoNotStopWrites(t *testing.T) {
	withBucket(t, func(t *testing.T, b *bucket, e *Enforcer) {
		b.delay = 2 * MaxAge
		expect(t, "a write that fits", b.put(e, 1, size), "")
		expect(t, "the next one", b.put(e, 2, 1), "QuotaExceeded")
	})
}

func TestOldSumAdmitsNothing(t *testing.T) {
	withBucket(t, func(t *testing.T, b *bucket, e *Enforcer) {
		b.put(e, 1, 1)
		b.set(2, size-1)
		time.Sleep(MaxAge)
		expect(t, "after another node has filled the quota", b.put(e, 3, 1), "QuotaExceeded")
	})
}

func TestManyBucketsShareReadingsAndIdleOnesCauseNone(t *testing.T) {
	withBucket(t, func(t *testing.T, b *bucket, e *Enforcer) {
		var wg sync.WaitGroup
		for id := range storage.BucketID(5000) {
			w := b.write(1, 1)
			w.Bucket += id
			wg.Go(func() { _ = e.Admit(t.Context(), w, nil) })
		}
		wg.Wait()
		time.Sleep(idleMax + time.Hour)
		if e.Sweep(); b.readings > 2 || len(e.ledgers) > 0 {
			t.Errorf("%d readings and %d ledgers, want at most 2 and none", b.readings, len(e.ledgers))
		}
	})
}

func TestBodyHoldsItsShareUntilItsRelease(t *testing.T) {
	withBucket(t, func(t *testing.T, b *bucket, e *Enforcer) {
		release, err := e.Reserve(t.Context(), b.write(1, 600))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * idleMax)
		e.Sweep()
		expect(t, "a write into the share", b.put(e, 2, 600), "SlowDown")
		expect(t, "a write next to it", b.put(e, 3, 400), "")
		release()
		release()
		expect(t, "more than was released", b.put(e, 2, 601), "QuotaExceeded")
		expect(t, "a write after the release", b.put(e, 2, 600), "")
	})
}

func TestParallelBodiesFitIntoTheQuota(t *testing.T) {
	for _, overwritten := range []int64{0, size} {
		withBucket(t, func(t *testing.T, b *bucket, e *Enforcer) {
			b.set(1, overwritten)
			var wg sync.WaitGroup
			var admitted atomic.Int64
			for range 10 {
				wg.Go(func() {
					if _, err := e.Reserve(t.Context(), b.write(1, 400)); err == nil {
						admitted.Add(1)
					}
				})
			}
			if wg.Wait(); admitted.Load() != 2 {
				t.Errorf("%d bodies may replace %d bytes at the same time, want 2", admitted.Load(), overwritten)
			}
		})
	}
}

func TestCommitOfABodyYieldsOnlyToStoredData(t *testing.T) {
	withBucket(t, func(t *testing.T, b *bucket, e *Enforcer) {
		w := b.write(1, 500)
		for range 2 {
			if _, err := e.Reserve(t.Context(), w); err != nil {
				t.Fatal(err)
			}
		}
		b.set(2, 500) // through another node
		time.Sleep(MaxAge)
		w.Reserved = true
		if err := e.Admit(t.Context(), w, func() error { b.set(3, 500); return nil }); err != nil {
			t.Errorf("the first commit: got %v, want success", err)
		}
		expect(t, "the second commit", s3err.From(e.Admit(t.Context(), w, func() error { return nil })).Code.String(), "QuotaExceeded")
	})
}

func TestOverdraftIsBounded(t *testing.T) {
	withBucket(t, func(t *testing.T, b *bucket, e *Enforcer) {
		for quota, room := range map[int64]int64{size: overdraftBytesMin, 10 << 20: 1 << 20} {
			b.set(1, quota)
			time.Sleep(MaxAge)
			for _, n := range []int64{room, room + 1} {
				w := b.write(2, n)
				w.BucketQuota.Bytes, w.Overdraft = quota, true
				if err := e.Admit(t.Context(), w, nil); (err == nil) != (n == room) {
					t.Errorf("%d bytes above a quota of %d: got %v, want room for exactly %d", n, quota, err, room)
				}
			}
		}
	})
}

func TestSlowOverwriteDoesNotStopAccessLogs(t *testing.T) {
	withBucket(t, func(t *testing.T, b *bucket, e *Enforcer) {
		b.set(1, 6<<20)
		upload, log := b.write(1, 6<<20), b.write(2, 100)
		upload.BucketQuota.Bytes, log.BucketQuota.Bytes, log.Overdraft = 10<<20, 10<<20, true
		if _, err := e.Reserve(t.Context(), upload); err != nil {
			t.Fatal(err)
		}
		if _, err := e.Reserve(t.Context(), log); err != nil {
			t.Errorf("a log at 60%% of the quota: got %v, want success", err)
		}
	})
}

func TestOverwriteInProgressHoldsOnlyItsGrowth(t *testing.T) {
	for _, c := range []struct{ old, body int64 }{{950, 950}, {400, 400}, {400, 700}, {900, 200}} {
		withBucket(t, func(t *testing.T, b *bucket, e *Enforcer) {
			b.set(1, c.old)
			if _, err := e.Reserve(t.Context(), b.write(1, c.body)); err != nil {
				t.Fatal(err)
			}
			room := size - max(c.old, c.body)
			for _, n := range []int64{room + 1, room} {
				if _, err := e.Reserve(t.Context(), b.write(2, n)); (err == nil) != (n == room) {
					t.Errorf("%d bytes while %d replace %d: got %v, want room for exactly %d", n, c.body, c.old, err, room)
				}
			}
		})
	}
}
