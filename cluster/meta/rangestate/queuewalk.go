package rangestate

import (
	"bytes"
	"cmp"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// EntriesMax is the maximum number of entries or versions in one command on a replication queue.
const EntriesMax = 1000

// requestWalk makes sure that a complete pass begins from now on that selects at least what want selects. sinceMS is
// the range time of the oldest change that it may have to send.
func (m *Machine) requestWalk(q *metapb.QueueRow, want *metapb.ReplicationWalk, sinceMS int64) {
	id := m.nextSeq()
	if q.Walk == nil {
		q.Walk, q.OmittedKms = &metapb.ReplicationWalk{Running: id}, 0
	}
	w := q.Walk
	w.Id = id
	if want.From != 0 {
		w.From = min(cmp.Or(w.From, want.From), want.From)
	}
	w.Existing, w.All, w.Site = w.Existing || want.Existing, w.All || want.All, cmp.Or(want.Site, w.Site)
	w.Deletes = w.Deletes || want.Deletes
	if want.All { // it sends replicas too
		q.UnforwardedSites = nil
	}
	q.BehindMs = min(cmp.Or(q.BehindMs, sinceMS), sinceMS)
	m.queued = true
}

// WalkSelects reports whether the walk of a queue has to send a row, unless the destination has it. rule is the result
// of replication.RuleFor. A tombstone also needs SendsDelete, unless the walk has Deletes.
func WalkSelects(q *metapb.QueueRow, rule *metapb.ReplicationRule, row *metapb.ObjectRow) bool {
	w := q.GetWalk()
	if w == nil || rule == nil {
		return false
	}
	existing := w.Existing && rule.GetExisting() && row.GetRemovedMs() == 0
	return w.All || existing || isLeftToWalk(q, row) ||
		w.Site != 0 && row.GetSync().GetReplica() && storage.NumberSite(storage.Seq(row.Seq)) == storage.Site(w.Site-1)
}

// WalkKeeps reports whether the walk of a queue has to queue a row whose rule is disabled. Its change would be in the
// queue if that had not been full or split, and a disabled rule keeps its queued changes.
func WalkKeeps(q *metapb.QueueRow, row *metapb.ObjectRow) bool {
	return isLeftToWalk(q, row) && MayBeQueued(q, row)
}

// isLeftToWalk reports whether a change of a row is left to the queue's walk.
func isLeftToWalk(q *metapb.QueueRow, row *metapb.ObjectRow) bool {
	from, s := q.GetWalk().GetFrom(), row.GetSync()
	return from != 0 && s.GetChange() >= from && (q.Backfill || MayBeQueued(q, row))
}

// ComparePos compares two positions among the versions of a bucket.
func ComparePos(a, b *metapb.VersionPos) int {
	return cmp.Or(bytes.Compare(a.GetKey(), b.GetKey()), cmp.Compare(b.GetSeq(), a.GetSeq()))
}

// applyWalkPage queues the versions that a walk has found in one page, and moves the walk behind that page.
func (m *Machine) applyWalkPage(op *metapb.WalkedOp) (*metapb.RangeResult, error) {
	if len(op.GetVersions()) > EntriesMax {
		return refuse(errs.InvalidArgument, "a walk queues at most 1000 versions at a time"), nil
	}
	b, refused, err := m.live(op.GetBucket())
	if refused != nil || err != nil {
		return refused, err
	}
	id := queueID{op.Bucket, op.Destination}
	q, err := m.queue(id)
	switch {
	case err != nil:
		return nil, err
	case q.GetWalk() == nil || q.Walk.Running != op.Running || !proto.Equal(q.Walk.After, op.From):
		return refuse(errs.Conflict, "the walk is at another position"), nil
	case len(op.Versions) > 0 && queueFull(b, q):
		return refuse(errs.Busy, "the replication queue is full"), nil
	}
	for _, at := range op.Versions {
		if err := m.requeue(id, q, at); err != nil {
			return nil, err
		}
	}
	if m.format >= topology.Format5 {
		q.OmittedKms += uint64(op.OmittedKms)
	}
	isLastPass := q.Walk.Running == q.Walk.Id // an earlier one may have used other rules
	if op.LacksOlder && isLastPass && q.Older == metapb.QueueRow_OLDER_CHECKING {
		q.Older = metapb.QueueRow_OLDER_LEFT_OUT
	}
	switch w := q.Walk; {
	case op.To != nil:
		w.After, w.Examined = op.To, w.Examined+uint64(op.Examined)
	case w.Running != w.Id:
		w.Running, w.After, w.Examined, q.OmittedKms = w.Id, nil, 0, 0
	default:
		q.Walk = nil
		if q.Older == metapb.QueueRow_OLDER_CHECKING {
			q.Older = metapb.QueueRow_OLDER_COMPLETE
		}
	}
	return &metapb.RangeResult{Ok: true}, m.advanceQueueHead(id, q)
}

// requeue queues a version, unless it has an entry for its last change.
func (m *Machine) requeue(id queueID, q *metapb.QueueRow, at *metapb.VersionPos) error {
	if !contains(&m.bounds, id.bucket, at.GetKey()) {
		return nil // the child of the split has its own walk
	}
	row, isCurrent, err := m.versionOrTombstone(id.bucket, at.GetKey(), at.GetSeq())
	if err != nil || row == nil {
		return err
	}
	if q.Walk.Deletes && m.allowDelete(id, q, row) {
		if err := m.store(id.bucket, at.Key, row, isCurrent); err != nil {
			return err
		}
	}
	if s := syncOf(row); s.Change == 0 {
		s.Change, s.Existing = m.nextSeq(), true
		if err := m.store(id.bucket, at.Key, row, isCurrent); err != nil {
			return err
		}
	} else if m.format >= topology.Format4 {
		return m.queueAgain(id, q, at.Key, row)
	}
	q.Walked = max(q.Walked, row.Sync.Change) // also if the entry exists: it has the time of a later change
	if e, _, err := m.entry(id, row.Sync.Change); err != nil || e != nil {
		return err
	}
	q.Rewinds++
	return m.addEntry(id, q, row.Sync.Change, &metapb.QueueEntry{Key: at.Key, VersionSeq: at.Seq, TimeMs: q.BehindMs, Size: row.Size})
}

// advanceQueueHead moves the head of a queue to its first waiting entry, and notes when all that a walk has found is
// sent.
func (m *Machine) advanceQueueHead(id queueID, q *metapb.QueueRow) error {
	if q.Waiting > 0 {
		seq, _, err := firstEntry(m.b, m.group, id, subWaiting, q.Head)
		if err != nil {
			return err
		}
		q.Head = seq
	}
	if q.Walk != nil || q.BehindMs == 0 {
		return nil
	}
	first, _, err := firstEntries(m.b, m.group, id, q)
	if first == 0 || first > q.Walked {
		q.BehindMs, q.Backfill, q.Walked = 0, false, 0
	}
	return err
}

// resync starts a walk that selects all versions.
func (m *Machine) resync(cmd *metapb.RangeCommand, op *metapb.ResyncOp) ([]byte, error) {
	return m.bucketCommand(cmd, op.GetBucket(), op.GetGeneration(), op.GetFrom(), func([]byte) (*metapb.RangeResult, error) {
		b, refused, err := m.live(op.Bucket)
		if refused != nil || err != nil {
			return refused, err
		}
		if len(replication.RulesTo(b.Replication, op.Destination)) == 0 {
			return refuse(errs.NotFound, "no enabled rule of the bucket has this destination"), nil
		}
		q, err := m.queue(queueID{op.Bucket, op.Destination})
		if err != nil {
			return nil, err
		}
		if q == nil {
			return nil, corrupt(m.key, errNoQueue)
		}
		m.requestWalk(q, &metapb.ReplicationWalk{All: true, Deletes: op.Deletes && m.format >= topology.Format4}, m.now())
		q.Backfill = true
		if m.format >= topology.Format7 { // the walk leaves nothing out
			q.Older = metapb.QueueRow_OLDER_CHECKING
		}
		return &metapb.RangeResult{Ok: true}, nil
	})
}
