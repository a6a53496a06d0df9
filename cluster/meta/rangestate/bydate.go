package rangestate

import (
	"cmp"
	"encoding/binary"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Versions from before format 3 have counters for numbers, and the counters of two sites are unrelated. If they would
// put the versions of a key into the wrong order, or two at the same position, both sites give them numbers that follow
// from their dates. The versions keep their IDs. Between sites they also keep their counters, by which a site of an
// earlier release knows them. Keys without such a conflict stay as they are.

// renumberMax is how many rows of a key one command moves.
const renumberMax = 1000

// hasCounterNumber reports whether the number of a version or tombstone is still a counter.
func hasCounterNumber(row *metapb.ObjectRow) bool {
	return row.Seq < uint64(storage.CounterLimit) && row.Origin == nil && datedNumber(row) >= uint64(storage.CounterLimit)
}

func datedNumber(row *metapb.ObjectRow) uint64 {
	return uint64(storage.DatedNumber(storage.Seq(row.Seq), row.ModifiedMs))
}

// rank returns the number that a row has when its key is ordered by date.
func rank(row *metapb.ObjectRow) uint64 {
	if hasCounterNumber(row) {
		return datedNumber(row)
	}
	return row.Seq
}

// Rank returns the number by which a version with this number and date is ordered among those of other sites.
func Rank(seq uint64, modifiedMS int64) uint64 {
	return rank(&metapb.ObjectRow{Seq: seq, ModifiedMs: modifiedMS})
}

// assignDatedNumber gives a row that is counted the number of its date.
func assignDatedNumber(row *metapb.ObjectRow) {
	syncOf(row).Counter, row.Seq = row.Seq, datedNumber(row)
	if !row.NullVersion {
		row.Origin = counterOrigin(row.Sync.Counter, row.Nonce)
	}
}

// counterOrigin returns the origin by which a version with the number of its date keeps the ID of its counter.
func counterOrigin(counter, nonce uint64) *metapb.Origin {
	id := storage.VersionID{Seq: storage.Seq(counter), Nonce: nonce}
	return &metapb.Origin{VersionId: id.String(), Described: true, Proof: metapb.Origin_MD5}
}

// alignNumber gives a row from another site the number that it has or needs here. It orders the key by date if the row
// requires that, and then returns byDate.
func (m *Machine) alignNumber(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow) (byDate bool, refused *metapb.RangeResult, err error) {
	if m.format < topology.Format4 {
		return false, nil, nil
	}
	datedThere := row.GetSync().GetCounter() != 0
	if datedThere {
		row.Sync.Counter = 0
	}
	if hasCounterNumber(row) {
		moved, _, err := m.versionOrTombstone(b.Id, key, datedNumber(row))
		if err != nil {
			return false, nil, err
		}
		have, _, err := m.versionOrTombstone(b.Id, key, row.Seq)
		if err != nil {
			return false, nil, err
		}
		byDate = datedThere || moved != nil && moved.Nonce == row.Nonce || have != nil && have.Nonce != row.Nonce
		if have != nil && !byDate {
			return false, nil, nil
		}
	}
	if !byDate && row.RemovedMs == 0 {
		byDate, err = m.contradictsDateOrder(b.Id, key, row)
	}
	if !byDate || err != nil {
		return false, nil, err
	}
	res, err := m.renumber(b, key)
	switch {
	case err != nil || !res.Ok:
		return false, res, err
	case res.More:
		return false, refuse(errs.Busy, "the versions of the key are being ordered by date"), nil
	case hasCounterNumber(row):
		assignDatedNumber(row)
	}
	return true, nil, nil
}

// contradictsDateOrder reports whether the number of a new version would contradict the date of one of its neighbors.
// Before format 7, only one of two null versions stays, so they are no neighbors.
func (m *Machine) contradictsDateOrder(bucket uint64, key []byte, row *metapb.ObjectRow) (bool, error) {
	rival := func(other *metapb.ObjectRow) bool {
		return !m.keepsBothNulls() && row.NullVersion && other.GetNullVersion()
	}
	older, err := m.current(bucket, key)
	if err == nil && (older == nil || older.Seq >= row.Seq) {
		older, err = newestBelow(m.b, bucket, key, row.Seq)
	}
	if err == nil && rival(older) {
		older, err = newestBelow(m.b, bucket, key, older.Seq)
	}
	if err != nil || older != nil && rank(older) > rank(row) {
		return err == nil, err
	}
	if !hasCounterNumber(row) {
		return false, nil
	}
	newer, err := m.successor(bucket, key, row.Seq)
	if err == nil && rival(newer) {
		newer, err = m.successor(bucket, key, newer.Seq)
	}
	return newer != nil && rank(newer) < rank(row), err
}

// orderByDate does for a source what its destination has done to a key.
func (m *Machine) orderByDate(op *metapb.OrderByDateOp) ([]byte, error) {
	if detail := checkKey(op.GetBucket(), op.GetKey()); detail != "" {
		return m.encode(refuse(errs.InvalidArgument, detail))
	}
	if m.format < topology.Format4 {
		return m.encode(refuse(errs.InvalidArgument, "the command needs a later format"))
	}
	if !contains(&m.bounds, op.Bucket, op.Key) {
		return m.wrongRange(op.Bucket, op.Key)
	}
	b, res, err := m.live(op.Bucket)
	switch {
	case res != nil || err != nil:
	case b.Versioning != metapb.Versioning_VERSIONING_ENABLED:
		res = refuse(errs.InvalidState, "the bucket does not have versioning enabled")
	default:
		res, err = m.renumber(b, op.Key)
	}
	if err != nil {
		return nil, err
	}
	return m.encode(res)
}

// renumber moves the counted versions and tombstones of a key to the numbers of their dates. It begins with the newest,
// so that their order is right even while the result says that there are more.
func (m *Machine) renumber(b *metapb.BucketRow, key []byte) (*metapb.RangeResult, error) {
	seqs, err := m.countedRows(b.Id, key)
	if err != nil {
		return nil, err
	}
	for _, seq := range seqs[:min(len(seqs), renumberMax)] {
		row, isCurrent, err := m.versionOrTombstone(b.Id, key, seq) // the last move may have made it current
		if err != nil {
			return nil, err
		}
		if taken, _, err := m.versionOrTombstone(b.Id, key, datedNumber(row)); taken != nil || err != nil {
			return numberTaken(), err
		}
		if err := m.renumberRow(b, key, row, isCurrent); err != nil {
			return nil, err
		}
	}
	more, err := m.renumberHidden(b.Id, key)
	return &metapb.RangeResult{Ok: true, More: more || len(seqs) > renumberMax}, err
}

// countedRows returns the numbers of the counted versions of a key, newest first, and then those of its tombstones. It
// stops when it has more than renumberMax.
func (m *Machine) countedRows(bucket uint64, key []byte) (seqs []uint64, err error) {
	cur, err := m.current(bucket, key)
	if cur != nil && hasCounterNumber(cur) {
		seqs = append(seqs, cur.Seq)
	}
	for _, kind := range []byte{kindVersion, kindRemoved} {
		if err != nil {
			break
		}
		prefix, end := keySpan(kind, bucket, key)
		start := binary.BigEndian.AppendUint64(slices.Clone(prefix), ^uint64(storage.CounterLimit))
		err = m.iterate(start, end, func(raw []byte, value func() ([]byte, error)) (bool, error) {
			var row metapb.ObjectRow
			err := decode(raw, value, &row)
			if err == nil && hasCounterNumber(&row) {
				seqs = append(seqs, row.Seq)
			}
			return len(seqs) <= renumberMax, err
		})
	}
	return seqs, err
}

// renumberRow gives a counted row the number of its date, together with all that names the row by its number.
func (m *Machine) renumberRow(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow, isCurrent bool) error {
	// Its entries in the queues no longer find it. A destination that has it must also learn of its new position, but an
	// old tombstone must not delete anything now.
	unsent, err := m.unsent(b, key, row)
	if err != nil {
		return err
	}
	queue := unsent || row.RemovedMs == 0 && row.GetSync().GetChange() != 0
	counter := row.Seq
	if err := m.detach(b, key, row, isCurrent); err != nil {
		return err
	}
	if assignDatedNumber(row); queue {
		if err := m.queueDecision(b, key, row); err != nil {
			return err
		}
	}
	if unsent {
		if err := m.preserveLag(b, row.Sync.Change); err != nil {
			return err
		}
	}
	if row.RemovedMs != 0 {
		return m.store(b.Id, key, row, false)
	}
	row.NoncurrentMs = 0
	if err := m.place(b, key, row); err != nil {
		return err
	}
	if err := m.moveTimer(b.Id, key, counter, row.Seq); err != nil {
		return err
	}
	return m.repair(b.Id, key, &metapb.RepairRow{VersionSeq: row.Seq, WriteId: row.WriteId}, row.GetData().GetChunks())
}

// preserveLag keeps the lag of a bucket's queues until the entry with this sequence is sent, which stands for an older
// one.
func (m *Machine) preserveLag(b *metapb.BucketRow, seq uint64) error {
	for _, destination := range m.destinations(b) {
		id := queueID{b.Id, destination}
		q, err := m.queue(id)
		if err != nil || q == nil {
			return err
		}
		_, ms, err := firstEntries(m.b, m.group, id, q)
		if err != nil {
			return err
		}
		if ms != 0 {
			q.BehindMs, q.Walked = min(cmp.Or(q.BehindMs, ms), ms), max(q.Walked, seq)
		}
	}
	return nil
}

// detach takes a row out of its key. For a version, it is the reverse of place.
func (m *Machine) detach(b *metapb.BucketRow, key []byte, row *metapb.ObjectRow, isCurrent bool) error {
	if m.rowKey(b.Id, key, row, isCurrent); row.RemovedMs != 0 {
		return m.del(m.key)
	}
	if err := m.del(m.key); err != nil {
		return err
	}
	c, err := m.count(b.Id, row.GetAttributes().GetStorageClass())
	if err != nil {
		return err
	}
	countVersion(c, row, isCurrent, -1)
	if row.NullVersion && !isCurrent {
		if err := m.delNull(b.Id, key); err != nil {
			return err
		}
	}
	if row.NoncurrentMs != 0 {
		return nil
	}
	return m.promote(b.Id, key, row.Seq)
}

func (m *Machine) moveTimer(bucket uint64, key []byte, from, to uint64) error {
	t, err := m.timer(bucket, key, from)
	if t == nil {
		return err
	}
	m.key = appendSeqRow(m.key[:0], kindTimer, bucket, key, from)
	if err := m.del(m.key); err != nil {
		return err
	}
	t.VersionSeq = to
	m.key = appendSeqRow(m.key[:0], kindTimer, bucket, key, to)
	return m.put(m.key, t)
}
