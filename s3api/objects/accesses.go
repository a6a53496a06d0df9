package objects

import (
	"context"
	"sync"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/rules/lifecycle"
	"cairn/storage"
)

// accessesMax limits the accesses that are pending, which is about 20 MiB with the longest keys. That many objects can
// have their first access of the day between two writes, because a write is due at the latest when a quarter of the
// limit is pending.
const accessesMax = 16384

// accesses contains the versions of INTELLIGENT_TIERING that were read here and whose rows do not show that yet. If
// there are too many, the oldest are dropped. If the process ends, all are lost. Such a version is added again when it
// is read again. Safe for concurrent use.
type accesses struct {
	mu    sync.Mutex
	known map[access]*metapb.TouchEntry
	queue []*metapb.TouchEntry // in order of arrival
}

// access identifies the version of an entry.
type access struct {
	bucket, seq uint64
	key         string
}

func accessOf(e *metapb.TouchEntry) access { return access{e.Bucket, e.VersionSeq, string(e.Key)} }

// add adds accesses and keeps only the latest one of each version. It reports whether so many are pending that they
// should be written soon.
func (a *accesses) add(entries ...*metapb.TouchEntry) (many bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, e := range entries {
		k := accessOf(e)
		if noted := a.known[k]; noted != nil { // it may be pending for days if its range has no leader
			noted.AccessedMs = max(noted.AccessedMs, e.AccessedMs)
			continue
		}
		if len(a.queue) >= accessesMax {
			delete(a.known, accessOf(a.queue[0]))
			a.queue = a.queue[1:]
		}
		if a.known == nil {
			a.known = map[access]*metapb.TouchEntry{}
		}
		a.known[k] = e
		a.queue = append(a.queue, e)
	}
	return len(a.queue) >= accessesMax/4
}

// take removes up to n entries and returns them.
func (a *accesses) take(n int) []*metapb.TouchEntry {
	a.mu.Lock()
	defer a.mu.Unlock()
	out := a.queue[:min(n, len(a.queue)):min(n, len(a.queue))]
	if a.queue = a.queue[len(out):]; len(a.queue) == 0 {
		a.queue = nil
	}
	for _, e := range out {
		delete(a.known, accessOf(e))
	}
	return out
}

// noteAccess records that the data of a version was requested, if its row does not show an access today. The row is
// written later, never in the path of a read. Versions that are too small to be moved are ignored.
func (s *Store) noteAccess(b Bucket, key storage.Key, row *metapb.ObjectRow) {
	if row.GetAttributes().GetStorageClass() != string(storage.IntelligentTiering) || row.Size < lifecycle.MinimumBytes {
		return
	}
	now, day := s.cfg.Meta.NowMS(), s.cfg.Day.Milliseconds()
	if rangestate.LastAccess(row) >= now/day*day {
		return
	}
	e := &metapb.TouchEntry{Bucket: uint64(b.ID), Key: []byte(key), VersionSeq: row.Seq, VersionNonce: row.Nonce, AccessedMs: now}
	if s.accesses.add(e) && s.cfg.ManyAccesses != nil {
		s.cfg.ManyAccesses()
	}
}

// FlushAccesses writes pending accesses, with one command for each range, and returns how many it has written. more
// reports whether others are pending. After an error, the affected accesses are pending again.
func (s *Store) FlushAccesses(ctx context.Context) (done int, more bool, err error) {
	entries := s.accesses.take(rangestate.TouchEntriesMax)
	if len(entries) == 0 {
		return 0, false, nil
	}
	if err := s.cfg.Meta.Touch(ctx, entries); err != nil {
		s.accesses.add(entries...)
		return 0, false, err
	}
	return len(entries), len(entries) == rangestate.TouchEntriesMax, nil
}
