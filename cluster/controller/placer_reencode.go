package controller

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"cairn/cluster/plan"
	"cairn/cluster/upgrade"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/worker"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// A placement group keeps the form with which it was created. A group from the time when there was only one drive has a
// single copy of everything permanently, and a group that uses all drives of the store cannot continue when drives are
// removed. Therefore groups that no longer fit the store are closed, so that no new chunks are written to them. The
// workers of package repair rewrite their data in other groups, and they are removed when no drive contains their data.

const (
	closeDelay            = time.Minute      // time without a change of drives before groups are closed: after one zone was added, more may follow
	closeDelayBusy        = 5 * time.Minute  // the same while drives are down or being filled, which is more urgent but may take long
	closeDelayUnprotected = 40 * time.Second // time for which better groups must have existed before groups without any redundancy are closed, regardless of other work
	closeDelayBlocking    = 5 * time.Second  // time for which the set of leaving drives must be unchanged before groups that block them are closed: more drives may be asked to leave
	emptyEvery            = 5 * time.Second  // interval between searches for closed groups without data
	emptyChecksMax        = 64               // groups in one search
	closeMax              = 1000             // groups closed by one command
)

// reencodeState records since when the drives have not changed.
type reencodeState struct {
	version          uint64 // of the last processed topology
	drives           string
	busy             bool
	since            time.Time
	leaving          string    // leaving drives
	leavingSince     time.Time // since when they are the same
	toClose          []uint32  // groups to close
	unprotected      []uint32  // those of them without redundancy
	unprotectedSince time.Time // since when there are such groups
	blocking         []uint32  // those of them that prevent drives from leaving
	closed           []storage.PGID
	searchedAt       time.Time // last search for empty groups
	next             int       // index in closed
}

// update processes a topology.
func (q *reencodeState) update(t *topology.Topology) {
	if t.Version == q.version && !q.since.IsZero() {
		return
	}
	q.version = t.Version
	var drives, leavers strings.Builder
	busy := false
	for _, d := range t.SortedDrives() {
		if placement.IsLeaving(t, d.ID) {
			leavers.WriteString(d.ID.String())
		}
		fmt.Fprintf(&drives, "%s %s %s %v,", d.ID, d.Zone, d.Label,
			placement.IsLeaving(t, d.ID)) // without its state: a drive that repeatedly goes down must not delay all others
		busy = busy || (d.State != topology.DriveActive && !placement.IsLeaving(t, d.ID))
	}
	for _, pg := range t.PGs {
		for i, since := range pg.DirtySince {
			moves := since == 1 && !pg.Previous[i].IsZero() // moved between working drives
			busy = busy || (since != 0 && !moves && !placement.IsLeaving(t, pg.Drives[i]) && plan.IsUp(t, pg.Drives[i]))
		}
	}
	if q.since.IsZero() || drives.String() != q.drives {
		q.since = time.Now()
	}
	if q.leavingSince.IsZero() || leavers.String() != q.leaving {
		q.leaving, q.leavingSince = leavers.String(), time.Now()
	}
	q.drives, q.busy, q.toClose, q.unprotected, q.blocking, q.closed = drives.String(), busy, nil, nil, nil, nil
	for _, id := range plan.NeedReencoding(t) {
		pg := t.PGs[id]
		if pg.Closed {
			q.closed = append(q.closed, id)
			continue
		}
		q.toClose = append(q.toClose, uint32(id))
		if pg.Scheme.M == 0 {
			q.unprotected = append(q.unprotected, uint32(id))
		}
		if plan.LacksReplacementDrive(t, &pg) {
			q.blocking = append(q.blocking, uint32(id))
		}
	}
	if len(q.unprotected) == 0 {
		q.unprotectedSince = time.Time{}
	} else if q.unprotectedSince.IsZero() {
		q.unprotectedSince = time.Now()
	}
}

// due returns the groups to close now.
func (q *reencodeState) due() []uint32 {
	switch rest := time.Since(q.since); {
	case rest >= closeDelay && !q.busy, rest >= closeDelayBusy:
		return q.toClose
	case len(q.unprotected) > 0 && time.Since(q.unprotectedSince) >= closeDelayUnprotected:
		return q.unprotected
	case time.Since(q.leavingSince) >= closeDelayBlocking:
		return q.blocking
	}
	return nil
}

// reencodeLoop closes and removes placement groups that no longer fit the store, on the node that leads the system
// group.
func (pl *placer) reencodeLoop(ctx context.Context) {
	ticker := pulse.NewTicker(pl.cfg.Tick)
	defer ticker.Stop()
	q := reencodeState{}
	for ; ; worker.Report(ctx, nil) {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		t := pl.view.Topology()
		if t.Version == 0 || upgrade.Pending(t) || t.Paused {
			continue
		}
		if pl.cfg.Cluster != nil {
			if _, leads := pl.view.leadsSystem(); !leads {
				q.update(t) // the next leader must not have to wait again
				continue
			}
		}
		q.update(t)
		if due := q.due(); len(due) > 0 {
			pl.closePGs(ctx, &q, due)
		} else if len(q.closed) > 0 && time.Since(q.searchedAt) >= emptyEvery {
			pl.removeEmpty(ctx, t, &q)
			q.searchedAt = time.Now()
		}
	}
}

func (pl *placer) closePGs(ctx context.Context, q *reencodeState, pgs []uint32) {
	pgs = pgs[:min(closeMax, len(pgs))]
	_, err := pl.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_ClosePgs{ClosePgs: &metapb.ClosePGsOp{Pgs: pgs}}})
	if err != nil {
		now := time.Now()
		q.since, q.leavingSince, q.unprotectedSince = now, now, now // do not retry at every tick
		if ctx.Err() == nil {
			pl.logOnce("outgrown", slog.LevelWarn, fmt.Sprintf("placement groups that the store has outgrown can't be closed yet: %v", err))
		}
		return
	}
	pl.logOnce("outgrown", slog.LevelInfo, "")
	pl.log.Info("placement groups no longer fit the store, rewriting their data", "groups", len(pgs))
	pl.drives.refresh(ctx)
	// Groups for unequal drives may be among them. Until they have successors, large chunks would be rewritten as copies.
	if t, spaces := pl.view.Topology(), pl.view.Spaces(); spaces != nil {
		pl.addGroups(ctx, "unequal drives", plan.LayerPGs(t, pl.cfg.Classes, *spaces))
	}
}

// removeEmpty removes closed groups of which no drive contains data.
func (pl *placer) removeEmpty(ctx context.Context, t *topology.Topology, q *reencodeState) {
	op := &metapb.RemovePGsOp{}
	for range min(emptyChecksMax, len(q.closed)) {
		q.next = (q.next + 1) % len(q.closed)
		pg := t.PGs[q.closed[q.next]]
		if pl.isDrained(ctx, t, &pg) {
			op.Pgs = append(op.Pgs, &metapb.PGAt{Id: uint32(pg.ID), Epoch: uint64(pg.Epoch)})
		}
	}
	if len(op.Pgs) == 0 || ctx.Err() != nil {
		return
	}
	_, err := pl.view.propose(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_RemovePgs{RemovePgs: op}})
	switch {
	case err == nil:
		pl.log.Info("removed empty placement groups that are no longer used", "groups", len(op.Pgs))
		pl.drives.refresh(ctx)
	case !errs.Is(err, errs.Conflict) && ctx.Err() == nil:
		pl.log.Warn("cannot remove empty placement groups yet", "err", err)
	}
}

// isDrained reports whether a closed group contains no data and cannot receive any. First, all its drives persist the
// epoch in which it was closed. From then on they reject appends of writers that do not know of it yet, and the other
// writers send none.
//
// A lost or replaced drive may return with the last shards of a chunk. If there are no more such drives than the code
// tolerates, or fewer than are needed to read anything, the chunk must also have had shards on one of the other drives.
// If there are more, the group remains, closed and empty, until it is given up by an administrator. A drive that left
// on request contained no data at that time, and never returns.
func (pl *placer) isDrained(ctx context.Context, t *topology.Topology, pg *topology.PG) bool {
	ctx, cancel := context.WithTimeout(ctx, groupCheckTimeout)
	defer cancel()
	storeOf := pl.drives.Store
	if pl.cfg.Cluster != nil {
		storeOf = pl.cfg.Cluster.Store
	}
	if storeOf == nil {
		return false
	}
	var stores []storage.ShardStore
	mayReturn := 0
	for i, id := range slices.Concat(pg.Drives, pg.Previous) {
		d := t.Drives[id]
		lost := d.State != topology.DriveActive && (d.State != topology.DriveDown || placement.IsLeaving(t, id)) // or there is no drive
		if i < len(pg.Drives) && (lost && !retired(t, id) || plan.Replaced(t, &d)) {
			mayReturn++
		}
		if lost {
			continue
		}
		store := storeOf(id)
		if d.State != topology.DriveActive || store == nil || !holdsNoneOf(ctx, store, pg.ID) {
			return false
		}
		stores = append(stores, store)
	}
	if mayReturn > int(pg.Scheme.M) && mayReturn >= int(pg.Scheme.K) {
		return false
	}
	for _, s := range stores {
		if s.SetEpochs(ctx, map[storage.PGID]storage.Epoch{pg.ID: pg.Epoch}) != nil {
			return false
		}
	}
	return !slices.ContainsFunc(stores, func(s storage.ShardStore) bool { return !holdsNoneOf(ctx, s, pg.ID) })
}

// holdsNoneOf reports whether a drive certainly has no shard of a group.
func holdsNoneOf(ctx context.Context, s storage.ShardStore, pg storage.PGID) bool {
	found := false
	err := s.List(ctx, pg, storage.ChunkID{}, func(storage.ShardInfo) bool {
		found = true
		return false
	})
	return err == nil && !found
}
