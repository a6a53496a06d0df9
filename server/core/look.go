package core

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/server/status"
	"cairn/server/status/conditions"
	"cairn/server/status/overview"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// lookHere returns the state of this node.
func (c *Core) lookHere() *overview.NodeReport {
	l := &overview.NodeReport{Drives: c.drivesHere(), Version: c.env.Version, Format: topology.FormatNewest}
	l.Certificates, l.Root, l.Assembly = c.certificatesHere(), c.rootMark(), c.assemblyInUse()
	l.ClockFault = c.Groups.ClockFault()
	l.Clock = conditions.ClockText(l.ClockFault)
	l.Settings, l.Process = c.cfg.Shared(), c.Process
	if err := c.served(); err != nil {
		l.NotReady = err.Error()
		if unready, ok := errors.AsType[*conditions.UnreadyError](err); ok {
			l.NotReadyCause = unready.Cause
		}
	}
	for _, g := range c.Groups.Status() {
		row := overview.GroupReport{ID: g.Group, Leader: g.Leader, Leads: g.Local, Term: g.Term}
		row.Writes, row.Reads = c.balancer.Rates(g.Group)
		for _, r := range g.Replicas {
			if !r.Member {
				continue
			}
			rep := overview.ReplicaReport{ID: r.ID, Drive: r.Drive.String(), Voter: r.Voter, State: string(r.State), Applied: r.Applied, CatchingUp: r.CatchingUp}
			if r.Err != nil {
				rep.Err = r.Err.Error()
			}
			row.Replicas = append(row.Replicas, rep)
		}
		l.Groups = append(l.Groups, row)
	}
	if c.made.Load() { // other nodes may ask earlier
		l.Repaired, l.Stuck = c.repairing()
		l.UploadRepairs, _ = chunkio.UploadRepair{Plane: c.Chunks}.Left()
		l.Interrupted = c.Repair.Interrupted.Bytes()
		l.Moves = c.moves.Report()
		l.Leftover = c.Repair.Sweep.Stats().Left
		lc := c.Lifecycle.Report(c.nodeID())
		l.Lifecycle = &lc
		l.Events, l.Missed = c.Events.WorkersHere(), c.Repair.Rows.Missed()
		l.Damage, l.DamagedMetadata = c.damageHere(), c.Checker.DamagedMetadata()
		l.Checked = c.Checker.CheckedFiles()
		l.Found, l.Keys = c.found.Latest(), c.keysMissing()
		l.Problems = c.troublesHere(l.Keys)
		l.Reencode = c.liftHere()
		l.Encrypting, l.ClearMetadata = c.encryptingHere(), c.clearMetadataHere()
		l.Links = c.Controller.LinkFaults()
		l.Audit = c.Audit.Here()
		l.Workers = c.localWorkers()
		l.SetAside = c.Aside.List()
		l.Shares, l.Secrets = c.Escrow.CurrentSplit(), c.Escrow.LocalSecrets()
	}
	return l
}

// drivesHere returns the drives of this node.
func (c *Core) drivesHere() (out []status.Drive) {
	spaces := placement.Spaces{}
	if known := c.Controller.Spaces(); known != nil {
		spaces = *known
	}
	for _, d := range c.Controller.DriveStatus() {
		row := status.Drive{
			ID: d.Drive.ID.String(), Node: string(d.Drive.Node), Zone: string(d.Drive.Zone), Path: d.Path, Label: string(d.Drive.Label), Detected: string(d.Detected),
			State: d.Drive.State.String(), Trouble: d.Trouble, Fault: d.Fault, OldImage: d.OldImage, Retired: d.Retired, SlowSince: overview.TimeOf(d.Slow),
			RolledBack: overview.TimeOf(d.RolledBack), CatchingUp: d.CatchingUp, Rest: restStatus(d.Rest),
			BytesTotal: d.Stats.TotalBytes, BytesFree: d.Stats.FreeBytes, BytesLive: d.Stats.LiveBytes, BytesDead: d.Stats.DeadBytes,
			Shards: d.Stats.Shards, LostShards: d.Stats.LostShards, Extents: int64(d.Stats.Extents), BelowReserve: fullDrive(spaces[d.Drive.ID], d.Stats.Full),
			Slow: d.Speed.Slow, ReadSeconds: d.Speed.Takes[placement.SmallRead].Seconds(), WriteSeconds: d.Speed.Takes[placement.SmallWrite].Seconds(),
		}
		row.Situation, row.Reason, row.Replaceable = string(d.Situation.Kind), d.Situation.Reason, d.Replaceable
		row.AtQuota, row.Slowness = d.Stats.AtQuota, d.Slowness
		row.LacksMetadataCopy = c.Groups.LacksCopies(d.Drive.ID)
		if row.BelowReserve {
			row.BytesMetadata = c.Groups.MetadataBytes(d.Drive.ID)
		}
		if d.Situation.Kind != "" {
			row.Trouble = "It " + d.Trouble
		}
		if d.Open {
			row.FileSystem = c.figures.FileSystem(c.env.FS, &d.Drive, d.Path)
			row.Disks = c.disks.Of(row.FileSystem)
			row.Trouble = cmp.Or(row.Trouble, conditions.DriveTrouble(&row))
		}
		if d.Drive.ID.IsZero() {
			row.ID, row.State, row.Node, row.Zone = "", "none", string(c.nodeID()), string(d.Zone)
			if d.Trouble == "" { // the controller reports whatever keeps it from creating or opening a drive there
				row.State = status.Joining
			}
		}
		if d.Drive.DownSinceMS != 0 {
			since := time.UnixMilli(d.Drive.DownSinceMS).UTC()
			row.DownSince = &since
		}
		out = append(out, row)
	}
	return out
}

// looks asks all nodes in parallel. For a node that does not respond in time, it returns a look with the reason.
func (c *Core) looks(ctx context.Context, t *topology.Topology) map[topology.NodeID]*overview.NodeReport {
	if c.node == nil {
		return map[topology.NodeID]*overview.NodeReport{c.nodeID(): c.lookHere()}
	}
	all := map[topology.NodeID]*overview.NodeReport{}
	ctx, cancel := context.WithTimeout(ctx, overview.ReportTimeout)
	defer cancel()
	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)
	for id, n := range t.Nodes {
		if id == c.node.self || n.State == topology.NodeRemoved {
			continue
		}
		wg.Go(func() {
			l, err := c.node.lookAt(ctx, id, &nodepb.LookRequest{})
			if err != nil {
				l = &overview.NodeReport{Lost: err.Error()}
			}
			mu.Lock()
			defer mu.Unlock()
			all[id] = l
		})
	}
	here := c.lookHere()
	wg.Wait()
	all[c.nodeID()] = here
	return all
}

func (n *node) lookAt(ctx context.Context, id topology.NodeID, ask *nodepb.LookRequest) (*overview.NodeReport, error) {
	conn, err := n.client.Conn(id, rpc.Meta)
	if err != nil {
		return nil, err
	}
	request := &nodepb.LookRequest{Audit: ask.Audit, TrafficSeconds: ask.TrafficSeconds, AcceptsGzip: true}
	decode := n.reports.Ask(id, request)
	answer, err := nodepb.NewStatusClient(conn).Look(ctx, request)
	if err != nil {
		return nil, err
	}
	l, err := decode(answer)
	return l, errs.Wrap(errs.Corrupt, "status", string(id), err)
}

// lookServer reports the state of this node to other nodes.
type lookServer struct {
	nodepb.UnimplementedStatusServer
	c       *Core
	reports *overview.ReportDeltas
}

func (s lookServer) Look(ctx context.Context, ask *nodepb.LookRequest) (*nodepb.LookAnswer, error) {
	if len(ask.Audit) > 0 && s.c.made.Load() {
		b, err := s.c.searchHere(ask.Audit)
		return &nodepb.LookAnswer{Audit: b}, err
	}
	if len(ask.RefusalId) > 0 {
		return s.c.refusalHere(string(ask.RefusalId))
	}
	l := &overview.NodeReport{}
	if ask.TrafficSeconds > 0 {
		l.Traffic = s.c.trafficHere(time.Duration(ask.TrafficSeconds) * time.Second)
	} else {
		l = s.c.lookHere()
	}
	if len(ask.DictionaryId) > 0 && ask.TrafficSeconds == 0 {
		peer, _ := rpc.PeerOf(ctx)
		return s.reports.Answer(peer.Node, ask, l)
	}
	b, err := l.Encode(ask.AcceptsGzip)
	return &nodepb.LookAnswer{Json: b, Gzip: ask.AcceptsGzip}, err
}

// driveStatus returns the status of all drives, see overview.Figures.Drives.
func (c *Core) driveStatus(t *topology.Topology, looks map[topology.NodeID]*overview.NodeReport, unsure bool) []status.Drive {
	return c.figures.Drives(t, looks, unsure, c.env.Now())
}
