package chunkio

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// drip is a body that delivers the first bytes immediately and then step bytes per second, until it is stopped.
type drip struct {
	data        []byte
	at          int
	first, step int
	stop        chan struct{}
}

func (d *drip) Read(p []byte) (int, error) {
	if d.at == len(d.data) {
		return 0, io.EOF
	}
	most := d.first - d.at
	if most <= 0 {
		most = d.step
		select {
		case <-time.After(time.Second):
		case <-d.stop:
			return 0, errs.New(errs.Closed, "test", "", "stopped")
		}
	}
	n := copy(p[:min(len(p), most)], d.data[d.at:])
	d.at += n
	return n, nil
}

func (c *testCluster) writeSlow(d *drip) (func() error, *sync.WaitGroup) {
	var wg sync.WaitGroup
	var err error
	wg.Go(func() {
		_, err = c.plane.Write(context.Background(), WriteRequest{Owner: testOwner, Class: storage.Standard, Size: int64(len(d.data)), Body: d, BirthMS: func() int64 { return 1 }})
	})
	return func() error { return err }, &wg
}

// TestSlowBodiesHoldLittle checks that slow bodies use only memory for the received data. Each used to hold a buffer
// for encoding an entire stripe, so that 60 of them stopped all writes.
func TestSlowBodiesHoldLittle(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock, withConfig(func(cfg *Config) { cfg.BufferBytesMax = 96 << 20 }))
		stop := make(chan struct{})
		var all []*sync.WaitGroup
		data := make([]byte, 5<<20)
		for i := range 120 {
			// A third of the bodies sends nothing at the beginning, a third a little, and a third more than a stripe.
			_, wg := c.writeSlow(&drip{data: data, first: []int{0, 20_000, 1<<20 + 200_000}[i%3], step: 1, stop: stop})
			all = append(all, wg)
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if n := c.plane.BytesInUse(); n > 120*SmallStripeBytes {
			t.Errorf("120 slow bodies hold %d bytes", n)
		}
		began := time.Now()
		for _, n := range []int{1000, 4096, 100_000, 3 << 20} {
			c.mustWrite(data[:n])
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("another client's writes took %v", took)
		}
		close(stop)
		for _, wg := range all {
			wg.Wait()
		}
		synctest.Wait()
		c.idle()
	})
}

// TestSlowBodiesArrive checks that a slow body is stored completely, whenever it becomes slow.
func TestSlowBodiesArrive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock)
		for _, d := range []*drip{
			{first: 0, step: 2048, data: make([]byte, 10_000)}, {first: 0, step: 2048, data: make([]byte, 100_000)}, {first: 0, step: 3000, data: make([]byte, 1_000_000)},
			{first: 100_000, step: 5000, data: make([]byte, 2_500_000)}, {first: 3_000_000, step: 50_000, data: make([]byte, 6_000_001)},
		} {
			d.data = randomBytes(rand.New(rand.NewPCG(1, uint64(len(d.data)))), len(d.data))
			var tee bytes.Buffer
			refs, err := c.plane.Write(context.Background(), WriteRequest{Owner: testOwner, Class: storage.Standard, Size: int64(len(d.data)), Body: d,
				BirthMS: func() int64 { return 1 }, Tee: func(p []byte) { tee.Write(p) }})
			if err != nil {
				t.Fatal(err)
			}
			c.mustRead(refs, d.data, 0, int64(len(d.data)))
			if !bytes.Equal(tee.Bytes(), d.data) {
				t.Error("Tee saw something else")
			}
			for _, ref := range refs {
				if ref.Missing != 0 {
					t.Errorf("chunk of %d bytes lacks shards %b", ref.Length, ref.Missing)
				}
			}
		}
		c.idle()
	})
}

// TestScarceMemory checks that a write without memory for large stripes continues with small ones.
func TestScarceMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock, withConfig(func(cfg *Config) { cfg.BufferBytesMax = 32 << 20 }))
		data := randomBytes(rand.New(rand.NewPCG(2, 2)), 5<<20)
		held := c.plane.buffers.force(inbound, 10<<20)
		refs := c.mustWrite(data)
		if refs[0].StripeBytes != SmallStripeBytes {
			t.Errorf("stripes of %d bytes", refs[0].StripeBytes)
		}
		held.release()
		c.mustRead(refs, data, 0, int64(len(data)))
		// In the middle of a chunk.
		body := &hookReader{bytes.NewReader(data[2<<20:]), func() { held = c.plane.buffers.force(inbound, 10<<20) }}
		refs, err := c.plane.Write(context.Background(), WriteRequest{Owner: testOwner, Class: storage.Standard, Size: int64(len(data)),
			Body: io.MultiReader(bytes.NewReader(data[:2<<20]), body), BirthMS: func() int64 { return 1 }})
		if err != nil || len(refs) != 2 {
			t.Fatal(refs, err)
		}
		held.release()
		c.mustRead(refs, data, 0, int64(len(data)))
		c.idle()
	})
}

// taker accepts data slowly.
type taker struct {
	got   bytes.Buffer
	every time.Duration
	stop  chan struct{}
}

func (s *taker) Write(p []byte) (int, error) {
	select {
	case <-time.After(s.every):
	case <-s.stop:
		return 0, io.ErrClosedPipe
	}
	return s.got.Write(p)
}

// TestSlowReadersHoldLittle checks that clients that receive data slowly hold only one small piece. Each used to hold
// stripes, so that 40 of them stopped all reads.
func TestSlowReadersHoldLittle(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock, withConfig(func(cfg *Config) { cfg.BufferBytesMax = 96 << 20 }))
		data := randomBytes(rand.New(rand.NewPCG(3, 3)), 3<<20)
		refs := c.mustWrite(data)
		small := c.mustWrite(data[:4096])
		var all sync.WaitGroup
		stop := make(chan struct{})
		for range 200 {
			all.Go(func() {
				c.plane.Read(context.Background(), &taker{every: 30 * time.Second, stop: stop}, testOwner, refs, 0, int64(len(data)))
			})
		}
		for range 3 {
			synctest.Wait()
			began := time.Now()
			c.mustRead(small, data, 0, 4096)
			if took := time.Since(began); took > 0 {
				t.Errorf("another client's small read took %v", took)
			}
			c.mustRead(refs, data, 0, int64(len(data)))
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("another client's large read took %v", took)
			}
			time.Sleep(40 * time.Second)
		}
		if n := c.plane.BytesInUse(); n > 200*slowPiece*9/8 {
			t.Errorf("200 slow readers hold %d bytes", n)
		}
		close(stop)
		all.Wait()
		slow := &taker{every: time.Second}
		if err := c.plane.Read(context.Background(), slow, testOwner, refs, 1000, 2_500_000); err != nil || !bytes.Equal(slow.got.Bytes(), data[1000:2_501_000]) {
			t.Errorf("a slow reader got %d bytes, %v", slow.got.Len(), err)
		}
		synctest.Wait()
		c.idle()
	})
}

// TestBackgroundMemory checks that repair and other background work have memory that clients cannot use.
func TestBackgroundMemory(t *testing.T) {
	tier.CI(t)
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock)
		data := randomBytes(rand.New(rand.NewPCG(4, 4)), 3<<20)
		refs := c.mustWrite(data)
		in, out := c.plane.buffers.force(inbound, 200<<20), c.plane.buffers.force(outbound, 200<<20)
		began := time.Now()
		if err := c.plane.Rebuild(context.Background(), testOwner, refs[0], []int{0}); err != nil {
			t.Error(err)
		}
		ctx := Background(context.Background())
		if _, err := c.write(ctx, data, storage.Standard); err != nil {
			t.Error(err)
		}
		if err := c.plane.Read(ctx, io.Discard, testOwner, refs, 0, int64(len(data))); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("it waited for %v", took)
		}
		in.release()
		out.release()
		c.idle()
	})
}

func TestWriteReturnsToLargeStripesWhenThereIsMemoryAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock, withConfig(func(cfg *Config) { cfg.BufferBytesMax = 32 << 20 }))
		data := randomBytes(rand.New(rand.NewPCG(3, 3)), 8<<20+1)
		held := c.plane.buffers.force(inbound, 10<<20)
		rest := &hookReader{bytes.NewReader(data[1<<20:]), sync.OnceFunc(held.release)}
		refs, err := c.plane.Write(context.Background(), WriteRequest{Owner: testOwner, Class: storage.Standard, Size: int64(len(data)),
			Body: io.MultiReader(bytes.NewReader(data[:1<<20]), rest), BirthMS: func() int64 { return 1 }})
		if err != nil || len(refs) != 2 || refs[0].StripeBytes != SmallStripeBytes || refs[0].Length > 2<<20 ||
			refs[1].StripeBytes != storage.StripeBytes {
			t.Fatalf("got %v and %v, want small stripes only while memory is scarce", refs, err)
		}
		c.mustRead(refs, data, 0, int64(len(data)))
		c.idle()
	})
}
