package chunkio

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

func withBuffers(bytes int64) clusterOption {
	return withConfig(func(cfg *Config) { cfg.BufferBytesMax = bytes })
}

func (c *testCluster) writeFrom(body io.Reader, size int) ([]*metapb.ChunkRef, error) {
	req := WriteRequest{Owner: testOwner, Class: storage.Standard, Size: int64(size), Body: body, BirthMS: func() int64 { return 1 }}
	return c.plane.Write(context.Background(), req)
}

// pausedAt returns a body that calls pause after some bytes.
func pausedAt(data []byte, at int, pause func()) io.Reader {
	resumed := &hookReader{bytes.NewReader(data[at : at+1]), pause} // a short read, so that the write notices the pause
	return io.MultiReader(bytes.NewReader(data[:at]), resumed, bytes.NewReader(data[at+1:]))
}

func stripesOf(refs []*metapb.ChunkRef) (n int) {
	for _, ref := range refs {
		n += storage.Layout{StripeBytes: int(ref.StripeBytes), Length: int64(ref.Length)}.Stripes()
	}
	return n
}

// Ten bodies are the parts that aws-cli sends at a time.
func TestLayoutDoesNotDependOnTheSpeedOfClients(t *testing.T) {
	data := testkit.Content(1, 3<<20)
	for name, body := range map[string]func() io.Reader{
		"early pause":   func() io.Reader { return pausedAt(data, 1000, func() { time.Sleep(300 * time.Millisecond) }) },
		"late pause":    func() io.Reader { return pausedAt(data, 300_000, func() { time.Sleep(30 * time.Second) }) },
		"trickle":       func() io.Reader { return &drip{data: data, step: 3000} },
		"slow uplink":   func() io.Reader { return &drip{data: data, step: 100_000} },
		"slowing later": func() io.Reader { return &drip{data: data, first: 500_000, step: 20_000} },
	} {
		bubble.Test(t, func(t *testing.T) {
			c := newCluster(t, []int{2, 2, 2}, standard, withClock, withBuffers(96<<20))
			var all sync.WaitGroup
			for range 10 {
				all.Go(func() {
					refs, err := c.writeFrom(body(), len(data))
					if err != nil || len(refs) != 1 || stripesOf(refs) != 3 {
						t.Errorf("%s: got %d stripes in %d chunks and %v, want 3 in one", name, stripesOf(refs), len(refs), err)
					} else if got, err := c.read(refs, 0, int64(len(data))); err != nil || !bytes.Equal(got, data) {
						t.Errorf("%s: got wrong bytes, or %v", name, err)
					}
				})
			}
			all.Wait()
			c.idle()
			c.wantNoSlowShares()
		})
	}
}

func (c *testCluster) wantNoSlowShares() {
	c.t.Helper()
	if !c.plane.slowShares.TryAcquire(c.plane.buffers.slowBytesMax()) {
		c.t.Error("a write has kept its share of the memory for slow bodies")
	}
}

func TestBodyThatIsFastAgainNeedsNoShareOfSlowBodies(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock)
		c.wantNoSlowShares() // takes them all
		data := testkit.Content(1, 3<<20)
		refs, err := c.writeFrom(pausedAt(data, 1000, func() { time.Sleep(time.Second) }), len(data))
		if err != nil || stripesOf(refs) != 3 {
			t.Errorf("got %d stripes and %v, want 3", stripesOf(refs), err)
		}
	})
}

func TestSmallStripesOfASlowBodyEndWhenThereIsAShare(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock)
		c.wantNoSlowShares() // takes them all
		time.AfterFunc(10*time.Second, func() { c.plane.slowShares.Release(c.plane.buffers.slowBytesMax()) })
		data := testkit.Content(1, 5<<20)
		refs, err := c.writeFrom(&drip{data: data, step: 20_000}, len(data))
		if err != nil || len(refs) != 2 || stripesOf(refs) != smallRunStripes+3 {
			t.Fatalf("got %v and %v, want 2 MiB in small stripes and 3 large ones", refs, err)
		}
		c.mustRead(refs, data, 0, int64(len(data)))
		c.idle()
		c.wantNoSlowShares()
	})
}

// The budgets are about those of processes with 256 MiB, 512 MiB and plenty of memory.
func TestThousandStalledUploadsAreBoundedAndStarveNoOthers(t *testing.T) {
	tier.CI(t)
	const uploads = 1000
	data := testkit.Content(1, 3<<20)
	kinds := map[string]func(i int) *drip{
		"trickle": func(int) *drip { return &drip{data: data, step: 3500} },
		"stop":    func(i int) *drip { return &drip{data: data, first: []int{60_000, 130_000}[i%2]} },
		"small":   func(i int) *drip { return &drip{data: data[:[]int{8000, 60_000, 120_000}[i%3]], first: 7000} },
	}
	for _, budget := range []int64{14 << 20, 30 << 20, 96 << 20} {
		for name, body := range kinds {
			t.Run(fmt.Sprint(name, " in ", budget>>20, " MiB"), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					c := newCluster(t, []int{1, 1, 1}, standard, withClock, withBuffers(budget))
					stop := make(chan struct{})
					var all sync.WaitGroup
					for i := range uploads {
						all.Go(func() {
							d := body(i)
							d.stop = stop
							if _, err := c.writeFrom(stalling{d}, len(d.data)); !errs.Is(err, errs.Closed) {
								t.Errorf("upload %d ended with %v before it was stopped", i, err)
							}
						})
					}
					for range 5 {
						time.Sleep(5 * time.Second)
						synctest.Wait()
						c.wantBounded(uploads)
					}
					for _, n := range []int{4096, 60_000, 200_000} {
						c.mustRead(c.mustWrite(data[:n]), data, 0, int64(n))
					}
					if n := stripesOf(c.mustWrite(data)); name == "trickle" && n != 3 {
						t.Errorf("a fast upload beside slow ones has %d stripes, want 3", n)
					}
					close(stop)
					all.Wait()
					c.idle()
					c.wantNoSlowShares()
				})
			})
		}
	}
}

// stalling is a drip that sends nothing after its first bytes if it has no step.
type stalling struct{ *drip }

func (s stalling) Read(p []byte) (int, error) {
	if s.step == 0 && s.at == s.first {
		<-s.stop
		return 0, errs.New(errs.Closed, "test", "", "stopped")
	}
	return s.drip.Read(p)
}

// wantBounded checks that uploads that wait for their clients hold at most their budget and a small stripe each.
func (c *testCluster) wantBounded(uploads int64) {
	c.t.Helper()
	pool := c.plane.buffers
	pool.mu.Lock()
	defer pool.mu.Unlock()
	lanes := &pool.mu.lanes
	if l := lanes[inbound]; l.used > l.max {
		c.t.Errorf("uploads hold %d bytes of a budget of %d", l.used, l.max)
	}
	if used := lanes[gatherLane].used; used > uploads*SmallStripeBytes {
		c.t.Errorf("%d uploads hold %d bytes outside the budget", uploads, used)
	}
	if used := lanes[reserveLane].used; used > 0 {
		c.t.Errorf("uploads that wait for their clients hold %d bytes of the reserve", used)
	}
}
