package controller

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"

	"cairn/cluster/controller/generation"
	"cairn/cluster/upgrade"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/topology"
)

// generationTimeout bounds a call of Member.Generation, which may write to drives or read from all ranges.
const generationTimeout = 30 * time.Second

var errReadGeneration = errs.New(errs.Conflict, "", "", "the node only serves reads. Restart it without --read-generation")

// GenerationCall is the JSON of a call of Member.Generation. Without any member, it only asks for the report.
type GenerationCall struct {
	Drives  bool                   `json:"drives,omitempty"` // fill in GenerationReport.Drives
	Promise *GenerationPromise     `json:"promise,omitempty"`
	Enter   *generation.Generation `json:"enter,omitempty"`
	Admit   *admission             `json:"admit,omitempty"`
	Rejoin  *string                `json:"rejoin,omitempty"` // an operator's word for the drive in a directory, or with "" for all
}

// GenerationPromise has the arguments of generation.Record.Promise.
type GenerationPromise struct {
	From generation.ID `json:"from"`
	Next generation.ID `json:"next"`
}

// GenerationReport is the JSON of the response.
type GenerationReport struct {
	Record   generation.Record `json:"record"`
	State    generation.State  `json:"state"`
	Era      topology.Era      `json:"era,omitempty"`
	Mirrored bool              `json:"mirrored,omitempty"` // see generation.Ancestor
	Drives   []DriveGeneration `json:"drives,omitempty"`
	Unserved []generation.Keys `json:"unserved,omitempty"` // after Admit
}

// DriveGeneration is the metadata on a drive.
type DriveGeneration struct {
	Name       string               `json:"name"` // for commands
	Generation generation.ID        `json:"generation"`
	Replicas   []generation.Replica `json:"replicas,omitempty"`
	Closed     bool                 `json:"closed,omitempty"` // its node is in another generation
	Waits      bool                 `json:"waits,omitempty"`  // for an operator, because it has changes that the store lacks
}

// CallGeneration makes a call at a node, which may be this one. It works across generations, and needs no quorum. Errors:
// Conflict, NotFound, Unavailable.
func (h *histories) CallGeneration(ctx context.Context, node topology.NodeID, call GenerationCall) (GenerationReport, error) {
	ctx, cancel := context.WithTimeout(ctx, generationTimeout)
	defer cancel()
	if h.cfg.Cluster == nil || node == h.cfg.Node || node == "" {
		return h.serveGeneration(ctx, h.cfg.Node, call)
	}
	conn, err := h.cfg.Cluster.Conn(node)
	if err != nil {
		return GenerationReport{}, err
	}
	return CallGenerationAt(ctx, conn, call)
}

// CallGenerationAt is CallGeneration for a process that does not run as a node.
func CallGenerationAt(ctx context.Context, conn grpc.ClientConnInterface, call GenerationCall) (report GenerationReport, err error) {
	data, err := json.Marshal(call)
	if err != nil {
		return report, err
	}
	resp, err := nodepb.NewMemberClient(conn).Generation(ctx, &nodepb.GenerationMessage{Json: data})
	if err != nil {
		return report, err
	}
	return report, errs.Wrap(errs.Corrupt, "generation", "", json.Unmarshal(resp.Json, &report))
}

func (s memberServer) Generation(ctx context.Context, req *nodepb.GenerationMessage) (*nodepb.GenerationMessage, error) {
	caller, err := s.cfg.Cluster.Caller(ctx)
	if err != nil {
		return nil, err
	}
	var call GenerationCall
	if err := json.Unmarshal(req.Json, &call); err != nil {
		return nil, errs.Wrap(errs.InvalidRequest, "generation", "", err)
	}
	report, err := s.sessions.histories.serveGeneration(ctx, caller, call)
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(report)
	return &nodepb.GenerationMessage{Json: data}, err
}

func (h *histories) serveGeneration(ctx context.Context, caller topology.NodeID, call GenerationCall) (report GenerationReport, err error) {
	g := h.drives.generations
	switch {
	case !h.drives.opened.Load():
		err = errs.New(errs.Unavailable, "recover", "", "the node is starting")
	case call.Promise != nil && h.cfg.ReadGeneration:
		err = errReadGeneration
	case call.Promise != nil:
		err = h.drives.promise(ctx, call.Promise.From, call.Promise.Next)
	case call.Enter != nil:
		if err = h.drives.enter(ctx, *call.Enter, true); err == nil {
			h.StopAwaiting()
		}
	case call.Admit != nil:
		call.Admit.node = caller
		report, err = h.drives.prover.admit(ctx, *call.Admit)
	case call.Rejoin != nil:
		err = h.rejoinOnRequest(ctx, *call.Rejoin)
	}
	if err != nil {
		return report, err
	}
	report.Record, report.State, report.Era = g.Generation(), g.GenerationState(), upgrade.RecordedEra(h.view.LoggedTopology())
	report.Mirrored = h.cfg.Cluster != nil && h.lease.isReady() && h.cfg.Groups.HasMirror()
	if !call.Drives {
		return report, nil
	}
	open, err := h.drives.holdings()
	for s, replicas := range open {
		report.Drives = append(report.Drives, DriveGeneration{h.drives.driveName(s), report.Record.ID, replicas, false, h.needsChoice.Load()})
	}
	for s, held := range h.drives.closedHoldings() {
		waits := !generation.Judge(held.Holding, report.Record.Generation).Covered
		report.Drives = append(report.Drives, DriveGeneration{h.drives.driveName(s), held.Generation, held.Replicas, true, waits})
	}
	return report, err
}

// rejoinOnRequest lets this node, or its drive in a directory, give up its writes.
func (h *histories) rejoinOnRequest(ctx context.Context, dir string) error {
	if dir == "" && h.drives.generations.GenerationState() != generation.Current {
		return h.rejoin(ctx, true)
	}
	found := false
	for s, held := range h.drives.closedHoldings() {
		if dir == "" || filepath.Clean(dir) == s.Path || dir == s.name {
			if err := h.drives.permitRejoin(ctx, s, held); err != nil {
				return err
			}
			found = true
		}
	}
	if !found {
		return errs.New(errs.NotFound, "rejoin", "", "nothing of that name waits to rejoin. "+
			"'cairn recover' shows the command for each node or drive that does")
	}
	return nil
}

// rejoin brings a node that does not act into the latest generation, if it has promised that or loses nothing. With
// confirmed, it may lose writes. Errors: Conflict (it must not), Unavailable (it cannot yet).
func (h *histories) rejoin(ctx context.Context, confirmed bool) error {
	g := h.drives.generations
	own := g.record.Load()
	if h.cfg.ReadGeneration {
		return errReadGeneration
	}
	peers := h.peersIn(own.Heard)
	if len(peers) == 0 || own.Heard == own.ID || g.again.Load() || h.stopReason() != "" {
		return errs.New(errs.Conflict, "rejoin", "", "no node of a later generation responds. Start those nodes, or run 'cairn recover'")
	}
	latest, err := h.CallGeneration(ctx, peers[0], GenerationCall{})
	if err != nil || latest.Record.ID != own.Heard {
		return errs.Newf(errs.Unavailable, "rejoin", "", "node %s does not report its generation. Repeat the command", peers[0])
	}
	if own.State() == generation.Promised {
		return h.drives.enter(ctx, latest.Record.Generation, false)
	}
	open, err := h.drives.holdings()
	if err != nil {
		return err
	}
	held := h.holding(own, open, latest.Record.Generation)
	verdict := generation.Judge(held, latest.Record.Generation)
	if h.updateHold(func() { h.needsChoice.Store(!verdict.Covered) }); !verdict.Covered && !confirmed {
		return nil
	}
	// A node without any metadata is needed at once: it may be new, or have the drives for a restored store.
	if version := h.view.Topology().Version; len(held.Replicas) > 0 || version != 0 {
		var idents []drive.Identity
		h.mu.Lock()
		for s := range open {
			idents = append(idents, s.ident)
		}
		h.mu.Unlock()
		terms, err := h.CallGeneration(ctx, peers[0], GenerationCall{Admit: &admission{Version: version, Lossy: lossyDrives(verdict, idents...)}})
		switch {
		case err != nil:
			return err
		case terms.Record.ID != latest.Record.ID:
			return errs.New(errs.Unavailable, "rejoin", "", "another recovery has begun. Repeat the command")
		case verdict.Strands(held, terms.Unserved):
			return errStrands
		}
	}
	if err := h.drives.rejoinNode(ctx, own, open, latest.Record.Generation, verdict); err != nil {
		return err
	}
	h.needsChoice.Store(false)
	h.log.Warn("node rejoins after a recovery or restore", "generation", latest.Record.ID, "nothing_lost", verdict.Covered)
	return nil
}

// holding returns what this node has. Releases without generations have left recovered stores in the first one, so a
// node from another era is not part of that ancestor.
func (h *histories) holding(own *generation.Record, open map[*slot][]generation.Replica, latest generation.Generation) generation.Holding {
	held := generation.Holding{Node: h.cfg.Node, Generation: own.ID, TwoMachines: h.cfg.Groups.HasMirror()}
	held.Replicas = slices.Concat(slices.Collect(maps.Values(open))...)
	t := h.view.LoggedTopology()
	for _, g := range t.Groups { // only a leader has the mark
		for _, r := range g.Replicas {
			if t.Drives[r.Drive].Node == h.cfg.Node && !slices.ContainsFunc(held.Replicas, func(o generation.Replica) bool { return o.ID == r.ID }) {
				held.TwoMachines = false
			}
		}
	}
	if first := (generation.ID{}); own.ID == first && len(latest.Ancestors) > 0 && latest.Ancestors[0].ID == first &&
		latest.Ancestors[0].Era != h.ownEra() {
		held.Generation = generation.Unknown()
	}
	return held
}

// supersededText says why a node does not act, and what to do.
func (h *histories) supersededText() string {
	switch g := h.drives.generations; {
	case g.GenerationState() == generation.Promised:
		return "a recovery has stopped this node. If that was interrupted, repeat 'cairn recover'"
	case g.again.Load():
		return "this node waits for a recovery. Run 'cairn recover' on it, or delete " + againName + " in its data directory and restart it"
	case h.cfg.Cluster == nil:
		return "a drive has the metadata of a later recovery or restore. Restart the server to continue with it"
	case h.needsChoice.Load():
		return fmt.Sprintf("this node has changes that a recovery or restore lacks. To give them up, run 'cairn rejoin %s'. "+
			"'cairn recover' shows both sides", h.cfg.Node)
	}
	return "the store was recovered or restored without this node, which rejoins once the others serve. Otherwise, run 'cairn recover'"
}
