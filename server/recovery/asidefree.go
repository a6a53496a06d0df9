package recovery

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"cairn/cluster/net/rpc"
	"cairn/cluster/plan"
	"cairn/proto/nodepb"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/aside"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// FreeDir deletes a directory that a node has set aside, after that node has scrubbed and compared all replicas of
// the metadata. node "" is this node. Errors: NotFound (no such node, or status does not list the path), Conflict (the
// store may still need it), Unavailable.
func (w *Aside) FreeDir(ctx context.Context, node topology.NodeID, path string) error {
	if node == "" || node == w.Self {
		return w.freeLocal(ctx, filepath.Clean(path))
	}
	if n, ok := w.Controller.Topology().Nodes[node]; !ok || n.State == topology.NodeRemoved || w.Peers == nil {
		return errs.Newf(errs.NotFound, "free", "", "there is no node %q", node)
	}
	conn, err := w.Peers.Conn(node, rpc.Meta)
	if err == nil {
		_, err = nodepb.NewStatusClient(conn).FreeAside(ctx, &nodepb.FreeAsideRequest{Path: path})
	}
	return err
}

func (w *Aside) freeLocal(ctx context.Context, path string) error {
	w.Controller.WakeDrives(ctx, storage.WakeOperator)
	_, entries, _ := w.entries()
	i := slices.IndexFunc(entries, func(e aside.Entry) bool { return e.Path == path })
	if i < 0 {
		return errs.Newf(errs.NotFound, "free", "", "cairn has not set %s aside: specify a directory as 'cairn status' lists it", path)
	}
	s := w.Status(ctx)
	why := healthObstacle(&s, entries[i].Reason)
	if why == "" {
		var err error
		if why, err = w.checkReplicas(ctx); err != nil {
			return errs.Newf(errs.Unavailable, "free", "", "cannot compare the replicas of the metadata, so nothing was deleted: try again (%v)", err)
		}
	}
	if why != "" {
		return errs.Newf(errs.Conflict, "free", "", "the store may still need %s: %s. Run the command again when 'cairn status' and 'cairn verify' report no problem", path, why)
	}
	// Below the encryption, which would block the drive's new files for as long as this takes.
	if err := aside.Free(w.FS, filepath.Dir(path), path); err != nil {
		return err
	}
	w.forget(path)
	w.Logger.Info("deleted files that were set aside", "directory", path)
	return nil
}

// checkReplicas scrubs and compares all replicas of the metadata, and returns why they do not suffice, or "".
func (w *Aside) checkReplicas(ctx context.Context) (why string, err error) {
	// A replica that stops during the check may be missing in a later topology.
	t := w.Controller.Topology()
	intact, err := w.IntactReplicas(ctx)
	if err != nil {
		return "", err
	}
	// The scrub comes first, because a comparison that reads a damaged block fails its drive.
	for _, g := range slices.Sorted(maps.Keys(t.Groups)) {
		if slices.ContainsFunc(t.Groups[g].Replicas, func(r topology.Replica) bool { return !intact[r.ID] }) {
			return fmt.Sprintf("a replica of metadata group %d is damaged or unreachable", g), nil
		}
	}
	replicas, err := w.Replicas(ctx)
	if err != nil {
		return "", err
	}
	if slices.ContainsFunc(replicas, func(r verify.Replica) bool { return !intact[r.ID] }) {
		return "a replica of the metadata was added during the check", nil
	}
	return replicaObstacle(t, w.Voters, replicas), nil
}

// healthObstacle returns the problem in a status that forbids freeing an entry, or "".
func healthObstacle(s *status.Status, reason aside.Reason) string {
	r := &s.Redundancy
	switch {
	case !s.Ready || s.Unsure != "" || slices.ContainsFunc(s.Groups, func(g status.Group) bool { return g.Leader == "" }):
		return "some metadata is unavailable"
	case slices.ContainsFunc(s.Drives, func(d status.Drive) bool { return d.State != "removed" && !d.Retired && d.Fails() }):
		return "a drive is down"
	case len(r.Faults) > 0:
		return "a check has found damaged metadata"
	case reason == aside.Replaced && (!r.Whole || r.AtRisk != nil && r.AtRisk.Objects > 0): // it has shards, too
		return "some data is not known to be healthy"
	}
	return ""
}

// replicaObstacle returns why these replicas do not prove that all metadata is fully replicated, or "".
func replicaObstacle(t *topology.Topology, voters int, replicas []verify.Replica) string {
	want := placement.Voters(plan.VoterCandidates(t), voters)
	for _, g := range slices.Sorted(maps.Keys(t.Groups)) {
		for _, rec := range t.Groups[g].Replicas {
			if !slices.ContainsFunc(replicas, func(r verify.Replica) bool { return r.ID == rec.ID }) {
				return fmt.Sprintf("a replica of metadata group %d stopped during the check", g)
			}
		}
		var hash []byte
		have := 0
		for _, r := range replicas {
			if r.Group != g {
				continue
			}
			if r.Err != nil || r.Hash == nil {
				return fmt.Sprintf("a replica of metadata group %d cannot be read, or is catching up", g)
			}
			if hash != nil && !bytes.Equal(hash, r.Hash) {
				return fmt.Sprintf("the replicas of metadata group %d differ", g)
			}
			if hash = r.Hash; r.Voter {
				have++
			}
		}
		if have < max(1, len(want)) {
			return fmt.Sprintf("metadata group %d has only %d of %d voters", g, have, max(1, len(want)))
		}
	}
	return ""
}
