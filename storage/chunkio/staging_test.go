package chunkio

import (
	"bytes"
	"io"
	"slices"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

func withQuorumWait(_ *testCluster, cfg *Config) { cfg.QuorumWait = 0 }

func (c *testCluster) writeStaged(s *Staging, size int, body ...io.Reader) ([]*metapb.ChunkRef, error) {
	return c.plane.Write(c.t.Context(), WriteRequest{
		Owner: testOwner, Class: storage.Standard, Size: int64(size), Body: io.MultiReader(body...), Staging: s, BirthMS: func() int64 { return 1 },
	})
}

// setZone stops or starts the drives of a zone, and records that.
func (c *testCluster) setZone(zone topology.Zone, state topology.DriveState) {
	c.change(func(t *topology.Topology) {
		for id, d := range t.Drives {
			if d.Zone != zone {
				continue
			}
			d.State = state
			if t.Drives[id] = d; state == topology.DriveActive {
				c.gone.Delete(id)
			} else {
				c.gone.Store(id, true)
			}
		}
	})
}

func TestWriteResendsOnlyTheShardsThatABriefFaultLost(t *testing.T) {
	data := testkit.Content(1, 4<<20)
	for _, kind := range []errs.Kind{errs.Unavailable, errs.AccessDenied, errs.StaleEpoch} {
		bubble.Test(t, func(t *testing.T) {
			c := newCluster(t, []int{2, 2, 2}, standard, withClock, withQuorumWait, withAsync)
			until := time.Now().Add(2 * time.Second)
			for _, d := range c.order[:2] {
				c.drives[d.ID].appendTo = func(h storage.ShardHeader) error {
					if h.ID.Stripe > 0 && time.Now().Before(until) {
						return errs.New(kind, "test", "", "")
					}
					return nil
				}
			}
			refs := c.mustWrite(data)
			c.checkPromise(refs)
			c.mustRead(refs, data, 0, int64(len(data)))
			if n := c.drives[c.order[2].ID].appends.Load(); len(refs) != 1 || n != 4 {
				t.Errorf("%v: got %d chunks and %d appends on a healthy drive, want 1 and 4", kind, len(refs), n)
			}
			c.idle()
		})
	}
}

func TestWriteWaitsForTheRecordOfAnOutageButNeverAssumesIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock, withQuorumWait)
		for _, d := range c.order[:2] {
			c.drives[d.ID].failed = errs.New(errs.Unavailable, "test", "", "")
		}
		data := make([]byte, 200_000)
		if _, err := c.write(t.Context(), data, storage.Standard); !errs.Is(err, errs.Unavailable) {
			t.Errorf("without the record: got %v, want Unavailable", err)
		}
		time.AfterFunc(2*time.Second, func() { c.setZone("a", topology.DriveDown) })
		c.checkPromise(c.mustWrite(data))
		c.idle()
	})
}

// The client is silent while zone b returns and zone c stops.
func TestOpenUploadSurvivesARollingRestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock, withQuorumWait)
		data, repair := testkit.Content(2, 6<<20), UploadRepair{c.plane}
		wantLeft := func(when string, want int64) {
			if n, _ := repair.Left(); n != want {
				t.Errorf("%s: %d chunks wait for a repair, want %d", when, n, want)
			}
		}
		var s Staging
		defer s.Close()
		c.setZone("b", topology.DriveDown)
		first, err := c.writeStaged(&s, 1<<20, bytes.NewReader(data[:1<<20]))
		testkit.Must(t, err)
		rest, err := c.writeStaged(&s, 5<<20, bytes.NewReader(data[1<<20:5<<20]), &hookReader{bytes.NewReader(data[5<<20:]), func() {
			wantLeft("b is down", 2)
			c.setZone("b", topology.DriveActive)
			wantLeft("b is back", 2)
			_, _, err := repair.Step(t.Context())
			testkit.Must(t, err)
			wantLeft("after the repair", 0)
			c.setZone("c", topology.DriveDown)
		}})
		testkit.Must(t, err)
		refs := slices.Concat(first, rest)
		for _, state := range []topology.DriveState{topology.DriveDown, topology.DriveActive} {
			c.setZone("c", state)
			_, err = c.plane.EnsureDurable(t.Context(), refs)
			testkit.Must(t, err)
			c.checkPromise(refs)
			c.mustRead(refs, data, 0, int64(len(data)))
		}
		c.idle()
	})
}

func TestStagedShardsFollowTheirPositions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{1, 1}, standard, withClock)
		var s Staging
		defer s.Close()
		refs, err := c.writeStaged(&s, 100, bytes.NewReader(make([]byte, 100)))
		testkit.Must(t, err)
		c.change(func(top *topology.Topology) {
			pg := top.PGs[storage.PGID(refs[0].Pg)]
			copy(pg.Previous, pg.Drives)
			slices.Reverse(pg.Drives)
		})
		c.holder(refs[0], 0).appendTo = func(storage.ShardHeader) error { return errs.New(errs.DriveFailed, "test", "", "") }
		if _, err := c.plane.EnsureDurable(t.Context(), refs); !errs.Is(err, errs.Unavailable) {
			t.Errorf("the new drive fails: got %v, want Unavailable", err)
		}
		c.holder(refs[0], 0).set(func(d *fakeDrive) { d.appendTo = nil })
		_, err = c.plane.EnsureDurable(t.Context(), refs)
		testkit.Must(t, err)
		c.checkPromise(refs)
	})
}

func TestEveryChunkIsEitherHandedOverOrDiscarded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fates := map[storage.ChunkID]int{}
		count := func(_ storage.Owner, refs []*metapb.ChunkRef) {
			for _, ref := range refs {
				fates[storage.ChunkID(ref.Id)]++
			}
		}
		c := newCluster(t, []int{3}, nil, withClock, withConfig(func(cfg *Config) { cfg.Discard = count }))
		c.protectOneDrive()
		c.drives[c.order[0].ID].failed = errs.New(errs.DriveFailed, "test", "", "") // so each write leaves its first chunk
		data := make([]byte, 1<<20+1)
		for _, end := range []string{"committed", "rejected", "hung up"} {
			var s Staging
			size := len(data)
			if end == "hung up" {
				size++
			}
			refs, err := c.writeStaged(&s, size, bytes.NewReader(data))
			if (err != nil) != (end == "hung up") {
				t.Fatalf("%s: got %v, want an error only for a short body", end, err)
			}
			if end == "committed" {
				count(c.plane.HandOver(refs))
			}
			s.Close()
			c.idle()
		}
		for _, d := range c.drives {
			for id := range d.shards {
				if fates[id.Chunk] != 1 {
					t.Errorf("shard %s was handed over or discarded %d times, want once", id, fates[id.Chunk])
				}
			}
		}
		if n := len(c.plane.staged.chunks); n != 0 || len(fates) != 5 {
			t.Errorf("%d of %d chunks are still staged, want 0 of 5", n, len(fates))
		}
	})
}
