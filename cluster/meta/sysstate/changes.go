package sysstate

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

const (
	changesKept   = 512  // versions; a reader that is further behind reads the whole topology
	changeKeysMax = 4096 // in one change; enough for the outage of a node with 100 drives
	tagLen        = 8 + 16
)

// topologyChange lists the rows in which a version differs from the one before. Its encoding is the tag, one
// byte for listed, and each key after its length in two bytes.
type topologyChange struct {
	// tag is the version, and a hash of the entry that created it. The version alone is not enough: after a recovery or a
	// rollback, two histories can have the same one.
	tag    []byte
	listed bool // false: readers must read the whole topology
	keys   [][]byte
}

func changeKey(version uint64) []byte { return key32(kindChange, uint32(version%changesKept)) }

func isTopologyRow(k []byte) bool {
	return len(k) > 2 && k[0] == rowByte && slices.Contains(topologyKinds(), k[1])
}

// topologyKinds returns the kinds of which the topology has many rows.
func topologyKinds() []byte { return []byte{kindNode, kindDrive, kindPG, kindGroup} }

// recordChange records what a command has written, from the byte offset in the batch at which it began. It reads the
// batch itself, so that no command can forget a row.
func (t *tx) recordChange(e *topology.Entry, offset int) error {
	if !t.moved || min(t.cmd.Version, t.store.GetStoreFormat()) < uint32(topology.Format5) {
		return nil
	}
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(slices.Clone(t.cmd.Id), e.Index), uint64(t.now)))
	row := slices.Concat(binary.BigEndian.AppendUint64(nil, t.store.Version), sum[:tagLen-8], []byte{1})
	written := batchrepr.Reader(t.b.Repr()[offset:])
	var keys [][]byte
	for len(written) > 0 {
		op, k, _, _, err := written.Next()
		if err != nil {
			return err
		}
		if !isTopologyRow(k) {
			continue
		}
		// A replica of the system group may be replaced because it is damaged, so readers must forget what they have read.
		if op != pebble.InternalKeyKindSet || len(keys) == changeKeysMax || bytes.Equal(k, groupKey(uint64(topology.SystemGroup))) {
			row[tagLen], keys = 0, nil
			break
		}
		keys = append(keys, k)
	}
	slices.SortFunc(keys, bytes.Compare) // replicas may write the same rows in different orders
	for _, k := range keys {
		row = append(binary.BigEndian.AppendUint16(row, uint16(len(k))), k...)
	}
	return t.b.Set(changeKey(t.store.Version), row, nil)
}

// decodeChange returns a change that refers to the bytes of row.
func decodeChange(row []byte) (topologyChange, error) {
	damaged := errors.New("the list of changed rows is damaged")
	if len(row) <= tagLen || row[tagLen] > 1 {
		return topologyChange{}, damaged
	}
	c := topologyChange{tag: row[:tagLen], listed: row[tagLen] == 1}
	for rest := row[tagLen+1:]; len(rest) > 0; {
		if len(rest) < 2 {
			return topologyChange{}, damaged
		}
		end := 2 + int(binary.BigEndian.Uint16(rest))
		if end > len(rest) || !isTopologyRow(rest[2:end]) {
			return topologyChange{}, damaged
		}
		c.keys, rest = append(c.keys, rest[2:end]), rest[end:]
	}
	return c, nil
}

// readChange returns the change that created a version. If its row is missing, overwritten or damaged, it returns the
// zero value, which makes readers read the whole topology.
func readChange(r pebble.Reader, version uint64) (topologyChange, error) {
	row, closer, err := r.Get(changeKey(version))
	if errors.Is(err, pebble.ErrNotFound) {
		return topologyChange{}, nil
	}
	if err != nil {
		return topologyChange{}, errs.Wrap(errs.DriveFailed, "sysstate", "topology", err)
	}
	defer closer.Close()
	if c, err := decodeChange(slices.Clone(row)); err == nil && binary.BigEndian.Uint64(c.tag) == version {
		return c, nil
	}
	return topologyChange{}, nil
}

// changedKeys returns the keys of the rows that were written after the version with a tag, up to the present version.
// known is false if r cannot tell.
func changedKeys(r pebble.Reader, tag []byte, present uint64) (keys [][]byte, known bool, err error) {
	if len(tag) != tagLen {
		return nil, false, nil
	}
	since := binary.BigEndian.Uint64(tag)
	if c, err := readChange(r, since); err != nil || since > present || !bytes.Equal(c.tag, tag) {
		return nil, false, err
	}
	for version := since + 1; version <= present; version++ {
		c, err := readChange(r, version)
		if err != nil || !c.listed {
			return nil, false, err
		}
		keys = append(keys, c.keys...)
	}
	slices.SortFunc(keys, bytes.Compare)
	return slices.CompactFunc(keys, bytes.Equal), true, nil
}
