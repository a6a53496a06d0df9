package controller

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"cairn/cluster"
	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/drive"
	"cairn/storage/errs"
)

// takeBack readmits a replaced drive, because it may have the last copies of some data. The drive takes back its slot
// and its positions, and resync compares it with the others. The drive that had them meanwhile may return in the same
// way. Its metadata replicas are no longer members of their groups, and are removed like all such replicas.
func (c *Controller) takeBack(ctx context.Context, s *slot, t *cluster.Topology, ident drive.Identity) {
	if t.Format < cluster.Format2 {
		c.setTrouble(s, nil, "holds drive %s, which was replaced by another one: leave it there, it is readmitted once the upgrade is finalized ('cairn status')", ident.DriveID.Short())
		return
	}
	if was := t.Drives[ident.DriveID].Path; was != s.name {
		c.setTrouble(s, nil, "holds drive %s, which was replaced by another one: put it back in its place, %s, so that cairn can compare its data with the other drives", ident.DriveID.Short(), c.cfg.slotPath(was))
		return
	}
	op := &metapb.ReturnDriveOp{Drive: ident.DriveID[:], Path: s.name}
	if other, ok := c.recorded(t, s); ok {
		if other.State != cluster.DriveDown {
			poke(c.poked) // recorded as down first
			return
		}
		op.Instead = other.ID[:]
	}
	if _, err := c.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_ReturnDrive{ReturnDrive: op}}); err != nil {
		c.failOpen(s, fmt.Sprintf("holds drive %s, which was replaced, and it cannot be readmitted yet", ident.DriveID.Short()), err)
		return
	}
	c.log.Warn("replaced drive is back, comparing its data with other drives", "drive", ident.DriveID.Short(), "path", s.Path)
	c.mu.Lock()
	s.fail = nil
	c.mu.Unlock()
	c.refresh(ctx)
	poke(s.poke)
}

// replaceRequest is an operator's request to replace the contents of a slot's directory with a new drive.
type replaceRequest struct {
	force  bool
	plan   bool // only describe the effect
	answer chan<- replaceAnswer
}

type replaceAnswer struct {
	told string
	err  error
}

// replaceWait is how long ReplaceDrive waits for a slot that is busy: with a look at a slow disk, or until its drive is
// recorded as down.
const replaceWait = 20 * time.Second

// ReplaceDrive creates a new, empty drive in the directory of a slot, in place of the lost drive that is recorded
// there. Existing files move to a subdirectory. It returns a description of the change. node "" is this node; path is
// the directory, or the recorded path.
//
// Errors: NotFound (no such node or slot), Conflict (the drive there works; or, without force, something would or may
// be lost: the text says what), Unavailable.
func (c *Controller) ReplaceDrive(ctx context.Context, node cluster.NodeID, path string, force bool) (string, error) {
	return c.replaceDrive(ctx, node, path, replaceRequest{force: force})
}

// PlanReplace describes the effect of ReplaceDrive and any obstacles. It changes nothing. It returns the errors of
// ReplaceDrive that force cannot override.
func (c *Controller) PlanReplace(ctx context.Context, node cluster.NodeID, path string) (string, error) {
	return c.replaceDrive(ctx, node, path, replaceRequest{plan: true})
}

func (c *Controller) replaceDrive(ctx context.Context, node cluster.NodeID, path string, r replaceRequest) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, replaceWait)
	defer cancel()
	if node != "" && node != c.cfg.Node {
		if n, ok := c.Topology().Nodes[node]; !ok || n.State == cluster.NodeRemoved || c.cfg.Cluster == nil {
			return "", errs.Newf(errs.NotFound, "replace", "", "there is no node %q", node)
		}
		conn, err := c.cfg.Cluster.Conn(node)
		if err != nil {
			return "", err
		}
		resp, err := nodepb.NewMemberClient(conn).ReplaceDrive(ctx, &nodepb.ReplaceDriveRequest{Hello: c.hello(), Path: path, Force: r.force, Plan: r.plan})
		if kind := errs.KindOf(err); resp == nil && (kind == errs.Timeout || kind == errs.Unavailable) && !c.up(node) {
			return "", errs.Newf(errs.Unavailable, "replace", "", "node %s is unreachable, and only it can create a drive there: start it first. If the node is permanently lost, run 'cairn cluster leave %s'", node, node)
		}
		return resp.GetTold(), err
	}
	var paths []string
	for _, s := range c.slots {
		if paths = append(paths, s.Path); path == s.name || filepath.Clean(path) == s.Path {
			return c.askSlot(ctx, s, r)
		}
	}
	return "", errs.Newf(errs.NotFound, "replace", "", "node %s has no drive at %s: there are %s", c.cfg.Node, path, strings.Join(paths, ", "))
}

// up reports whether a node is recorded as being there.
func (c *Controller) up(node cluster.NodeID) bool {
	return c.Topology().Nodes[node].State == cluster.NodeActive
}

func (s memberServer) ReplaceDrive(ctx context.Context, req *nodepb.ReplaceDriveRequest) (*nodepb.ReplaceDriveResponse, error) {
	if err := s.from(ctx, req.Hello); err != nil {
		return nil, err
	}
	told, err := s.c.replaceDrive(ctx, "", req.Path, replaceRequest{force: req.Force, plan: req.Plan})
	return &nodepb.ReplaceDriveResponse{Told: told}, err
}

// askSlot passes the operator's request to the slot's loop, and repeats it while the loop returns Busy.
func (c *Controller) askSlot(ctx context.Context, s *slot, r replaceRequest) (string, error) {
	err := error(errs.Newf(errs.Unavailable, "replace", s.Path, "the disk does not respond: try again"))
	for {
		answer := make(chan replaceAnswer, 1)
		r.answer = answer
		select {
		case s.asked <- r:
		case <-ctx.Done():
			return "", err
		}
		select {
		case a := <-answer:
			if !errs.Is(a.err, errs.Busy) {
				return a.told, a.err
			}
			err = errs.Newf(errs.Unavailable, "replace", s.Path, "%v", a.err)
		case <-ctx.Done():
			return "", err
		}
		select {
		case <-time.After(c.cfg.Tick):
		case <-ctx.Done():
			return "", err
		}
	}
}

// replaceHere does in the slot's loop what ReplaceDrive says. Busy: ask again.
func (c *Controller) replaceHere(ctx context.Context, s *slot, r replaceRequest) (string, error) {
	bad := func(kind errs.Kind, format string, args ...any) (string, error) {
		return "", errs.Newf(kind, "replace", s.Path, format, args...)
	}
	c.mu.Lock()
	open, closing := s.drv != nil, s.closing
	c.mu.Unlock()
	if open {
		return bad(errs.Conflict, "the drive there works: there is nothing to replace")
	}
	if closing != nil {
		select {
		case <-closing:
		default:
			return bad(errs.Busy, "the drive that failed there is still being closed")
		}
	}
	t, err := c.readTopology(ctx)
	if err != nil {
		return "", err
	}
	old, replaces := c.recorded(t, s)
	if replaces && old.State != cluster.DriveDown {
		poke(c.poked)
		return bad(errs.Busy, "the previous drive is not recorded as down yet")
	}
	if replaces && !r.force && !c.knowsOthers() {
		return bad(errs.Busy, "the node has only just found the cluster, and others that failed together with it may not be recorded as down yet")
	}
	found, _, err := drive.Inspect(c.cfg.FS, s.Path)
	switch {
	case err != nil && !errs.Is(err, errs.Corrupt) && !errs.Is(err, errs.InvalidArgument):
		return bad(errs.DriveFailed, "the directory cannot be read, so no drive can be created there: put another disk there first (%v)", err)
	case found == drive.Missing && err == nil:
		return bad(errs.NotFound, "directory does not exist: mount a disk there, or create the directory")
	}
	if c.zoneOfDrive(s, old.ID) == "" {
		return bad(errs.Conflict, needsZone)
	}
	why := c.loss(ctx, t, s, old, found)
	if r.plan {
		return planText(t, s, old, why), nil
	}
	if why != "" && !r.force {
		return bad(errs.Conflict, "%s; --force does it anyway", why)
	}
	aside, err := drive.PutAside(c.cfg.FS, s.Path, c.cfg.Now())
	if err != nil {
		return "", err
	}
	c.makeDrive(s, t)
	c.mu.Lock()
	made, trouble := s.drv != nil, s.trouble
	id := s.id
	c.mu.Unlock()
	if !made {
		return bad(errs.DriveFailed, "%s", trouble)
	}
	told := fmt.Sprintf("a new drive, %s, is being rebuilt at %s: 'cairn status' shows the progress", id.Short(), s.Path)
	if aside != "" {
		told += fmt.Sprintf(". The previous files are in %s: 'cairn status' shows how to free them", filepath.Join(s.Path, aside))
	}
	return told, nil
}

// planText describes the effect of replacing a drive.
func planText(t *cluster.Topology, s *slot, old cluster.Drive, inTheWay string) string {
	places := 0
	for _, pg := range t.PGs {
		for _, id := range pg.Drives {
			if id == old.ID && !old.ID.IsZero() {
				places++
			}
		}
	}
	text := fmt.Sprintf("cairn creates a new, empty drive at %s and moves the existing files to a subdirectory", s.Path)
	if places > 0 {
		text += fmt.Sprintf("\nit takes the %d positions in placement groups that drive %s had, and is rebuilt from the other drives; until then, their data is degraded", places, old.ID.Short())
	}
	if inTheWay != "" {
		text += "\nIN THE WAY: " + inTheWay
	}
	return text
}

// loss says what may be lost if a new drive takes the place of old, the one recorded in the slot.
func (c *Controller) loss(ctx context.Context, t *cluster.Topology, s *slot, old cluster.Drive, found drive.State) string {
	pgs, groups := plan.LastCopies(t, old.ID)
	if found != drive.Empty {
		pgs += plan.AloneOn(t, old.ID)
	}
	if groups > 0 || pgs > 0 && !c.onlyEmptyGroups(ctx, t, old.ID) {
		then := "bring back the drives that are down, and wait until all rebuilds have finished"
		if plan.Awaited(t, old.ID) {
			then = "other drives are being rebuilt and need this one: bring it back in its latest state"
		}
		return fmt.Sprintf("the previous drive %s may have the last copies of some data (placement groups: %d, metadata groups: %d): %s", old.ID.Short(), pgs, groups, then)
	}
	c.mu.Lock()
	reg := registry{Drives: append([]record(nil), c.mu.reg.Drives...)}
	c.mu.Unlock()
	if why, known := reg.unmounted(&c.cfg, s.name, s.Path); known {
		return why + ": mount the new disk first, or the drive fills the file system that contains the directory"
	}
	return ""
}

// onlyEmptyGroups reports whether all placement groups that depend on a drive are proven to be empty.
func (c *Controller) onlyEmptyGroups(ctx context.Context, t *cluster.Topology, id storage.DriveID) bool {
	ctx, cancel := context.WithTimeout(ctx, replaceWait/2)
	defer cancel()
	var pgs []storage.PGID
	for _, pg := range t.PGs {
		one := *t
		one.PGs, one.Groups = map[storage.PGID]cluster.PG{pg.ID: pg}, nil
		if last, _ := plan.LastCopies(&one, id); last+plan.AloneOn(&one, id) > 0 {
			pgs = append(pgs, pg.ID)
		}
	}
	return c.cfg.Unreferred != nil && c.cfg.Unreferred(ctx, pgs)
}
