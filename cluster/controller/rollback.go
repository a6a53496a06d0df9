package controller

import (
	"context"
	"fmt"
	"time"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/aside"
	"cairn/storage/drive"
	"cairn/storage/errs"
	"cairn/storage/vfsx"
)

// A drive turns out to be an old image if drives.json or the system group knows more of its starts, or if another drive
// remembers a start or a checkpoint that it lacks. It goes out of use immediately. Its votes and log entries are
// worthless, but its shards are as good as ever, and may be the last copies. So it is readmitted: its metadata is set
// aside, its groups create new replicas, and resync compares all its shards with the other drives.

// rollbackShown is how long DriveStatus mentions a rollback of a drive that has caught up.
const rollbackShown = 24 * time.Hour

// readmitImage brings an old image back into use. why says how it was recognized. current reports whether t is the
// word of the system group's leader.
func (c *Controller) readmitImage(ctx context.Context, s *slot, t *cluster.Topology, current bool, ident drive.Identity, why string) {
	const without = "If the drives with the latest metadata are permanently lost, 'cairn recover' shows how to continue"
	_, groups := plan.LastCopies(t, ident.DriveID)
	switch {
	case t.Format < cluster.Format4:
		c.setTrouble(s, nil, "%s. Bring back the drive in its latest state. If that is lost, %s sets the image aside and rebuilds the drive there", why, replaceCommand(&c.cfg, s.Path))
		return
	case !current || groups > 0:
		c.setTrouble(s, nil, "%s. It can catch up only while the metadata has a majority without it: bring back the other drives, or this one in its latest state. %s", why, without)
		return
	}
	c.setTrouble(s, nil, "%s. cairn lets it catch up", why)
	if t.Drives[ident.DriveID].State != cluster.DriveDown {
		poke(c.poked) // recorded as down first
		return
	}
	if !c.knowsOthers() {
		return
	}
	c.mu.Lock()
	starts := ident.Starts
	if r := c.mu.reg.find(ident.DriveID); r != nil {
		starts = max(starts, r.Starts)
	}
	c.mu.Unlock()
	res, err := c.sys(ctx, readmitCommand(&metapb.ReadmitImageOp{Drive: ident.DriveID[:], Starts: starts}))
	if err == nil {
		c.refresh(ctx)
		ident, err = c.renewImage(s, ident, res.Starts)
	}
	if err != nil {
		c.failOpen(s, why+", and it cannot catch up yet", err)
		return
	}
	c.log.Warn("drive was rolled back, comparing its data with other drives", "drive", ident.DriveID.Short(), "path", s.Path)
	c.mu.Lock()
	s.fail = nil
	c.mu.Unlock()
	c.reopen(s, ident)
}

func readmitCommand(op *metapb.ReadmitImageOp) *metapb.SysCommand {
	return &metapb.SysCommand{Op: &metapb.SysCommand_ReadmitImage{ReadmitImage: op}}
}

// renewImage sets the metadata of a readmitted image aside, and only then gives it the recorded start counter. So after
// a crash in between, it is recognized as an old image again.
func (c *Controller) renewImage(s *slot, ident drive.Identity, starts uint64) (drive.Identity, error) {
	fsys, err := vfsx.Hold(c.cfg.FS, s.Path)
	if err != nil {
		return ident, errs.Wrap(errs.DriveFailed, "open", s.Path, err)
	}
	lock, err := lockDir(fsys, s.Path)
	if err != nil {
		return ident, err
	}
	defer lock.Close()
	if err := checkSameDrive(fsys, s.Path, ident); err != nil {
		return ident, err
	}
	if fsys, err = c.fence(fsys, s.Path, ident.DriveID); err != nil {
		return ident, err
	}
	if _, err := aside.Move(fsys, s.Path, aside.Name(aside.Outdated, c.cfg.Now()), stores()...); err != nil {
		return ident, err
	}
	ident.Starts = starts
	return ident, drive.WriteIdentity(fsys, s.Path, ident)
}

// isPair returns multiraft.Drive.Pair.
func (c *Config) isPair() bool { return c.Cluster == nil && len(c.Slots) <= 2 }

// rollback is a report of multiraft.Drive.RolledBack.
type rollback struct {
	why  error
	lost bool
}

// recordRollback has the shards of an old image that keeps its replicas compared with the other drives.
func (c *Controller) recordRollback(ctx context.Context, s *slot, d *drive.Drive) error {
	found := s.rolledBack.Load()
	if found == nil {
		return nil
	}
	t, err := c.readTopology(ctx)
	if err != nil {
		return err
	}
	id := d.ID()
	switch {
	case t.Format >= cluster.Format4:
		if _, err := c.sys(ctx, readmitCommand(&metapb.ReadmitImageOp{Drive: id[:], KeepReplicas: true, MetadataLost: found.lost})); err != nil {
			return err
		}
		c.log.Warn("drive was rolled back, comparing its data with other drives", "drive", id.Short(), "path", s.Path)
	case found.lost: // the store has no other metadata
		c.log.Error("drive with the only metadata was rolled back, so later writes are missing: run 'cairn verify'", "drive", id.Short(), "path", s.Path)
	default:
		c.failSlot(s, d, found.why)
		return found.why
	}
	if err := c.cfg.Groups.AcceptRollback(id); err != nil {
		return err
	}
	s.rolledBack.CompareAndSwap(found, nil)
	return nil
}

// recentRollback returns when a drive was readmitted as an old image, or zero if that was long ago, and whether it
// still lacks shards, or its zone lacks replicas.
func (c *Controller) recentRollback(t *cluster.Topology, id storage.DriveID) (at time.Time, catchingUp bool) {
	ms := t.Drives[id].RolledBackMS
	if ms == 0 {
		return time.Time{}, false
	}
	at = time.UnixMilli(ms)
	recent := c.cfg.Groups.Now().Sub(at) <= rollbackShown
	for _, pg := range t.PGs {
		for i, since := range pg.DirtySince { // as the command ReadmitImage has set it
			moves := !pg.Previous[i].IsZero()
			if !moves && since == 1 && pg.Drives[i] == id || recent && moves && since == 2 && (pg.Drives[i] == id || pg.Previous[i] == id) {
				return at, true
			}
		}
	}
	if !recent {
		return time.Time{}, false
	}
	v := c.replicaView(t, func(id storage.DriveID) bool { return plan.IsUp(t, id) })
	for _, g := range t.Groups {
		v.Members = nil
		for _, r := range g.Replicas {
			if r.Drive == id && r.Lost {
				return at, true
			}
			v.Members = append(v.Members, plan.Member{Replica: r, Lost: r.Lost})
		}
		if next := v.Next(g.ID == cluster.SystemGroup && c.cfg.Cluster != nil); t.Drives[next.Add].Zone == t.Drives[id].Zone {
			return at, true
		}
	}
	return at, false
}

// oldImage describes a drive that counts fewer starts than the store has seen.
func oldImage(id drive.Identity, starts uint64) string {
	return fmt.Sprintf("holds an old image or a copy of drive %s (it counts %d starts, the store knows of %d)", id.DriveID.Short(), id.Starts, starts)
}
