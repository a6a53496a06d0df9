package rangestate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A walk cannot queue a version under the sequence of its last change. After a split, both ranges issue the same
// sequences, so after their merge two versions may have the same one. And a repeated SettleEntries for the first entry
// with that sequence would remove the second one unsent. So every entry gets a sequence that was never used. The
// version keeps its own, on which its status for other destinations depends, and an index row leads from it to the
// entry.

// requeuedKey returns the raw key of the index row for a change of a version. The rows are sorted by change.
func (id queueID) requeuedKey(group topology.GroupID, change, version uint64, key []byte) []byte {
	return append(appendBE64(id.entryKey(nil, group, subRequeued, change), version), key...)
}

// requeuedAs returns the sequence of the entry that a walk has added for the last change of a version, or 0 if the
// queue has no such entry.
func requeuedAs(r pebble.Reader, group topology.GroupID, id queueID, key []byte, row *metapb.ObjectRow) (seq uint64, err error) {
	raw := id.requeuedKey(group, row.GetSync().GetChange(), row.Seq, key)
	v, closer, err := r.Get(raw)
	if errors.Is(err, pebble.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
	}
	if len(v) != 8 {
		return 0, errors.Join(corrupt(raw, errMalformed), closer.Close())
	}
	seq = binary.BigEndian.Uint64(v)
	return seq, closer.Close()
}

// queueAgain is requeue for a version that has the sequence of a change.
func (m *Machine) queueAgain(id queueID, q *metapb.QueueRow, key []byte, row *metapb.ObjectRow) error {
	change := row.Sync.Change
	e, _, err := m.entry(id, change)
	if err != nil {
		return err
	}
	if e != nil && e.VersionSeq == row.Seq && bytes.Equal(e.Key, key) { // a walk of format 3 may have queued another version there
		q.Walked = max(q.Walked, change)
		return nil
	}
	if seq, err := requeuedAs(m.b, m.group, id, key, row); err != nil || seq != 0 {
		return err
	}
	q.Walked = m.nextSeq()
	e = &metapb.QueueEntry{Key: key, VersionSeq: row.Seq, TimeMs: q.BehindMs, Size: row.Size, Change: change}
	return errors.Join(m.addEntry(id, q, q.Walked, e), m.b.Set(id.requeuedKey(m.group, change, row.Seq, key), appendBE64(nil, q.Walked), nil))
}

// dropRequeued removes the index row of an entry, if it has one.
func (m *Machine) dropRequeued(id queueID, e *metapb.QueueEntry) error {
	if e.Change == 0 {
		return nil
	}
	return m.del(id.requeuedKey(m.group, e.Change, e.VersionSeq, e.Key))
}

// requeuedStatus is entryStatus for the entry that a walk may have added for a version.
func requeuedStatus(
	r pebble.Reader, group topology.GroupID, id queueID, q *metapb.QueueRow, key []byte, row *metapb.ObjectRow,
) (metapb.ReplicationStatus, error) {
	if q.GetWalked() == 0 { // all such entries are sent
		return metapb.ReplicationStatus_NOT_REPLICATED, nil
	}
	seq, err := requeuedAs(r, group, id, key, row)
	if err != nil {
		return 0, err
	}
	return entryStatus(r, group, id, q, seq)
}

// firstChange returns the lowest sequence of a change for which a queue has an entry, or 0 if it is empty.
func firstChange(r pebble.Reader, group topology.GroupID, id queueID, q *metapb.QueueRow) (uint64, error) {
	first, _, err := firstEntries(r, group, id, q)
	if err != nil || first == 0 {
		return 0, err
	}
	start := id.key(nil, group, subRequeued)
	err = iterate(r, start, prefixEnd(slices.Clone(start)), func(raw []byte, _ func() ([]byte, error)) (bool, error) {
		if len(raw) < len(start)+8 {
			return false, corrupt(raw, errMalformed)
		}
		first = min(first, binary.BigEndian.Uint64(raw[len(start):]))
		return false, nil
	})
	return first, err
}
