package rangestate

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// CommandVersion is the newest version of RangeCommand that this package supports. The version of a command is the
// store's format (topology.Format) as its proposer knew it.
const CommandVersion = uint32(topology.FormatNewest)

// RowsMax is the maximum of rows_max in background commands, and the maximum number of IDs in one of them.
const RowsMax = 2000

// onlyMax is the maximum number of doomed rows that one ExpandDoomed names.
const onlyMax = 1000

// DeleteEntriesMax is the maximum number of entries in one DeleteObjects.
const DeleteEntriesMax = 1000

// cacheMax is the maximum number of entries in each of the machine's caches between two batches.
const cacheMax = 4096

const (
	retentionMS   = int64(storage.OutcomeRetention / 1e6)
	chunkCommitMS = int64(storage.ChunkCommitMax / 1e6)
	completedMS   = int64(storage.CompletedUploadTTL / 1e6)
)

// Machine is the state machine of one range. It is not safe for concurrent use. Between batches it keeps bucket rows,
// counters, tails, the clock and the descriptor in memory. Only Apply changes these rows, and Reset discards the
// copies.
type Machine struct {
	group topology.GroupID             // never changes
	stop  func(topology.GroupID) error // see OnAbsorb; may be nil
	memory
}

// memory contains the parts of the state that a Machine has cached, and its working variables.
type memory struct {
	loaded      bool
	desc        *metapb.RangeDescriptor
	bounds      bounds
	clock       metapb.GroupClock
	clockDirty  bool
	buckets     map[uint64]*keptBucket
	counters    map[counterID]*counter
	dirty       []counterID // counters to write at the end of the batch
	tails       tails
	outbox      outbox
	queues      map[queueID]*cachedQueue
	dirtyQueues []queueID
	born        []topology.Birth // created by the current or the last Apply

	day        int64             // in milliseconds, from the current command
	historyDay int64             // likewise
	requester  *metapb.Requester // of the current command; nil: none
	sure       int64             // a time that has certainly been reached, unix ms, from the current command
	format     topology.Format   // version of the current command
	site       storage.Site      // from the current command
	mirrored   uint64            // see metapb.RangeCommand
	keepDays   uint32            // the current command hides what it removes for at least so long
	queued     bool              // the current command has given a replication sender work

	b       *pebble.Batch // of the current Apply
	probes  probes        // of the current Apply
	seekers seekers       // of the current bulk command
	key     []byte        // buffer for raw keys: valid until the next use
}

type counterID struct {
	bucket uint64
	class  string
}

type counter struct {
	row   metapb.CounterRow
	dirty bool
}

// keptBucket is a bucket's row and the data derived from it.
type keptBucket struct {
	row          *metapb.BucketRow
	events       *bucketEvents // nil: not computed yet
	destinations []string      // of replication; nil: not computed yet
}

// New returns the machine of a group. It reads the group's rows at the first Apply.
func New(group topology.GroupID) *Machine {
	m := &Machine{group: group}
	m.Reset()
	return m
}

// Reset discards the cached state. It must be called when the state was changed in any other way than by a committed
// batch of Apply: when a snapshot was installed, or when the batch of the last Apply was discarded.
func (m *Machine) Reset() {
	m.memory = memory{key: m.key[:0], buckets: map[uint64]*keptBucket{}, counters: map[counterID]*counter{}, outbox: newOutbox(), queues: map[queueID]*cachedQueue{}}
}

// Birth writes the first rows of a new group. It sets the descriptor's format. The clock starts at zero.
func Birth(b *pebble.Batch, d *metapb.RangeDescriptor) error {
	d = proto.CloneOf(d)
	d.Format = 1
	v, err := d.MarshalVT()
	if err != nil {
		return err
	}
	return b.Set(appendGroup(nil, topology.GroupID(d.Group), subDescriptor), v, nil)
}

// TimeMS returns the range's time in r, or 0 if it has none yet. It may be called concurrently with all other methods.
func (m *Machine) TimeMS(r pebble.Reader) (int64, error) {
	var clock metapb.GroupClock
	_, err := getRow(r, appendGroup(nil, m.group, subClock), &clock)
	return clock.TimeMs, err
}

// Spans returns the spans of raw keys in a state store that contain the group's rows, both those in bounds and those of
// the group itself. For a replica without a descriptor, which waits for its first snapshot, it returns only the group's
// own.
func (m *Machine) Spans(r pebble.Reader) ([]topology.KeySpan, error) {
	return spans(r, m.group)
}

func spans(r pebble.Reader, group topology.GroupID) ([]topology.KeySpan, error) {
	start := binary.BigEndian.AppendUint64([]byte{kindGroup}, uint64(group))
	out := []topology.KeySpan{{Start: start, End: prefixEnd(slices.Clone(start))}}
	var d metapb.RangeDescriptor
	ok, err := getRow(r, appendGroup(nil, group, subDescriptor), &d)
	if err != nil {
		return out, err
	}
	if ok {
		b := boundsOf(&d)
		for _, kind := range kindsInBounds {
			out = append(out, b.span(kind))
		}
	}
	start = appendEvents(nil, group)
	return append(out, topology.KeySpan{Start: start, End: prefixEnd(slices.Clone(start))}), nil
}

// Apply applies entries in order and returns one encoded RangeResult for each. The batch must be indexed, and must read
// through to a state that contains every earlier batch. Apply does not retain the data of the entries, and the results
// are newly allocated.
//
// A rejected or malformed command produces a result. An error means that the state could not be read or is corrupt, or
// that a newer release wrote the command (NotImplemented). In this case the batch must not be committed and the replica
// must stop.
func (m *Machine) Apply(b *pebble.Batch, entries []topology.Entry) ([][]byte, error) {
	m.b, m.born = b, nil
	defer func() { m.b = nil }()
	results := make([][]byte, len(entries))
	err := m.load()
	for i := 0; i < len(entries) && err == nil; i++ {
		results[i], err = m.applyOne(&entries[i])
	}
	if err == nil {
		err = m.flush()
	}
	if perr := m.probes.end(); err == nil {
		err = perr
	}
	if err != nil {
		m.Reset()
		return nil, err
	}
	return results, nil
}

func (m *Machine) load() error {
	if m.loaded {
		return nil
	}
	d := &metapb.RangeDescriptor{}
	ok, err := m.get(appendGroup(m.key[:0], m.group, subDescriptor), d)
	if err != nil {
		return err
	}
	if !ok {
		return errs.Newf(errs.Corrupt, "rangestate.apply", fmt.Sprintf("group %d", m.group), "the state has no descriptor of the range")
	}
	if _, err := m.get(appendGroup(m.key[:0], m.group, subClock), &m.clock); err != nil {
		return err
	}
	m.desc, m.loaded = d, true
	m.adoptBounds()
	return nil
}

// adoptBounds must be called when the descriptor has other bounds. Rows that another range wrote may now be within
// them.
func (m *Machine) adoptBounds() { m.bounds, m.tails = boundsOf(m.desc), tails{} }

// flush writes the cached rows that have changed.
func (m *Machine) flush() error {
	if m.clockDirty {
		m.key = appendGroup(m.key[:0], m.group, subClock)
		if err := m.put(m.key, &m.clock); err != nil {
			return err
		}
		m.clockDirty = false
	}
	for _, id := range m.dirty {
		c := m.counters[id]
		c.dirty = false
		m.key = appendCounter(m.key[:0], m.group, id.bucket, id.class)
		var err error
		if c.row.SizeVT() == 0 {
			err = m.b.Delete(m.key, nil)
		} else {
			err = m.put(m.key, &c.row)
		}
		if err != nil {
			return err
		}
	}
	m.dirty = m.dirty[:0]
	if err := m.flushOutbox(); err != nil {
		return err
	}
	if err := m.flushQueues(); err != nil {
		return err
	}
	if len(m.queues) > cacheMax {
		clear(m.queues)
	}
	if len(m.counters) > cacheMax {
		clear(m.counters)
	}
	if len(m.buckets) > cacheMax {
		clear(m.buckets)
	}
	return nil
}

// applyOne applies one entry and returns its encoded result.
func (m *Machine) applyOne(e *topology.Entry) ([]byte, error) {
	if e.TimeMS > m.clock.TimeMs {
		m.clock.TimeMs = e.TimeMS
		m.clockDirty = true
	}
	m.queued, m.keepDays = false, 0
	var cmd metapb.RangeCommand
	if err := cmd.UnmarshalVT(e.Data); err != nil {
		return m.encode(refuse(errs.InvalidArgument, "malformed command"))
	}
	if cmd.Version > CommandVersion {
		// Replicas that support this version change their state. If this replica continued, its state would differ from
		// theirs permanently.
		return nil, errs.Newf(errs.NotImplemented, "rangestate.apply", fmt.Sprintf("group %d, entry %d", m.group, e.Index),
			"command version %d, this release knows up to %d: run the newer release on this node", cmd.Version, CommandVersion)
	}
	if cmd.Version == 0 {
		return m.encode(refuse(errs.NotImplemented, "a command without a version"))
	}
	if len(cmd.Id) != len(storage.CommandID{}) {
		return m.encode(refuse(errs.InvalidArgument, "malformed command id"))
	}
	m.day, m.historyDay, m.requester, m.sure = cmd.DayMs, cmd.HistoryDayMs, cmd.Requester, m.sureOf(&cmd)
	m.format, m.site, m.mirrored = topology.Format(cmd.Version), storage.Site(cmd.Site), cmd.Mirrored
	out, err := m.dispatch(e, &cmd)
	if err != nil {
		return nil, err
	}
	return out, nil
}

func (m *Machine) dispatch(e *topology.Entry, cmd *metapb.RangeCommand) ([]byte, error) {
	if m.desc.Frozen != nil && !passesFreeze(cmd) {
		return m.encode(refuse(errs.Unavailable, frozenDetail))
	}
	switch op := cmd.Op.(type) {
	case *metapb.RangeCommand_PutObject:
		return m.putObject(cmd, op.PutObject)
	case *metapb.RangeCommand_DeleteObjects:
		return m.deleteObjects(cmd, op.DeleteObjects)
	case *metapb.RangeCommand_Expire:
		return m.expire(cmd, op.Expire)
	case *metapb.RangeCommand_CreateUpload:
		return m.createUpload(cmd, op.CreateUpload)
	case *metapb.RangeCommand_PutPart:
		return m.putPart(cmd, op.PutPart)
	case *metapb.RangeCommand_CompleteUpload:
		return m.completeUpload(cmd, op.CompleteUpload)
	case *metapb.RangeCommand_AbortUpload:
		return m.abortUpload(cmd, op.AbortUpload)
	case *metapb.RangeCommand_UpdateVersion:
		return m.updateVersion(cmd, op.UpdateVersion)
	case *metapb.RangeCommand_RewriteData:
		return m.rewriteData(cmd, op.RewriteData)
	case *metapb.RangeCommand_PutBucket:
		return m.putBucket(cmd, op.PutBucket)
	case *metapb.RangeCommand_FenceBucket:
		return m.fenceBucket(cmd, op.FenceBucket)
	case *metapb.RangeCommand_DropBucket:
		return m.dropBucket(cmd, op.DropBucket)
	case *metapb.RangeCommand_PutReplica:
		return m.putReplica(cmd, op.PutReplica)
	case *metapb.RangeCommand_OrderByDate:
		return m.orderByDate(op.OrderByDate)
	case *metapb.RangeCommand_RestoreKeys:
		return m.restoreKeys(cmd, op.RestoreKeys)
	case *metapb.RangeCommand_FreeHistory:
		return m.freeHistory(cmd, op.FreeHistory)
	case *metapb.RangeCommand_Resync:
		return m.resync(cmd, op.Resync)
	case *metapb.RangeCommand_Import:
		return m.importVersions(op.Import)
	case *metapb.RangeCommand_AmendImport:
		return m.amendImport(cmd, op.AmendImport)
	}
	var res *metapb.RangeResult
	var err error
	switch op := cmd.Op.(type) {
	case *metapb.RangeCommand_DropGarbage:
		res, err = m.dropGarbage(op.DropGarbage)
	case *metapb.RangeCommand_DropRepair:
		res, err = m.dropRepair(op.DropRepair)
	case *metapb.RangeCommand_ExpandDoomed:
		res, err = m.expandDoomed(op.ExpandDoomed)
	case *metapb.RangeCommand_Sweep:
		res, err = m.sweep(op.Sweep)
	case *metapb.RangeCommand_Touch:
		res, err = m.touch(op.Touch)
	case *metapb.RangeCommand_Tick:
		res = &metapb.RangeResult{Ok: true}
	case *metapb.RangeCommand_Split:
		res, err = m.split(e, op.Split)
	case *metapb.RangeCommand_Freeze, *metapb.RangeCommand_Merge, *metapb.RangeCommand_SettleMerge, *metapb.RangeCommand_Thaw:
		res, err = m.dispatchMerge(e, cmd)
	case *metapb.RangeCommand_CheckBounds:
		res, err = m.checkBounds(cmd, op.CheckBounds)
	case *metapb.RangeCommand_JudgeBounds:
		res, err = m.judgeBounds(op.JudgeBounds)
	case *metapb.RangeCommand_Recovered:
		res = m.recovered(cmd, op.Recovered)
	case *metapb.RangeCommand_SettleEntries:
		res, err = m.settleEntries(op.SettleEntries)
	case *metapb.RangeCommand_Walked:
		res, err = m.applyWalkPage(op.Walked)
	default:
		res, err = m.dispatchEvents(cmd)
	}
	if err != nil {
		return nil, err
	}
	return m.encode(res)
}

// dispatchEvents is the part of dispatch for the commands on the outbox.
func (m *Machine) dispatchEvents(cmd *metapb.RangeCommand) (*metapb.RangeResult, error) {
	switch op := cmd.Op.(type) {
	case *metapb.RangeCommand_AckEvents:
		return m.ackEvents(op.AckEvents)
	case *metapb.RangeCommand_HoldEvents:
		return m.holdEvents(op.HoldEvents)
	case *metapb.RangeCommand_TrimEvents:
		return m.trimEvents(op.TrimEvents)
	case *metapb.RangeCommand_FireTimers:
		return m.fireTimers(op.FireTimers)
	case *metapb.RangeCommand_DropDeadEvents:
		return m.dropDeadEvents(op.DropDeadEvents)
	case *metapb.RangeCommand_EventsReady:
		return m.eventsReady(op.EventsReady)
	}
	return refuse(errs.NotImplemented, "unknown command"), nil
}

// refuse returns the result of a command that is rejected with an error of this kind.
func refuse(kind errs.Kind, detail string) *metapb.RangeResult {
	return &metapb.RangeResult{Kind: uint32(kind), Detail: detail}
}

// encode adds the range's time to a result and encodes it.
func (m *Machine) encode(res *metapb.RangeResult) ([]byte, error) {
	res.TimeMs, res.Queued = m.clock.TimeMs, m.queued
	return res.MarshalVT()
}

// ---- rows ----

type decoder interface{ UnmarshalVT([]byte) error }

type encoder interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
}

// getRow reads the row at key into row. It returns false if there is none.
func getRow(r pebble.Reader, key []byte, row decoder) (bool, error) {
	v, closer, err := r.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
	}
	err = row.UnmarshalVT(v)
	if cerr := closer.Close(); cerr != nil {
		return false, errs.Wrap(errs.DriveFailed, "rangestate.read", "", cerr)
	}
	if err != nil {
		return false, corrupt(key, err)
	}
	return true, nil
}

func corrupt(key []byte, err error) error {
	return errs.Wrap(errs.Corrupt, "rangestate.read", fmt.Sprintf("row %q", key), err)
}

func (m *Machine) get(key []byte, row decoder) (bool, error) { return getRow(m.b, key, row) }

// getRising is like get. It uses the seeker if there is one and it can read the key, and otherwise the probe.
func (m *Machine) getRising(s *seeker, p *probe, key []byte, row decoder) (bool, error) {
	if s.rises(key) {
		return s.get(key, row)
	}
	return m.getLikelyAbsent(p, key, row)
}

// put encodes row directly into the batch. 'c' rows must not be written in any other way.
func (m *Machine) put(key []byte, row encoder) error {
	if key[0] == kindCurrent {
		m.tails.written(key)
	}
	op := m.b.SetDeferred(len(key), row.SizeVT())
	copy(op.Key, key)
	if _, err := row.MarshalToSizedBufferVT(op.Value); err != nil {
		return err
	}
	return op.Finish()
}

func (m *Machine) del(key []byte) error { return m.b.Delete(key, nil) }

// iterate calls fn for every row in [start, end) until it returns false. The iteration does not see rows that fn writes
// or deletes.
func (m *Machine) iterate(start, end []byte, fn func(key []byte, value func() ([]byte, error)) (bool, error)) error {
	return iterate(m.b, start, end, fn)
}

func iterate(r pebble.Reader, start, end []byte, fn func(key []byte, value func() ([]byte, error)) (bool, error)) error {
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: start, UpperBound: end})
	if err != nil {
		return errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
	}
	value := it.ValueAndErr
	for ok := it.First(); ok; ok = it.Next() {
		more, ferr := fn(it.Key(), value)
		if ferr != nil {
			_ = it.Close() // the error of fn is more informative
			return ferr
		}
		if !more {
			break
		}
	}
	if err := it.Close(); err != nil {
		return errs.Wrap(errs.DriveFailed, "rangestate.read", "", err)
	}
	return nil
}

// ---- clock and counters ----

func (m *Machine) now() int64 { return m.clock.TimeMs }

func (m *Machine) nextSeq() uint64 {
	m.clock.Seq++
	m.clockDirty = true
	return m.clock.Seq
}

// className returns the storage class as it is named in counters and garbage rows.
func className(class string) string {
	if class == "" {
		return string(storage.Standard)
	}
	return class
}

// count returns the counters of a bucket and class for changing. They are written with the batch.
func (m *Machine) count(bucket uint64, class string) (*metapb.CounterRow, error) {
	id := counterID{bucket, className(class)}
	c := m.counters[id]
	if c == nil {
		c = &counter{}
		m.key = appendCounter(m.key[:0], m.group, id.bucket, id.class)
		if _, err := m.get(m.key, &c.row); err != nil {
			return nil, err
		}
		m.counters[id] = c
	}
	if !c.dirty {
		c.dirty = true
		m.dirty = append(m.dirty, id)
	}
	return &c.row, nil
}

// ---- buckets and outcomes ----

// bucketRow returns the bucket's row in this range, even if the bucket was dropped, or nil if there is no row. The
// caller must not change it.
func (m *Machine) bucketRow(bucket uint64) (*metapb.BucketRow, error) {
	if kept := m.buckets[bucket]; kept != nil {
		return kept.row, nil
	}
	start, ok := m.bounds.bucketStart(bucket)
	if !ok {
		return nil, nil
	}
	row := &metapb.BucketRow{}
	m.key = appendRaw(m.key[:0], kindBucket, bucket, start)
	ok, err := m.get(m.key, row)
	if err != nil || !ok {
		return nil, err
	}
	m.buckets[bucket] = &keptBucket{row: row}
	return row, nil
}

// live returns the bucket's row if writes are allowed, and a rejection otherwise (design rule 8).
func (m *Machine) live(bucket uint64) (*metapb.BucketRow, *metapb.RangeResult, error) {
	row, err := m.bucketRow(bucket)
	switch {
	case err != nil:
		return nil, nil, err
	case row == nil || row.Dropped:
		return nil, refuse(errs.NoSuchBucket, ""), nil
	case row.Fenced:
		return nil, refuse(errs.BucketBusy, "the bucket is being deleted"), nil
	}
	return row, nil, nil
}

// enter starts a command on a key. If the result is not nil, it is the response to the command and nothing may change:
// the key is out of bounds, or the command is a repetition or too late.
func (m *Machine) enter(cmd *metapb.RangeCommand, bucket uint64, key []byte) ([]byte, error) {
	if !contains(&m.bounds, bucket, key) {
		return m.wrongRange(bucket, key)
	}
	old, err := m.outcome(cmd, bucket, key)
	if err != nil || old != nil {
		return old, err
	}
	if m.late(cmd) {
		return m.encode(tooLate())
	}
	return nil, nil
}

func tooLate() *metapb.RangeResult {
	return refuse(errs.TooLate, "the command was issued too long ago, or ahead of the range's time")
}

// late reports whether the command must be rejected because its outcome may have been deleted already, or could not be
// kept for as long as the command may be repeated.
func (m *Machine) late(cmd *metapb.RangeCommand) bool {
	at := cmd.IssuedMs
	return at < m.now()-retentionMS || at > retentionMS && at-retentionMS > m.now()
}

// outcome returns the encoded result of the command's first execution on the key, or nil.
func (m *Machine) outcome(cmd *metapb.RangeCommand, bucket uint64, key []byte) ([]byte, error) {
	m.key = append(appendRow(m.key[:0], kindOutcome, bucket, key), cmd.Id...)
	var row metapb.OutcomeRow
	ok, err := m.getRising(m.seekers.outcome, &m.probes.outcome, m.key, &row)
	if err != nil || !ok || expired(row.AtMs, retentionMS, m.now()) {
		return nil, err
	}
	return row.Result, nil
}

// expired reports whether more than ttl ms have passed since at.
func expired(at, ttl, now int64) bool { return at < now-ttl }

// leave completes a command on a key and stores the result as the response to repetitions. The age of the row is
// counted from when the command was applied or issued, whichever is later, so that the row exists for as long as late
// accepts a repetition.
func (m *Machine) leave(cmd *metapb.RangeCommand, bucket uint64, key []byte, res *metapb.RangeResult) ([]byte, error) {
	out, err := m.encode(res)
	if err != nil {
		return nil, err
	}
	m.key = append(appendRow(m.key[:0], kindOutcome, bucket, key), cmd.Id...)
	return out, m.put(m.key, &metapb.OutcomeRow{AtMs: max(m.now(), cmd.IssuedMs), Result: out})
}
