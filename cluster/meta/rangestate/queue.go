package rangestate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// QueueMax is the default number of entries that a replication queue of one range can have, about 100 MB. A walk may
// exceed it by one command.
const QueueMax = 1_000_000

// queueID identifies a replication queue in a range.
type queueID struct {
	bucket      uint64
	destination string
}

// key returns the raw key of the queue's row (subQueue), or the prefix of its entries (subWaiting, subFailed).
// Destinations contain no zero bytes.
func (id queueID) key(dst []byte, group topology.GroupID, sub byte) []byte {
	return append(append(binary.BigEndian.AppendUint64(appendGroup(dst, group, sub), id.bucket), id.destination...), 0)
}

// entryKey returns the raw key of an entry.
func (id queueID) entryKey(dst []byte, group topology.GroupID, sub byte, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(id.key(dst, group, sub), seq)
}

// cutQueue returns the queue to which a group row belongs, and the rest of the raw key.
func cutQueue(raw []byte) (id queueID, rest []byte, ok bool) {
	if len(raw) < groupHeadLen+8 {
		return id, nil, false
	}
	name, rest, ok := bytes.Cut(raw[groupHeadLen+8:], []byte{0})
	return queueID{binary.BigEndian.Uint64(raw[groupHeadLen:]), string(name)}, rest, ok
}

// cachedQueue is the cached row of a queue. Like counters, changed rows are written at the end of the batch.
type cachedQueue struct {
	row   *metapb.QueueRow
	dirty bool
}

// readQueue returns the row of a queue for reading only, or nil if there is no such queue.
func (m *Machine) readQueue(id queueID) (*metapb.QueueRow, error) {
	if q := m.queues[id]; q != nil {
		return q.row, nil
	}
	row := &metapb.QueueRow{}
	m.key = id.key(m.key[:0], m.group, subQueue)
	if ok, err := m.get(m.key, row); err != nil || !ok {
		return nil, err
	}
	m.queues[id] = &cachedQueue{row: row}
	return row, nil
}

// queue returns the row of a queue for changing, or nil if there is no such queue.
func (m *Machine) queue(id queueID) (*metapb.QueueRow, error) {
	row, err := m.readQueue(id)
	if row != nil && !m.queues[id].dirty {
		m.queues[id].dirty = true
		m.dirtyQueues = append(m.dirtyQueues, id)
	}
	return row, err
}

// flushQueues writes the rows of queues that have changed.
func (m *Machine) flushQueues() error {
	for _, id := range m.dirtyQueues {
		if q := m.queues[id]; q != nil && q.dirty { // it may have been dropped
			q.dirty = false
			m.key = id.key(m.key[:0], m.group, subQueue)
			if err := m.put(m.key, q.row); err != nil {
				return err
			}
		}
	}
	m.dirtyQueues = m.dirtyQueues[:0]
	return nil
}

// destinations returns the destinations of a bucket's rules.
func (m *Machine) destinations(b *metapb.BucketRow) []string {
	kept := m.buckets[b.Id]
	if kept == nil || kept.row != b {
		return replication.Destinations(b.Replication)
	}
	if kept.destinations == nil {
		kept.destinations = replication.Destinations(b.Replication)
	}
	return kept.destinations
}

// queueFull reports whether a queue has no room for further entries.
func queueFull(b *metapb.BucketRow, q *metapb.QueueRow) bool {
	return q.Waiting+q.Failed >= cmp.Or(b.GetReplication().GetQueueMax(), QueueMax)
}

// replicateChange queues a version, delete marker or tombstone that was created or changed on this site, for every
// destination whose rules select it. The caller must store the row afterwards. update means that only its properties
// have changed.
//
// It never rejects a write and never loses a change: if a queue is full, a walk finds the row by its sequence.
func (m *Machine) replicateChange(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow, update bool) error {
	if b.GetReplication() == nil { // the most frequent case
		return nil
	}
	var seq uint64
	for _, destination := range m.destinations(b) {
		rule := replication.RuleFor(b.Replication, destination, key, row)
		omitted := rule == nil || row.GetSync().GetReplica() && !rule.GetReplicaChanges()
		if (omitted && m.format < topology.Format4) || (!omitted && rule.WriteBack && row.Origin != nil && row.RemovedMs == 0 && !update) {
			continue
		}
		id := queueID{b.Id, destination}
		q, err := m.queue(id)
		if err != nil {
			return err
		}
		if q == nil {
			return corrupt(m.key, errNoQueue)
		}
		if omitted { // so that a failover knows whether its comparison still holds
			q.Omitted++
			if m.format >= topology.Format5 && !update && replication.OmitsKMS(b.Replication, destination, key, row) {
				q.OmittedKms++
			}
			continue
		}
		if err := m.queueChange(b, id, q, key, row, update, &seq); err != nil {
			return err
		}
	}
	return nil
}

// replicatePromoted queues the version or delete marker that has become the newest of its key by the removal of the
// one with this number, unless the tombstone tells all destinations. A site of kind s3 keeps only the latest state of a
// key, and so needs it again. Ranges do not know the kinds of sites, but a cairn site that has the version takes no data.
func (m *Machine) replicatePromoted(b *metapb.BucketRow, key []byte, removed uint64) error {
	if m.format < topology.Format7 || b.GetReplication() == nil {
		return nil
	}
	row, err := m.current(b.Id, key)
	if err == nil && row == nil {
		row, err = newestBelow(m.b, b.Id, key, removed)
	}
	if err != nil || row == nil || Remote(row) { // an import queues a version when it has copied its data
		return err
	}
	tomb, err := m.tombstone(b.Id, key, removed)
	if err != nil || tomb == nil { // without one, no site has had the removed version
		return err
	}
	missesRemoval := func(destination string) bool {
		rule := replication.RuleFor(b.Replication, destination, key, row)
		return rule != nil && !rule.WriteBack && replication.RuleFor(b.Replication, destination, key, tomb) == nil
	}
	if !slices.ContainsFunc(m.destinations(b), missesRemoval) {
		return nil
	}
	// All queues get it, because a version has one sequence for its entries in all of them.
	if err := m.queueDecision(b, key, row); err != nil {
		return err
	}
	return m.store(b.Id, key, row, !row.DeleteMarker)
}

// forwardReplica is replicateChange for a replica that has arrived or changed. The other store of a pair gets it unless
// it has sent it. Third sites get it if the bucket has a home, or they would miss everything that is written while the
// home is elsewhere. Nothing circulates, because a replica that changes nothing here is not forwarded.
func (m *Machine) forwardReplica(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow, rights *metapb.ReplicaRights, update bool) error {
	if m.format < topology.Format4 || b.GetReplication() == nil {
		return nil
	}
	var seq uint64
	for _, destination := range m.destinations(b) {
		rule := replication.RuleFor(b.Replication, destination, key, row)
		id := queueID{b.Id, destination}
		switch {
		case rule == nil:
			continue
		case rule.Id == replication.MirrorRule:
			if rights.GetExact() {
				continue
			}
		case rule.WriteBack:
			continue
		case b.GetHome().GetStore() == "":
			if err := m.noteUnforwarded(id, row); err != nil {
				return err
			}
			continue
		case rule.Site == b.Home.Name:
			continue
		}
		q, err := m.queue(id)
		if err == nil && q == nil {
			err = corrupt(m.key, errNoQueue)
		}
		if err == nil {
			err = m.queueChange(b, id, q, key, row, update, &seq)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// noteUnforwarded records that a queue lacks a replica, so that status can say so unless the destination has written it.
func (m *Machine) noteUnforwarded(id queueID, row *metapb.ObjectRow) error {
	site := storage.NumberSite(storage.Seq(row.Seq))
	namesSite := row.Origin == nil && row.GetSync().GetCounter() == 0 && !hasCounterNumber(row)
	if m.format < topology.Format6 || !namesSite || site == m.site {
		return nil
	}
	q, err := m.queue(id)
	if q != nil {
		addUnforwarded(q, uint32(site))
	}
	return err
}

// addUnforwarded keeps two sites, because at least one of them is not the destination.
func addUnforwarded(q *metapb.QueueRow, sites ...uint32) {
	for _, site := range sites {
		if len(q.UnforwardedSites) < 2 && !slices.Contains(q.UnforwardedSites, site) {
			q.UnforwardedSites = append(q.UnforwardedSites, site)
		}
	}
}

// queueChange adds a change to one queue. seq is its sequence in all queues, and 0 before the first one.
func (m *Machine) queueChange(b *metapb.BucketRow, id queueID, q *metapb.QueueRow, key []byte, row *metapb.ObjectRow, update bool, seq *uint64) error {
	if *seq == 0 {
		*seq = m.nextSeq()
		syncOf(row).Change, row.Sync.Existing = *seq, false
	}
	m.allowDelete(id, q, row)
	if !queueFull(b, q) {
		return m.addEntry(id, q, *seq, &metapb.QueueEntry{Key: key, VersionSeq: row.Seq, TimeMs: m.now(), Size: row.Size, Update: update})
	}
	q.Overflows++
	m.requestWalk(q, &metapb.ReplicationWalk{From: *seq}, m.now())
	return nil
}

// entryBytes returns how many bytes have to be sent for an entry.
func entryBytes(e *metapb.QueueEntry) uint64 {
	if e.Update {
		return 0
	}
	return e.Size
}

// addEntry writes a waiting entry that does not exist yet.
func (m *Machine) addEntry(id queueID, q *metapb.QueueRow, seq uint64, e *metapb.QueueEntry) error {
	if q.Waiting == 0 || seq < q.Head {
		q.Head = seq
	}
	q.Waiting++
	q.Bytes += entryBytes(e)
	m.queued = true
	m.key = id.entryKey(m.key[:0], m.group, subWaiting, seq)
	return m.put(m.key, e)
}

// configureQueues creates and drops the queues of a bucket when its row changes from old to row. A new or changed rule
// for existing objects starts a walk.
func (m *Machine) configureQueues(old, row *metapb.BucketRow) error {
	former, now := replication.Destinations(old.GetReplication()), replication.Destinations(row.GetReplication())
	for _, destination := range former {
		if !slices.Contains(now, destination) {
			if err := m.dropQueue(queueID{old.Id, destination}); err != nil {
				return err
			}
		}
	}
	for _, destination := range now {
		id := queueID{row.Id, destination}
		q, err := m.queue(id)
		if err != nil {
			return err
		}
		if q == nil {
			q = &metapb.QueueRow{Format: 1, Since: m.clock.Seq}
			m.queues[id], m.dirtyQueues = &cachedQueue{row: q, dirty: true}, append(m.dirtyQueues, id)
		}
		m.queued = true
		before, rules := replication.RulesTo(old.GetReplication(), destination), replication.RulesTo(row.Replication, destination)
		changed := !slices.EqualFunc(before, rules, metapb.Equal)
		wasShared := len(former) > 1
		isAlone := len(now) == 1 // a later change of its rules could not tell that it was shared
		if wasShared && (changed || isAlone) {
			m.distrustChanges(q, rules)
		}
		if changed {
			m.checkOlder(q, rules)
		}
		if slices.ContainsFunc(rules, func(r *metapb.ReplicationRule) bool {
			return r.GetExisting() && !metapb.Contains(before, r)
		}) {
			m.requestWalk(q, &metapb.ReplicationWalk{Existing: true}, m.now())
			q.Backfill = true
		}
	}
	return nil
}

// dropQueue removes a queue with its entries.
func (m *Machine) dropQueue(id queueID) error {
	q, err := m.readQueue(id)
	if err != nil || q == nil {
		return err
	}
	delete(m.queues, id)
	for _, sub := range []byte{subFailed, subRequeued, subWaiting} {
		if start := id.key(nil, m.group, sub); q.Waiting+q.Failed > 0 {
			if err := m.b.DeleteRange(start, prefixEnd(slices.Clone(start)), nil); err != nil {
				return err
			}
		}
	}
	return m.del(id.key(nil, m.group, subQueue))
}

// drained reports whether the range has sent all changes of a bucket.
func (m *Machine) drained(b *metapb.BucketRow) (bool, error) {
	for _, destination := range replication.Destinations(b.GetReplication()) {
		q, err := m.readQueue(queueID{b.Id, destination})
		if err != nil || q.GetWaiting()+q.GetFailed() > 0 || q.GetWalk() != nil {
			return false, err
		}
	}
	return true, nil
}

// splitQueues gives the child of a split a queue for each destination of its buckets. The bounds are already those
// after the split. Entries cannot move, because there may be a million. The parent keeps them, and the child gets a
// walk that finds their versions again. So the child alone knows which of its versions have arrived.
func (m *Machine) splitQueues(child topology.GroupID, childBounds bounds) error {
	if err := m.flushQueues(); err != nil {
		return err
	}
	var states []*metapb.QueueState
	if err := eachQueue(m.b, m.group, queueID{}, 0, 0, func(s *metapb.QueueState) bool {
		states = append(states, s)
		return true
	}); err != nil {
		return err
	}
	for _, s := range states {
		if _, ok := childBounds.bucketStart(s.Bucket); !ok {
			continue
		}
		id, q := queueID{s.Bucket, s.Destination}, s.Row
		its := &metapb.QueueRow{Format: 1, Since: q.Since, Mark: q.Mark, Backfill: s.Backfill, Older: q.Older, SharedUntil: q.SharedUntil}
		if q.Walk != nil {
			m.requestWalk(its, q.Walk, s.OldestMs)
		}
		first, err := firstChange(m.b, m.group, id, q)
		if err != nil {
			return err
		}
		if first != 0 {
			m.requestWalk(its, &metapb.ReplicationWalk{From: first}, s.OldestMs)
		}
		addUnforwarded(its, q.UnforwardedSites...)
		if q.OmittedKms > 0 && its.Walk == nil { // to count those that the child gets
			m.requestWalk(its, &metapb.ReplicationWalk{}, m.now())
		}
		if w := its.Walk; w != nil {
			w.Running = w.Id
		}
		if _, kept := m.bounds.bucketStart(s.Bucket); !kept {
			its.Sent, its.SentBytes, its.Overflows, its.Omitted = q.Sent, q.SentBytes, q.Overflows, q.Omitted
			if err := m.dropQueue(id); err != nil {
				return err
			}
		}
		if err := m.put(id.key(nil, child, subQueue), its); err != nil {
			return err
		}
	}
	return nil
}
