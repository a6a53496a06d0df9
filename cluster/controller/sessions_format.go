package controller

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"cairn/cluster/upgrade"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// trialSaveInterval is how often the trial time of a version is saved. A restart loses at most this much of it.
func (c *Config) trialSaveInterval() time.Duration { return max(c.FinalizeAfter/144, time.Second) }

// formatSupport is which formats a node can read and write, as it says itself.
type formatSupport struct {
	newest    topology.Format
	sealed    topology.Format // that its files name: no release that does not know it starts on them
	trialTime time.Duration   // for how long it has run releases that know newest
	release   string
}

// formatUpgrade is the state of the upgrade to the next format, on the node that leads the system group. Guarded by
// sessionTable.mu.
type formatUpgrade struct {
	seal        topology.Format // what all nodes' files have to name before it becomes final
	requestedAt time.Time       // when an operator last asked to finalize the upgrade now; see requestFinalize
	blocker     string          // why the newest format is not final yet, for people; empty: nothing is in the way
}

// finalizeRequestTTL is how long the request of an operator counts. Finalize repeats it until it is done or rejected.
const finalizeRequestTTL = 5 * time.Second

// isRequested reports whether an operator waits for the upgrade to be finalized.
func (r *formatUpgrade) isRequested() bool { return time.Since(r.requestedAt) < finalizeRequestTTL }

// requestFinalize accepts an operator's request to finalize the upgrade now, and returns the obstacle, or "" if that is
// not known yet. A rejection ends the request. Otherwise, the upgrade would be finalized unexpectedly, long after the
// request, when the obstacle is gone.
func (r *formatUpgrade) requestFinalize() (waits string) {
	if !r.isRequested() {
		r.blocker = "" // to be found out again, without the time to roll back
	}
	r.requestedAt = time.Now()
	if r.blocker != "" {
		r.requestedAt = time.Time{}
	}
	return r.blocker
}

// FormatStatus is how far the store and this node are with formats, for people.
type FormatStatus struct {
	Newest topology.Format // that this node can read and write
	Waits  string          // why it is not the store's yet; empty if it is, or becomes it now
}

// Format returns the state of an upgrade. The store's own format is in the topology.
func (ss *sessions) Format() FormatStatus {
	f := FormatStatus{Newest: topology.FormatNewest}
	t := ss.view.Topology()
	if t.Version == 0 || t.Format >= f.Newest {
		return f
	}
	if upgrade.Pending(t) {
		f.Waits = upgrade.WaitText(t)
		return f
	}
	if ss.cfg.Cluster != nil && ss.view.systemLeader() != ss.cfg.Node {
		ss.mu.Lock()
		defer ss.mu.Unlock()
		f.Waits = ss.lease.formatWaits
		return f
	}
	f.Waits = ss.formatWaits(t, false)
	return f
}

// Finalize finalizes the newest format, without waiting for the end of the rollback period. It returns when that is
// done. Conflict names the obstacle.
func (ss *sessions) Finalize(ctx context.Context) (topology.Format, error) {
	for {
		t := ss.view.Topology()
		if t.Version != 0 && t.Format >= topology.FormatNewest {
			return t.Format, nil
		}
		waits, err := ss.requestFinalize(ctx)
		if err == nil && waits != "" {
			return t.Format, errs.New(errs.Conflict, "finalize", "", waits)
		}
		if !retry.Sleep(ctx, ss.cfg.Tick/4) {
			return t.Format, errs.Wrap(errs.Unavailable, "finalize", "", firstError(err, ctx.Err()))
		}
	}
}

func firstError(a, b error) error {
	if a != nil {
		return a
	}
	return b
}

// requestFinalize passes an operator's request to finalize to the leader of the system group, and returns the obstacle.
func (ss *sessions) requestFinalize(ctx context.Context) (waits string, err error) {
	if ss.cfg.Cluster == nil {
		ask := func() string {
			ss.table.mu.Lock()
			defer ss.table.mu.Unlock()
			return ss.table.format.requestFinalize()
		}
		ask()
		ss.raiseFormat(ctx)
		return ask(), nil
	}
	ss.call <- struct{}{} // as for every session: none is asked for after a goodbye
	defer func() { <-ss.call }()
	to := ss.view.systemLeader()
	if to == "" || ss.ended {
		return "", errs.New(errs.Unavailable, "finalize", "", "the system group has no leader now")
	}
	ask := func(finalize bool) (*nodepb.SessionResponse, error) {
		return ss.requestSession(ctx, to, &nodepb.SessionRequest{
			Hello: ss.hello(), Topology: ss.view.Topology().Version, Config: ss.lease.configToReport(), Finalize: finalize,
		})
	}
	// A leader with an older release would finalize its own format, and so end a rollback although the request fails.
	resp, err := ask(false)
	if err == nil && resp.Granted && topology.Format(resp.Newest) >= topology.FormatNewest {
		resp, err = ask(true)
	}
	switch {
	case err != nil:
		return "", err
	case !resp.Granted:
		return "", errs.New(errs.Unavailable, "finalize", string(to), "another node leads the system group now")
	}
	return formatBlocker(resp), nil
}

// formatBlocker returns why the newest format is not final, from a response of the system group's leader. A leader with
// an older release knows nothing of that format, so it reports no obstacle.
func formatBlocker(resp *nodepb.SessionResponse) string {
	if newest := topology.Format(resp.Newest); newest < topology.FormatNewest {
		return fmt.Sprintf("the node that leads the system group supports only format %d. Upgrade all nodes; 'cairn status --all' shows their versions", newest)
	}
	return resp.FormatWaits
}

// formatLoop converts the store and raises its format while the system group is led here.
func (ss *sessions) formatLoop(ctx context.Context) {
	ticker := pulse.NewTicker(ss.cfg.Tick)
	defer ticker.Stop()
	for ; ; worker.Report(ctx, nil) {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		ss.logOnce("conversion", slog.LevelWarn, ss.view.AwaitsConversion())
		if ss.cfg.Cluster != nil {
			if _, leads := ss.view.leadsSystem(); !leads {
				continue
			}
		}
		if upgrade.Pending(ss.view.Topology()) {
			worker.Fail(ctx, ss.convertAsLeader(ctx))
		} else if !ss.cfg.KeepFormat {
			ss.raiseFormat(ctx)
		}
	}
}

// convertAsLeader converts the store. It reads the topology first, because an outdated one would pause moves again.
func (ss *sessions) convertAsLeader(ctx context.Context) error {
	t, err := ss.view.readTopology(ctx)
	if err != nil {
		return err
	}
	if err := ss.view.convert(ctx, t); err != nil {
		return err
	}
	ss.drives.refresh(ctx)
	return nil
}

// raiseFormat does the next step towards the newest format, and skips those in between. There are three steps, and each
// waits for all nodes. First, all nodes run a version that supports the format, for the whole rollback period. Then the
// files of all nodes name the format, so that no older version starts. Finally, the system group records the format,
// and all nodes begin to write it. So no node can misread data in the new format.
func (ss *sessions) raiseFormat(ctx context.Context) {
	t := ss.view.Topology()
	if t.Version == 0 || upgrade.Pending(t) || t.Format >= topology.FormatNewest {
		return
	}
	ss.table.mu.Lock()
	now := ss.table.format.isRequested()
	ss.table.mu.Unlock()
	const to = topology.FormatNewest
	waits := ss.formatWaits(t, now)
	ss.table.mu.Lock()
	if now != ss.table.format.isRequested() { // this result is too old for an operator who asked meanwhile
		ss.table.mu.Unlock()
		return
	}
	ss.table.format.blocker = waits
	if waits == "" {
		ss.table.format.seal = to
	}
	ss.table.mu.Unlock()
	if waits != "" {
		return
	}
	ss.drives.sealFormat(to)
	if slow := ss.unsealedNodes(t, to); len(slow) > 0 {
		return // they were notified, or will be with their next session
	}
	_, err := ss.view.propose(ctx, &metapb.SysCommand{Version: uint32(to), Op: &metapb.SysCommand_RaiseFormat{RaiseFormat: &metapb.RaiseFormatOp{Format: uint32(to), IfVersion: t.Version}}})
	if err != nil {
		if ctx.Err() == nil && !errs.Is(err, errs.Conflict) { // a node may have joined meanwhile
			ss.logOnce("format", slog.LevelWarn, fmt.Sprintf("cannot finalize format %d: %v", to, err))
		}
		return
	}
	ss.log.Info("store format raised: older versions can no longer start", "format", to)
	ss.drives.refresh(ctx)
}

// formatSupportByNode has an entry for every member, which is nil if the node is down.
func (ss *sessions) formatSupportByNode(t *topology.Topology) map[topology.NodeID]*formatSupport {
	out := map[topology.NodeID]*formatSupport{}
	if ss.cfg.Cluster == nil {
		a := ss.drives.localFormatSupport()
		out[ss.cfg.Node] = &a
		return out
	}
	ss.table.mu.Lock()
	defer ss.table.mu.Unlock()
	for _, n := range t.SortedNodes() {
		if ss.isPresumedLost(&n) {
			continue
		}
		out[n.ID] = nil
		if s := ss.table.nodes[n.ID]; s != nil && n.State == topology.NodeActive && time.Since(s.renewedAt) < ss.cfg.Cluster.SessionTimeout {
			a := s.formats
			out[n.ID] = &a
		}
	}
	return out
}

// isPresumedLost reports whether a node that is being removed has been down for so long that it is probably lost. No
// format waits for it: its removal may need the newer one. Should it return with an older release, it gets no session
// (see grantSession).
func (ss *sessions) isPresumedLost(n *topology.Node) bool {
	return n.Leaving && n.State == topology.NodeDown && ss.cfg.Groups.Time().ReachedMS(n.DownSinceMS+ss.cfg.VoterGrace.Milliseconds())
}

// formatWaits returns why the newest format cannot be finalized now, for people, or "". now: an operator does not want
// to wait until the time to roll back is over.
func (ss *sessions) formatWaits(t *topology.Topology, now bool) string {
	tried := time.Duration(1 << 62)
	sealed := t.Format // a leader with an older release may have had the files name its format, without recording it
	var (
		away, old []string
		oldNewest topology.Format
	)
	for id, a := range ss.formatSupportByNode(t) {
		if a == nil {
			away = append(away, string(id))
			continue
		}
		if a.newest < topology.FormatNewest {
			old, oldNewest = append(old, strings.TrimSpace(fmt.Sprintf("%s %s", id, a.release))), max(oldNewest, a.newest)
		}
		tried, sealed = min(tried, a.trialTime), max(sealed, a.sealed)
	}
	slices.Sort(away)
	slices.Sort(old)
	switch left := (ss.cfg.FinalizeAfter - tried).Round(time.Minute); {
	case len(old) > 0:
		return fmt.Sprintf("these nodes support only formats up to %d: %s. Upgrade them", oldNewest, strings.Join(old, ", "))
	case len(away) > 0:
		return fmt.Sprintf("these nodes are down, and their versions are unknown: %s. Start them, or remove them", strings.Join(away, ", "))
	case !now && tried < ss.cfg.FinalizeAfter && sealed < topology.FormatNewest: // a node whose files name it already cannot go back
		return fmt.Sprintf("every node can roll back to cairn %s for another %s; 'cairn cluster finalize' ends that now",
			upgrade.ReleaseOf(sealed), max(left, time.Minute))
	}
	return ""
}

// unsealedNodes are the nodes whose files do not name the format yet.
func (ss *sessions) unsealedNodes(t *topology.Topology, to topology.Format) (out []topology.NodeID) {
	for id, a := range ss.formatSupportByNode(t) {
		if a == nil || a.sealed < to {
			out = append(out, id)
		}
	}
	return out
}

// addFormatSupport adds the formats that this node supports to h.
func (ss *sessions) addFormatSupport(h *nodepb.Hello) *nodepb.Hello {
	a := ss.drives.localFormatSupport()
	h.Format, h.Sealed, h.TriedMs = uint32(a.newest), uint32(a.sealed), a.trialTime.Milliseconds()
	return h
}

// formatSupportOf returns the formats that a hello announces.
func formatSupportOf(h *nodepb.Hello) formatSupport {
	return formatSupport{
		newest: topology.Format(h.Format), sealed: topology.Format(h.Sealed),
		trialTime: time.Duration(h.TriedMs) * time.Millisecond, release: h.Version,
	}
}

// grantFormat completes the response to a granted session. The caller holds table.mu.
func (s *sessionTable) grantFormat(req *nodepb.SessionRequest, resp *nodepb.SessionResponse) *nodepb.SessionResponse {
	s.nodes[topology.NodeID(req.Hello.Node)].formats = formatSupportOf(req.Hello)
	resp.Newest, resp.Seal, resp.FormatWaits = uint32(topology.FormatNewest), uint32(s.format.seal), s.format.blocker
	if req.Finalize {
		resp.FormatWaits = s.format.requestFinalize()
	}
	return resp
}
