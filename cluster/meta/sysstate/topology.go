package sysstate

import (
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

const (
	shardsMax   = 32   // same as placement.ShardsMax: ChunkRef.missing has one bit per shard, and Quorum has space for 32
	pgsMax      = 2000 // in one command (design rule 11)
	drivesMax   = 4096 // of a store
	replicasMax = 64   // of a group
)

// Birth writes the first rows of a new store at group time timeMS. The system group's replicas start with them.
// Placement groups are numbered from 1 in the given order and have epoch 1. The same op and time always give the same
// rows.
func Birth(b *pebble.Batch, op *metapb.InitStoreOp, timeMS int64) error {
	t := &tx{b: b, now: timeMS}
	if err := put(b, key(kindClock), &metapb.GroupClock{TimeMs: timeMS}); err != nil {
		return err
	}
	if err := t.birth(op); err != nil {
		if r, ok := errors.AsType[*refusal](err); ok {
			return errs.New(r.kind, "sysstate.birth", op.GetStoreId(), r.detail)
		}
		return err
	}
	t.store.Version++
	return put(b, key(kindStore), t.store)
}

// birth only writes and never reads, so that Birth's batch does not have to be indexed.
func (t *tx) birth(op *metapb.InitStoreOp) error {
	if op.GetStoreId() == "" || len(op.StoreId) > nameBytesMax || len(op.Drives) == 0 || len(op.Drives) > drivesMax || len(op.Pgs) > pgsMax {
		return refuse(errs.InvalidArgument, "a store needs an id and drives")
	}
	if err := checkBirthNodes(op); err != nil {
		return err
	}
	st := &metapb.SysStore{Format: 1, Id: op.StoreId, CreatedMs: t.now, NextBucket: 1, NextGroup: 1, NextPg: 1, StoreFormat: op.StoreFormat, Protection: op.Protection}
	st.RestByDefault = topology.Format(op.StoreFormat) >= topology.Format5
	known := map[storage.DriveID]bool{}
	for _, d := range op.Drives {
		id, err := checkDrive(d)
		if err != nil {
			return err
		}
		if known[id] {
			return refuse(errs.InvalidArgument, "drive %s is named twice", id)
		}
		known[id] = true
	}
	live := func(id storage.DriveID) error {
		if !known[id] {
			return refuse(errs.InvalidArgument, "drive %s is not of this store", id)
		}
		return nil
	}
	pgs := make([]*metapb.SysPG, len(op.Pgs))
	for i, pg := range op.Pgs {
		var err error
		if pgs[i], err = checkPG(pg, live); err != nil {
			return err
		}
		pgs[i].Id, pgs[i].Epoch = st.NextPg, 1
		st.NextPg++
	}
	seen := map[uint64]bool{}
	for _, g := range op.Groups {
		if err := t.checkGroup(g, live); err != nil {
			return err
		}
		if seen[g.Id] {
			return refuse(errs.InvalidArgument, "group %d is named twice", g.Id)
		}
		seen[g.Id] = true
		st.NextGroup = max(st.NextGroup, g.Id+1)
	}
	t.store, t.moved = st, true
	if err := t.birthNodes(op); err != nil {
		return err
	}
	for _, d := range op.Drives {
		d = proto.CloneOf(d)
		d.State, d.DownSinceMs = uint32(topology.DriveActive), 0
		if err := put(t.b, driveKey(d.Id), d); err != nil {
			return err
		}
	}
	for _, pg := range pgs {
		if err := put(t.b, pgKey(pg.Id), pg); err != nil {
			return err
		}
	}
	for _, g := range op.Groups {
		if err := put(t.b, groupKey(g.Id), g); err != nil {
			return err
		}
	}
	return nil
}

func checkDrive(d *metapb.SysDrive) (storage.DriveID, error) {
	id, ok := driveID(d.GetId())
	switch {
	case !ok:
		return id, refuse(errs.InvalidArgument, "a drive needs an id of 16 bytes")
	case d.Node == "" || d.Zone == "" || d.Path == "":
		return id, refuse(errs.InvalidArgument, "drive %s needs a node, a zone and a path", id)
	case len(d.Node) > nameBytesMax || len(d.Zone) > nameBytesMax || len(d.Label) > nameBytesMax || len(d.Path) > pathBytesMax:
		return id, refuse(errs.InvalidArgument, "drive %s: a name is too long", id)
	}
	return id, nil
}

// checkPG returns a copy of pg in which all lists have their full length. live rejects drives that cannot have shards.
func checkPG(pg *metapb.SysPG, live func(storage.DriveID) error) (*metapb.SysPG, error) {
	n := int(pg.GetK()) + int(pg.GetM())
	switch {
	case pg.GetK() < 1 || pg.K > shardsMax || pg.M > shardsMax || n > shardsMax:
		return nil, refuse(errs.InvalidArgument, "scheme %d+%d is out of bounds", pg.GetK(), pg.GetM())
	case pg.StorageClass == "" || len(pg.StorageClass) > nameBytesMax:
		return nil, refuse(errs.InvalidArgument, "a placement group needs a storage class")
	case len(pg.Drives) != n:
		return nil, refuse(errs.InvalidArgument, "%d drives for scheme %d+%d", len(pg.Drives), pg.K, pg.M)
	case len(pg.Previous) != 0 && len(pg.Previous) != n, len(pg.DirtySince) != 0 && len(pg.DirtySince) != n:
		return nil, refuse(errs.InvalidArgument, "previous and dirty lists need %d entries", n)
	}
	pg = proto.CloneOf(pg)
	if len(pg.Previous) == 0 {
		pg.Previous = make([][]byte, n)
	}
	if len(pg.DirtySince) == 0 {
		pg.DirtySince = make([]uint64, n)
	}
	seen := make(map[storage.DriveID]bool, n)
	for i, d := range pg.Drives {
		id, ok := driveID(d)
		if !ok {
			return nil, refuse(errs.InvalidArgument, "shard %d has no drive", i)
		}
		if seen[id] {
			return nil, refuse(errs.InvalidArgument, "drive %s is named twice", id)
		}
		seen[id] = true
		if err := live(id); err != nil {
			return nil, err
		}
		if _, ok := driveID(pg.Previous[i]); !ok && len(pg.Previous[i]) != 0 {
			return nil, refuse(errs.InvalidArgument, "previous drive of shard %d is malformed", i)
		}
	}
	return pg, nil
}

func (t *tx) checkGroup(g *metapb.SysGroup, live func(storage.DriveID) error) error {
	limit := replicasMax
	if g.GetId() == uint64(topology.SystemGroup) && t.cmd.GetVersion() >= uint32(topology.Format5) {
		limit += nodesMax // every node follows it
	}
	if g.GetId() == 0 || g.Id >= 1<<62 || len(g.Replicas) == 0 || len(g.Replicas) > limit {
		return refuse(errs.InvalidArgument, "a group needs an id and replicas")
	}
	if len(g.GetStart().GetKey()) > storage.KeyBytesMax || len(g.GetEnd().GetKey()) > storage.KeyBytesMax {
		return refuse(errs.InvalidArgument, "the bounds of group %d are too long", g.Id)
	}
	ids := map[string]bool{}
	for _, r := range g.Replicas {
		d, ok := driveID(r.GetDrive())
		if !ok || r.Id == "" || len(r.Id) > nameBytesMax || ids[r.Id] {
			return refuse(errs.InvalidArgument, "group %d: every replica needs an id of its own and a drive", g.Id)
		}
		ids[r.Id] = true
		if err := live(d); err != nil {
			return err
		}
	}
	return nil
}

// drive returns a drive's row, or nil if there is none.
func (t *tx) drive(id []byte) (*metapb.SysDrive, error) {
	d := &metapb.SysDrive{}
	if ok, err := get(t.b, driveKey(id), d); err != nil || !ok {
		return nil, err
	}
	return d, nil
}

// known is drive, but rejects unknown and removed drives.
func (t *tx) known(id []byte) (*metapb.SysDrive, error) {
	did, ok := driveID(id)
	if !ok {
		return nil, refuse(errs.InvalidArgument, "not a drive id")
	}
	d, err := t.drive(id)
	switch {
	case err != nil:
		return nil, err
	case d == nil:
		return nil, refuse(errs.NotFound, "drive %s is not of this store", did)
	case d.State == uint32(topology.DriveRemoved):
		return nil, refuse(errs.Foreign, "drive %s was removed from this store and never returns under its id", did)
	}
	return d, nil
}

// live rejects drives that must not get new shards or replicas.
func (t *tx) live(id storage.DriveID) error {
	d, err := t.known(id[:])
	if err == nil && d.Leaving {
		err = refuse(errs.Conflict, "drive %s is leaving: it gets nothing new", id)
	}
	return err
}

// slotTaken rejects a new drive if another one is recorded in the same place, or at the limit of drives. but is the
// drive that it replaces.
func (t *tx) slotTaken(d *metapb.SysDrive, but []byte) error {
	n := 0
	err := rows(t.b, kindDrive, func() *metapb.SysDrive { return &metapb.SysDrive{} }, func(o *metapb.SysDrive) error {
		stays := o.State != uint32(topology.DriveRemoved) && !sameDrive(o.Id, but)
		if stays || t.countsRemoved() {
			n++
		}
		if stays && o.Node == d.Node && o.Path == d.Path {
			return refuse(errs.Conflict, "drive %x is recorded at %s: replace it instead", o.Id, d.Path)
		}
		return nil
	})
	switch {
	case err != nil || n < drivesMax:
		return err
	case t.countsRemoved():
		return refuse(errs.InvalidArgument, "a store has at most %d drives, removed ones included", drivesMax)
	}
	return refuse(errs.InvalidArgument, "a store can have at most %d drives: first remove one with 'cairn drive retire NODE:PATH'", drivesMax)
}

func (t *tx) putDrive(d *metapb.SysDrive) error {
	id, err := checkDrive(d)
	if err != nil {
		return err
	}
	old, err := t.drive(d.Id)
	if err != nil {
		return err
	}
	if err := t.hostable(d, old == nil); err != nil {
		return err
	}
	if old == nil {
		if err := t.slotTaken(d, nil); err != nil {
			return err
		}
		d = proto.CloneOf(d)
		d.State, d.DownSinceMs = uint32(topology.DriveActive), 0
		t.moved = true
		return put(t.b, driveKey(d.Id), d)
	}
	if old.State == uint32(topology.DriveRemoved) {
		return refuse(errs.Foreign, "drive %s was removed from this store and never returns under its id", id)
	}
	if old.Zone != d.Zone {
		return refuse(errs.Conflict, "drive %s belongs to zone %s: its shards were placed there", id, old.Zone)
	}
	if old.Node == d.Node && old.Path == d.Path && old.Label == d.Label {
		return nil
	}
	old.Node, old.Path, old.Label = d.Node, d.Path, d.Label
	t.moved = true
	return put(t.b, driveKey(d.Id), old)
}

func (t *tx) setDriveState(op *metapb.SetDriveStateOp) error {
	d, err := t.known(op.GetDrive())
	if err != nil {
		return err
	}
	to := topology.DriveState(op.State)
	if op.State > 255 || (to != topology.DriveActive && to != topology.DriveDown) {
		return refuse(errs.InvalidArgument, "a drive is set active or down; ReplaceDrive removes it")
	}
	if d.State == op.State {
		return nil
	}
	if to == topology.DriveActive {
		if n, err := t.node(d.Node); err != nil {
			return err
		} else if n != nil && n.State != uint32(topology.NodeActive) {
			return refuse(errs.Conflict, "node %s is down, so its drives are", d.Node)
		}
	}
	t.moved = true
	return t.setDrives([]*metapb.SysDrive{d}, to)
}

// setDrives sets the state of drives, and raises the epochs of their placement groups.
func (t *tx) setDrives(ds []*metapb.SysDrive, to topology.DriveState) error {
	hits := map[string]bool{}
	for _, d := range ds {
		d.State, d.DownSinceMs = uint32(to), 0
		if to == topology.DriveDown {
			d.DownSinceMs = t.now
		}
		hits[string(d.Id)] = true
		if err := put(t.b, driveKey(d.Id), d); err != nil {
			return err
		}
	}
	// The epoch changes in both directions. When a drive goes down, a resynchronisation in progress no longer counts,
	// because it names the old epoch. When a drive returns, writers that still omit it are rejected. So a list of shards
	// that is read after every drive has this epoch contains everything that the drive lacks.
	return t.eachPG(func(pg *metapb.SysPG) bool {
		hit := false
		for i, id := range pg.Drives {
			if hits[string(id)] {
				hit = true
				if to == topology.DriveDown && pg.DirtySince[i] == 0 {
					pg.DirtySince[i] = pg.Epoch + 1
				}
			}
		}
		if hit {
			pg.Epoch++
		}
		return hit
	})
}

// eachPG writes back every PG for which change returns true.
func (t *tx) eachPG(change func(*metapb.SysPG) bool) error {
	var changed []*metapb.SysPG // written after the scan, because its iterator does not see changes of the batch
	err := rows(t.b, kindPG, func() *metapb.SysPG { return &metapb.SysPG{} }, func(pg *metapb.SysPG) error {
		if len(pg.Previous) != len(pg.Drives) || len(pg.DirtySince) != len(pg.Drives) {
			return corrupt(pgKey(pg.Id), errors.New("lists of different lengths"))
		}
		if change(pg) {
			changed = append(changed, pg)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, pg := range changed {
		if err := put(t.b, pgKey(pg.Id), pg); err != nil {
			return err
		}
	}
	return nil
}

func (t *tx) replaceDrive(op *metapb.ReplaceDriveOp) error {
	newID, err := checkDrive(op.GetNew())
	if err != nil {
		return err
	}
	oldID, ok := driveID(op.Old)
	if !ok || oldID == newID {
		return refuse(errs.InvalidArgument, "a drive is replaced by another one")
	}
	old, err := t.drive(op.Old)
	if err != nil {
		return err
	}
	if old == nil {
		return refuse(errs.NotFound, "drive %s is not of this store", oldID)
	}
	if cur, err := t.drive(op.New.Id); err != nil {
		return err
	} else if cur != nil {
		if old.State == uint32(topology.DriveRemoved) && cur.State != uint32(topology.DriveRemoved) && cur.Path == op.New.Path &&
			cur.Node == op.New.Node {
			return nil // already done by a controller that did not receive the response
		}
		return refuse(errs.Conflict, "drive %s is known already", newID)
	}
	if old.State == uint32(topology.DriveRemoved) {
		return refuse(errs.Foreign, "drive %s was replaced before", oldID)
	}
	if old.Zone != op.New.Zone {
		return refuse(errs.InvalidArgument, "drive %s stands in zone %s: its replacement must, too", oldID, old.Zone)
	}
	if err := t.hostable(op.New, true); err != nil {
		return err
	}
	if err := t.slotTaken(op.New, op.Old); err != nil {
		return err
	}
	t.moved = true
	old.State, old.DownSinceMs, old.Leaving = uint32(topology.DriveRemoved), 0, false
	if err := put(t.b, driveKey(old.Id), old); err != nil {
		return err
	}
	fresh := proto.CloneOf(op.New)
	fresh.State, fresh.DownSinceMs = uint32(topology.DriveActive), 0
	if err := put(t.b, driveKey(fresh.Id), fresh); err != nil {
		return err
	}
	return t.succeed(old.Id, fresh.Id)
}

// succeed gives the positions of a removed drive in placement groups to another one, which counts as empty.
func (t *tx) succeed(old, next []byte) error {
	return t.eachPG(func(pg *metapb.SysPG) bool {
		hit := false
		for i := range pg.Drives {
			if sameDrive(pg.Drives[i], old) {
				hit = true
				pg.Drives[i] = next
				pg.DirtySince[i] = 1
			}
			if sameDrive(pg.Previous[i], old) {
				hit = true
				pg.Previous[i] = nil // its shards can no longer be read there
			}
		}
		if hit {
			pg.Epoch++
		}
		return hit
	})
}

// returnDrive accepts a removed drive again that was replaced, but turned out to be healthy. It may have the last
// copies of some data. The resynchronisation of the positions that it takes finds them. The drive that has taken its
// slot in the meantime can return in the same way.
func (t *tx) returnDrive(op *metapb.ReturnDriveOp) error {
	id, ok := driveID(op.GetDrive())
	if !ok || op.Path == "" || len(op.Path) > pathBytesMax || sameDrive(op.Drive, op.Instead) {
		return refuse(errs.InvalidArgument, "a drive that returns has an id and a path, and takes the place of another one")
	}
	d, err := t.drive(op.Drive)
	switch {
	case err != nil:
		return err
	case d == nil:
		return refuse(errs.NotFound, "drive %s is not of this store", id)
	case d.State != uint32(topology.DriveRemoved):
		return nil // already done
	case d.Leaving:
		return refuse(errs.Foreign, "drive %s was retired: all that it had lies elsewhere", id)
	}
	d.Path = op.Path
	if err := t.hostable(d, true); err != nil {
		return err
	}
	if err := t.slotTaken(d, op.Instead); err != nil {
		return err
	}
	if len(op.Instead) > 0 {
		o, err := t.known(op.Instead)
		switch {
		case err != nil:
			return err
		case o.State != uint32(topology.DriveDown) || o.Node != d.Node || o.Path != d.Path || o.Zone != d.Zone:
			return refuse(errs.Conflict, "drive %x is in use, or not in the slot %s", o.Id, d.Path)
		}
		o.State, o.DownSinceMs, o.Leaving = uint32(topology.DriveRemoved), 0, false
		if err := put(t.b, driveKey(o.Id), o); err != nil {
			return err
		}
	}
	t.moved = true
	d.State, d.DownSinceMs = uint32(topology.DriveDown), t.now // until it is opened
	if err := put(t.b, driveKey(d.Id), d); err != nil || len(op.Instead) == 0 {
		return err
	}
	return t.succeed(op.Instead, d.Id)
}

func (t *tx) driveStarted(op *metapb.DriveStartedOp) error {
	d, err := t.known(op.GetDrive())
	if err != nil {
		return err
	}
	if op.Starts <= d.Starts {
		return refuse(errs.Foreign, "drive %x says start %d, but start %d is recorded: it is an old image or a copy and must not act; empty its folder to use it as a new drive", d.Id, op.Starts, d.Starts)
	}
	d.Starts = op.Starts
	return put(t.b, driveKey(d.Id), d)
}

// pgShape returns the properties by which PutPGs recognizes two placement groups as the same.
func pgShape(pg *metapb.SysPG) string {
	return fmt.Sprintf("%q %d+%d %x %t", pg.StorageClass, pg.K, pg.M, pg.Drives, pg.Temporary)
}

func (t *tx) putPGs(pgs []*metapb.SysPG) error {
	if len(pgs) > pgsMax {
		return refuse(errs.InvalidArgument, "at most %d placement groups at once", pgsMax)
	}
	for i, pg := range pgs {
		if pg.GetId() != 0 {
			return refuse(errs.InvalidArgument, "placement group ids are given out, not chosen")
		}
		var err error
		if pgs[i], err = checkPG(pg, t.live); err != nil {
			return err
		}
	}
	have := map[string]uint32{}
	err := rows(t.b, kindPG, func() *metapb.SysPG { return &metapb.SysPG{} }, func(pg *metapb.SysPG) error {
		if s := pgShape(pg); have[s] == 0 && !pg.Closed {
			have[s] = pg.Id
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, pg := range pgs {
		s := pgShape(pg)
		if have[s] == 0 {
			pg.Id, pg.Epoch = t.store.NextPg, 1
			pg.Previous, pg.DirtySince = make([][]byte, len(pg.Drives)), make([]uint64, len(pg.Drives))
			if err := t.downSlots(pg); err != nil {
				return err
			}
			t.store.NextPg++
			t.moved = true
			have[s] = pg.Id
			if err := put(t.b, pgKey(pg.Id), pg); err != nil {
				return err
			}
		}
		t.res.PgIds = append(t.res.PgIds, have[s])
	}
	return nil
}

// downSlots records that drives that are down lack everything written from now on.
func (t *tx) downSlots(pg *metapb.SysPG) error {
	for i, id := range pg.Drives {
		d, err := t.drive(id)
		if err != nil {
			return err
		}
		if d.State == uint32(topology.DriveDown) && pg.DirtySince[i] == 0 {
			pg.DirtySince[i] = pg.Epoch
		}
	}
	return nil
}

func (t *tx) updatePG(op *metapb.UpdatePGOp) error {
	cur := &metapb.SysPG{}
	if ok, err := get(t.b, pgKey(op.GetPg().GetId()), cur); err != nil {
		return err
	} else if !ok {
		return refuse(errs.NotFound, "placement group %d does not exist", op.GetPg().GetId())
	}
	pg, err := checkPG(op.Pg, func(id storage.DriveID) error {
		if slices.ContainsFunc(cur.Drives, func(d []byte) bool { return sameDrive(d, id[:]) }) {
			return nil // even if that drive was removed and left its position vacant
		}
		return t.live(id)
	})
	switch {
	case err != nil:
		return err
	case cur.Epoch != op.IfEpoch:
		return refuse(errs.Conflict, "placement group %d is at epoch %d, not %d", cur.Id, cur.Epoch, op.IfEpoch)
	case pg.Closed != cur.Closed:
		return refuse(errs.Conflict, "placement group %d was closed or opened since", cur.Id)
	case pg.K != cur.K || pg.M != cur.M || pg.StorageClass != cur.StorageClass:
		return refuse(errs.InvalidArgument, "scheme and class of a placement group never change")
	}
	if err := t.stillLost(op.Lost); err != nil {
		return err
	}
	same, cleared := true, true
	for i := range pg.Drives {
		drive, prev, dirty := sameDrive(pg.Drives[i], cur.Drives[i]), sameDrive(pg.Previous[i], cur.Previous[i]), pg.DirtySince[i] == cur.DirtySince[i]
		same = same && drive && prev && dirty
		cleared = cleared && drive && (prev || len(pg.Previous[i]) == 0) && (dirty || pg.DirtySince[i] == 0)
		if !drive && pg.DirtySince[i] == 0 {
			return refuse(errs.InvalidArgument, "shard %d moves to another drive and must be marked dirty", i)
		}
		if pg.DirtySince[i] > cur.Epoch+1 {
			return refuse(errs.InvalidArgument, "shard %d is dirty since an epoch to come", i)
		}
		if drive && !dirty && pg.DirtySince[i] == 0 {
			if d, err := t.drive(pg.Drives[i]); err != nil {
				return err
			} else if d.State != uint32(topology.DriveActive) {
				return refuse(errs.Conflict, "shard %d lies on a drive that is down: it cannot be in sync", i)
			}
		}
	}
	if same {
		return nil
	}
	pg.Epoch = cur.Epoch
	if !cleared {
		pg.Epoch++
	}
	t.moved = true
	return put(t.b, pgKey(pg.Id), pg)
}

func (t *tx) putGroup(g *metapb.SysGroup) error {
	// Replicas on removed drives may stay listed until the group has dropped them, and raft's own configuration may name
	// them. So only unknown drives are rejected.
	known := func(id storage.DriveID) error {
		d, err := t.drive(id[:])
		if err == nil && d == nil {
			err = refuse(errs.NotFound, "drive %s is not of this store", id)
		}
		return err
	}
	if err := t.checkGroup(g, known); err != nil {
		return err
	}
	cur := &metapb.SysGroup{}
	ok, err := get(t.b, groupKey(g.Id), cur)
	g = keepBounds(cur, proto.CloneOf(g))
	g.Members, g.Out = cur.Members, cur.Out
	if err != nil || (ok && proto.Equal(cur, g)) {
		return err
	}
	g.Members++
	t.moved = true
	t.store.NextGroup = max(t.store.NextGroup, g.Id+1)
	return put(t.b, groupKey(g.Id), g)
}
