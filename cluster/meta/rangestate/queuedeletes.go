package rangestate

import (
	"hash/fnv"
	"slices"
	"strings"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// A tombstone stays as long as its bucket. If no rule sent its delete to a destination at the time, that may have the
// last copy of the version, and a later rule must not destroy it. So a tombstone names the queues that may send it.

// queueHash identifies a queue in a tombstone. Splits, merges and restores keep it. A destination that is removed and
// added again gets another one, and so does one that leads to another store. mark is that of the destination, which
// begins with the ID of its store. It is "" before the first contact. The encoding is part of the stored format.
func queueHash(destination string, q *metapb.QueueRow, mark string) uint64 {
	store, _, _ := strings.Cut(mark, "-")
	h := fnv.New64a()
	_, _ = h.Write(append(appendBE64([]byte(destination), q.GetSince()), store...)) // never fails
	return h.Sum64()
}

// SendsDelete reports whether a queue may send a tombstone: a rule selected it when the version was deleted, or an
// operator has asked for it since.
func SendsDelete(destination string, q *metapb.QueueRow, tomb *metapb.ObjectRow) bool {
	s := tomb.GetSync()
	// Tombstones of format 3 show only that one of the bucket's destinations got them.
	return slices.Contains(s.GetQueues(), queueHash(destination, q, q.GetMark())) || slices.Contains(s.GetQueues(), queueHash(destination, q, "")) ||
		s.GetRemovedAt() == 0 && s.GetChange() > q.GetSince() && !s.Existing
}

// SendsDeleteToAnyStore reports whether a queue may send a tombstone whichever store is its destination, because that
// had no known ID at the time of the delete.
func SendsDeleteToAnyStore(destination string, q *metapb.QueueRow, tomb *metapb.ObjectRow) bool {
	return SendsDelete(destination, &metapb.QueueRow{Since: q.GetSince()}, tomb)
}

// allowDelete lets a queue send a row if that is a tombstone. It reports whether it has changed the row.
func (m *Machine) allowDelete(id queueID, q *metapb.QueueRow, row *metapb.ObjectRow) bool {
	if row.RemovedMs == 0 || m.format < topology.Format4 || SendsDelete(id.destination, q, row) {
		return false
	}
	s := syncOf(row)
	s.Queues = append(s.Queues, queueHash(id.destination, q, q.Mark))
	s.Queues = s.Queues[max(0, len(s.Queues)-2*replication.DestinationsMax):] // with room for removed destinations
	return true
}
