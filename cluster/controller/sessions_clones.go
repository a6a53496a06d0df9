package controller

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// A process that must not act as its node would get the name as soon as the rightful one restarts. So it records its
// rejection in the data directory, closes its drives, stops, and does not start again.

const (
	rejectedName      = "rejected.txt"
	rejectedBytesMax  = 4096
	cloneReportPeriod = time.Hour // how long Clones mentions a clone
)

// impostorRejection returns why a process that announces itself must stay out, or "". Its machine may have a successor.
// It is a clone if the process that is recorded for its node still responds. Every node checks this, because a clone of
// the system group's leader cannot reach that leader.
func (ss *sessions) impostorRejection(ctx context.Context, req *nodepb.AnnounceRequest) string {
	h, id := req.Hello, topology.NodeID(req.Hello.Node)
	switch n := ss.view.Topology().Nodes[id]; {
	case !ss.lease.connected():
		return ""
	case req.JoinedMs != 0 && req.JoinedMs < n.JoinedMS:
		ss.log.Warn("replaced machine rejected", "node", id, "addresses", h.Addresses)
		return formerMachineReason + h.Node
	case n.State != topology.NodeActive:
		return ""
	}
	var row *metapb.SysNode
	err := ss.cfg.Groups.ReadLocal(topology.SystemGroup, func(r pebble.Reader) (err error) {
		row, err = sysstate.Node(r, id)
		return err
	})
	if err != nil || bytes.Equal(row.Incarnation, h.Incarnation) {
		return ""
	}
	// The question is an announcement, too. Two nodes that doubt each other would ask back and forth without end.
	if _, asking := ss.cloneChecks.LoadOrStore(id, true); asking {
		return ""
	}
	defer ss.cloneChecks.Delete(id)
	if running := ss.incarnationAt(ctx, id); running == nil || !bytes.Equal(running, row.Incarnation) {
		return ""
	}
	ss.log.Error("clone of a running node rejected", "node", id, "addresses", h.Addresses)
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.clones[id] = sighting{h.Addresses, time.Now()}
	return fmt.Sprintf("This machine counts as a clone, because the cluster was using another one as node %s", id)
}

// incarnationAt returns the incarnation of the process that responds at a node's addresses, or nil if none does.
func (ss *sessions) incarnationAt(ctx context.Context, id topology.NodeID) []byte {
	ctx, cancel := context.WithTimeout(ctx, callTimeout/2)
	defer cancel()
	conn, err := ss.cfg.Cluster.Conn(id)
	if err != nil {
		return nil
	}
	req := &nodepb.AnnounceRequest{Hello: ss.hello(), Replicas: ss.localReplicas(), Generation: ss.histories.summary()}
	req.Era = uint64(ss.histories.ownEra())
	resp, _ := nodepb.NewMemberClient(conn).Announce(ctx, req)
	return resp.GetHello().GetIncarnation()
}

// formerMachineRejection returns why a machine that joined before the present one of its name must stay out, or "".
func formerMachineRejection(t *topology.Topology, req *nodepb.SessionRequest, row *metapb.SysNode) string {
	former := req.JoinedMs < row.JoinedMs // the row may be from a backup
	if req.JoinedMs == 0 {
		former = hasOnlyRemovedDrives(t, req)
	}
	if !former {
		return ""
	}
	return formerMachineReason + row.Id
}

// hasOnlyRemovedDrives reports whether all drives of a machine were removed, and its node has others now. That
// identifies a machine that an earlier release has removed.
func hasOnlyRemovedDrives(t *topology.Topology, req *nodepb.SessionRequest) bool {
	for _, id := range req.DriveIds {
		if len(id) != len(storage.DriveID{}) || t.Drives[storage.DriveID(id)].State != topology.DriveRemoved {
			return false
		}
	}
	return len(req.DriveIds) > 0 &&
		slices.ContainsFunc(t.SortedDrives(), func(d topology.Drive) bool { return string(d.Node) == req.Hello.Node })
}

// Rejected delivers the reason if the cluster rejects this machine. The process must then stop: its certificate still
// lets it act in the name of the rightful one.
func (ss *sessions) Rejected() <-chan error { return ss.rejected }

// Clones returns the addresses of the clones that this node has recently rejected, by the name that they used.
func (ss *sessions) Clones() map[topology.NodeID][]string {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return recentAddresses(ss.clones, cloneReportPeriod)
}

// handleRejection ends this process's part in the cluster. The caller holds ss.call.
func (ss *sessions) handleRejection(why string) {
	if ss.ended {
		return
	}
	ss.ended = true
	text := rejectedText(&ss.cfg, why)
	ss.drives.abandonAll(text)
	if err := vfsx.ReplaceFile(ss.cfg.FS, filepath.Join(ss.cfg.DataDir, rejectedName), []byte(why+"\n")); err != nil {
		ss.log.Error("failed to record the rejection: do not start this machine again", "err", err)
	}
	ss.rejected <- errs.New(errs.InvalidArgument, "start", "", text) // once, because of ss.ended
}

// checkNotRejected returns an error if the cluster has rejected this data directory.
func checkNotRejected(cfg *Config) error {
	path := filepath.Join(cfg.DataDir, rejectedName)
	why, _, err := vfsx.ReadSeen(cfg.FS, path, rejectedBytesMax)
	if err != nil || why == nil {
		return errs.Wrap(errs.DriveFailed, "start", path, err)
	}
	return errs.New(errs.InvalidArgument, "start", "", rejectedText(cfg, strings.TrimSpace(string(why))))
}
