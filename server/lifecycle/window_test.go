package lifecycle

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
)

// slowPlane delays writes, and counts how many overlap.
type slowPlane struct {
	*world
	delay        time.Duration
	active, peak int // guarded by world.mu
}

func (p *slowPlane) Write(ctx context.Context, req chunkio.WriteRequest) ([]*metapb.ChunkRef, error) {
	p.mu.Lock()
	p.active++
	p.peak = max(p.peak, p.active)
	p.mu.Unlock()
	time.Sleep(p.delay)
	p.mu.Lock()
	p.active--
	p.mu.Unlock()
	return p.world.Write(ctx, req)
}

// hundredMoves returns a worker with 100 due moves, which may have 1000 bytes in flight.
func hundredMoves(size int, delay time.Duration) (*slowPlane, *Worker) {
	return dueMoves(100, size, delay)
}

func dueMoves(n, size int, delay time.Duration) (*slowPlane, *Worker) {
	p := &slowPlane{world: newWorld(), delay: delay}
	for i := range n {
		p.put(storage.Key(fmt.Sprint(i)), size)
	}
	p.rules(moving("r", "", 30))
	time.Sleep(40 * aDay)
	return p, p.worker(func(c *Config) { c.Plane, c.MoveBytes = p, 1000 })
}

func TestMovesAreLimitedByBytesInFlightAndBySlowDrives(t *testing.T) {
	for _, c := range []struct {
		size  int
		delay time.Duration
		want  int
	}{{100, time.Millisecond, 10}, {1, time.Millisecond, movesMax}, {5000, time.Millisecond, 2}, {100, slowMove, 2}} {
		inDay(t, func(t *testing.T) {
			p, l := dueMoves(200, c.size, c.delay)
			if done := settle(t, l); done != 200 || p.peak != c.want {
				t.Errorf("%d bytes in %v: got %d moves, %d at a time, want 200 and %d", c.size, c.delay, done, p.peak, c.want)
			}
		})
	}
}

func TestMovesThatFailTogetherPauseTheirClassOnlyBriefly(t *testing.T) {
	inDay(t, func(t *testing.T) {
		p, l := hundredMoves(1, time.Millisecond)
		outage := time.Now().Add(5 * time.Millisecond)
		p.fail = func(call string) error {
			if call == "write" && time.Now().Equal(outage) {
				return errs.New(errs.Unavailable, "test", "", "a drive is down")
			}
			return nil
		}
		if before, after := settle(t, l), pass(t, l, 2*time.Minute); after == 0 || before+after != 100 {
			t.Fatalf("got %d moves before the outage and %d after it, want the next round to complete all 100", before, after)
		}
	})
}

func TestAWholeWindowOfFailuresCountsAsOne(t *testing.T) {
	inDay(t, func(t *testing.T) {
		_, l := hundredMoves(1, time.Millisecond)
		l.window.extra = movesMax - movesMin
		l.rewriter.Propose = func(context.Context, *metapb.RewriteDataOp) error { return errs.New(errs.Unavailable, "test", "", "") }
		settle(t, l)
		if b := l.blocked[route{1, storage.StandardIA}]; b == nil || b.inRow != 1 {
			t.Fatalf("got %+v, want the shortest pause", b)
		}
	})
}

// unreadablePlane fails to read some keys, after a delay.
type unreadablePlane struct {
	*slowPlane
	keys  []storage.Key
	after time.Duration
}

func (p unreadablePlane) Read(ctx context.Context, dst io.Writer, o storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	if !slices.Contains(p.keys, o.Key) {
		return p.slowPlane.Read(ctx, dst, o, refs, off, n)
	}
	time.Sleep(p.after)
	return errs.New(errs.Unavailable, "test", "", "its drives are down")
}

func TestUnreadableVersionsDoNotHoldUpTheirClass(t *testing.T) {
	for _, after := range []time.Duration{0, 150 * time.Millisecond, 5 * time.Second} {
		for _, bad := range []int{1, 2, 50} {
			t.Run(fmt.Sprint(bad, " after ", after), func(t *testing.T) {
				inDay(t, func(t *testing.T) {
					p, l := hundredMoves(500, 100*time.Millisecond)
					l.rewriter.Plane = unreadablePlane{p, p.keys()[:bad], after}
					if done := settle(t, l); done != int64(100-bad) {
						t.Errorf("got %d moves in the round, want all %d readable versions", done, 100-bad)
					}
					if r := l.Status().Rules[0]; r.Due != int64(bad) || !strings.Contains(r.Waiting, "its drives are down") {
						t.Errorf("got %+v, want %d due moves and the reason", r, bad)
					}
				})
			})
		}
	}
}

// twinBuckets shows the versions of a world in two buckets, and rejects the moves of the first one.
type twinBuckets struct{ *world }

func (w twinBuckets) Buckets(context.Context, []storage.BucketID) ([]Bucket, error) {
	twin := *w.bucket
	twin.ID, twin.Name = twin.ID+1, "twin"
	return []Bucket{*w.bucket, twin}, nil
}

func (w twinBuckets) Rewrite(ctx context.Context, op *metapb.RewriteDataOp) error {
	if storage.BucketID(op.Bucket) == w.bucket.ID {
		return errs.New(errs.Busy, "test", "", "the event queue is full")
	}
	return w.world.Rewrite(ctx, op)
}

func TestRejectedMovesOfOneBucketDoNotHoldUpOthers(t *testing.T) {
	inDay(t, func(t *testing.T) {
		p, _ := hundredMoves(1, time.Millisecond)
		l := p.worker(func(c *Config) { c.Meta = twinBuckets{p.world} })
		if done := settle(t, l); done != 100 {
			t.Errorf("got %d moves in the round, want all 100 of the second bucket", done)
		}
	})
}
