package multiraft

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"cairn/cluster/raft/raftlog"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Damage is a corrupt file in a store of a drive, or the error of Drive.CheckIdentity.
type Damage struct {
	Drive   storage.DriveID
	Err     error
	InTable bool // so a read of rows can stop the store. Other files matter only at a start

	store *raftlog.Engine
}

// Scrub reads all files of the log and state of a drive from its disk. Damaged then returns the stores in which a
// file is wrong or unreadable. It changes nothing, so the replicas continue. It calls rest after each file. Error:
// ctx's.
func (h *Host) Scrub(ctx context.Context, drive storage.DriveID, rest func()) error {
	for _, ds := range h.openDrives() {
		if ds.d.ID == drive {
			ds.scrub(ctx, rest)
		}
	}
	return ctx.Err()
}

// ScrubAll scrubs without a pause. It returns the drives that it has read completely, and the running replicas on those
// without damage. A successful read of a replica proves less, because it may come from the cache. Error: ctx's.
func (h *Host) ScrubAll(ctx context.Context) (read []storage.DriveID, ids []topology.ReplicaID, err error) {
	var sound []*driveStore
	for _, ds := range h.openDrives() {
		damage, complete := ds.scrub(ctx, func() {})
		if complete {
			read = append(read, ds.d.ID)
		}
		if complete && len(damage) == 0 {
			sound = append(sound, ds)
		}
	}
	groups, open := h.Status(), h.openDrives()
	for _, g := range groups {
		for _, r := range g.Replicas {
			if r.State == ReplicaRunning && slices.ContainsFunc(sound, func(ds *driveStore) bool {
				return ds.d.ID == r.Drive && slices.Contains(open, ds) && ds.state.Err() == nil && ds.log.Engine().Err() == nil
			}) {
				ids = append(ids, r.ID)
			}
		}
	}
	return read, ids, ctx.Err()
}

// Damaged returns the open stores in which the latest scrub has found damage.
func (h *Host) Damaged() (found []Damage) {
	for _, ds := range h.openDrives() {
		if damage := ds.damage.Load(); damage != nil {
			found = append(found, *damage...)
		}
	}
	return found
}

// Scrubbed reports for each open drive whether a scrub has read it completely since it was opened.
func (h *Host) Scrubbed() map[storage.DriveID]bool {
	all := map[storage.DriveID]bool{}
	for _, ds := range h.openDrives() {
		all[ds.d.ID] = ds.damage.Load() != nil
	}
	return all
}

// scrub checks both stores of a drive, and records the result for Damaged. complete is false if it was interrupted.
func (ds *driveStore) scrub(ctx context.Context, rest func()) (found []Damage, complete bool) {
	before := ds.damage.Load()
	complete = true
	for _, store := range []*raftlog.Engine{ds.state, ds.log.Engine()} {
		damage, err := ds.scrubStore(ctx, store, rest)
		if damage != nil {
			found = append(found, *damage)
		}
		complete = complete && err == nil
	}
	if ds.d.CheckIdentity != nil {
		if err := ds.call(ds.d.CheckIdentity); err != nil && ds.state.Err() == nil {
			found = append(found, Damage{Drive: ds.d.ID, Err: err})
		}
	}
	if complete && len(found) > 0 {
		ds.damage.Store(&found)
	} else if complete {
		ds.damage.CompareAndSwap(before, &found) // a faster scrub may have found newer damage
	}
	return found, complete
}

// scrubStore returns the first damaged table of a store, or otherwise the first damaged file, or nil.
func (ds *driveStore) scrubStore(ctx context.Context, store *raftlog.Engine, rest func()) (found *Damage, err error) {
	closed := errs.New(errs.Closed, "multiraft.scrub", ds.d.Dir, "the drive was closed")
	if !ds.users.Enter() {
		return nil, closed
	}
	files, err := store.Files()
	ds.users.Leave()
	if errs.Is(err, errs.Corrupt) { // a read has found it
		return &Damage{ds.d.ID, err, true, store}, nil
	}
	for _, file := range files {
		if err != nil || ctx.Err() != nil {
			break
		}
		if !ds.users.Enter() {
			return nil, closed
		}
		err = store.CheckFile(file)
		ds.users.Leave()
		rest()
		if errs.Is(err, errs.Corrupt) {
			damage := &Damage{ds.d.ID, err, strings.HasSuffix(file, ".sst"), store}
			if damage.InTable {
				return damage, nil
			}
			found, err = cmp.Or(found, damage), nil
		}
	}
	return found, cmp.Or(err, ctx.Err())
}

// InStore reports whether the damage is in a store, so that Discard may be called.
func (d Damage) InStore() bool { return d.store != nil }

// Discard gives up the damaged store, as if a read had found the damage: its drive fails (Drive.Fail), and the next
// AddDrive sets the store aside. Call it only if all groups of the drive can continue without it.
func (d Damage) Discard() { d.store.Fail(d.Err) }
