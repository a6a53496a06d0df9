package multiraft

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/cluster"
	"cairn/cluster/generation"
	"cairn/storage"
	"cairn/storage/errs"
)

// writeLook is how many entries at the end of a log are searched for the last write of a client.
const writeLook = 4096

// BoundsFunc reads the keys of a range from the state of a drive.
type BoundsFunc func(state pebble.Reader, g cluster.GroupID) (cluster.Bounds, error)

// Stored describes the replicas on an open drive, including those that have stopped but would run after a restart.
// Errors: NotFound, DriveFailed, Corrupt.
func (h *Host) Stored(id storage.DriveID, bounds BoundsFunc) ([]generation.Replica, error) {
	ds := h.drive(id)
	if ds == nil || !ds.users.Enter() {
		return nil, errs.New(errs.NotFound, "multiraft.stored", id.Short(), "the drive is not open")
	}
	defer ds.users.Leave()
	return ds.stored(bounds)
}

// Inspect is Stored for a drive that is not open. It starts no replica. The caller holds the drive's lock.
func (h *Host) Inspect(d Drive, bounds BoundsFunc) (all []generation.Replica, err error) {
	for _, name := range []string{"state", "raftlog"} {
		if _, err := d.FS.Stat(d.FS.PathJoin(d.Dir, name)); errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
	}
	ds, err := h.openStores(d)
	if err == nil {
		all, err = ds.stored(bounds)
	}
	return all, errors.Join(err, ds.close())
}

// HasMirror reports whether the metadata is on two machines, so that a leader marks the writes that only it has.
func (h *Host) HasMirror() bool { return len(*h.sides.Load()) > 0 }

func (ds *driveStore) stored(bounds BoundsFunc) (all []generation.Replica, err error) {
	records, err := ds.stateRecords()
	if err != nil {
		return nil, err
	}
	bans, err := ds.storedBans(records)
	if err != nil {
		return nil, err
	}
	for g, rec := range records {
		var m marker
		filled, err := ds.rowJSON(rowKey(g, rowMarker), &m)
		if err != nil {
			return nil, err
		}
		if !filled || slices.Contains(bans[g], rec.Replica) {
			continue
		}
		r, err := ds.describeLog(g, rec.Replica, m.Point)
		if err != nil {
			return nil, err
		}
		if g != cluster.SystemGroup { // a range whose bounds cannot be read may have any key
			b, _ := unlessFailed(ds, func(state *pebble.DB) (cluster.Bounds, error) { return bounds(state, g) })
			r.Keys = generation.KeysOf(b)
		}
		all = append(all, r)
	}
	return all, nil
}

// describeLog reads the end of a replica's log. Its state has everything up to marked.
func (ds *driveStore) describeLog(g cluster.GroupID, id cluster.ReplicaID, marked point) (generation.Replica, error) {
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
	r.LastWrite, r.Unshared, r.ChangedMS = r.End, cluster.ReplicaID(mark) == id, lastCommandMS(view)
	classifier, ok := ds.h.cfg.NewStateMachine(g).(WriteClassifier)
	for n := 0; n < writeLook && ok; n++ {
		var l raft.Log
		if view.GetLog(r.LastWrite.Index, &l) != nil {
			break
		}
		r.LastWrite.Term = l.Term
		if l.Type == raft.LogCommand {
			if e, err := decodeEntry(&l); err != nil || classifier.IsClientWrite(e.Data) {
				break
			}
		}
		if r.LastWrite.Index--; r.LastWrite.Index == marked.Index {
			r.LastWrite.Term = marked.Term
		}
	}
	return r, nil
}
