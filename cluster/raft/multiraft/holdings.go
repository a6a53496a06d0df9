package multiraft

import (
	"errors"
	"io/fs"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/cluster/controller/generation"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// writeLook is how many entries at the end of a log are searched for the last changes.
const writeLook = 1024

// StateReader interprets the rows and commands of the state machines.
type StateReader interface {
	Bounds(state pebble.Reader, g topology.GroupID) (topology.Bounds, error)
	// IsHousekeeping reports whether a recovery may undo a command without asking.
	IsHousekeeping(g topology.GroupID, command []byte) bool
}

// Stored describes the replicas on an open drive, including those that have stopped but would run after a restart.
// Errors: NotFound, DriveFailed, Corrupt.
func (h *Host) Stored(id storage.DriveID, reader StateReader) ([]generation.Replica, error) {
	ds := h.drive(id)
	if ds == nil || !ds.users.Enter() {
		return nil, errs.New(errs.NotFound, "multiraft.stored", id.Short(), "the drive is not open")
	}
	defer ds.users.Leave()
	return ds.stored(reader)
}

// Inspect is Stored for a drive that is not open. It starts no replica. The caller holds the drive's lock.
func (h *Host) Inspect(d Drive, reader StateReader) (all []generation.Replica, err error) {
	for _, name := range []string{"state", "raftlog"} {
		if _, err := d.FS.Stat(d.FS.PathJoin(d.Dir, name)); errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
	}
	ds, err := h.openStores(d)
	if err == nil {
		all, err = ds.stored(reader)
	}
	return all, errors.Join(err, ds.close())
}

// HasMirror reports whether the metadata is on two machines, so that a leader marks the writes that only it has.
func (h *Host) HasMirror() bool { return len(*h.sides.Load()) > 0 }

func (ds *driveStore) stored(reader StateReader) (all []generation.Replica, err error) {
	records, err := ds.stateRecords()
	if err != nil {
		return nil, err
	}
	bans, err := ds.storedBans(records)
	if err != nil {
		return nil, err
	}
	rows, err := ds.log.MetaPrefix(recordPrefix)
	if err != nil {
		return nil, err
	}
	logged := map[topology.ReplicaID]bool{}
	for _, b := range rows { // after a power cut, only the log may have the child of a split
		var rec record
		if err := parseRow(b, &rec); err != nil {
			return nil, err
		}
		if _, known := records[rec.Group]; !known && rec.Phase == phaseReady {
			records[rec.Group] = rec
		}
		logged[rec.Replica] = true
	}
	for g, rec := range records {
		var m marker
		if _, err := ds.rowJSON(rowKey(g, rowMarker), &m); err != nil {
			return nil, err
		}
		r, err := ds.describeLog(g, rec.Replica, m.Point, reader)
		if err != nil {
			return nil, err
		}
		if r.End.Index == 0 || slices.Contains(bans[g], rec.Replica) {
			continue
		}
		if !logged[rec.Replica] { // nothing shows how far its state has come
			r.End = generation.Position{Term: math.MaxUint64, Index: math.MaxUint64}
			r.LastWrite, r.LastUnmarked = r.End, r.End
		}
		if g != topology.SystemGroup { // a range whose bounds cannot be read may have any key
			b, _ := unlessFailed(ds, func(state *pebble.DB) (topology.Bounds, error) { return reader.Bounds(state, g) })
			r.Keys = generation.KeysOf(b)
		}
		all = append(all, r)
	}
	return all, nil
}

// describeLog reads the end of a replica's log. Its state has everything up to marked.
func (ds *driveStore) describeLog(g topology.GroupID, id topology.ReplicaID, marked point, reader StateReader) (generation.Replica, error) {
	r := generation.Replica{Group: g, ID: id, End: generation.Position{Term: marked.Term, Index: marked.Index}}
	mark, err := ds.log.Meta(unsharedName(g))
	if err != nil {
		return r, err
	}
	view, err := ds.log.View(string(id))
	if err != nil {
		return r, err
	}
	last, term := view.Last()
	if last >= marked.Index {
		r.End = generation.Position{Term: term, Index: last}
	}
	r.LastWrite, r.Unshared, r.ChangedMS = r.End, topology.ReplicaID(mark) == id, lastCommandMS(view)
	marks, _ := ds.h.cfg.NewStateMachine(g).(WriteClassifier)
	found := false
	for i := r.End.Index; i > 0 && r.End.Index-i < writeLook; i-- {
		var l raft.Log
		if view.GetLog(i, &l) != nil {
			break
		}
		at := generation.Position{Term: l.Term, Index: i}
		if e, err := decodeEntry(&l); l.Type == raft.LogCommand && (err != nil || !reader.IsHousekeeping(g, e.Data)) {
			if !found {
				r.LastWrite, found = at, true
			}
			if marks == nil || !marks.IsClientWrite(e.Data) {
				r.LastUnmarked = at
				break
			}
		}
		if !found { // at worst, the entry before this one is a change
			if r.LastWrite = (generation.Position{Term: l.Term, Index: i - 1}); i-1 == marked.Index {
				r.LastWrite.Term = marked.Term
			}
		}
		// Likewise for a change without a mark. A shorter log began with a split or a snapshot, and not through compaction.
		if r.End.Index-i == writeLook-1 {
			r.LastUnmarked = at
		}
	}
	return r, nil
}
