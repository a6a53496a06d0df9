package core

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/cluster/net/rpc"
	"cairn/cluster/plan"
	"cairn/proto/metapb"
	"cairn/proto/nodepb"
	"cairn/server/config"
	"cairn/server/events/delivery"
	"cairn/server/events/target"
	"cairn/server/monitoring/audit"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/topology"
)

// Names in the data directory: of the journal's directory, and of the file that audit trails to a file append to.
const (
	auditDir  = "audit"
	auditFile = "audit.log"
)

// makeAudit creates c.Audit, which records requests.
func (c *Core) makeAudit(targets delivery.Opener) (err error) {
	cfg := audit.Config{
		Runner: c.Runner, AccessBytes: c.Memory.AccessLogs,
		Meta: c.Meta, Objects: c.Objects, FS: c.env.FS, Dir: filepath.Join(c.cfg.DataDir, auditDir),
		File: filepath.Join(c.cfg.DataDir, auditFile),
		// Half of the space that is kept free for removals, because removals are recorded, too.
		Reserve: func() int64 { return c.reserve(c.cfg.DataDir) / 2 },
		Account: config.AccountID(config.RootName), Region: c.cfg.Region, Now: c.env.Now, Logger: c.env.Logger, AccessEvery: c.cfg.AccessLogEvery,
		OpenTarget: func(ctx context.Context, name string) (target.Target, error) {
			var row *metapb.SysTarget
			err := c.Meta.System(ctx, func(r sysstate.Reader) (err error) {
				row, err = r.Target(name)
				return err
			})
			if err != nil {
				return nil, err
			}
			return targets.Open(row)
		},
	}
	if in := c.cfg.StandIn; in.Dir != "" { // records in memory would end with the server
		cfg.Unusable = fmt.Errorf("the data directory %s cannot be used (%s)", in.For, in.Why)
	}
	if c.node != nil {
		cfg.Others, cfg.Departing = c.searchOthers, c.departing
	}
	c.Audit, err = audit.New(cfg)
	return err
}

// departing reports whether this node is being removed, and has no data left.
func (c *Core) departing() bool {
	t := c.Controller.Topology()
	if !t.Nodes[c.nodeID()].Leaving {
		return false
	}
	left := plan.PlanRemovals(t, plan.RemovalFacts{}).RemainsOn(plan.NodeRemoval(t, c.nodeID()).Drives)
	return left.Empty()
}

// undeliveredAudit returns why the removal of a node must wait for its audit records, or "". Only that node can deliver
// them, so waiting for one that is down would not help.
func (c *Core) undeliveredAudit(ctx context.Context, id topology.NodeID) string {
	const unknown = "checking whether the node has delivered its audit records"
	if c.Controller.Topology().Nodes[id].State != topology.NodeActive {
		return ""
	}
	if !c.made.Load() {
		return unknown
	}
	ctx, cancel := context.WithTimeout(ctx, overview.ReportTimeout)
	defer cancel()
	if trail, err := c.Audit.Trail(ctx); err == nil && trail == (status.Trail{}) {
		return "" // there never was one
	}
	queue := c.Audit.Here()
	if id != c.nodeID() {
		report, err := c.node.lookAt(ctx, id, &nodepb.LookRequest{})
		if err != nil || report.Audit == nil {
			return unknown
		}
		queue = report.Audit
	}
	if queue.Waiting == 0 {
		return ""
	}
	return "the node must deliver its audit records first: see 'cairn audit status'. To give them up, stop the node"
}

// searchTimeout limits how long another node may search its records.
const searchTimeout = 30 * time.Second

// searchOthers searches the records of the other nodes.
func (c *Core) searchOthers(ctx context.Context, q *audit.Query) (all []audit.SearchResult, err error) {
	text, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)
	for id, n := range c.Controller.Topology().Nodes {
		if id == c.node.self || n.State == topology.NodeRemoved {
			continue
		}
		wg.Go(func() {
			one := c.node.searchAt(ctx, id, text)
			mu.Lock()
			defer mu.Unlock()
			all = append(all, one)
		})
	}
	wg.Wait()
	slices.SortFunc(all, func(a, b audit.SearchResult) int { return strings.Compare(a.Node, b.Node) })
	return all, nil
}

func (n *node) searchAt(ctx context.Context, id topology.NodeID, q []byte) (out audit.SearchResult) {
	conn, err := n.client.Conn(id, rpc.Meta)
	var answer *nodepb.LookAnswer
	if err == nil {
		answer, err = nodepb.NewStatusClient(conn).Look(ctx, &nodepb.LookRequest{Audit: q})
	}
	switch {
	case err != nil:
		out.Error = err.Error()
	case len(answer.Audit) == 0:
		out.Error = "it runs a version without audit records"
	default:
		if err := json.Unmarshal(answer.Audit, &out); err != nil {
			out.Error = err.Error()
		}
	}
	out.Node = string(id)
	return out
}

// searchHere searches the records of this node for another node.
func (c *Core) searchHere(text []byte) ([]byte, error) {
	var q audit.Query
	var out audit.SearchResult
	err := json.Unmarshal(text, &q)
	if err == nil {
		out.Records, err = c.Audit.Search(&q)
	}
	if err != nil {
		out.Error = err.Error()
	}
	return json.Marshal(out)
}

// AuditStatus returns the audit trail and the progress of all nodes with it.
func (c *Core) AuditStatus(ctx context.Context) (status.Audit, error) {
	trail, err := c.Audit.Trail(ctx)
	if err != nil {
		return status.Audit{}, err
	}
	out := status.Audit{Trail: trail}
	for id, l := range c.looks(ctx, c.Controller.Topology()) {
		row := status.AuditNode{Trouble: "it runs a version without audit records"}
		switch {
		case l.Lost != "":
			row.Trouble = "no answer: " + l.Lost
		case l.Audit != nil:
			row = *l.Audit
		}
		row.Node = string(id)
		out.Nodes = append(out.Nodes, row)
	}
	slices.SortFunc(out.Nodes, func(a, b status.AuditNode) int { return strings.Compare(a.Node, b.Node) })
	return out, nil
}
