package rangestate

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// This file contains what a recovery needs to know about the bounds of ranges.

// ChangesDescriptor reports whether an encoded command may change the descriptor of its range.
func ChangesDescriptor(command []byte) bool {
	var cmd metapb.RangeCommand
	if cmd.UnmarshalVT(command) != nil {
		return false
	}
	switch cmd.Op.(type) {
	case *metapb.RangeCommand_Split, *metapb.RangeCommand_Freeze, *metapb.RangeCommand_Merge, *metapb.RangeCommand_SettleMerge, *metapb.RangeCommand_Thaw:
		return true
	}
	return false
}

// Bounds returns the bounds between two positions of a descriptor.
func Bounds(start, end *metapb.PosPB) topology.Bounds {
	pos := func(p *metapb.PosPB) topology.Pos {
		return topology.Pos{Bucket: storage.BucketID(p.GetBucket()), Key: storage.Key(p.GetKey())}
	}
	return topology.Bounds{Start: pos(start), End: pos(end)}
}

// FrozenRanges returns the descriptors of all frozen ranges in a state store, even if their replicas do not run.
func FrozenRanges(r pebble.Reader) (all []*metapb.RangeDescriptor, err error) {
	for next := topology.FirstRange; ; next++ {
		found := false
		err = iterate(r, appendBE64([]byte{kindGroup}, uint64(next)), []byte{kindGroup + 1}, func(raw []byte, _ func() ([]byte, error)) (bool, error) {
			if len(raw) < groupHeadLen {
				return false, corrupt(raw, errMalformed)
			}
			next, found = topology.GroupID(binary.BigEndian.Uint64(raw[1:])), true
			return false, nil
		})
		if err != nil || !found {
			return all, err
		}
		d := &metapb.RangeDescriptor{}
		if _, err := getRow(r, appendGroup(nil, next, subDescriptor), d); err != nil {
			return nil, err
		}
		if d.Frozen != nil {
			all = append(all, d)
		}
	}
}
