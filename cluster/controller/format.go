package controller

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage/errs"
	"cairn/storage/pulse"
)

// triedStep is how often the trial time of a version is saved. A restart loses at most this much of it.
func (c *Config) triedStep() time.Duration { return max(c.FinalizeAfter/144, time.Second) }

// ability is which formats a node can read and write, from the first one on, as it says itself.
type ability struct {
	newest  cluster.Format
	sealed  cluster.Format // that its files name: no release that does not know it starts on them
	tried   time.Duration  // for how long it has run releases that know newest
	release string
}

// raising is the state of the upgrade to the next format, on the node that leads the system group. Guarded by
// sessions.mu.
type raising struct {
	seal  cluster.Format // what all nodes' files have to name before it becomes final
	asked time.Time      // when an operator last asked to finalize the upgrade now; see ask
	waits string         // why the newest format is not final yet, for people; empty: nothing is in the way
}

// askedFor is how long the request of an operator counts. Finalize repeats it until it is done or rejected.
const askedFor = 5 * time.Second

// now reports whether an operator waits for the upgrade to be finalized.
func (r *raising) now() bool { return time.Since(r.asked) < askedFor }

// ask accepts an operator's request to finalize the upgrade now, and returns the obstacle, or "" if that is not known
// yet. A rejection ends the request. Otherwise, the upgrade would be finalized unexpectedly, long after the request,
// when the obstacle is gone.
func (r *raising) ask() (waits string) {
	if !r.now() {
		r.waits = "" // to be found out again, without the time to roll back
	}
	r.asked = time.Now()
	if r.waits != "" {
		r.asked = time.Time{}
	}
	return r.waits
}

// Format is how far the store and this node are with formats, for people.
type Format struct {
	Newest cluster.Format // that this node can read and write
	Waits  string         // why it is not the store's yet; empty if it is, or becomes it now
}

// Format returns the state of an upgrade. The store's own format is in the topology.
func (c *Controller) Format() Format {
	f := Format{Newest: cluster.FormatNewest}
	t := c.Topology()
	if t.Version == 0 || t.Format >= f.Newest {
		return f
	}
	if c.cfg.Cluster != nil && c.systemLeader() != c.cfg.Node {
		c.mu.Lock()
		defer c.mu.Unlock()
		f.Waits = c.mu.lease.formatWaits
		return f
	}
	_, f.Waits = c.nextFormat(t, false)
	return f
}

// Finalize finalizes the newest format that all nodes support, without waiting for the end of the rollback period. It
// returns when that is done. Conflict names the obstacle.
func (c *Controller) Finalize(ctx context.Context) (cluster.Format, error) {
	for {
		t := c.Topology()
		if t.Version != 0 && t.Format >= cluster.FormatNewest {
			return t.Format, nil
		}
		waits, err := c.askFinal(ctx)
		if err == nil && waits != "" {
			return t.Format, errs.New(errs.Conflict, "finalize", "", waits)
		}
		select {
		case <-ctx.Done():
			return t.Format, errs.Wrap(errs.Unavailable, "finalize", "", firstOf(err, ctx.Err()))
		case <-time.After(c.cfg.Tick / 4):
		}
	}
}

func firstOf(a, b error) error {
	if a != nil {
		return a
	}
	return b
}

// askFinal passes an operator's request to finalize to the leader of the system group, and returns the obstacle.
func (c *Controller) askFinal(ctx context.Context) (waits string, err error) {
	if c.cfg.Cluster == nil {
		ask := func() string {
			c.table.mu.Lock()
			defer c.table.mu.Unlock()
			return c.table.format.ask()
		}
		ask()
		c.raiseFormat(ctx)
		return ask(), nil
	}
	c.cl.call <- struct{}{} // as for every session: none is asked for after a goodbye
	defer func() { <-c.cl.call }()
	to := c.systemLeader()
	if to == "" || c.cl.gone {
		return "", errs.New(errs.Unavailable, "finalize", "", "the system group has no leader now")
	}
	resp, err := c.askSession(ctx, to, &nodepb.SessionRequest{Hello: c.hello(), Topology: c.Topology().Version, Config: c.configTold(), Finalize: true})
	switch {
	case err != nil:
		return "", err
	case !resp.Granted:
		return "", errs.New(errs.Unavailable, "finalize", string(to), "another node leads the system group now")
	case resp.Newest == 0:
		return fmt.Sprintf("node %s leads the system group and runs a version that supports only format 1: upgrade that node", to), nil
	}
	return resp.FormatWaits, nil
}

// formatLoop raises the store's format while the system group is led here.
func (c *Controller) formatLoop(ctx context.Context) {
	ticker := pulse.NewTicker(c.cfg.Tick)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if c.cfg.Cluster != nil {
			if _, leads := c.leadsSystem(); !leads {
				continue
			}
		}
		c.raiseFormat(ctx)
	}
}

// raiseFormat does the next step towards the newest format that all nodes support. There are three steps, and each
// waits for all nodes. First, all nodes run a version that supports the format, for the whole rollback period. Then the
// files of all nodes name the format, so that no older version starts. Finally, the system group records the format,
// and all nodes begin to write it. So no node can misread data in the new format.
func (c *Controller) raiseFormat(ctx context.Context) {
	t := c.Topology()
	if t.Version == 0 || t.Format >= cluster.FormatNewest {
		return
	}
	c.table.mu.Lock()
	now := c.table.format.now()
	c.table.mu.Unlock()
	to, waits := c.nextFormat(t, now)
	c.table.mu.Lock()
	if now != c.table.format.now() { // this result is too old for an operator who asked meanwhile
		c.table.mu.Unlock()
		return
	}
	c.table.format.waits = waits
	if waits == "" {
		c.table.format.seal = to
	}
	c.table.mu.Unlock()
	if waits != "" {
		return
	}
	c.seal(to)
	if slow := c.unsealed(t, to); len(slow) > 0 {
		return // they were notified, or will be with their next session
	}
	_, err := c.sys(ctx, &metapb.SysCommand{Version: uint32(to), Op: &metapb.SysCommand_RaiseFormat{RaiseFormat: &metapb.RaiseFormatOp{Format: uint32(to), IfVersion: t.Version}}})
	if err != nil {
		if ctx.Err() == nil && !errs.Is(err, errs.Conflict) { // a node may have joined meanwhile
			c.note("format", slog.LevelWarn, fmt.Sprintf("cannot finalize format %d: %v", to, err))
		}
		return
	}
	c.log.Info("store format raised: older versions can no longer start", "format", to)
	c.refresh(ctx)
}

// abilities are those of all members; nil for one that is not there.
func (c *Controller) abilities(t *cluster.Topology) map[cluster.NodeID]*ability {
	out := map[cluster.NodeID]*ability{}
	if c.cfg.Cluster == nil {
		a := c.ability()
		out[c.cfg.Node] = &a
		return out
	}
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	for _, n := range t.SortedNodes() {
		if c.awayForGood(&n) {
			continue
		}
		out[n.ID] = nil
		if s := c.table.nodes[n.ID]; s != nil && n.State == cluster.NodeActive && time.Since(s.seen) < c.cfg.Cluster.SessionTimeout {
			a := s.ability
			out[n.ID] = &a
		}
	}
	return out
}

// awayForGood reports whether a node that is being removed has been down for so long that it is probably lost. No
// format waits for it: its removal may need the newer one. Should it return with an older release, it gets no session
// (see session).
func (c *Controller) awayForGood(n *cluster.Node) bool {
	return n.Leaving && n.State == cluster.NodeDown && c.cfg.Groups.Time().ReachedMS(n.DownSinceMS+c.cfg.VoterGrace.Milliseconds())
}

// nextFormat is the newest format that all nodes know, and why it cannot be made final now, for people. now: an
// operator does not want to wait until the time to roll back is over.
func (c *Controller) nextFormat(t *cluster.Topology, now bool) (to cluster.Format, waits string) {
	to = cluster.FormatNewest
	tried, sealed := time.Duration(1<<62), cluster.Format1
	var away, old []string
	for id, a := range c.abilities(t) {
		if a == nil {
			away = append(away, string(id))
			continue
		}
		if a.newest <= t.Format {
			old = append(old, strings.TrimSpace(fmt.Sprintf("%s %s", id, a.release)))
		}
		to, tried, sealed = min(to, a.newest), min(tried, a.tried), max(sealed, a.sealed)
	}
	slices.Sort(away)
	slices.Sort(old)
	switch left := (c.cfg.FinalizeAfter - tried).Round(time.Minute); {
	case len(old) > 0:
		return to, fmt.Sprintf("these nodes support only format %d: %s. Upgrade them", t.Format, strings.Join(old, ", "))
	case len(away) > 0:
		return to, fmt.Sprintf("these nodes are down, and their versions are unknown: %s. Start them, or remove them", strings.Join(away, ", "))
	case !now && tried < c.cfg.FinalizeAfter && sealed < to: // a node whose files name it already cannot go back
		return to, fmt.Sprintf("every node can roll back to the previous version for another %s; 'cairn cluster finalize' ends that now", max(left, time.Minute))
	}
	return to, ""
}

// unsealed are the nodes whose files do not name the format yet.
func (c *Controller) unsealed(t *cluster.Topology, to cluster.Format) (out []cluster.NodeID) {
	for id, a := range c.abilities(t) {
		if a == nil || a.sealed < to {
			out = append(out, id)
		}
	}
	return out
}

// ability is this node's own.
func (c *Controller) ability() ability {
	a := ability{newest: cluster.FormatNewest}
	c.mu.Lock()
	defer c.mu.Unlock()
	a.sealed, a.tried = c.mu.sealed, c.triedLocked()
	return a
}

// triedLocked is for how long this node has run releases that know the newest format of this one, as far as was written
// down before this start. No clock is asked, which may be wrong. The caller holds c.mu.
func (c *Controller) triedLocked() time.Duration {
	return c.triedBefore + time.Since(c.began)
}

// tellAbility has a hello say which formats this node knows.
func (c *Controller) tellAbility(h *nodepb.Hello) *nodepb.Hello {
	a := c.ability()
	h.Format, h.Sealed, h.TriedMs = uint32(a.newest), uint32(a.sealed), a.tried.Milliseconds()
	return h
}

// abilityOf returns the formats that a hello announces. The first release announces none.
func abilityOf(h *nodepb.Hello) ability {
	return ability{
		newest: max(cluster.Format1, cluster.Format(h.Format)), sealed: max(cluster.Format1, cluster.Format(h.Sealed)),
		tried: time.Duration(h.TriedMs) * time.Millisecond, release: h.Version,
	}
}

// grantFormat completes the response to a granted session. The caller holds table.mu.
func (s *sessions) grantFormat(req *nodepb.SessionRequest, resp *nodepb.SessionResponse) *nodepb.SessionResponse {
	s.nodes[cluster.NodeID(req.Hello.Node)].ability = abilityOf(req.Hello)
	resp.Newest, resp.Seal, resp.FormatWaits = uint32(cluster.FormatNewest), uint32(s.format.seal), s.format.waits
	if req.Finalize {
		resp.FormatWaits = s.format.ask()
	}
	return resp
}

// seal has this node's files name a format. It waits for no disk: once they do, ability says so.
func (c *Controller) seal(f cluster.Format) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.sealed >= f || f > cluster.FormatNewest {
		return
	}
	c.mu.reg.Format, c.mu.regDirty = max(c.mu.reg.Format, int(f)), true
	poke(c.regPoke)
}

// fares returns the state of a replica for the planner. A replica that met a command of a newer version has lost
// nothing, and continues after the upgrade.
func (c *Controller) fares(r *multiraft.ReplicaStatus) multiraft.ReplicaState {
	if r.State == multiraft.ReplicaFailed && errs.Is(r.Err, errs.NotImplemented) {
		c.noteErr("replica "+string(r.ID), fmt.Sprintf("a metadata replica stopped, but is intact: %v", r.Err))
		return multiraft.ReplicaWaiting
	}
	return r.State
}
