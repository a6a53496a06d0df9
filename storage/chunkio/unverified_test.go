package chunkio

import (
	"context"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

// unverifying counts the reads that skip checksums.
type unverifying struct {
	storage.ShardStore
	reads *atomic.Int64
}

func (u unverifying) Behind() storage.ShardStore { return u }

func (u unverifying) ReadUnverified(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	u.reads.Add(1)
	return u.ReadAt(ctx, id, off, p)
}

// Checksums are skipped only for clients that authenticate the data, and never in the first stripe.
func TestUnverifiedReadsNeedAClientThatAuthenticates(t *testing.T) {
	var reads atomic.Int64
	c := newCluster(t, []int{2, 2, 2}, standard, withConfig(func(cfg *Config) {
		store := cfg.Store
		cfg.Store = func(id storage.DriveID) storage.ShardStore { return unverifying{store(id), &reads} }
	}))
	refs := c.mustWrite(randomBytes(rand.New(rand.NewPCG(5, 5)), 3<<20))
	for name, tc := range map[string]struct {
		ctx       context.Context
		n         int64
		unchecked bool
	}{
		"plain":      {t.Context(), 3 << 20, false},
		"large":      {Authenticating(t.Context()), 3 << 20, true},
		"one stripe": {Authenticating(t.Context()), 1 << 20, false},
		"background": {Background(Authenticating(t.Context())), 3 << 20, false},
	} {
		if err := c.plane.Read(tc.ctx, io.Discard, testOwner, refs, 0, tc.n); err != nil {
			t.Fatal(err)
		}
		if got := reads.Swap(0); (got > 0) != tc.unchecked {
			t.Errorf("%s: %d reads without checksums", name, got)
		}
	}
}

// corruptParity has damaged parity shards in the second stripe, which only a read with checksums notices.
type corruptParity struct{ storage.ShardStore }

func (c corruptParity) Behind() storage.ShardStore { return c }

func (c corruptParity) ReadAt(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	if id.Stripe == 1 && id.Index >= 3 {
		return errs.New(errs.Corrupt, "read", "", "the checksum is wrong")
	}
	return c.ShardStore.ReadAt(ctx, id, off, p)
}

func (c corruptParity) ReadUnverified(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	return c.ShardStore.ReadAt(ctx, id, off, p)
}

func TestAuthenticatedReadReportsCorruptParity(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		distances := map[storage.DriveID]int{}
		c := newCluster(t, []int{2, 2, 2}, standard, withClock, withConfig(func(cfg *Config) {
			store := cfg.Store
			cfg.Store = func(id storage.DriveID) storage.ShardStore { return corruptParity{store(id)} }
			cfg.Distance = func(id storage.DriveID) int { return distances[id] }
		}))
		refs := c.mustWrite(randomBytes(rand.New(rand.NewPCG(5, 5)), 3<<20))
		synctest.Wait()
		distances[c.holder(refs[0], 1).id] = otherZone // so that parity replaces it
		err := c.plane.Read(Authenticating(t.Context()), io.Discard, testOwner, refs, 0, 3<<20)
		synctest.Wait()
		if err != nil || len(c.bad.shards) == 0 {
			t.Errorf("want the read to succeed and report the parity, got %v and %d reports", err, len(c.bad.shards))
		}
	})
}
