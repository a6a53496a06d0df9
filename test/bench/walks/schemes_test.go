//go:build integration

package walks

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/repair"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// TestWideSchemesSaveSpaceAndCostDiskTime measures one object at a time on 24 disks. The time of the disks limits how
// many reads and rebuilds can run together.
func TestWideSchemesSaveSpaceAndCostDiskTime(t *testing.T) {
	tier.Release(t)
	body := make([]byte, storage.ChunkBytesMax)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	size := float64(len(body))
	for class, want := range map[storage.StorageClass]float64{storage.Standard: 8.0 / 6, storage.StandardIA: 12.0 / 10, storage.Glacier: 20.0 / 17} {
		withStore(t, 24, func(s *store) {
			chunks := s.putOnly(class, body)
			ratio, owner, refs := s.heldBytes()/size, chunks[0].Owner, []*metapb.ChunkRef{}
			for _, c := range chunks {
				refs = append(refs, c.Ref)
			}
			if ratio < want || ratio > 1.01*want {
				t.Errorf("%s takes %.3f bytes for each stored byte, want %.3f", class, ratio, want)
			}
			speed := func(bytes float64, p pass) string {
				time.Sleep(time.Second)
				s.disks.useEmptyPageCache()
				seconds, share := s.measure(p)
				return fmt.Sprintf("%.0f MB/s and %.1f disk seconds per GB", bytes/seconds/1e6, 24*share*seconds/bytes*1e9)
			}
			get := speed(size, func(ctx context.Context) error {
				return s.Bodies.Read(ctx, io.Discard, owner, refs, 0, int64(len(body)))
			})
			rebuild := speed(size/float64(refs[0].K), func(ctx context.Context) error {
				for _, ref := range refs {
					// The target still has the shard and compares it, which a new drive would not do.
					top := s.Controller.Topology()
					s.disks.setInstant(path.Base(top.Drives[top.PGs[storage.PGID(ref.Pg)].Drives[0]].Path))
					if err := s.Chunks.Rebuild(ctx, owner, ref, []int{0}); err != nil {
						return err
					}
				}
				return nil
			})
			t.Logf("%s as %d+%d in %d chunks: %.3f bytes per byte; GET %s; rebuild %s", class, refs[0].K, refs[0].M, len(refs), ratio, get, rebuild)
		}, func(t *core.Tuning) { t.Controller.Medium = func(uint64) topology.Label { return topology.HDDLabel } })
	}
}

// putOnly stores the only object of a store, and returns its chunks.
func (s *store) putOnly(class storage.StorageClass, body []byte) []repair.NamedChunk {
	testkit.Must(s.t, s.bucket.PutInClass(s.t.Context(), "large", class, body))
	time.Sleep(5 * time.Second) // the last shards arrive
	chunks, _, err := s.Relinker.Rows.NamedChunks().Named(s.t.Context(), repair.Cursor{})
	testkit.Must(s.t, err)
	return chunks
}
