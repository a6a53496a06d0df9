package chunkio

import (
	"context"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"cairn/storage"
)

// unverifying counts the reads that skip checksums.
type unverifying struct {
	storage.ShardStore
	reads *atomic.Int64
}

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

func TestAuthenticatedReadsSkipTheChecksumsOfParity(t *testing.T) {
	var reads atomic.Int64
	c := newCluster(t, []int{2, 2, 2}, standard, withConfig(func(cfg *Config) {
		store := cfg.Store
		cfg.Store = func(id storage.DriveID) storage.ShardStore { return unverifying{store(id), &reads} }
	}))
	refs := c.mustWrite(randomBytes(rand.New(rand.NewPCG(5, 5)), 3<<20))
	c.recordDown(c.holder(refs[0], 0).id)
	if err := c.plane.Read(Authenticating(t.Context()), io.Discard, testOwner, refs, 0, 3<<20); err != nil || reads.Load() < 6 {
		t.Errorf("the read returns %v after %d shards without checksums, want three for each later stripe", err, reads.Load())
	}
}
