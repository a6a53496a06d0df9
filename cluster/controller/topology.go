package controller

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/errs"
	"cairn/storage/placement"
	"cairn/storage/pulse"
)

func be64(b []byte) uint64 { return binary.BigEndian.Uint64(b) }

// readTopology reads the topology from the system group, linearizably.
func (c *Controller) readTopology(ctx context.Context) (t *cluster.Topology, err error) {
	if c.cfg.Cluster != nil {
		return c.fetchTopology(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	err = c.meta.SysRead(ctx, func(r pebble.Reader) error {
		t, err = sysstate.Topology(r)
		return err
	})
	return t, err
}

// lookEvery is the minimum time between two reads of the topology. During a removal or a rebuild, hundreds of its rows
// change one after the other, and each read covers them all. A single change is seen immediately.
const lookEvery = 20 * time.Millisecond

// mainLoop publishes the topology. It waits for no leader of the system group: others may have one, and store what
// names placement groups that are new here.
func (c *Controller) mainLoop(ctx context.Context) {
	changed, stop := c.cfg.Groups.Subscribe(cluster.SystemGroup)
	defer stop()
	ticker := pulse.NewTicker(c.cfg.Tick)
	defer ticker.Stop()
	var looked time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			c.retry.Store(true)
		case <-c.poked:
			c.retry.Store(true)
		case <-changed:
		}
		if rest := lookEvery - time.Since(looked); rest > 0 {
			select {
			case <-ctx.Done():
				return
			case <-time.After(rest):
			}
		}
		c.dropHung()
		c.refresh(ctx)
		looked = time.Now()
		c.letGo()
		if c.cfg.Cluster != nil {
			c.saveNode()
		}
		poke(c.looked)
	}
}

// recordLoop records the state of the slots after each round of mainLoop. While the system group has no leader, each
// command waits for one.
func (c *Controller) recordLoop(ctx context.Context) {
	// A command that is refused changes the group, too: what failed is tried again at the next tick, not because of
	// itself.
	failed := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.looked:
		}
		if c.retry.Swap(false) {
			failed = false
		}
		if !failed && (c.cfg.Cluster == nil || c.connected()) {
			failed = !c.reconcile(ctx)
		}
	}
}

// dropHung fails drives that do not respond to a check.
func (c *Controller) dropHung() {
	now := time.Now().UnixNano()
	for _, s := range c.slots {
		since := s.since.Load()
		if since == 0 || now-since < int64(c.cfg.HangAfter) {
			continue
		}
		c.mu.Lock()
		d := s.drv
		c.mu.Unlock()
		if d != nil {
			c.failSlot(s, d, errs.Newf(errs.Timeout, "watch", s.Path, "the drive has not responded for %s", c.cfg.HangAfter))
		} else {
			c.setTrouble(s, nil, "does not respond, or is still being opened: cairn uses the drive as soon as it can")
		}
	}
}

// refresh publishes the topology if there is a newer one.
func (c *Controller) refresh(ctx context.Context) {
	t := c.Topology()
	err := c.cfg.Groups.ReadLocal(cluster.SystemGroup, func(r pebble.Reader) error {
		st, err := sysstate.Store(r)
		if err == nil && st.Version > t.Version {
			t, err = sysstate.Topology(r)
		}
		return err
	})
	if c.cfg.Cluster != nil {
		t, err = c.catchUp(ctx, t, err)
	}
	if err != nil {
		if ctx.Err() == nil {
			c.note("topology", slog.LevelWarn, fmt.Sprintf("the topology cannot be read: %v", err))
		}
		return
	}
	c.note("topology", slog.LevelInfo, "")
	if t.Version == 0 {
		return // a node that knows no other node yet
	}
	c.publish(t) // also what drives did not take the last time
	c.saveRegistry()
	if c.cfg.Cluster != nil {
		c.readyOnce()
	}
}

// Renew publishes the current topology. It is called when something refers to a part that the local topology lacks.
// Errors: Unavailable.
func (c *Controller) Renew(ctx context.Context) error {
	t, err := c.sharedTopology(ctx)
	if err == nil {
		c.publish(t)
	}
	return err
}

// Latest returns the topology with every change that was recorded before the call, for answers to operators. Topology
// lags by up to a session's interval on a node without a copy of the system group, so it may lack a node that is ready
// already. If the leader does not respond within a second, Latest returns the same as Topology.
func (c *Controller) Latest(ctx context.Context) *cluster.Topology {
	if c.cfg.Cluster != nil && c.connected() {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if t, err := c.sharedTopology(ctx); err == nil && t.Version > c.Topology().Version {
			c.publish(t)
		}
	}
	return c.Topology()
}

// publish makes a topology the current one, if it is newer. It first sends the epochs to the drives, all at the same
// time, because they accept appends only with exactly their epoch: in between, writers are rejected and wait for the
// new topology. So publish does not wait for a slow drive, which gets the epochs again at the next tick. Until a drive
// has persisted an epoch, workers that move or compare shards must not rely on it.
func (c *Controller) publish(t *cluster.Topology) {
	c.publishing <- struct{}{}
	defer func() { <-c.publishing }()
	wait := c.cfg.EpochWait
	if c.Topology().Version == 0 {
		wait = epochsFirst // no client writes yet
	}
	c.pushEpochs(t, c.slots, wait)
	if t.Version <= c.Topology().Version {
		return
	}
	c.topology.Store(t)
	c.putOut(t)
	c.mu.Lock()
	c.noteDowns(t)
	subs := slices.Collect(maps.Values(c.mu.subs))
	c.mu.Unlock()
	for _, ch := range subs {
		poke(ch)
	}
}

// pushEpochs sends the drives in the slots the epochs that they have not persisted yet, and waits at most for wait.
func (c *Controller) pushEpochs(t *cluster.Topology, slots []*slot, wait time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	var wg sync.WaitGroup
	for _, s := range slots {
		c.mu.Lock()
		d, id, known := s.drv, s.id, s.epochs
		c.mu.Unlock()
		if d == nil {
			continue
		}
		news := map[storage.PGID]storage.Epoch{}
		for _, pg := range t.PGs {
			if (slices.Contains(pg.Drives, id) || slices.Contains(pg.Previous, id)) && known[pg.ID] < pg.Epoch {
				news[pg.ID] = pg.Epoch
			}
		}
		if len(news) == 0 {
			continue
		}
		wg.Go(func() {
			if err := d.SetEpochs(ctx, news); err != nil {
				if d.Failed() == nil {
					c.note("epochs "+s.name, slog.LevelWarn, fmt.Sprintf("the drive %s does not take epochs: %v", s.Path, err))
				}
				return
			}
			c.note("epochs "+s.name, slog.LevelInfo, "")
			c.mu.Lock()
			defer c.mu.Unlock()
			if s.drv == d {
				// A new map: readers may hold the old one.
				s.epochs = maps.Clone(s.epochs)
				maps.Copy(s.epochs, news)
			}
		})
	}
	wg.Wait() // SetEpochs ends with ctx
}

// reconcile records the states of slots that the system group does not know yet. It returns false if some remain.
func (c *Controller) reconcile(ctx context.Context) (all bool) {
	all = true
	for _, s := range c.slots {
		if err := c.recordSlot(ctx, s); err != nil {
			all = false
			c.noteRecord(ctx, s, err)
		}
	}
	t := c.Topology()
	self, known := t.Nodes[c.cfg.Node]
	down := known && self.State != cluster.NodeActive // then its drives are down as well, until its next session begins
	for _, d := range t.SortedDrives() {
		if d.Node != c.cfg.Node || ctx.Err() != nil {
			continue
		}
		s, open := c.slotOf(d.ID)
		var to cluster.DriveState
		switch {
		case !open && d.State == cluster.DriveActive:
			to = cluster.DriveDown
		case open && d.State == cluster.DriveDown && !down && c.recordedStart(s):
			to = cluster.DriveActive
		default:
			continue
		}
		_, err := c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetDriveState{SetDriveState: &metapb.SetDriveStateOp{Drive: d.ID[:], State: uint32(to)}}})
		subject := "drive " + d.ID.Short()
		if err != nil {
			all = false
			if ctx.Err() == nil {
				c.note(subject, slog.LevelWarn, fmt.Sprintf("cannot record the drive at %s as %s: %v", c.cfg.slotPath(d.Path), to, err))
			}
			continue
		}
		c.note(subject, slog.LevelWarn, fmt.Sprintf("the drive at %s is recorded as %s", c.cfg.slotPath(d.Path), to))
		c.refresh(ctx)
	}
	all = c.outdo(ctx) && all
	return c.growPGs(ctx) && all
}

func (c *Controller) noteRecord(ctx context.Context, s *slot, err error) {
	if ctx.Err() == nil {
		c.note("record "+s.name, slog.LevelWarn, fmt.Sprintf("cannot record the drive at %s yet: %v", s.Path, err))
	}
}

// slotOf is the slot in which a drive is open.
func (c *Controller) slotOf(id storage.DriveID) (*slot, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.slots {
		if s.drv != nil && s.id == id {
			return s, true
		}
	}
	return nil, false
}

// recordedStart reports whether the system group knows all about the drive in the slot.
func (c *Controller) recordedStart(s *slot) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return s.drv != nil && s.start == nil && s.pending == nil
}

// recordSlot proposes the unrecorded state of the drive in a slot. A drive that the system group rejects must not be
// used, so it is dropped.
func (c *Controller) recordSlot(ctx context.Context, s *slot) error {
	c.noteMoved(s)
	c.mu.Lock()
	d, pending := s.drv, s.pending
	c.mu.Unlock()
	if d == nil {
		return nil
	}
	if pending != nil {
		err := c.checkSlotLabel(s)
		if err == nil {
			_, err = c.sys(ctx, pending)
		}
		if err != nil {
			if refused(err) && c.namesOldZone(ctx, s, pending) {
				c.setPending(s, nil) // the next round makes the command again
			} else if refused(err) {
				c.failSlot(s, d, err)
			}
			if errs.Is(err, errs.TooLate) { // done or not: it may be done twice
				c.mu.Lock()
				if s.pending == pending {
					s.pending = &metapb.SysCommand{Op: pending.Op}
				}
				c.mu.Unlock()
			}
			return err
		}
		c.mu.Lock()
		if s.pending == pending {
			s.pending = nil
		}
		c.mu.Unlock()
		c.log.Info("recorded the drive", "drive", s.id.Short(), "path", s.Path)
		c.refresh(ctx)
	}
	return c.recordStart(ctx, s)
}

// noteMoved has the slot of an open drive recorded if another one is: the drive was moved while it was not in use.
func (c *Controller) noteMoved(s *slot) {
	t := c.Topology()
	c.mu.Lock()
	defer c.mu.Unlock()
	if rec, ok := t.Drives[s.id]; ok && s.drv != nil && s.pending == nil && (rec.Path != s.name || rec.Label != c.labelOfDriveLocked(s, s.id)) {
		s.pending = &metapb.SysCommand{Op: &metapb.SysCommand_PutDrive{PutDrive: &metapb.PutDriveOp{Drive: c.driveRow(s, s.ident)}}}
	}
}

// recordStart proposes DriveStarted for the drive in a slot, unless that was done.
func (c *Controller) recordStart(ctx context.Context, s *slot) error {
	c.mu.Lock()
	d, start := s.drv, s.start
	c.mu.Unlock()
	if d == nil {
		return nil
	}
	if err := c.recordRollback(ctx, s, d); err != nil || start == nil {
		return err
	}
	if _, err := c.sys(ctx, start); err != nil {
		c.mu.Lock()
		if s.start == start && (errs.Is(err, errs.NotFound) || errs.Is(err, errs.TooLate)) {
			s.start = startCommand(s.ident) // this ID always gets the same response, whatever is recorded meanwhile
			s.late = s.late || errs.Is(err, errs.TooLate)
		}
		late := s.late
		c.mu.Unlock()
		switch {
		case errs.Is(err, errs.NotFound):
			return c.unknownDrive(s)
		case errs.Is(err, errs.Foreign) && late:
			// The recorded start may be this one: the next start will show that.
			c.failSlot(s, d, errs.Newf(errs.Timeout, "record", s.Path, "its start was not recorded in time: it is opened again (%v)", err))
		case errs.Is(err, errs.Foreign):
			err = errs.New(errs.Foreign, "record", s.Path, "the store has rejected the drive's start, because it is an old image or a copy, or was removed")
			c.failSlot(s, d, err)
		case refused(err):
			c.failSlot(s, d, err)
		}
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.start == start {
		s.start = nil
	}
	return nil
}

// unknownDrive has a drive recorded that was formatted before a crash and never recorded.
func (c *Controller) unknownDrive(s *slot) error {
	t := c.Topology()
	if t.Version == 0 {
		return nil // at start: the loops come to it
	}
	old, ok := c.recorded(t, s)
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.drv == nil || s.pending != nil {
		return nil
	}
	poke(c.poked)
	if _, known := t.Drives[s.id]; known {
		return nil // recorded just now: its start comes next
	}
	if ok && old.State != cluster.DriveDown {
		return nil // to be recorded as down first
	}
	row := c.driveRow(s, s.ident)
	s.pending = &metapb.SysCommand{Op: &metapb.SysCommand_PutDrive{PutDrive: &metapb.PutDriveOp{Drive: row}}}
	if ok {
		s.pending.Op = &metapb.SysCommand_ReplaceDrive{ReplaceDrive: &metapb.ReplaceDriveOp{Old: old.ID[:], New: row}}
	}
	return nil
}

// refused reports whether an error is the system group's definite no.
func refused(err error) bool {
	switch errs.KindOf(err) {
	case errs.Foreign, errs.Conflict, errs.InvalidArgument, errs.InvalidRequest, errs.NotFound:
		return true
	}
	return false
}

// pgsAtOnce is how many placement groups one command makes.
const pgsAtOnce = 1000

// growPGs makes placement groups that use drives that joined, and those of classes that have none: the
// store was made by a release that did not know them.
func (c *Controller) growPGs(ctx context.Context) (ok bool) {
	t := c.Topology()
	drives := plan.Homes(t)
	if c.cfg.Cluster != nil && !c.mayGrow(drives) {
		return true
	}
	has := map[storage.StorageClass]bool{}
	for _, pg := range t.PGs {
		has[pg.Class] = true
	}
	var set strings.Builder // everything on which the plans depend
	fmt.Fprint(&set, sysstate.ProtectionToRows(t.Protection))
	fresh := slices.ContainsFunc(c.cfg.Classes, func(class storage.StorageClass) bool { return !has[class] })
	for _, d := range drives {
		fmt.Fprintf(&set, "%s %s %s,", d.ID, d.Zone, d.Label)
	}
	if set.String() == c.planned || ctx.Err() != nil {
		return true
	}
	if !fresh && !plan.HasUnusedDrives(t, c.cfg.Classes) && !c.fewGroups(t, drives) && plan.AllServed(t, c.cfg.Classes, drives) { // otherwise drives were removed, and the existing groups are too wide
		c.planned = set.String()
		return true
	}
	for _, s := range c.slots { // all that join, together
		_, known := c.recorded(t, s)
		c.mu.Lock()
		waits := s.pending != nil || !known && s.trouble == ""
		c.mu.Unlock()
		if waits {
			return true
		}
	}
	pgs, err := c.planPGs(t.Protection, drives)
	for len(pgs) > 0 && err == nil {
		n := min(len(pgs), pgsAtOnce)
		_, err = c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PutPgs{PutPgs: &metapb.PutPGsOp{Pgs: pgs[:n]}}})
		pgs = pgs[n:]
	}
	if err != nil {
		if ctx.Err() == nil {
			c.note("placement", slog.LevelWarn, fmt.Sprintf("cannot create placement groups for new drives or classes: %v", err))
		}
		return false
	}
	c.planned = set.String()
	c.log.Info("placement groups for new drives or classes", "drives", len(drives), "classes", c.cfg.Classes)
	c.refresh(ctx)
	return true
}

// DirtySlot is a shard position of a placement group whose drive lacks shards.
type DirtySlot struct {
	PG    storage.PGID
	Index int
	Drive storage.DriveID
	Since storage.Epoch // shards written at this epoch or later may be missing
	Epoch storage.Epoch // of the placement group now; to be handed to ClearDirty
}

// Dirty are the slots that can be worked on: their drive is active, and every
// active drive of the placement group that is on this node has persisted its epoch, so what they list is complete.
// In order of placement group and index.
func (c *Controller) Dirty() []DirtySlot {
	t := c.Topology()
	epochs := map[storage.DriveID]map[storage.PGID]storage.Epoch{}
	c.mu.Lock()
	for _, s := range c.slots {
		if s.drv != nil {
			epochs[s.id] = s.epochs
		}
	}
	c.mu.Unlock()
	var out []DirtySlot
	for _, pg := range t.PGs {
		known := true
		for _, id := range pg.Drives {
			if d := t.Drives[id]; d.State == cluster.DriveActive && d.Node == c.cfg.Node && epochs[id][pg.ID] < pg.Epoch {
				known = false
			}
		}
		for i, since := range pg.DirtySince {
			if since != 0 && known && t.Drives[pg.Drives[i]].State == cluster.DriveActive {
				out = append(out, DirtySlot{PG: pg.ID, Index: i, Drive: pg.Drives[i], Since: since, Epoch: pg.Epoch})
			}
		}
	}
	slices.SortFunc(out, func(a, b DirtySlot) int {
		if a.PG != b.PG {
			return int(int64(a.PG) - int64(b.PG))
		}
		return a.Index - b.Index
	})
	return out
}

// ClearDirty records that the drive of a slot holds all its shards: it clears DirtySince[index] and Previous[index] if
// the placement group is still at epoch. Errors: Conflict if it is not, or if the drive is down, and the caller must
// start over. Unavailable if a drive that is down may have shards that the others lack, and the caller must wait for
// it.
func (c *Controller) ClearDirty(ctx context.Context, pg storage.PGID, index int, epoch storage.Epoch) error {
	t, err := c.sharedTopology(ctx)
	if err != nil {
		return err
	}
	cur, ok := t.PGs[pg]
	if !ok || index < 0 || index >= len(cur.Drives) {
		return errs.Newf(errs.InvalidArgument, "controller.clear", "", "placement group %d has no shard %d", pg, index)
	}
	if id := plan.Holdout(t, &cur, index); !id.IsZero() && cur.Epoch == epoch {
		d := t.Drives[id]
		return errs.Newf(errs.Unavailable, "controller.clear", "", "drive %s at %s:%s is down and may have the last copies of something in placement group %d: bring it back", id.Short(), d.Node, d.Path, pg)
	}
	row := sysstate.PGToRow(&cur)
	row.DirtySince[index], row.Previous[index] = 0, nil
	_, err = c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_UpdatePg{UpdatePg: &metapb.UpdatePGOp{Pg: row, IfEpoch: uint64(epoch)}}})
	return err
}

// sharedRead is one read of the topology for all who asked before it began.
type sharedRead struct {
	done chan struct{} // closed when t and err are set
	t    *cluster.Topology
	err  error
	left bool // who read for all was no longer waiting: that says nothing to the others
}

// sharedTopology is readTopology for many concurrent callers. A topology is large compared with the data that a rebuilt
// drive gets of a small group.
func (c *Controller) sharedTopology(ctx context.Context) (*cluster.Topology, error) {
	c.mu.Lock()
	r := c.mu.nextRead
	first := r == nil
	if first {
		r = &sharedRead{done: make(chan struct{})}
		c.mu.nextRead = r
	}
	c.mu.Unlock()
	if first {
		select {
		case c.clearing <- struct{}{}: // the read before is over
			c.mu.Lock()
			c.mu.nextRead = nil // who comes from now on needs a later one
			c.mu.Unlock()
			r.t, r.err = c.readTopology(ctx)
			<-c.clearing
		case <-ctx.Done():
			c.mu.Lock()
			c.mu.nextRead = nil
			c.mu.Unlock()
			r.err = errs.Wrap(errs.Unavailable, "topology", "", ctx.Err())
		}
		r.left = r.err != nil && ctx.Err() != nil
		close(r.done)
	}
	select {
	case <-r.done:
		if r.left && ctx.Err() == nil {
			return c.sharedTopology(ctx)
		}
		return r.t, r.err
	case <-ctx.Done():
		return nil, errs.Wrap(errs.Unavailable, "topology", "", ctx.Err())
	}
}

// recordsOf are a topology's drives of this node.
func (c *Controller) recordsOf(t *cluster.Topology) []record {
	var recs []record
	for _, d := range t.Drives {
		if d.Node == c.cfg.Node {
			recs = append(recs, record{ID: d.ID, IDText: d.ID.String(), Zone: d.Zone, Path: d.Path, Label: d.Label, State: d.State, Retired: retired(t, d.ID)})
		}
	}
	slices.SortFunc(recs, func(a, b record) int { return strings.Compare(a.IDText, b.IDText) })
	return recs
}

// saveRegistry updates the registry from the topology, and has drives.json written if anything changed. It does not
// wait for a disk.
func (c *Controller) saveRegistry() {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.Topology() // under the lock: several look at it, and the newest stays
	recs := c.recordsOf(t)
	var groups []groupRecord
	for _, id := range slices.Sorted(maps.Keys(t.Groups)) {
		g := groupRecord{ID: id}
		for _, r := range t.Groups[id].Replicas {
			if r.Voter && !c.lostItsVote(id, r.ID) {
				g.Voters = append(g.Voters, r.Drive.String())
			}
		}
		groups = append(groups, g)
	}
	old := c.mu.reg
	for i := range recs {
		if r := old.find(recs[i].ID); r != nil {
			recs[i].Starts, recs[i].Mount, recs[i].MountedAt, recs[i].Apart = r.Starts, r.Mount, r.MountedAt, r.Apart
		}
	}
	taken := map[string]bool{}
	for _, r := range recs {
		taken[r.Path] = taken[r.Path] || r.State == cluster.DriveActive
	}
	for _, r := range old.Drives { // opened, and not recorded yet
		_, known := t.Drives[r.ID]
		open := slices.ContainsFunc(c.slots, func(s *slot) bool { return s.drv != nil && s.id == r.ID })
		if !known && (open || !taken[r.Path]) { // or never: another drive has its slot
			r.Unrecorded = true
			recs = append(recs, r)
		}
	}
	next := registry{Format: max(old.Format, int(t.Format)), StoreID: t.StoreID, Drives: recs, Groups: groups}
	if t.Format < cluster.FormatNewest {
		next.Tried, next.TriedS = int(cluster.FormatNewest), int64(c.triedLocked().Truncate(c.cfg.triedStep()).Seconds())
	}
	c.mu.regDirty = c.mu.regDirty || !next.equal(&old)
	c.mu.reg = next
	if c.mu.regDirty {
		poke(c.regPoke)
	}
}

// registryLoop writes drives.json, the newest state only: a data directory that hangs holds up nothing else.
func (c *Controller) registryLoop(ctx context.Context) {
	for {
		select {
		case <-c.regPoke:
			c.flushRegistry()
		case <-ctx.Done():
			c.flushRegistry()
			return
		}
	}
}

// flushRegistry writes drives.json if it is not as it should be.
func (c *Controller) flushRegistry() {
	c.mu.Lock()
	dirty := c.mu.regDirty
	c.mu.Unlock()
	if dirty {
		c.writeRegistry()
	}
}

// writeRegistry writes drives.json. If the data directory is not writable, it logs that, but does not stop a store
// whose drives are fine.
func (c *Controller) writeRegistry() {
	c.regMu.Lock()
	defer c.regMu.Unlock()
	c.mu.Lock()
	reg := c.mu.reg
	reg.Drives = slices.Clone(reg.Drives)
	c.mu.regDirty = false
	c.mu.Unlock()
	if err := writeJSON(c.cfg.FS, filepath.Join(c.cfg.DataDir, registryName), &reg); err != nil {
		c.mu.Lock()
		c.mu.regDirty = true
		c.mu.Unlock()
		c.note("registry", slog.LevelError, fmt.Sprintf("%s in the data directory cannot be written: %v", registryName, err))
		return
	}
	c.mu.Lock()
	c.mu.sealed = max(c.mu.sealed, cluster.Format(reg.Format))
	c.mu.Unlock()
	c.note("registry", slog.LevelInfo, "")
}

func (r *registry) equal(o *registry) bool {
	return r.Format == o.Format && r.Tried == o.Tried && r.TriedS == o.TriedS && r.StoreID == o.StoreID && slices.Equal(r.Drives, o.Drives) &&
		slices.EqualFunc(r.Groups, o.Groups, func(a, b groupRecord) bool { return a.ID == b.ID && slices.Equal(a.Voters, b.Voters) })
}

// DriveStatus is one drive of this node for people.
type DriveStatus struct {
	Drive   cluster.Drive // as recorded; zero ID if nothing is recorded in the slot
	Path    string        // the directory
	Open    bool
	Trouble string // the problem and advice; empty if there is none
	Fault   string // Trouble, unless the drive works and is only slow
	Retired bool   // that is why there is none
	Zone    cluster.Zone
	Starts  uint64      // start counter
	Stats   drive.Stats // if Open
	Speed   placement.Speed
	Slow    time.Time // since when it is much slower than its peers; zero: it is as quick now

	Detected   cluster.Label // the medium that the system reports, whatever the label is
	RolledBack time.Time     // when it was readmitted as an old image; zero: never, or long ago
	CatchingUp bool          // since then, it lacks shards, or the metadata lacks replicas
}

// DriveStatus returns the state of every slot, in the configured order.
func (c *Controller) DriveStatus() []DriveStatus {
	t := c.Topology()
	out := make([]DriveStatus, len(c.slots))
	for i, s := range c.slots {
		c.mu.Lock()
		d, id, trouble, starts, left, medium := s.drv, s.id, s.trouble, s.ident.Starts, s.left, s.medium
		c.mu.Unlock()
		st := DriveStatus{Path: s.Path, Open: d != nil, Trouble: trouble, Fault: trouble, Retired: left, Zone: c.zoneOfDrive(s, id), Starts: starts, Detected: medium}
		if d != nil {
			st.Drive, st.Stats = t.Drives[id], d.Stats()
			st.Speed = s.speedOf(id)
			var slow string
			st.Slow, slow = c.slowText(s, id)
			st.Trouble = cmp.Or(trouble, slow)
		} else if rec, ok := c.recorded(t, s); ok {
			st.Drive = rec
		}
		st.RolledBack, st.CatchingUp = c.recentRollback(t, st.Drive.ID)
		out[i] = st
	}
	return out
}
