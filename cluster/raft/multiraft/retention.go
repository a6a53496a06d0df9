package multiraft

import (
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/topology"
)

// raft truncates the log after each marker, whatever the followers need. Under load, the entries after a snapshot would
// be gone before the snapshot has arrived, and the follower would need one snapshot after the other. So a leader
// postpones truncations while a follower that responds needs their entries. It gives up if its drive is below half
// of the reserve, or if the entries are so large that another snapshot is cheaper.

const (
	retainSilence    = 30 * time.Second // without a response, after which a follower no longer holds the log
	retainCheckEvery = time.Second
	retainMarkersMin = 16   // even a small group may keep this multiple of Config.SnapshotBytes
	retainStateRatio = 2    // a large one may keep this multiple of its state, which is compressed
	postponedMax     = 4096 // truncations; further ones replace the last
)

// truncation is a request of raft to remove the beginning of the log.
type truncation struct {
	through      uint64 // index of the last entry to remove
	appliedBytes int64  // replica.appliedBytes at the time of the request
}

// DeleteRange implements raft.LogStore. Entries up to the marker may be removed later.
func (l logs) DeleteRange(from, through uint64) error {
	r := l.r
	if !r.compacting.Load() || through > r.markerPoint().Index { // after an install, or to resolve a conflict
		return l.View.DeleteRange(from, through)
	}
	r.postponed = append(r.postponed[:min(len(r.postponed), postponedMax-1)], truncation{through, r.appliedBytes.Load()})
	return r.truncate()
}

// truncate carries out the postponed truncations that need not wait any longer. The caller has snapMu.
func (r *replica) truncate() error {
	due := len(r.postponed)
	if needed, ok := r.oldestNeeded(); ok && due > 0 && needed <= r.postponed[due-1].through && Space(r.ds.low.Load()) < SpaceLast {
		oldest := r.appliedBytes.Load() - r.retainBytesMax()
		if i := slices.IndexFunc(r.postponed, func(t truncation) bool { return t.through >= needed && t.appliedBytes >= oldest }); i >= 0 {
			due = i
		}
	}
	if due == 0 {
		return nil
	}
	through := r.postponed[due-1].through
	r.postponed = slices.Delete(r.postponed, 0, due)
	first, err := r.view.FirstIndex()
	if err != nil || first == 0 {
		return err
	}
	return r.view.DeleteRange(first, through)
}

// oldestNeeded returns the first entry of the log that this replica needs to serve its followers, if it leads. That is
// the last one that a follower has, because each append names the entry before it.
func (r *replica) oldestNeeded() (index uint64, ok bool) {
	if r.lead.Load() == nil {
		return 0, false
	}
	for _, s := range r.configuration().Servers {
		f := r.follower(topology.ReplicaID(s.ID))
		match, snapshot := f.match.Load(), f.snapshot.Load()
		if !f.answeredWithin(retainSilence) || f.missing.Load() && snapshot <= match { // one lost heartbeat must not waste a snapshot
			continue
		}
		if Space(r.ds.low.Load()) != SpaceEnough && r.h.knownSpace(topology.ReplicaID(s.ID)) == SpaceOut {
			continue // it may never take the entries, which would then stop the uploads by filling this drive
		}
		if has := max(match, snapshot); !ok || has < index {
			index, ok = has, true
		}
	}
	return index, ok
}

// retainBytesMax returns how many bytes of commands may be applied while a truncation waits.
func (r *replica) retainBytesMax() int64 {
	state, _ := unlessFailed(r.ds, func(db *pebble.DB) (sum int64, _ error) {
		spans, _ := r.sm.Spans(db) // without a size, the minimum applies
		for _, s := range spans {
			n, _ := db.EstimateDiskUsage(s.Start, s.End)
			sum += int64(n)
		}
		return sum, nil
	})
	return max(retainMarkersMin*r.h.cfg.SnapshotBytes, retainStateRatio*state)
}
