package controller

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"cairn/cluster/raft/multiraft"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// A store of one drive has no other replica of its metadata, so the drive keeps that twice. If both copies of a block are
// damaged, waiting does not help, and a recovery has nothing to continue with. The store cannot serve the rest either:
// a lost block may hold a delete, a lock or a newer version of any key.

// duplicateOnlyDrive has the metadata duplicated in the stores whose configuration does not show that they have a single
// drive: a cluster of one node, and a store whose other drives were removed.
func (ld *localDrives) duplicateOnlyDrive(t *topology.Topology) {
	var only []storage.DriveID
	for id, d := range t.Drives {
		if d.State != topology.DriveRemoved {
			only = append(only, id)
		}
		if len(only) > 1 {
			return
		}
	}
	if len(only) == 1 && len(*ld.stores.Load()) == 1 { // a further open drive is about to be recorded
		ld.cfg.Groups.BeginDuplicating(only[0])
	}
}

// onlyCopyError returns an error with advice if the store has a single drive, whose metadata is damaged. Otherwise, it
// returns nil. The drives must have been opened.
func (c *Controller) onlyCopyError() error {
	ld := c.localDrives
	c.mu.Lock()
	s := ld.slots[0]
	single := c.cfg.Cluster == nil && len(ld.slots) == 1 && !ld.bootstrapping && len(ld.reg.driveDirs(&c.cfg)) == 1
	d, cause := s.drv, s.fail
	c.mu.Unlock()
	if !single {
		return nil
	}
	if d != nil {
		cause = d.Failed()
	}
	switch file, _ := vfsx.UnreadableFile(cause); {
	case isUnreadableMetadata(cause):
		// A read error may pass, and a restore gives up all changes since the backup.
		return c.onlyCopyAdvice(s.Path, "has a block in "+file+" that the disk cannot read. "+
			"Check its cable, and start again. If the error stays,")
	case d != nil && ((hasKind(cause, errs.Corrupt) && !c.cfg.Groups.IsIntact(d.ID())) || (cause == nil && c.hasLostFirstGroups())):
		return c.onlyCopyAdvice(s.Path, "is corrupt or missing, so")
	}
	return nil
}

func (c *Controller) onlyCopyAdvice(dir, problem string) error {
	return errs.New(errs.Corrupt, "start", dir, fmt.Sprintf("the only copy of the metadata %s restore your backup with "+
		"'cairn restore metadata --replace --from BACKUP', or without one, save the objects with 'cairn salvage get --output DIRECTORY %s'",
		problem, topology.ShellArgument(dir)))
}

// isUnreadableMetadata reports whether the medium could not deliver a block of a drive's log or state.
func isUnreadableMetadata(err error) bool {
	file, _ := vfsx.UnreadableFile(err)
	store := filepath.Base(filepath.Dir(file))
	return store == "raftlog" || store == "state"
}

// hasLostFirstGroups reports whether one of the groups that a start needs has no replica here, or only corrupt ones.
func (c *Controller) hasLostFirstGroups() bool {
	intact := map[topology.GroupID]bool{}
	for _, g := range c.cfg.Groups.Status() {
		intact[g.Group] = slices.ContainsFunc(g.Replicas, func(r multiraft.ReplicaStatus) bool { return !errs.Is(r.Err, errs.Corrupt) })
	}
	return !intact[topology.SystemGroup] || !intact[topology.FirstRange]
}

// awaitLeader is WaitLeader, but gives up as soon as the only copy of the metadata turns out to be damaged.
func (c *Controller) awaitLeader(ctx context.Context, g topology.GroupID) error {
	for {
		if err := c.onlyCopyError(); err != nil {
			return err
		}
		round, cancel := context.WithTimeout(ctx, c.cfg.Tick)
		err := c.cfg.Groups.WaitLeader(round, g)
		if cancel(); err == nil || ctx.Err() != nil {
			return err
		}
	}
}
