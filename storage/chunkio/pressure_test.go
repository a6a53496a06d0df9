package chunkio

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// pressedCluster has a budget of some MiB, and the default wait for buffers.
func pressedCluster(t *testing.T, zones []int, mib int64) *testCluster {
	return newCluster(t, zones, standard, withClock, withBuffers(mib<<20), withConfig(func(cfg *Config) { cfg.BufferWait = 5 * time.Second }))
}

func bytesInSmallStripes(refs []*metapb.ChunkRef) (n int64) {
	for _, ref := range refs {
		if ref.StripeBytes < storage.StripeBytes {
			n += int64(ref.Length)
		}
	}
	return n
}

// A client with ten parts in progress loses its link. The times are those of the fake clock.
func TestPausedUploadsDoNotThrottleAFastOne(t *testing.T) {
	data := testkit.Content(1, 16<<20)
	for _, zones := range [][]int{{1}, {2, 2, 2}} {
		bubble.Test(t, func(t *testing.T) {
			c := pressedCluster(t, zones, 32)
			stop := make(chan struct{})
			var all sync.WaitGroup
			for range 10 {
				all.Go(func() { c.writeUntilStopped(&drip{data: data, first: 300_000, stop: stop}) })
			}
			time.Sleep(3 * time.Second)
			began := time.Now()
			refs := c.mustWrite(data)
			const twoWaits = 1200 * time.Millisecond
			if took := time.Since(began); took > twoWaits || bytesInSmallStripes(refs) == 0 {
				t.Errorf("zones %v: the upload waited for %v with %v, want at most %v and small stripes", zones, took, refs, twoWaits)
			}
			close(stop)
			all.Wait()
		})
	}
}

func (c *testCluster) writeUntilStopped(d *drip) {
	if _, err := c.writeFrom(stalling{d}, len(d.data)); !errs.Is(err, errs.Closed) {
		c.t.Errorf("an upload ended with %v before it was stopped", err)
	}
}

// slowRooms lists for how many slow uploads a budget has room. docs/reference/limits.md names some of these numbers.
var slowRooms = []struct {
	zones []int
	mib   int64
	room  int
}{
	{[]int{1}, 8, 1}, {[]int{1}, 15, 3}, {[]int{1}, 27, 6}, {[]int{1}, 32, 7},
	{[]int{1, 1, 1}, 8, 1}, {[]int{1, 1, 1}, 11, 1}, {[]int{1, 1, 1}, 15, 3},
	{[]int{2, 2, 2}, 8, 0}, {[]int{2, 2, 2}, 11, 1}, {[]int{2, 2, 2}, 15, 2}, {[]int{2, 2, 2}, 32, 7},
}

func TestSlowUploadsLeaveLargeStripesToFastOnes(t *testing.T) {
	data := testkit.Content(1, 3<<20)
	for _, row := range slowRooms {
		t.Run(fmt.Sprint(row), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := pressedCluster(t, row.zones, row.mib)
				stop := make(chan struct{})
				var all sync.WaitGroup
				for range 10 {
					all.Go(func() { c.writeUntilStopped(&drip{data: data, step: 3500, stop: stop}) })
				}
				for i := range 4 { // until the slow uploads have almost filled their stripes
					time.Sleep(70 * time.Second)
					if n := bytesInSmallStripes(c.mustWrite(data[:2<<20])); n > 0 {
						t.Errorf("fast upload %d has %d bytes in small stripes", i, n)
					}
				}
				close(stop)
				all.Wait()
			})
		})
	}
}

func TestSlowUploadsWithinTheirRoomGetLargeStripesWithinTheBudget(t *testing.T) {
	data := testkit.Content(1, 3<<20)
	for _, row := range slowRooms {
		t.Run(fmt.Sprint(row), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := pressedCluster(t, row.zones, row.mib)
				for _, d := range c.drives {
					d.appendTo = func(storage.ShardHeader) error {
						c.wantBounded(int64(row.room))
						return nil
					}
				}
				var all sync.WaitGroup
				for range row.room {
					all.Go(func() {
						refs, err := c.writeFrom(&drip{data: data, first: 1000, step: 50_000}, len(data))
						if n := bytesInSmallStripes(refs); n > 0 || err != nil {
							t.Errorf("got %d bytes in small stripes, and %v", n, err)
						}
					})
				}
				all.Wait()
			})
		})
	}
}

func TestCompleteStripeOfASlowBodyReplacesItsMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := pressedCluster(t, []int{2, 2, 2}, 32)
		defer c.plane.buffers.force(inbound, 7<<20).release() // leaves room to collect a stripe or to encode one, but not for both
		data := testkit.Content(1, 3<<20)
		refs, err := c.writeFrom(&drip{data: data, first: 1000, step: 50_000}, len(data))
		if err != nil || stripesOf(refs) != 3 {
			t.Errorf("got %d stripes and %v, want 3", stripesOf(refs), err)
		}
	})
}

// pressing is a slow body, during every third MiB of which other requests hold all memory.
type pressing struct {
	zeroes
	pool *buffers
	held *buffer
}

func (b *pressing) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	if scarce := b.left>>20%3 == 1; scarce && b.held == nil {
		b.held = b.pool.force(inbound, 16<<20)
	} else if !scarce && b.held != nil {
		b.held.release()
		b.held = nil
	}
	return b.zeroes.Read(p[:min(len(p), SmallStripeBytes)])
}

func TestLargestUploadSurvivesMemoryThatIsScarceAgainAndAgain(t *testing.T) {
	tier.CI(t)
	bubble.Test(t, func(t *testing.T) {
		c := pressedCluster(t, []int{1}, 32)
		c.plane.cfg.Store = func(storage.DriveID) storage.ShardStore { return nullDrive{} }
		body := &pressing{zeroes: zeroes{storage.PutBytesMax}, pool: c.plane.buffers}
		req := WriteRequest{Owner: testOwner, Class: storage.Standard, Size: body.left, Body: body, BirthMS: func() int64 { return 1 }}
		refs, err := c.plane.Write(t.Context(), req)
		if err != nil || len(refs) <= chunksToResume || len(refs) > chunksToCut {
			t.Errorf("got %d chunks and %v with %d bytes left, want almost all chunks of a row", len(refs), err, body.left)
		}
	})
}

func TestWriteCountsTheOtherChunksOfItsRow(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := pressedCluster(t, []int{1}, 32)
		body := &pressing{zeroes: zeroes{12 << 20}, pool: c.plane.buffers}
		req := WriteRequest{Owner: testOwner, Class: storage.Standard, Size: body.left, Body: body, BirthMS: func() int64 { return 1 }}
		req.OtherChunks = storage.ObjectChunksMax - 1
		if refs, err := c.plane.Write(t.Context(), req); err != nil || len(refs) != 1 {
			t.Errorf("got %d chunks and %v, want one", len(refs), err)
		}
	})
}
