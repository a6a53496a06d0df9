package rangestate

import (
	"fmt"

	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// outbox contains the rows about events that the machine caches. Like counters, changed rows are written at the end of
// the batch.
type outbox struct {
	log      *metapb.EventLogRow // nil: not read yet
	logDirty bool

	targets      map[string]*targetState
	dirtyTargets []string
	told         map[toldID]*toldCounter
	dirtyTold    []toldID

	row metapb.EventRow // the event that is being written; it does not own the memory it refers to
}

type targetState struct {
	row   metapb.EventTargetRow
	found bool // it has a row, or gets one with this batch
	dirty bool
}

type toldID struct {
	bucket uint64
	target string
}

type toldCounter struct {
	row   metapb.EventCounterRow
	dirty bool
}

func newOutbox() outbox {
	return outbox{targets: map[string]*targetState{}, told: map[toldID]*toldCounter{}}
}

// bucketEvents is a bucket's notification configuration, prepared for matching events.
type bucketEvents struct {
	rules   *notification.Rules
	targets []string // the targets of the rules, in their order; empty if the ARN has no meaning here
}

func compileEvents(e *metapb.BucketEvents) *bucketEvents {
	on := &bucketEvents{rules: notification.Compile(e.GetConfig())}
	for _, rule := range e.GetConfig().GetRules() {
		arn, _ := notification.ParseARN(rule.GetArn())
		on.targets = append(on.targets, arn.Target())
	}
	return on
}

// event is an event with the receivers that the notification configuration selects. The zero value is an event without
// receivers.
type event struct {
	on     *metapb.BucketEvents // nil: no receivers
	kind   notification.Type
	target string // the target that the rule names; empty if no rule matches
	rule   string // the rule's ID
	bridge bool

	class    string // EventRow.storage_class
	tier     string // EventRow.access_tier
	expiryMS int64  // EventRow.restore_expiry_ms

	replication *metapb.ReplicationEvent
}

// wanted returns the event of a kind on a key, with the receivers that the bucket's configuration selects.
func (m *Machine) wanted(b *metapb.BucketRow, kind notification.Type, bucket uint64, key []byte) event {
	if b.GetEvents() == nil {
		return event{}
	}
	kept := m.buckets[bucket]
	if kept == nil || kept.row != b {
		kept = &keptBucket{row: b} // not cached, which is only slower
	}
	if kept.events == nil {
		kept.events = compileEvents(b.Events)
	}
	on := kept.events
	if on.rules.Empty() {
		return event{}
	}
	at := -1
	on.rules.Match(kind, string(key), func(rule int) {
		if at < 0 && on.targets[rule] != "" {
			at = rule
		}
	})
	e := event{kind: kind, bridge: on.rules.EventBridge() && kind.Bridged()}
	if at >= 0 {
		e.target, e.rule = on.targets[at], b.Events.Config.Rules[at].Id
	}
	if at >= 0 || e.bridge {
		e.on = b.Events
	}
	return e
}

// ask is like wanted, for a command that may be rejected: it returns a rejection if a target's queue is full. It must
// be called before anything is changed.
func (m *Machine) ask(b *metapb.BucketRow, kind notification.Type, bucket uint64, key []byte) (event, *metapb.RangeResult, error) {
	if b.GetEvents() == nil { // the most frequent case
		return event{}, nil, nil
	}
	e := m.wanted(b, kind, bucket, key)
	refused, err := m.full(&e)
	return e, refused, err
}

// full returns a rejection if the queue of one of the event's targets is full.
func (m *Machine) full(e *event) (*metapb.RangeResult, error) {
	for _, name := range e.targets() {
		if name == "" {
			continue
		}
		t, err := m.target(name)
		if err != nil {
			return nil, err
		}
		if t.row.Held {
			return refuse(errs.Busy, fmt.Sprintf("the queue of events for target %q is full", name)), nil
		}
	}
	return nil, nil
}

// targets returns the targets of the event. Empty names are unused places.
func (e *event) targets() (out [2]string) {
	if e.on == nil {
		return out
	}
	out[0] = e.target
	if e.bridge && e.target != DefaultBus {
		out[1] = DefaultBus
	}
	return out
}

// tell writes an event to the outbox, if it has receivers, and records this in res. res identifies the version in the
// way the client sees it. row is the version whose size and ETag the event contains, or nil.
func (m *Machine) tell(e *event, bucket uint64, key []byte, row *metapb.ObjectRow, res *metapb.RangeResult) error {
	if e.on == nil {
		return nil
	}
	log, err := m.eventLog()
	if err != nil {
		return err
	}
	seq := m.nextSeq()
	r := &m.outbox.row
	r.Reset()
	r.Format, r.Type, r.TimeMs, r.Bucket, r.Key = 1, uint32(e.kind), m.now(), bucket, key
	r.BucketName, r.Owner, r.Region = e.on.Name, e.on.Owner, e.on.Region
	r.VersionSeq, r.VersionNonce, r.NullVersion, r.Versioned = res.VersionSeq, res.VersionNonce, res.NullVersion, res.Versioned
	r.Size, r.Etag, r.ForeignId = row.GetSize(), row.GetEtag(), res.ForeignId
	r.Requester = m.requester
	if m.format >= topology.Format5 { // for every target, because its format can change while events wait
		r.Attributes = notification.ReportedAttributes(row.GetAttributes())
	}
	r.StorageClass, r.AccessTier, r.RestoreExpiryMs = e.class, e.tier, e.expiryMS
	r.Target, r.Rule, r.Bridge, r.Replication = e.target, e.rule, e.bridge, e.replication
	size := uint64(r.SizeVT())
	m.key = appendEvent(m.key[:0], m.group, seq)
	if err := m.put(m.key, r); err != nil {
		return err
	}
	res.Events = true
	log.Newest = seq
	log.Rows++
	log.Bytes += size
	for _, name := range e.targets() {
		if name == "" {
			continue
		}
		if err := m.enqueue(name, bucket, seq, size); err != nil {
			return err
		}
	}
	return nil
}

// enqueue counts an event that was written for a target.
func (m *Machine) enqueue(name string, bucket, seq, size uint64) error {
	t, err := m.changeTarget(name)
	if err != nil {
		return err
	}
	if t.Queued == 0 {
		t.Cursor, t.OldestMs = seq-1, m.now()
	}
	t.Queued++
	t.QueuedBytes += size
	c, err := m.toldCounter(toldID{bucket, name})
	if err != nil {
		return err
	}
	c.Queued++
	c.QueuedBytes += int64(size)
	return nil
}

// tellVersion is like tell, for a command whose response does not contain the version: in res it only records that
// there was an event.
func (m *Machine) tellVersion(e *event, b *metapb.BucketRow, bucket uint64, key []byte, row *metapb.ObjectRow, res *metapb.RangeResult) error {
	if e.on == nil {
		return nil
	}
	var named metapb.RangeResult
	nameVersion(&named, b, row)
	res.Events = true
	return m.tell(e, bucket, key, row, &named)
}

// wantedRewrite is like wanted, for a rewrite. The event reports the version's new storage class, or that it was moved
// to an archive tier. A rewrite is not rejected if the queue of a target is full: the worker that moves data would
// treat the rejection as a store without free space, and would stop moving data of other buckets too.
func (m *Machine) wantedRewrite(op *metapb.RewriteDataOp, h *holder) (b *metapb.BucketRow, e event, err error) {
	var kind notification.Type
	switch {
	case h.object == nil:
		return nil, event{}, nil
	case op.StorageClass != "" && className(op.StorageClass) != h.class:
		kind = notification.LifecycleTransition
	case op.Tier != nil && archiveTier(op.Tier.To) && op.Tier.To != h.object.GetTiering().GetTier():
		kind = notification.IntelligentTiering
	default:
		return nil, event{}, nil
	}
	// Without the generation of a configuration, the bucket has not been checked yet and may be deleted.
	if b, err = m.bucketRow(op.Bucket); err != nil || b == nil {
		return nil, event{}, err
	}
	e = m.wanted(b, kind, op.Bucket, op.Key)
	if kind == notification.LifecycleTransition {
		e.class = op.StorageClass
	} else {
		e.tier = tierName(op.Tier.To)
	}
	return b, e, nil
}

// tierName returns S3's name of an archive tier.
func tierName(t metapb.Tiering_Tier) string {
	if t == metapb.Tiering_DEEP_ARCHIVE {
		return "DEEP_ARCHIVE_ACCESS"
	}
	return "ARCHIVE_ACCESS"
}

// ---- rows about the outbox ----

// eventLog returns the row about the outbox for changing. It is written with the batch.
func (m *Machine) eventLog() (*metapb.EventLogRow, error) {
	log, err := m.readLog()
	m.outbox.logDirty = err == nil
	return log, err
}

// readLog returns the row about the outbox for reading only.
func (m *Machine) readLog() (*metapb.EventLogRow, error) {
	if m.outbox.log != nil {
		return m.outbox.log, nil
	}
	row := &metapb.EventLogRow{Format: 1}
	m.key = appendGroup(m.key[:0], m.group, subLog)
	if _, err := m.get(m.key, row); err != nil {
		return nil, err
	}
	m.outbox.log = row
	return row, nil
}

// target returns the state of a target for reading only.
func (m *Machine) target(name string) (*targetState, error) {
	if t := m.outbox.targets[name]; t != nil {
		return t, nil
	}
	t := &targetState{}
	m.key = appendTarget(m.key[:0], m.group, name)
	found, err := m.get(m.key, &t.row)
	if err != nil {
		return nil, err
	}
	t.row.Format, t.found = 1, found
	m.outbox.targets[name] = t
	return t, nil
}

// changeTarget returns a target's row for changing. It is written with the batch.
func (m *Machine) changeTarget(name string) (*metapb.EventTargetRow, error) {
	t, err := m.target(name)
	if err != nil {
		return nil, err
	}
	if !t.dirty {
		t.dirty, t.found = true, true
		m.outbox.dirtyTargets = append(m.outbox.dirtyTargets, name)
	}
	return &t.row, nil
}

// toldCounter returns the counter of a bucket's events for a target, for changing. It is written with the batch.
func (m *Machine) toldCounter(id toldID) (*metapb.EventCounterRow, error) {
	c := m.outbox.told[id]
	if c == nil {
		c = &toldCounter{}
		m.key = appendTold(m.key[:0], m.group, id.bucket, id.target)
		if _, err := m.get(m.key, &c.row); err != nil {
			return nil, err
		}
		m.outbox.told[id] = c
	}
	if !c.dirty {
		c.dirty = true
		m.outbox.dirtyTold = append(m.outbox.dirtyTold, id)
	}
	return &c.row, nil
}

// flushOutbox writes the changed rows about the outbox.
func (m *Machine) flushOutbox() error {
	o := &m.outbox
	if o.logDirty {
		m.key = appendGroup(m.key[:0], m.group, subLog)
		if err := m.put(m.key, o.log); err != nil {
			return err
		}
		o.logDirty = false
	}
	for _, name := range o.dirtyTargets {
		t := o.targets[name]
		t.dirty = false
		m.key = appendTarget(m.key[:0], m.group, name)
		if err := m.put(m.key, &t.row); err != nil {
			return err
		}
	}
	o.dirtyTargets = o.dirtyTargets[:0]
	for _, id := range o.dirtyTold {
		if err := m.flushTold(id, o.told[id]); err != nil {
			return err
		}
	}
	o.dirtyTold = o.dirtyTold[:0]
	if len(o.targets) > cacheMax {
		clear(o.targets)
	}
	if len(o.told) > cacheMax {
		clear(o.told)
	}
	return nil
}

func (m *Machine) flushTold(id toldID, c *toldCounter) error {
	c.dirty = false
	m.key = appendTold(m.key[:0], m.group, id.bucket, id.target)
	if c.row.SizeVT() == 0 {
		return m.del(m.key)
	}
	return m.put(m.key, &c.row)
}

// keepTold moves the event counts of a dropped bucket to bucket 0. Counters of events that are still queued are moved
// when these events have left the queue.
func (m *Machine) keepTold(bucket uint64) error {
	if err := m.flushOutbox(); err != nil {
		return err
	}
	var of []toldID
	start := appendTold(nil, m.group, bucket, "")
	err := m.iterate(start, prefixEnd(append([]byte(nil), start...)), func(raw []byte, _ func() ([]byte, error)) (bool, error) {
		of = append(of, toldID{bucket, string(raw[len(start):])})
		return true, nil
	})
	for _, id := range of {
		if err == nil {
			err = m.handOnTold(id)
		}
	}
	return err
}

// handOnIfDropped calls handOnTold if the counter's bucket was dropped.
func (m *Machine) handOnIfDropped(id toldID) error {
	b, err := m.bucketRow(id.bucket)
	if err != nil || !b.GetDropped() {
		return err
	}
	return m.handOnTold(id)
}

// handOnTold adds a counter of a dropped bucket to that of bucket 0, unless events that it counts are still queued.
func (m *Machine) handOnTold(id toldID) error {
	from, err := m.toldCounter(id)
	if err != nil || from.Queued != 0 || id.bucket == deletedBuckets {
		return err
	}
	to, err := m.toldCounter(toldID{deletedBuckets, id.target})
	if err != nil {
		return err
	}
	to.Delivered += from.Delivered
	to.Dead += from.Dead
	to.Dropped += from.Dropped
	from.Delivered, from.Dead, from.Dropped = 0, 0, 0
	return nil
}
