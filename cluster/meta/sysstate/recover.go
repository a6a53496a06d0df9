package sysstate

import (
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// outMax is how many banned replicas of a group are remembered. The latest ones stay.
const outMax = 1024

// putOut adds replicas that must never act again to a group's row. It reports whether any of them is new: then the
// group was recovered without it.
func putOut(g *metapb.SysGroup, ids []string) (news bool) {
	for _, id := range ids {
		if id != "" && len(id) <= nameBytesMax && !slices.Contains(g.Out, id) {
			g.Out, news = append(g.Out, id), true
		}
	}
	g.Out = g.Out[max(0, len(g.Out)-outMax):]
	return news
}

// keepUnnamed keeps data that no row names, and starts a search for data that rows lack. A group was recovered, and its
// copy may lack an unknown number of its last commands.
func (t *tx) keepUnnamed() {
	t.store.KeepBeforeMs = max(t.store.KeepBeforeMs, t.now+storage.OrphanAge.Milliseconds())
	t.store.RelinkMs, t.moved = 1, true
	if t.cmd.Version >= uint32(topology.Format4) {
		// Any time in January 1970 is before all chunks. Each recovery takes another one, so that a search that began
		// earlier cannot end this one.
		t.store.RelinkMs += int64(t.store.Version % 1e9)
	}
}

// leapStore advances the store's own counters into an era, beyond all values that were issued before.
func leapStore(st *metapb.SysStore, era topology.Era) {
	st.Version, st.Config = era.Count(st.Version), era.Count(st.Config)
	st.NextBucket, st.NextGroup = era.Count(st.NextBucket), era.Count(st.NextGroup)
	st.NextPg = uint32(era.NextPG(storage.PGID(st.NextPg)))
}

// leap begins the next era, or a later one that the command names: the system group continues with a copy that may lack
// the last commands. Their counts and IDs must not be used again. Ranges may have rows of a bucket that is forgotten
// here, drives may know newer epochs, and nodes may know a newer topology.
func (t *tx) leap(era topology.Era) error {
	t.moved, t.conf = true, true
	if t.cmd.Version < uint32(topology.Format3) {
		return t.leapByFormat2()
	}
	era = max(era, topology.EraOf(t.store.Version)+1)
	leapStore(t.store, era)
	if err := t.eachPG(func(pg *metapb.SysPG) bool {
		pg.Epoch = era.Count(pg.Epoch)
		return true
	}); err != nil {
		return err
	}
	if err := changeAll(t, kindTarget, func(target *metapb.SysTarget) error {
		target.Generation = era.Count(target.Generation)
		return put(t.b, targetKey(target.Name), target)
	}); err != nil {
		return err
	}
	// Ranges ignore rows with a lower generation than they know. So the configurations of all buckets are sent to them
	// again, with a generation that is certainly higher.
	return changeAll(t, kindBucket, func(bk *metapb.SysBucket) error {
		bk.Generation = era.Count(bk.Generation)
		if err := put(t.b, bucketKey(bk.Id), bk); err != nil {
			return err
		}
		return t.b.Set(pendingKey(bk.Id), nil, nil)
	})
}

// changeAll calls fn, which may write, for all rows of a kind.
func changeAll[R any, M interface {
	*R
	message
}](t *tx, kind byte, fn func(M) error) error {
	var all []M // collected first, because an iterator does not see changes of the batch
	err := rows(t.b, kind, func() M { return new(R) }, func(row M) error {
		all = append(all, row)
		return nil
	})
	for _, row := range all {
		if err == nil {
			err = fn(row)
		}
	}
	return err
}

// How far the counters advance in commands of earlier formats.
const (
	leapIDs    = 10_000  // of groups and placement groups
	leapCounts = 1 << 20 // for IDs of buckets, epochs, and counts that nodes compare
)

func (t *tx) leapByFormat2() error {
	st := t.store
	st.NextBucket, st.NextGroup, st.NextPg = st.NextBucket+leapCounts, st.NextGroup+leapIDs, st.NextPg+leapIDs
	st.Version, st.Config = st.Version+leapCounts, st.Config+leapCounts
	return t.eachPG(func(pg *metapb.SysPG) bool {
		pg.Epoch += leapCounts
		return true
	})
}

// outdoEpochs raises the epochs of placement groups above those that a drive remembers. It does not change groups that
// already have higher ones.
func (t *tx) outdoEpochs(op *metapb.OutdoEpochsOp) error {
	if t.cmd.Version < uint32(topology.Format3) {
		return refuse(errs.InvalidRequest, "the command needs format %d", topology.Format3)
	}
	known := make(map[uint32]uint64, len(op.GetPgs()))
	for _, at := range op.GetPgs() {
		known[at.GetId()] = max(known[at.GetId()], at.GetEpoch())
	}
	return t.eachPG(func(pg *metapb.SysPG) bool {
		if known[pg.Id] <= pg.Epoch {
			return false
		}
		pg.Epoch, t.moved = known[pg.Id]+1, true
		return true
	})
}
