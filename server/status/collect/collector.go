// Package collect assembles the status of a store. It asks the nodes and the metadata, each within a time limit, lets
// package overview compute the figures and package conditions the warnings, and keeps what is too expensive to ask every
// time or may be unavailable the next time. It changes nothing.
package collect

import (
	"context"
	"sync/atomic"
	"time"

	"cairn/cluster/controller"
	"cairn/cluster/meta/metaclient"
	"cairn/server/events"
	"cairn/server/lifecycle/reports"
	"cairn/server/migration/importer"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/tier"
	"cairn/server/replication/failover"
	"cairn/server/replication/replicate"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/chunkio"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// NodeReports are the reports of all nodes.
type NodeReports = map[topology.NodeID]*overview.NodeReport

// Sources are the parts of a running store that a status reads. All are required.
type Sources struct {
	Self       topology.NodeID
	InCluster  bool
	IsDrill    bool
	Version    string // of the software
	MetaVoters int    // as configured
	Now        func() time.Time

	Controller  *controller.Controller
	Meta        *metaclient.Client
	Chunks      *chunkio.Plane
	Events      *events.Events
	Reports     *reports.Reporter
	Imports     *importer.Service
	Offsite     *offsite.Service
	Mover       *tier.Mover
	Replication *replicate.Service
	Failover    *failover.Service
	Sites       *site.Registry
	Moves       *overview.MoveTracker

	Unsure       func() string // why this node's knowledge of the others may be outdated
	Looks        func(context.Context, *topology.Topology) NodeReports
	Drives       func(t *topology.Topology, looks NodeReports, unsure bool) []status.Drive
	Keys         func(context.Context) *status.Keys
	Redundancy   func(context.Context, *topology.Topology) (r status.Redundancy, missedShards int)
	HoldsNothing func(context.Context, *topology.PG) bool
	Forsaken     func(context.Context, *topology.Topology, *topology.PG) bool // it has only shards that nothing refers to
	InHistory    func(context.Context, storage.Owner) bool
	AddRemovals  func(context.Context, *topology.Topology, *status.Status)
	AddLocal     func(*status.Status) // adds the figures that concern only this node
}

// Collector computes statuses. It is safe for concurrent use.
type Collector struct {
	Sources

	homes      atomic.Pointer[status.Homes]           // as last read
	replicated atomic.Pointer[[]status.Replication]   // as last read; read-only
	stopped    atomic.Pointer[[]string]               // sites, as last read; read-only
	importing  atomic.Pointer[status.Import]          // as last read; read-only
	offsite    atomic.Pointer[[]status.OffsiteBucket] // as last read; read-only
	search     atomic.Pointer[offsite.Search]         // as last read; read-only
	loads      overview.LoadCache
	proofs     overview.ZoneRuleTracker
	retirable  retirable
}

// Load returns the sizes of the placement groups. It asks the drives only if they have reported a change.
func (c *Collector) Load(ctx context.Context, t *topology.Topology, drives []status.Drive) placement.Load {
	return c.loads.Get(t, drives, func() placement.Load { return c.Controller.Load(ctx, t) })
}
