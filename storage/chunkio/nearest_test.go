package chunkio

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/seed"
)

// withLocal writes three stripes and a short one as 3+3, and places its shards at these distances.
func withLocal(t *testing.T, distances [6]int) (c *testCluster, refs []*metapb.ChunkRef, data []byte) {
	distance := map[storage.DriveID]int{}
	c = newCluster(t, []int{2, 2, 2}, standard, withClock, withConfig(func(cfg *Config) {
		cfg.Distance = func(id storage.DriveID) int { return distance[id] }
	}))
	data = randomBytes(rand.New(rand.NewPCG(5, 5)), 3<<20+1000)
	refs = c.mustWrite(data)
	for i, n := range distances {
		distance[c.holder(refs[0], i).id] = n
	}
	return c, refs, data
}

// shardsRead returns the shards that were read since the last call, as digits.
func (c *testCluster) shardsRead(ref *metapb.ChunkRef) (read string) {
	synctest.Wait()
	for i := range 6 {
		if c.holder(ref, i).reads.Swap(0) > 0 {
			read += string(rune('0' + i))
		}
	}
	return read
}

// TestLocalParityReplacesRemoteData checks which shards a read uses if some are in this process.
func TestLocalParityReplacesRemoteData(t *testing.T) {
	rnd := rand.New(rand.NewPCG(seed.Of(t), 1))
	for want, distances := range map[string][6]int{
		"012": {0, 1, 2, 2, 2, 2}, // no local parity
		"024": {1, 2, 2, 2, 0, 2},
		"135": {2, 1, 2, 0, 2, 0},
		"123": {2, 0, 0, 0, 0, 2}, // more than needed
		"034": {0, 2, 2, 1, 1, 2}, // parity elsewhere in the zone
		"345": {1, 2, 2, 0, 0, 0},
	} {
		bubble.Test(t, func(t *testing.T) {
			c, refs, data := withLocal(t, distances)
			c.mustRead(refs, data, 0, int64(len(data)))
			if got := c.shardsRead(refs[0]); got != want {
				t.Errorf("at the distances %v, the shards %s were read, want %s", distances, got, want)
			}
			c.mustRead(refs, data, 400_000, 1000)
			if got := c.shardsRead(refs[0]); got != "1" {
				t.Errorf("at the distances %v, a small range was read from the shards %s", distances, got)
			}
			for range 5 {
				off := rnd.Int64N(int64(len(data)))
				c.mustRead(refs, data, off, rnd.Int64N(int64(len(data))-off))
			}
			synctest.Wait()
			c.idle()
		})
	}
}

// A read returns to the data shards if the local drive is of no help, and does not
// try it again for each stripe.
func TestReadReturnsToDataShardsIfLocalParityFails(t *testing.T) {
	for name, trouble := range map[string]func(*fakeDrive){
		"corrupt": func(d *fakeDrive) {
			for id := range d.shards {
				d.bad[id] = true
			}
		},
		"failed": func(d *fakeDrive) { d.failed = errs.New(errs.DriveFailed, "", "", "") },
		"hangs":  func(d *fakeDrive) { d.hang = make(chan struct{}) },
	} {
		bubble.Test(t, func(t *testing.T) {
			c, refs, data := withLocal(t, [6]int{1, 2, 2, 2, 0, 2})
			local := c.holder(refs[0], 4)
			local.set(trouble)
			c.mustRead(refs, data, 0, int64(len(data)))
			if n := local.reads.Load(); n == 0 || n > 2 {
				t.Errorf("%s: the local drive was read %d times", name, n)
			}
			if local.hang != nil {
				close(local.hang)
			}
			synctest.Wait()
			c.idle()
		})
	}
}

// TestBusyLocalDriveIsSpared checks that a local drive with many reads in progress gets no additional ones.
func TestBusyLocalDriveIsSpared(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, refs, data := withLocal(t, [6]int{1, 2, 2, 2, 0, 2})
		c.plane.view().groups[storage.PGID(refs[0].Pg)].drives[4].reading.Store(substituteReadsMax)
		c.mustRead(refs, data, 0, int64(len(data)))
		if got := c.shardsRead(refs[0]); got != "012" {
			t.Errorf("the shards %s were read", got)
		}
	})
}

// writeSizes records the length of each write.
type writeSizes struct {
	got   bytes.Buffer
	sizes []int
}

func (w *writeSizes) Write(p []byte) (int, error) {
	w.sizes = append(w.sizes, len(p))
	return w.got.Write(p)
}

// A fast dst gets small writes at first, and entire shards later.
func TestWritesGrowForAFastDestination(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, refs, data := withLocal(t, [6]int{})
		var w writeSizes
		if err := c.plane.Read(t.Context(), &w, testOwner, refs, 0, 3<<20); err != nil || !bytes.Equal(w.got.Bytes(), data[:3<<20]) {
			t.Fatal("wrong bytes, or", err)
		}
		before := 0
		for _, n := range w.sizes {
			if n > max(slowPiece, before/4) {
				t.Errorf("a write of %d bytes after %d", n, before)
			}
			before += n
		}
		if last := w.sizes[len(w.sizes)-1]; last < 340_000 {
			t.Errorf("the last write has %d bytes", last)
		}
	})
}

// With 3+3, a zone has two of the three shards that a read needs. To rebuild both, it needs three from elsewhere, once.
func TestReadsAndRepairsFetchTheMinimumFromOtherZones(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, refs, data := withLocal(t, [6]int{2, 2, 2, 2, 0, 0})
		wantShards := func(what string, shards int64) {
			synctest.Wait()
			var got int64
			for i := range 4 {
				got += c.holder(refs[0], i).readBytes.Swap(0)
			}
			if want := shards * int64(len(data)) / 3; got < want*99/100 || got > want*101/100 {
				t.Errorf("%s fetched %d bytes from other zones, want about %d", what, got, want)
			}
		}
		c.mustRead(refs, data, 0, int64(len(data)))
		wantShards("a read", 1)
		for _, i := range []int{4, 5} {
			c.holder(refs[0], i).set(func(d *fakeDrive) { clear(d.shards) })
		}
		if err := c.plane.Rebuild(t.Context(), testOwner, refs[0], []int{4, 5}); err != nil {
			t.Fatal(err)
		}
		wantShards("the repair of a zone", 3)
	})
}
