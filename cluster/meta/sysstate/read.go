package sysstate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Store returns the store's own row. NotFound: the store has not been created yet.
func Store(r pebble.Reader) (*metapb.SysStore, error) {
	st := &metapb.SysStore{}
	ok, err := get(r, key(kindStore), st)
	if err == nil && !ok {
		err = errs.New(errs.NotFound, "sysstate", "store", "the store is not initialised")
	}
	return st, err
}

// TimeMS returns the group's time in unix ms.
func TimeMS(r pebble.Reader) (int64, error) {
	c := &metapb.GroupClock{}
	_, err := get(r, key(kindClock), c)
	return c.TimeMs, err
}

func emptyTopology(st *metapb.SysStore) *topology.Topology {
	return &topology.Topology{
		Version: st.GetVersion(),
		Format:  max(topology.Format1, topology.Format(st.GetStoreFormat())),
		StoreID: st.GetId(),
		Nodes:   map[topology.NodeID]topology.Node{},
		Drives:  map[storage.DriveID]topology.Drive{},
		PGs:     map[storage.PGID]topology.PG{},
		NextPG:  storage.PGID(st.GetNextPg()),
		KeepMS:  st.GetKeepBeforeMs(),
		Relink:  st.GetRelinkMs(),
		Groups:  map[topology.GroupID]topology.Group{},
		Paused:  st.GetMovesPaused(),

		RestByDefault: st.GetRestByDefault(),

		Absorbed:   st.GetMerged(),
		Protection: protectionFromRows(st.GetProtection()),
	}
}

// frozen returns r at one point in time, and a function to call when it is no longer needed. If the store changed in
// the meantime, a row could refer to another one that has just been removed.
func frozen(r pebble.Reader) (pebble.Reader, func()) {
	db, ok := r.(*pebble.DB)
	if !ok {
		return r, func() {}
	}
	s := db.NewSnapshot()
	return s, func() { _ = s.Close() } // fails only if closed twice
}

// driveFromRow decodes a drive.
func driveFromRow(d *metapb.SysDrive) (topology.Drive, error) {
	id, ok := driveID(d.Id)
	if !ok {
		return topology.Drive{}, corrupt(driveKey(d.Id), errors.New("bad drive id"))
	}
	return topology.Drive{
		ID: id, Node: topology.NodeID(d.Node), Zone: topology.Zone(d.Zone), Path: d.Path,
		State: topology.DriveState(d.State), DownSinceMS: d.DownSinceMs, Label: topology.Label(d.Label), Leaving: d.Leaving,
		RolledBackMS: d.RolledBackMs, Hardware: hardwareFromRow(d.Hardware),
	}, nil
}

// PGFromRow decodes a placement group.
func PGFromRow(pg *metapb.SysPG) (topology.PG, error) {
	p := topology.PG{
		ID: storage.PGID(pg.Id), Scheme: storage.Scheme{K: uint8(pg.K), M: uint8(pg.M)},
		Class: storage.StorageClass(pg.StorageClass), Epoch: storage.Epoch(pg.Epoch), Closed: pg.Closed, Temporary: pg.Temporary,
	}
	if len(pg.Drives) != p.Scheme.Shards() || len(pg.Previous) != len(pg.Drives) || len(pg.DirtySince) != len(pg.Drives) {
		return p, corrupt(pgKey(pg.Id), errors.New("lists of different lengths"))
	}
	for i := range pg.Drives {
		id, ok := driveID(pg.Drives[i])
		if !ok {
			return p, corrupt(pgKey(pg.Id), fmt.Errorf("bad drive of shard %d", i))
		}
		prev, _ := driveID(pg.Previous[i]) // empty means none
		p.Drives = append(p.Drives, id)
		p.Previous = append(p.Previous, prev)
		p.DirtySince = append(p.DirtySince, storage.Epoch(pg.DirtySince[i]))
	}
	return p, nil
}

// PGToRow encodes a placement group for PutPGs and UpdatePG. It does not add missing lists.
func PGToRow(p *topology.PG) *metapb.SysPG {
	pg := &metapb.SysPG{
		Id: uint32(p.ID), K: uint32(p.Scheme.K), M: uint32(p.Scheme.M), StorageClass: string(p.Class), Epoch: uint64(p.Epoch),
		Closed: p.Closed, Temporary: p.Temporary,
	}
	for _, d := range p.Drives {
		pg.Drives = append(pg.Drives, slices.Clone(d[:]))
	}
	for _, d := range p.Previous {
		var b []byte
		if !d.IsZero() {
			b = slices.Clone(d[:])
		}
		pg.Previous = append(pg.Previous, b)
	}
	for _, e := range p.DirtySince {
		pg.DirtySince = append(pg.DirtySince, uint64(e))
	}
	return pg
}

// GroupFromRow decodes a Raft group.
func GroupFromRow(g *metapb.SysGroup) (topology.Group, error) {
	c := topology.Group{
		ID: topology.GroupID(g.Id), Bounds: topology.Bounds{Start: pos(g.Start), End: pos(g.End)}, Generation: g.Generation, Members: g.Members,
	}
	for _, id := range g.Out {
		c.Out = append(c.Out, topology.ReplicaID(id))
	}
	for _, r := range g.Replicas {
		id, ok := driveID(r.Drive)
		if !ok {
			return c, corrupt(groupKey(g.Id), fmt.Errorf("bad drive of replica %s", r.Id))
		}
		c.Replicas = append(c.Replicas, topology.Replica{ID: topology.ReplicaID(r.Id), Drive: id, Voter: r.Voter, Lost: r.Lost})
	}
	return c, nil
}

// GroupToRow encodes a Raft group for PutGroup and InitStore. The system group counts Members itself.
func GroupToRow(c *topology.Group) *metapb.SysGroup {
	g := &metapb.SysGroup{Id: uint64(c.ID), Start: posPB(c.Bounds.Start), End: posPB(c.Bounds.End), Generation: c.Generation}
	g.Replicas = ReplicasToRow(c.Replicas)
	return g
}

// ReplicasToRow encodes replicas for SetReplicas.
func ReplicasToRow(rs []topology.Replica) (rows []*metapb.SysReplica) {
	for _, r := range rs {
		rows = append(rows, &metapb.SysReplica{Id: string(r.ID), Drive: slices.Clone(r.Drive[:]), Voter: r.Voter, Lost: r.Lost})
	}
	return rows
}

// DriveToRow encodes a drive with its start counter.
func DriveToRow(d *topology.Drive, starts uint64) *metapb.SysDrive {
	return &metapb.SysDrive{
		Id: slices.Clone(d.ID[:]), Node: string(d.Node), Zone: string(d.Zone), Path: d.Path,
		State: uint32(d.State), DownSinceMs: d.DownSinceMS, Label: string(d.Label), Starts: starts,
	}
}

func pos(p *metapb.PosPB) topology.Pos {
	return topology.Pos{Bucket: storage.BucketID(p.GetBucket()), Key: storage.Key(p.GetKey())}
}

func posPB(p topology.Pos) *metapb.PosPB {
	if p == (topology.Pos{}) {
		return nil
	}
	return &metapb.PosPB{Bucket: uint64(p.Bucket), Key: []byte(p.Key)}
}

// DriveStarts returns the highest recorded start counter of a drive, which may be a removed one. NotFound: the drive is
// unknown.
func DriveStarts(r pebble.Reader, id storage.DriveID) (uint64, error) {
	d := &metapb.SysDrive{}
	ok, err := get(r, driveKey(id[:]), d)
	if err == nil && !ok {
		err = errs.New(errs.NotFound, "sysstate", "drive "+id.String(), "not of this store")
	}
	return d.Starts, err
}

func bucketByName(r pebble.Reader, name string) (*metapb.SysBucket, error) {
	r, done := frozen(r)
	defer done()
	v, closer, err := r.Get(nameKey(name))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, errs.Wrap(errs.DriveFailed, "sysstate", "bucket "+name, err)
	}
	defer closer.Close()
	if len(v) != 8 {
		return nil, corrupt(nameKey(name), errors.New("not a bucket id"))
	}
	return indexed(r, nameKey(name), v)
}

// indexed returns the bucket that the index row at k names. r must show the moment at which that row was read.
func indexed(r pebble.Reader, k, v []byte) (*metapb.SysBucket, error) {
	if len(v) != 8 {
		return nil, corrupt(k, errors.New("not a bucket id"))
	}
	bk := &metapb.SysBucket{}
	ok, err := get(r, bucketKey(binary.BigEndian.Uint64(v)), bk)
	if err == nil && !ok {
		err = corrupt(k, errors.New("names a bucket that does not exist"))
	}
	return bk, err
}

// BucketByName returns the bucket with a name, in any state, or NoSuchBucket if there is none.
func BucketByName(r pebble.Reader, name string) (*metapb.SysBucket, error) {
	bk, err := bucketByName(r, name)
	if err == nil && bk == nil {
		err = errs.New(errs.NoSuchBucket, "bucket", name, "")
	}
	return bk, err
}

// EncodedBucket calls fn with the encoded SysBucket of a name, which is valid only during the call. So a caller can
// recognize a row that it has decoded before. The errors are those of BucketByName and fn.
func EncodedBucket(from Reader, name string, fn func(row []byte) error) error {
	if v, ok := from.(View); ok {
		return v.encodedBucket(name, fn)
	}
	bk, err := from.BucketByName(name)
	if err != nil {
		return err
	}
	row, err := bk.MarshalVT()
	if err != nil {
		return err
	}
	return fn(row)
}

func (v View) encodedBucket(name string, fn func(row []byte) error) error {
	r, done := frozen(v.r)
	defer done()
	id, closeID, err := r.Get(nameKey(name))
	if errors.Is(err, pebble.ErrNotFound) {
		return errs.New(errs.NoSuchBucket, "bucket", name, "")
	}
	if err != nil {
		return errs.Wrap(errs.DriveFailed, "sysstate", "bucket "+name, err)
	}
	defer closeID.Close()
	if len(id) != 8 {
		return corrupt(nameKey(name), errors.New("not a bucket id"))
	}
	row, closeRow, err := r.Get(bucketKey(binary.BigEndian.Uint64(id)))
	if errors.Is(err, pebble.ErrNotFound) {
		return corrupt(nameKey(name), errors.New("names a bucket that does not exist"))
	}
	if err != nil {
		return errs.Wrap(errs.DriveFailed, "sysstate", "bucket "+name, err)
	}
	defer closeRow.Close()
	return fn(row)
}

// BucketByID returns the bucket with an ID, in any state, or NoSuchBucket if there is none.
func BucketByID(r pebble.Reader, id storage.BucketID) (*metapb.SysBucket, error) {
	bk := &metapb.SysBucket{}
	ok, err := get(r, bucketKey(uint64(id)), bk)
	if err == nil && !ok {
		err = errs.Newf(errs.NoSuchBucket, "bucket", "", "bucket %d does not exist", id)
	}
	if err != nil {
		return nil, err
	}
	return bk, nil
}

// ListBuckets returns up to max of an owner's buckets whose names begin with prefix and come after after, sorted by
// name, and whether there are more. It reads only that owner's rows. It omits buckets that are still being created,
// because their creation has not been acknowledged. The rows do not contain tags, lifecycle rules, tiering and
// notifications, which may be long.
func ListBuckets(r pebble.Reader, owner, prefix, after string, max int) (page []*metapb.SysBucket, more bool, err error) {
	if owner == "" || len(owner) > nameBytesMax {
		return nil, false, nil
	}
	start, end := ownerSpan(owner, prefix)
	if after != "" {
		if k := append(ownerKey(owner, after), 0); bytes.Compare(k, start) > 0 {
			start = k
		}
	}
	if bytes.Compare(start, end) >= 0 {
		return nil, false, nil
	}
	r, done := frozen(r)
	defer done()
	err = scan(r, start, end, func(k, v []byte) (bool, error) {
		bk, err := indexed(r, k, v)
		if err != nil {
			return false, err
		}
		if bk.State == metapb.BucketState_BUCKET_CREATING {
			return true, nil
		}
		if len(page) >= max {
			more = true
			return false, nil
		}
		bare(bk)
		page = append(page, bk)
		return true, nil
	})
	return page, more, err
}

// bare removes the fields that may be long.
func bare(bk *metapb.SysBucket) {
	bk.Tags, bk.Lifecycle, bk.Tiering, bk.Notification, bk.Settings, bk.Acl, bk.Replication = nil, nil, nil, nil, nil, nil, nil
}

// ownerSpan returns the span of the index rows of an owner's buckets whose names begin with prefix.
func ownerSpan(owner, prefix string) (start, end []byte) {
	start = ownerKey(owner, prefix)
	return start, prefixEnd(start)
}

// PendingBuckets returns up to max buckets with IDs above after that a worker must finish, sorted by ID: they are being
// created or deleted, or their configuration has not reached all ranges yet. The rows do not contain tags, lifecycle
// rules, tiering and notifications.
func PendingBuckets(r pebble.Reader, after storage.BucketID, max int) (page []*metapb.SysBucket, err error) {
	r, done := frozen(r)
	defer done()
	_, end := kindSpan(kindPending)
	err = scan(r, pendingKey(uint64(after)+1), end, func(k, _ []byte) (bool, error) {
		if len(page) >= max {
			return false, nil
		}
		bk, err := indexed(r, k, k[2:])
		if err != nil {
			return false, err
		}
		bare(bk)
		page = append(page, bk)
		return true, nil
	})
	return page, err
}

// AllBuckets returns up to max buckets with IDs above after, in any state, sorted by ID. The rows do not contain tags,
// lifecycle rules, tiering and notifications.
// The rows keep the named settings.
func AllBuckets(r pebble.Reader, after storage.BucketID, max int, settings ...string) (page []*metapb.SysBucket, err error) {
	_, end := kindSpan(kindBucket)
	err = scan(r, bucketKey(uint64(after)+1), end, func(k, v []byte) (bool, error) {
		if len(page) >= max {
			return false, nil
		}
		bk := &metapb.SysBucket{}
		if err := bk.UnmarshalVT(v); err != nil {
			return false, corrupt(k, err)
		}
		all := bk.Settings
		bare(bk)
		for _, s := range all {
			if slices.Contains(settings, s.Name) {
				bk.Settings = append(bk.Settings, s)
			}
		}
		page = append(page, bk)
		return true, nil
	})
	if err != nil {
		return nil, err
	}
	return page, nil
}

// BucketsWithSetting returns the active buckets that have a setting, sorted by ID, without the fields that may be long.
// It reads the rows of all buckets.
func BucketsWithSetting(r pebble.Reader, name string) (all []*metapb.SysBucket, err error) {
	start, end := kindSpan(kindBucket)
	err = scan(r, start, end, func(k, v []byte) (bool, error) {
		bk := &metapb.SysBucket{}
		if err := bk.UnmarshalVT(v); err != nil {
			return false, corrupt(k, err)
		}
		if bk.State == metapb.BucketState_BUCKET_ACTIVE && slices.ContainsFunc(bk.Settings, func(s *metapb.BucketSetting) bool { return s.Name == name }) {
			bare(bk)
			all = append(all, bk)
		}
		return true, nil
	})
	return all, err
}

// LifecycleBuckets returns up to max active buckets with IDs above after that have lifecycle rules, sorted by ID. Each
// row contains the rules (up to 2 MiB) and their generation, as they are in r. A command that is based on rules from an
// outdated copy of the state names their generation, and is rejected if that is not the latest one.
func LifecycleBuckets(r pebble.Reader, after storage.BucketID, max int) (page []*metapb.SysBucket, err error) {
	r, done := frozen(r)
	defer done()
	_, end := kindSpan(kindLifecycle)
	err = scan(r, lifecycleKey(uint64(after)+1), end, func(k, _ []byte) (bool, error) {
		if len(page) >= max {
			return false, nil
		}
		bk, err := indexed(r, k, k[2:])
		if err == nil && bk.State == metapb.BucketState_BUCKET_ACTIVE {
			page = append(page, bk)
		}
		return true, err
	})
	if err != nil {
		return nil, err
	}
	return page, nil
}

// CountBuckets returns the number of buckets in any state. It reads a small row for each.
func CountBuckets(r pebble.Reader) (n int64, err error) {
	start, end := kindSpan(kindName)
	err = scan(r, start, end, func(_, _ []byte) (bool, error) {
		n++
		return true, nil
	})
	return n, err
}
