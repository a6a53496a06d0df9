package repair

import (
	"context"
	"slices"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A hard disk that reads back each run moves every byte twice and seeks in between, while the data still lacks its
// redundancy. So a group with a slot that is rebuilt on a hard disk gets two passes. The first one only writes. The
// second one reads all shards of that slot, rebuilds the bad ones with a read-back, and clears the
// slots. Which slots need it follows from the topology, so that a restart does not skip it. A worker also remembers
// them, in case the topology changes in between.

// rebuiltOnHardDisks returns those of the dirty slots that get all their shards anew, and are on hard disks. That
// excludes moves, outages, and groups in which so many slots are in doubt that they must have most of their shards.
func rebuiltOnHardDisks(t *topology.Topology, pg *topology.PG, dirty []int) []int {
	slots := slices.DeleteFunc(slices.Clone(dirty), func(i int) bool { return pg.DirtySince[i] != 1 || !pg.Previous[i].IsZero() })
	if len(slots) > int(pg.Scheme.M) {
		return nil
	}
	return slices.DeleteFunc(slots, func(i int) bool { return !t.Drives[pg.Drives[i]].Label.Rotating() })
}

// planPassesLocked determines the slots of a new pass that need two.
func (r *Resync) planPassesLocked(t *topology.Topology, run *resyncRun) {
	id := run.pg.ID
	for _, i := range rebuiltOnHardDisks(t, &run.pg, run.slots) {
		r.mu.unverified[slotKey{id, i}] = true
	}
	run.rebuilt = slices.DeleteFunc(slices.Clone(run.slots), func(i int) bool { return !r.mu.unverified[slotKey{id, i}] })
}

type slotKey struct {
	pg    storage.PGID
	index int
}

// onlyWrites reports whether this is the first of two passes.
func (run *resyncRun) onlyWrites() bool { return len(run.rebuilt) > 0 && !run.verifying }

// verifiesLater reports whether a second pass will read the shards of all these slots.
func (run *resyncRun) verifiesLater(slots []int) bool {
	return run.onlyWrites() && !slices.ContainsFunc(slots, func(i int) bool {
		return !slices.Contains(run.rebuilt, i) || !run.pg.Previous[i].IsZero()
	})
}

// unverifiedShards are the shards of a page that one drive has yet to read, in the order of their locations.
type unverifiedShards struct {
	src    *source
	shards []storage.ShardInfo
}

// listUnverified collects the shards of the rebuilt slots in the current page.
func (run *resyncRun) listUnverified() {
	for _, src := range run.srcs {
		slot := slices.Index(run.pg.Drives, src.drive)
		if !slices.Contains(run.rebuilt, slot) {
			continue
		}
		u := unverifiedShards{src: src}
		for _, c := range run.page {
			for _, sh := range c.shards {
				if sh.src == src && int(sh.index) == slot {
					id := storage.ShardID{PG: run.pg.ID, Chunk: c.id, Stripe: sh.stripe, Index: sh.index}
					u.shards = append(u.shards, storage.ShardInfo{ID: id, Bytes: sh.bytes})
				}
			}
		}
		if v, ok := src.store.(storage.RunVerifier); ok {
			v.SortByLocation(u.shards)
		}
		if len(u.shards) > 0 {
			run.unverified = append(run.unverified, u)
		}
	}
}

// verifyPage reads unverified shards until none is left or the time is over. It removes bad ones from the page, so that
// they are rebuilt like missing ones.
func (r *Resync) verifyPage(ctx context.Context, run *resyncRun, until time.Time) error {
	for first := true; len(run.unverified) > 0 && (first || time.Now().Before(until)); first = false {
		u, checked := &run.unverified[0], 0
		if v, ok := u.src.store.(storage.RunVerifier); ok {
			checked = v.VerifyRun(ctx, u.shards)
		}
		if checked == 0 {
			switch err := verifyShard(ctx, u.src.store.Behind(), u.shards[0]); {
			case errs.Is(err, errs.Corrupt):
				id := u.shards[0].ID
				r.warn(ctx, "rebuilt shard is corrupt, rebuilding it again", err)
				r.cfg.Damage.RecordCorruption(u.src.drive, id.Chunk, int(id.Index))
				run.unlist(u.src, id)
			case errs.Is(err, errs.NotFound):
				run.unlist(u.src, u.shards[0].ID)
			case err != nil && !errs.Is(err, errs.Gone):
				return err
			}
			checked = 1
		}
		if u.shards = u.shards[checked:]; len(u.shards) == 0 {
			run.unverified = run.unverified[1:]
		}
	}
	return nil
}

// verifyShard reads a shard, without transferring it if it is on another node.
func verifyShard(ctx context.Context, store storage.ShardStore, sh storage.ShardInfo) error {
	if remote, ok := store.(storage.Remote); ok {
		if _, err := remote.Digest(ctx, sh.ID, sh.Bytes); !errs.Is(err, errs.NotImplemented) {
			return err
		}
	}
	return readWhole(ctx, store, sh.ID, sh.Bytes)
}

// unlist removes a drive's shard from the page.
func (run *resyncRun) unlist(src *source, id storage.ShardID) {
	c := &run.page[slices.IndexFunc(run.page, func(c chunk) bool { return c.id == id.Chunk })]
	c.shards = slices.DeleteFunc(c.shards, func(sh shard) bool { return sh.src == src && sh.stripe == id.Stripe && sh.index == id.Index })
}
