package rangestate

import (
	"encoding/binary"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Described collects the descriptor and the clock of a range from its rows in a backup. The zero value is ready to use.
type Described struct {
	Descriptor metapb.RangeDescriptor
	Clock      metapb.GroupClock
}

// Row processes a row of the range, as it is stored in a state store, and reports whether it was the descriptor or the
// clock.
func (d *Described) Row(key, value []byte) (bool, error) {
	if len(key) != groupHeadLen || key[0] != kindGroup {
		return false, nil
	}
	var row decoder
	switch key[groupHeadLen-1] {
	case subDescriptor:
		row = &d.Descriptor
	case subClock:
		row = &d.Clock
	default:
		return false, nil
	}
	if err := row.UnmarshalVT(value); err != nil {
		return false, corrupt(key, err)
	}
	return true, nil
}

// Group returns the range as the system group records it, without replicas.
func (d *Described) Group() *metapb.SysGroup { return rangeOf(&d.Descriptor) }

// Restored returns a row of a range as it must be in a store whose metadata is restored from a backup. The restore
// begins era. If ok is false, the row must be omitted.
//
// has reports whether the system group of the backup has a bucket. The system group was read after the ranges, so a
// bucket that was deleted in between may have left rows here. The result may share memory with value.
func Restored(key, value []byte, era topology.Era, has func(storage.BucketID) bool) (out []byte, ok bool, err error) {
	if len(key) < headLen {
		return nil, false, corrupt(key, errMalformed)
	}
	if key[0] == kindEvent {
		return value, true, nil
	}
	if key[0] != kindGroup {
		return value, has(storage.BucketID(binary.BigEndian.Uint64(key[1:]))), nil
	}
	if len(key) < groupHeadLen {
		return nil, false, corrupt(key, errMalformed)
	}
	switch key[groupHeadLen-1] {
	case subCheck: // from replicas that no longer exist
		return nil, false, nil
	case subCounter, subQueue, subWaiting, subFailed, subRequeued:
		if len(key) < groupHeadLen+8 {
			return nil, false, corrupt(key, errMalformed)
		}
		bucket := binary.BigEndian.Uint64(key[groupHeadLen:])
		return value, bucket == deletedBuckets || has(storage.BucketID(bucket)), nil
	case subDescriptor: // the range before it was read without its keys
		var d metapb.RangeDescriptor
		if err := d.UnmarshalVT(value); err != nil {
			return nil, false, corrupt(key, err)
		}
		d.Frozen = nil
		out, err = d.MarshalVT()
		return out, true, err
	case subClock:
		var clock metapb.GroupClock
		if err := clock.UnmarshalVT(value); err != nil {
			return nil, false, corrupt(key, err)
		}
		leap(&clock, era)
		out, err = clock.MarshalVT()
		return out, true, err
	}
	return value, true, nil
}

// leap makes a range's counters continue in an era, above every value that the range used and has lost since. Clients
// and event targets have seen the sequences, and readers identify the range's configuration by its count (see Views).
func leap(clock *metapb.GroupClock, era topology.Era) {
	clock.Seq, clock.Config = era.Seq(clock.Seq), era.Count(clock.Config)
	if clock.Version != 0 {
		clock.Version = uint64(storage.NumberAfter(storage.Seq(clock.Version), restoreSkipMS))
	}
}

// recovered executes the first command of a range that continues from a copy in which the last commands may be missing.
func (m *Machine) recovered(cmd *metapb.RangeCommand, op *metapb.RecoveredOp) *metapb.RangeResult {
	if cmd.Version < uint32(topology.Format3) {
		return refuse(errs.InvalidArgument, "the command needs a later format")
	}
	leap(&m.clock, topology.Era(op.GetEra()))
	m.clockDirty = true
	return &metapb.RangeResult{Ok: true}
}
