package sysstate

import (
	"bytes"
	"encoding/binary"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Described collects the information in the rows of a backup's system group. The zero value is ready to use.
type Described struct {
	Store   metapb.SysStore
	Clock   metapb.GroupClock
	Buckets map[storage.BucketID]bool
	Drives  []topology.Drive
	Nodes   []topology.Node
	Groups  []topology.Group
}

// Topology returns the nodes, drives and groups in the rows. It has no placement groups.
func (d *Described) Topology() *topology.Topology {
	t := emptyTopology(&d.Store)
	for _, n := range d.Nodes {
		t.Nodes[n.ID] = n
	}
	for _, dr := range d.Drives {
		t.Drives[dr.ID] = dr
	}
	for _, g := range d.Groups {
		t.Groups[g.ID] = g
	}
	return t
}

// Summarized is Row for callers that need only the group's time and the row of the store.
func (d *Described) Summarized(k, value []byte) error {
	if len(k) != 2 || (k[1] != kindClock && k[1] != kindStore) {
		return nil
	}
	return d.Row(k, value)
}

// IsStoreRow reports whether k is the key of the row that Described.Store holds.
func IsStoreRow(k []byte) bool { return bytes.Equal(k, key(kindStore)) }

// Row adds a row of the group, as it is in a state store.
func (d *Described) Row(k, value []byte) error {
	if len(k) < 2 || k[0] != rowByte {
		return errs.Newf(errs.Corrupt, "sysstate", "", "the row %q is none of the system group", k)
	}
	var err error
	switch k[1] {
	case kindStore:
		err = d.Store.UnmarshalVT(value)
	case kindClock:
		err = d.Clock.UnmarshalVT(value)
	case kindBucket:
		if len(k) != 10 {
			return corrupt(k, errs.New(errs.Corrupt, "", "", "wrong length"))
		}
		if d.Buckets == nil {
			d.Buckets = map[storage.BucketID]bool{}
		}
		d.Buckets[storage.BucketID(binary.BigEndian.Uint64(k[2:]))] = true
	case kindDrive:
		var row metapb.SysDrive
		if err := row.UnmarshalVT(value); err != nil {
			return corrupt(k, err)
		}
		drive, err := driveFromRow(&row)
		d.Drives = append(d.Drives, drive)
		return err
	case kindNode:
		var row metapb.SysNode
		err = row.UnmarshalVT(value)
		d.Nodes = append(d.Nodes, NodeFromRow(&row))
	case kindGroup:
		var row metapb.SysGroup
		if err := row.UnmarshalVT(value); err != nil {
			return corrupt(k, err)
		}
		group, err := GroupFromRow(&row)
		d.Groups = append(d.Groups, group)
		return err
	}
	if err != nil {
		return corrupt(k, err)
	}
	return nil
}

// Restored calls set with the rows that a row of the system group becomes in a store whose metadata is restored from a
// backup. era is the era that the restore begins. Chunks born before keepMS (unix ms) are kept even if no row names
// them. Rows may lack chunks born since relinkMS. Restored omits the rows of groups: the caller writes them with
// RestoredGroup.
func Restored(k, value []byte, era topology.Era, keepMS, relinkMS int64, set func(k, value []byte) error) error {
	if len(k) < 2 || k[0] != rowByte {
		return errs.Newf(errs.Corrupt, "sysstate", "", "the row %q is none of the system group", k)
	}
	var row message
	change := func() {}
	switch k[1] {
	case kindGroup, kindChange:
		return nil
	case kindStore:
		st := &metapb.SysStore{}
		row, change = st, func() {
			leapStore(st, era)
			st.KeepBeforeMs, st.RelinkMs = keepMS, relinkMS
		}
	case kindPG:
		pg := &metapb.SysPG{}
		row, change = pg, func() { pg.Epoch = era.Count(pg.Epoch) }
	case kindTarget:
		target := &metapb.SysTarget{}
		row, change = target, func() { target.Generation = era.Count(target.Generation) }
	case kindBucket:
		// The ranges were read at other times, so their rows of the bucket must be updated to this one.
		bk := &metapb.SysBucket{}
		row, change = bk, func() { bk.Generation = era.Count(bk.Generation) }
		if err := set(append([]byte{rowByte, kindPending}, k[2:]...), nil); err != nil {
			return err
		}
	default:
		return set(k, value)
	}
	if err := row.UnmarshalVT(value); err != nil {
		return corrupt(k, err)
	}
	change()
	value, err := row.MarshalVT()
	if err != nil {
		return err
	}
	return set(k, value)
}

// RestoreMarkKey names the identity row that a restore or a recovery leaves. Package failover removes it when the
// older settings may be used.
const RestoreMarkKey = "history/restored"

// MarkRestored calls set with that row, for a store that has st in its backup.
func MarkRestored(st *metapb.SysStore, era topology.Era, set func(k, value []byte) error) error {
	value, err := (&metapb.SysIdentity{Generation: era.Count(st.Config), Value: []byte("\x01{}")}).MarshalVT() // see package rows
	if err != nil {
		return err
	}
	return set(identityKey(RestoreMarkKey), value)
}

// markRecovered writes that row for a recovery. The row of a restore stays, because it holds more.
func (t *tx) markRecovered() error {
	if t.cmd.Version < uint32(topology.Format5) { // replicas of an earlier release would not write it
		return nil
	}
	key := identityKey(RestoreMarkKey)
	if exists, err := get(t.b, key, &metapb.SysIdentity{}); exists || err != nil {
		return err
	}
	return put(t.b, key, &metapb.SysIdentity{Generation: t.store.Config, Value: []byte("\x01" + `{"recovered":true}`)})
}

// RestoredGroup returns the row of a group in such a store.
func RestoredGroup(g *metapb.SysGroup) (k, value []byte, err error) {
	value, err = g.MarshalVT()
	return groupKey(g.Id), value, err
}

// RestoredDrive converts a row of a single-node store for a store that has become a node of a cluster: its drives
// belong to that node.
func RestoredDrive(k, value []byte, node topology.NodeID, zone topology.Zone) ([]byte, error) {
	if len(k) < 2 || k[1] != kindDrive {
		return value, nil
	}
	d := &metapb.SysDrive{}
	if err := d.UnmarshalVT(value); err != nil {
		return nil, corrupt(k, err)
	}
	d.Node, d.Zone = string(node), string(zone)
	return d.MarshalVT()
}

// Removed is the nodes and drives of a backup that were removed since.
type Removed struct {
	Nodes  []topology.NodeID
	Drives []storage.DriveID
}

// Row converts a row of the backup so that they are removed again. They cannot be left out, because the placement
// groups of the backup name them.
func (r Removed) Row(k, value []byte) ([]byte, error) {
	var row message
	var leaving *bool
	switch {
	case slices.ContainsFunc(r.Nodes, func(id topology.NodeID) bool { return bytes.Equal(k, nodeKey(string(id))) }):
		n := &metapb.SysNode{}
		row, leaving = n, &n.Leaving
	case slices.ContainsFunc(r.Drives, func(id storage.DriveID) bool { return bytes.Equal(k, driveKey(id[:])) }):
		d := &metapb.SysDrive{}
		row, leaving = d, &d.Leaving
	default:
		return value, nil
	}
	if err := row.UnmarshalVT(value); err != nil {
		return nil, corrupt(k, err)
	}
	*leaving = true
	return row.MarshalVT()
}

// RestoredCluster calls set with the rows that such a store needs in addition to those of an earlier backup: its nodes,
// and its certificate authority (nil: none).
func RestoredCluster(nodes []topology.Node, authority *metapb.SysCA, set func(k, value []byte) error) error {
	for _, n := range nodes {
		row := &metapb.SysNode{
			Id: string(n.ID), Zone: string(n.Zone), Addresses: n.Addresses, State: uint32(topology.NodeActive), Version: n.Version,
		}
		if err := checkNode(row); err != nil {
			return err
		}
		value, err := row.MarshalVT()
		if err == nil {
			err = set(nodeKey(row.Id), value)
		}
		if err != nil {
			return err
		}
	}
	if authority == nil {
		return nil
	}
	value, err := authority.MarshalVT()
	if err != nil {
		return err
	}
	return set(key(kindCA), value)
}

// releaseUnnamed allows the deletion of unnamed chunks from before a restored backup.
func (t *tx) releaseUnnamed() error {
	if t.store.RelinkMs != 0 && t.cmd.Version >= uint32(topology.Format3) {
		return refuse(errs.Conflict, "cairn is still looking on the drives for what restored objects lack: see 'cairn status'")
	}
	if t.store.KeepBeforeMs != 0 {
		if t.cmd.Version >= uint32(topology.Format5) {
			t.store.RecoveredMs = RecoveredMS(t.store)
		}
		t.store.KeepBeforeMs, t.moved = 0, true
	}
	return nil
}
