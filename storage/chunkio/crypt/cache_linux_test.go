package crypt

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/chunkio"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/seed"
)

const testCacheBytes = 4 << 20

// countingChunks counts what is read from the drives.
type countingChunks struct {
	*fake
	calls, bytes atomic.Int64
}

func (c *countingChunks) Read(ctx context.Context, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	c.calls.Add(1)
	c.bytes.Add(n)
	return c.fake.Read(ctx, dst, owner, refs, off, n)
}

// gateway is a Crypt with a cache of testCacheBytes.
type gateway struct {
	t      *testing.T
	random *rand.Rand
	drives *countingChunks
	crypt  *Crypt
}

func newGateway(t *testing.T) *gateway {
	g := &gateway{t: t, random: rand.New(rand.NewPCG(seed.Of(t), 1))}
	g.drives = &countingChunks{fake: newFake(rand.New(rand.NewPCG(g.random.Uint64(), 2)))}
	g.drives.whole = true
	g.crypt = New(g.drives, ahead)
	g.crypt.Cache = NewCache(testCacheBytes)
	t.Cleanup(g.crypt.Cache.Close)
	return g
}

type storedObject struct {
	plane *Plane
	refs  []*metapb.ChunkRef
	body  []byte
}

func (g *gateway) put(size int) *storedObject {
	g.t.Helper()
	o := &storedObject{plane: g.crypt.With(NewKey(), nil), body: make([]byte, size)}
	_, _ = rand.NewChaCha8([32]byte{byte(g.random.Uint32())}).Read(o.body)
	var err error
	o.refs, err = o.plane.Write(g.t.Context(), chunkio.WriteRequest{Size: int64(size), Body: bytes.NewReader(o.body)})
	if err != nil {
		g.t.Fatal(err)
	}
	return o
}

// read checks a range, and returns how many bytes came from the drives meanwhile.
func (g *gateway) read(ctx context.Context, o *storedObject, off, n int) int64 {
	g.t.Helper()
	before := g.drives.bytes.Load()
	var got bytes.Buffer
	err := o.plane.Read(ctx, &got, storage.Owner{}, o.refs, int64(off), int64(n))
	if err != nil || !bytes.Equal(got.Bytes(), o.body[off:off+n]) {
		g.t.Errorf("%d bytes from %d on of %d: got %d bytes that differ, and %v", n, off, len(o.body), got.Len(), err)
	}
	return g.drives.bytes.Load() - before
}

// download reads all of an object this many times as a client, and returns how many bytes the last one took from the drives.
func (g *gateway) download(o *storedObject, times int) (fromDrives int64) {
	g.t.Helper()
	for range times {
		fromDrives = g.read(Caching(g.t.Context()), o, 0, len(o.body))
	}
	return fromDrives
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestRepeatedDownloadsLeaveTheDrivesAlone(t *testing.T) {
	g := newGateway(t)
	o := g.put(3<<20 + 1)
	if g.download(o, admitAt) == 0 || g.drives.calls.Load() != admitAt {
		t.Errorf("the first %d downloads made %d reads of the drives, want one each", admitAt, g.drives.calls.Load())
	}
	if n := g.download(o, 1) + g.read(Caching(t.Context()), o, 1_000_000, 10); n != 0 {
		t.Errorf("a later download and a small range read %d bytes from the drives", n)
	}
}

func TestDownloadInRangesCountsOnceAndIsCachedWhole(t *testing.T) {
	g := newGateway(t)
	const part = 700_000
	o := g.put(4 * part)
	for round := 1; round <= admitAt+1; round++ {
		var fromDrives int64
		for off := 0; off < len(o.body); off += part {
			fromDrives += g.read(Caching(t.Context()), o, off, part)
		}
		if cached := fromDrives == 0; cached != (round > admitAt) {
			t.Errorf("download %d read %d bytes from the drives", round, fromDrives)
		}
	}
}

func TestOnlyDownloadsOfClientsUseTheCache(t *testing.T) {
	g := newGateway(t)
	o := g.put(1 << 20)
	for range 2 * admitAt {
		g.read(t.Context(), o, 0, len(o.body))
	}
	if g.download(o, admitAt) == 0 {
		t.Error("other reads have counted for the cache")
	}
	if g.read(t.Context(), o, 0, len(o.body)) < int64(len(o.body)) {
		t.Error("another read has not seen the drives")
	}
}

func TestScansDoNotEvictRepeatedDownloads(t *testing.T) {
	g := newGateway(t)
	hot := g.put(2 << 20)
	g.download(hot, admitAt)
	var loop []*storedObject
	for range 5 {
		loop = append(loop, g.put(1<<20))
		g.download(loop[len(loop)-1], 2)
	}
	for range 2 * admitAt {
		for _, o := range loop {
			g.download(o, 1)
		}
	}
	if n := g.download(hot, 1); n != 0 {
		t.Errorf("%d bytes were evicted by objects that were read twice, or in a loop that does not fit", n)
	}
}

func TestNewRepeatedDownloadsReplaceOldOnes(t *testing.T) {
	g := newGateway(t)
	old, young := g.put(3<<20), g.put(3<<20)
	g.download(old, admitAt)
	if g.download(young, admitAt+1) != 0 || g.download(old, 1) == 0 {
		t.Error("the cache has kept the old object instead of the new one, or both")
	}
}

func TestFlippedBitInTheCacheNeverReachesAClient(t *testing.T) {
	g := newGateway(t)
	for _, size := range []int{300_000, 3 << 20} {
		o := g.put(size)
		g.download(o, admitAt)
		at := position{refs: o.refs, off: g.random.Int64N(int64(size))}
		b := g.crypt.Cache.acquire(at.blockID())
		b.data[g.random.IntN(len(b.data))] ^= 1
		g.crypt.Cache.release(b)
		if g.download(o, 1) == 0 {
			t.Error("the damaged block was not read from the drives")
		}
		if g.download(o, admitAt+1) != 0 {
			t.Error("the damaged block has stayed in the cache")
		}
	}
}

func TestBlockOfAPausedClientSurvivesEvictionAndClose(t *testing.T) {
	g := newGateway(t)
	o := g.put(1 << 20)
	g.download(o, admitAt)
	var got bytes.Buffer
	client := writerFunc(func(p []byte) (int, error) {
		if got.Len() == 0 {
			if len(p) > narrowBytes {
				t.Errorf("a client that has not proven fast holds %d bytes", len(p))
			}
			g.download(g.put(3<<20), admitAt)
			g.download(g.put(3<<20), admitAt)
			g.crypt.Cache.Close()
		}
		return got.Write(p)
	})
	_, err := o.plane.read(t.Context(), g.crypt.readThroughCache, o.plane.key.aead, client, storage.Owner{}, o.refs, 0, int64(len(o.body)))
	if err != nil || !bytes.Equal(got.Bytes(), o.body) {
		t.Errorf("got %d bytes that differ, and %v", got.Len(), err)
	}
}

func TestAbortedDownloadsLeakNoBlocks(t *testing.T) {
	g := newGateway(t)
	o, gone := g.put(3<<20), errors.New("the client has left")
	for range 200 {
		g.crypt.Cache.forget(o.refs)
		left := g.random.IntN(len(o.body))
		client := writerFunc(func(p []byte) (int, error) {
			if left -= len(p); left < 0 {
				return 0, gone
			}
			return len(p), nil
		})
		if err := o.plane.Read(Caching(t.Context()), client, storage.Owner{}, o.refs, 0, int64(len(o.body))); !errors.Is(err, gone) {
			t.Fatalf("got %v, want the client's error", err)
		}
	}
	g.crypt.Cache.forget(o.refs)
	all := g.crypt.Cache.arena.Get(testCacheBytes)
	if !g.crypt.Cache.arena.Put(all) {
		t.Error("an empty cache still uses memory")
	}
}

func TestCacheFreesWhatNobodyReads(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := newGateway(t)
		idle, busy := g.put(1<<20), g.put(1<<20)
		g.download(idle, admitAt)
		g.download(busy, admitAt)
		time.Sleep(cacheIdleMax / 2)
		g.download(busy, 1)
		time.Sleep(cacheIdleMax / 2)
		g.crypt.Cache.Trim()
		if g.download(busy, 1) != 0 || g.download(idle, 1) == 0 {
			t.Error("want only the object that was read within the last hour to stay")
		}
	})
}

func TestConcurrentRangesAreRightWhileTheCacheChanges(t *testing.T) {
	g := newGateway(t)
	var objects []*storedObject
	for i := range 6 {
		g.drives.whole = i%2 == 0
		objects = append(objects, g.put(blockBytes+g.random.IntN(1<<20)))
	}
	var clients sync.WaitGroup
	for range 4 {
		random := rand.New(rand.NewPCG(g.random.Uint64(), 3))
		clients.Go(func() {
			for range 60 {
				o := objects[random.IntN(len(objects))]
				off := random.IntN(2) * random.IntN(len(o.body))
				g.read(Caching(t.Context()), o, off, 1+random.IntN(len(o.body)-off))
			}
		})
	}
	clients.Wait()
	if g.crypt.Cache.blocks.Len() == 0 {
		t.Error("nothing was cached")
	}
}
