package rangestate

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// CounterOf identifies a counter: the data of a bucket in a storage class.
type CounterOf struct {
	Bucket storage.BucketID
	Class  string
}

// Examiner checks all rows of a group. They must all be from the same point in time and as they are stored in a state
// store. It finds rows that cannot be read, and rows of the group that contradict each other.
//
// Object counters can only be checked over all ranges, because the counters of a range that was split remain with it.
// Over contains the differences.
type Examiner struct {
	Described
	Children map[topology.GroupID]bool // ranges that were split off from this one
	Over     map[CounterOf]*metapb.CounterRow

	found   func(what, why string)
	used    bool // there are rows that only commands write
	log     metapb.EventLogRow
	events  uint64
	queued  map[string]int64 // queued events for each target, as the counters of the buckets have it
	letters map[string]uint64
	targets map[string]*metapb.EventTargetRow
	queues  map[queueID]*queueCheck

	needsOutboxes, hasOutboxes bool // the row about the event logs of merged ranges
}

// queueCheck contains what the rows of a group say about a replication queue.
type queueCheck struct {
	row             *metapb.QueueRow // nil: not seen
	waiting, failed uint64
	// index is the sum of the checksums of the index rows that the entries need, minus those that exist. A queue may
	// have a million entries, so the rows are not kept.
	index uint64
}

func (x *Examiner) queue(id queueID) *queueCheck {
	if x.queues[id] == nil {
		x.queues[id] = &queueCheck{}
	}
	return x.queues[id]
}

// queueRow checks the row, an entry or an index row of a replication queue.
func (x *Examiner) queueRow(key, value []byte) {
	id, rest, ok := cutQueue(key)
	switch sub := key[groupHeadLen-1]; {
	case !ok:
		x.found(groupRowName(key), "the key is damaged")
	case sub == subQueue:
		x.queue(id).row = &metapb.QueueRow{}
		x.decode(key, value, x.queue(id).row)
	case sub == subRequeued:
		x.queue(id).index -= indexChecksum(key, value)
	default:
		q, e := x.queue(id), &metapb.QueueEntry{}
		if sub == subWaiting {
			q.waiting++
		} else {
			q.failed++
		}
		if x.decode(key, value, e) && e.Change != 0 {
			group := topology.GroupID(binary.BigEndian.Uint64(key[1:]))
			q.index += indexChecksum(id.requeuedKey(group, e.Change, e.VersionSeq, e.Key), rest)
		}
	}
}

func indexChecksum(key, value []byte) uint64 {
	sum := sha256.Sum256(slices.Concat(key, value))
	return binary.BigEndian.Uint64(sum[:])
}

// NewExaminer returns an Examiner for one group. It calls found for problems with rows that have no Item.
func NewExaminer(found func(what, why string)) *Examiner {
	return &Examiner{
		found: found, Children: map[topology.GroupID]bool{}, Over: map[CounterOf]*metapb.CounterRow{},
		queued: map[string]int64{}, letters: map[string]uint64{}, targets: map[string]*metapb.EventTargetRow{}, queues: map[queueID]*queueCheck{},
	}
}

// Row checks a row. For rows in bounds and for garbage rows it returns the same Item as Walk, and nil for others. The
// caller may keep the Item. key and value are not retained.
func (x *Examiner) Row(key, value []byte) *Item {
	get := func() ([]byte, error) { return value, nil }
	x.used = x.used || len(key) > 0 && key[0] != kindGroup || len(key) >= groupHeadLen && key[groupHeadLen-1] == subGarbage
	switch {
	case len(key) > 0 && key[0] == kindEvent:
		x.events++
		x.decode(key, value, &metapb.EventRow{})
		return nil
	case len(key) > 0 && key[0] != kindGroup:
		it := &Item{Kind: key[0]}
		if it.Err = it.decodeInBounds(key, get); it.Err != nil {
			return it
		}
		if it.Kind == kindBucket {
			it.InBucket = &metapb.BucketRow{}
			it.Err = it.InBucket.UnmarshalVT(value)
			for _, destination := range replication.Destinations(it.InBucket.Replication) {
				x.queue(queueID{it.InBucket.Id, destination}) // it must have a row
			}
		}
		x.count(it)
		return it
	case len(key) < groupHeadLen:
		x.found(fmt.Sprintf("row %q", key), "the key is damaged")
		return nil
	case key[groupHeadLen-1] == subGarbage:
		it := &Item{Kind: subGarbage}
		it.Err = it.decodeGarbage(key, get)
		return it
	}
	x.group(key, value)
	return nil
}

// decode decodes a row and reports a problem if that fails.
func (x *Examiner) decode(key, value []byte, row decoder) bool {
	err := row.UnmarshalVT(value)
	if err != nil {
		x.found(groupRowName(key), err.Error())
	}
	return err == nil
}

// groupRowName returns the name of a group row for messages.
func groupRowName(key []byte) string {
	if key[0] == kindEvent {
		return fmt.Sprintf("event %x", key[min(len(key), eventHeadLen):])
	}
	name, ok := map[byte]string{
		subChild: "child range", subCounter: "counter", subDescriptor: "descriptor", subCheck: "last check of bounds", subLog: "event log", subTarget: "event target", subTold: "event counter",
		subSweep: "progress of expiry", subClock: "clock", subDead: "undeliverable event",
		subQueue: "replication queue", subWaiting: "replication entry", subFailed: "failed replication entry",
		subRequeued: "index of a replication entry", subOutboxes: "event logs of merged ranges",
	}[key[groupHeadLen-1]]
	if !ok {
		return fmt.Sprintf("row %q", key)
	}
	return strings.TrimSuffix(fmt.Sprintf("%s %q", name, key[groupHeadLen:]), ` ""`)
}

// group checks a group row.
func (x *Examiner) group(key, value []byte) {
	rest := key[groupHeadLen:]
	switch key[groupHeadLen-1] {
	case subDescriptor, subClock:
		if _, err := x.Described.Row(key, value); err != nil {
			x.found(groupRowName(key), err.Error())
		}
	case subChild:
		row := &metapb.ChildRow{}
		if x.decode(key, value, row) {
			x.Children[topology.GroupID(row.Group)] = true
		}
	case subCounter:
		row := &metapb.CounterRow{}
		if len(rest) < 8 {
			x.found(groupRowName(key), "the key is damaged")
		} else if x.decode(key, value, row) {
			AddCounters(x.over(binary.BigEndian.Uint64(rest), string(rest[8:])), row)
		}
	case subCheck:
		x.decode(key, value, &metapb.CheckRow{})
	case subLog:
		x.decode(key, value, &x.log)
	case subTarget:
		row := &metapb.EventTargetRow{}
		x.decode(key, value, row)
		x.targets[string(rest)] = row
	case subTold:
		row := &metapb.EventCounterRow{}
		if x.decode(key, value, row) && len(rest) >= 8 {
			x.queued[string(rest[8:])] += row.Queued
		}
	case subDead:
		x.decode(key, value, &metapb.DeadEventRow{})
		if target, _, ok := bytes.Cut(rest, []byte{0}); ok {
			x.letters[string(target)]++
		}
	case subQueue, subWaiting, subFailed, subRequeued:
		x.queueRow(key, value)
	case subOutboxes:
		x.hasOutboxes = true
		x.decode(key, value, &metapb.MergedOutboxes{})
	case subMerged:
		x.needsOutboxes = x.needsOutboxes || len(value) > 0
	case subSweep:
	default:
		x.found(groupRowName(key), "this release does not know rows of that kind")
	}
}

func (x *Examiner) over(bucket uint64, class string) *metapb.CounterRow {
	of := CounterOf{storage.BucketID(bucket), class}
	if x.Over[of] == nil {
		x.Over[of] = &metapb.CounterRow{}
	}
	return x.Over[of]
}

// count subtracts a row from the counters.
func (x *Examiner) count(it *Item) {
	switch {
	case it.Kind == kindHidden:
		countHidden(x.over(uint64(it.Bucket), className(it.Object.GetAttributes().GetStorageClass())), it.Object, -1)
	case it.Object != nil:
		c := x.over(uint64(it.Bucket), className(it.Object.GetAttributes().GetStorageClass()))
		c.Bytes -= int64(it.Object.Size)
		countRemote(c, it.Object, -1)
		countFootprint(c, it.Object, -1)
		switch {
		case it.Object.DeleteMarker:
			c.Markers--
		case it.Kind == kindCurrent:
			c.Objects--
		default:
			c.Versions--
		}
	case it.Upload != nil:
		uncountUpload(x.over(uint64(it.Bucket), className(it.Upload.GetAttributes().GetStorageClass())), it.Upload)
	}
}

// Info returns the range as its own rows describe it. It must be called after the last row.
func (x *Examiner) Info() Info {
	b := boundsOf(&x.Descriptor)
	out := Info{TimeMS: x.Clock.TimeMs, Seq: storage.Seq(x.Clock.Seq), Descriptor: &x.Descriptor}
	out.Bounds.Start = topology.Pos{Bucket: storage.BucketID(b.startBucket), Key: storage.Key(b.startKey)}
	if !b.unbounded {
		out.Bounds.End = topology.Pos{Bucket: storage.BucketID(b.endBucket), Key: storage.Key(b.endKey)}
	}
	return out
}

// End compares the rows of the group with each other. It must be called after the last row. It returns NotFound if the
// group has no range.
func (x *Examiner) End() error {
	if x.Descriptor.Group == 0 {
		return errs.New(errs.NotFound, "rangestate.examine", "", "the row with the range's bounds is missing")
	}
	if x.Clock.TimeMs == 0 && x.used { // the first command writes it
		x.found("clock", "the row is missing")
	}
	if x.log.Rows != x.events {
		x.found("event log", fmt.Sprintf("it counts %d events, and there are %d", x.log.Rows, x.events))
	}
	if x.needsOutboxes && !x.hasOutboxes {
		x.found("event logs of merged ranges", "the row is missing")
	}
	for id, q := range x.queues {
		switch what := fmt.Sprintf("replication queue of bucket %d to %s", id.bucket, id.destination); {
		case q.row == nil:
			x.found(what, "the row is missing")
		case q.row.Waiting != q.waiting || q.row.Failed != q.failed:
			x.found(what, fmt.Sprintf("it counts %d waiting and %d failed entries, and there are %d and %d", q.row.Waiting, q.row.Failed, q.waiting, q.failed))
		case q.index != 0:
			x.found(what, "its index does not match its entries")
		}
	}
	for name, n := range x.queued {
		if x.targets[name] == nil && n != 0 {
			x.targets[name] = &metapb.EventTargetRow{}
		}
	}
	for name := range x.letters {
		if x.targets[name] == nil {
			x.targets[name] = &metapb.EventTargetRow{}
		}
	}
	for name, row := range x.targets {
		if int64(row.Queued) != x.queued[name] || row.Dead != x.letters[name] {
			x.found("event target "+name, fmt.Sprintf("its row counts %d queued and %d undeliverable events, others count %d and %d", row.Queued, row.Dead, x.queued[name], x.letters[name]))
		}
	}
	return nil
}
