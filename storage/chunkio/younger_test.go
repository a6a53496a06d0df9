package chunkio

import (
	"context"
	"math/rand/v2"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// TestGroupNotKnownYet reads an object that another node has stored in a placement group that was just created and is
// not known to this node. The node must get the newest topology. It must not do so repeatedly for a group that was
// permanently removed or that no node knows.
func TestGroupNotKnownYet(t *testing.T) {
	renewed, now := 0, (*topology.Topology)(nil)
	var c *testCluster
	c = newCluster(t, []int{2, 2, 2}, []storage.StorageClass{storage.Standard}, withConfig(func(cfg *Config) {
		cfg.Renew = func(context.Context) error {
			renewed++
			if now == nil {
				return errs.New(errs.Unavailable, "renew", "", "nobody leads")
			}
			c.topology.Store(now)
			return nil
		}
	}))
	data := randomBytes(rand.New(rand.NewPCG(1, 1)), 3<<20)
	refs := c.mustWrite(data)
	newest := c.topology.Load()
	behind := func() {
		renewed, now = 0, newest
		c.topology.Store(
			&topology.Topology{
				Version: newest.Version, Format: newest.Format, Drives: newest.Drives, PGs: map[storage.PGID]topology.PG{},
				NextPG: storage.PGID(refs[0].Pg),
			},
		)
	}
	for name, ask := range map[string]func() error{
		"read":    func() error { c.mustRead(refs, data, 0, int64(len(data))); return nil },
		"check":   func() error { _, err := c.plane.CheckChunk(t.Context(), testOwner, refs[0]); return err },
		"rebuild": func() error { return c.plane.Rebuild(t.Context(), testOwner, refs[0], []int{0}) },
	} {
		behind()
		if err := ask(); err != nil || renewed != 1 {
			t.Errorf("%s: %v, after %d looks", name, err, renewed)
		}
	}
	behind()
	now = nil
	if _, err := c.read(refs, 0, 1); !errs.Is(err, errs.Unavailable) || renewed != 1 {
		t.Errorf("nobody knows the newest topology: %v, after %d looks", err, renewed)
	}
	behind()
	if done, err := c.plane.Remove(t.Context(), refs); !done || err != nil || renewed != 1 {
		t.Errorf("remove: %v, %v, after %d looks", done, err, renewed)
	}
	behind()
	c.change(func(top *topology.Topology) { top.NextPG = storage.PGID(refs[0].Pg) + 1 })
	if _, err := c.plane.Remove(t.Context(), []*metapb.ChunkRef{refs[0]}); err != nil || renewed != 0 {
		t.Errorf("remove from a group that is gone: %v, after %d looks", err, renewed)
	}
}
