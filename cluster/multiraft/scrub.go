package multiraft

import (
	"context"

	"cairn/cluster/raftlog"
	"cairn/storage"
	"cairn/storage/errs"
)

// Damage is a store of a drive that has a corrupt block.
type Damage struct {
	Drive storage.DriveID
	Err   error

	store *raftlog.Engine
}

// Scrub reads all tables of the logs and states of this process from their drives, and returns the stores in which a
// checksum is wrong. It changes nothing, so the replicas continue. It calls rest after each table. Error: ctx's.
func (h *Host) Scrub(ctx context.Context, rest func()) (found []Damage, err error) {
	for _, ds := range h.openDrives() {
		for _, store := range []*raftlog.Engine{ds.state, ds.log.Engine()} {
			if err := ds.scrub(ctx, store, rest); errs.Is(err, errs.Corrupt) {
				found = append(found, Damage{ds.d.ID, err, store})
			}
		}
	}
	return found, ctx.Err()
}

// scrub checks one store. An error of the drive fails the store, as it does in any other read.
func (ds *driveStore) scrub(ctx context.Context, store *raftlog.Engine, rest func()) error {
	if !ds.users.enter() {
		return nil
	}
	tables, err := store.Tables()
	ds.users.leave()
	for _, table := range tables {
		if err != nil || ctx.Err() != nil || !ds.users.enter() {
			break
		}
		err = store.CheckTable(table)
		ds.users.leave()
		rest()
	}
	return err
}

// Discard gives up the damaged store, as if a read had found the damage: its drive fails (Drive.Fail), and the next
// AddDrive sets the store aside. Call it only if all groups of the drive can continue without it.
func (d Damage) Discard() { d.store.Fail(d.Err) }
