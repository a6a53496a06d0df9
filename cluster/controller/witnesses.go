package controller

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/cluster/raft/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// witnesses has other nodes and drives.json record the checkpoints of this node's drives (see multiraft.Checkpoint).
type witnesses struct {
	*env
	view     *clusterView
	lease    *lease
	sessions *sessions

	calls   sync.WaitGroup
	nodesMu sync.Mutex
	nodes   map[topology.NodeID]*witness
}

const (
	checkpointsMax = 4096 // in each list of a message
	// witnessEvery is how often a witness is called without news, in units of Config.Tick. The witness may have new
	// drives, or this process may have been resumed from a snapshot.
	witnessEvery = 10
)

type witness struct {
	calling  bool
	recorded []multiraft.Checkpoint
	at       time.Time // of the call that recorded them
}

// checkpointLoop lets the drives count checkpoints, and passes them to the witnesses. An idle store does neither.
func (ws *witnesses) checkpointLoop(ctx context.Context) {
	ticker := pulse.NewTicker(ws.cfg.Tick)
	defer ticker.Stop()
	defer ws.calls.Wait()
	for ; ; worker.Report(ctx, nil) {
		ws.checkpoint(ctx)
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// lastCheckpoint covers what was stored just before the node stops.
func (ws *witnesses) lastCheckpoint() {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout/2)
	defer cancel()
	ws.checkpoint(ctx)
	ws.calls.Wait()               // each ends with ctx
	ws.cfg.Groups.Checkpoint(ctx) // the witnesses in this process store theirs
}

// checkpoint does not wait for other nodes, so that one that is unreachable delays no other.
func (ws *witnesses) checkpoint(ctx context.Context) {
	bounded, cancel := context.WithTimeout(ctx, ws.cfg.Tick)
	defer cancel()
	lacksWitnesses := ws.cfg.Groups.Checkpoint(bounded)
	latest := ws.cfg.Groups.Checkpoints()
	ws.sessions.drives.witnessInRegistry(latest, lacksWitnesses)
	if ws.cfg.Cluster == nil {
		return
	}
	slices.SortFunc(latest, func(a, b multiraft.Checkpoint) int { return bytes.Compare(a.Drive[:], b.Drive[:]) })
	nodes := witnessNodes(ws.view.Topology(), ws.cfg.Node)
	ws.nodesMu.Lock()
	defer ws.nodesMu.Unlock()
	maps.DeleteFunc(ws.nodes, func(id topology.NodeID, _ *witness) bool { return !nodes[id] })
	for id := range nodes {
		if ws.nodes[id] == nil {
			ws.nodes[id] = &witness{}
		}
		w := ws.nodes[id]
		if w.calling || slices.Equal(w.recorded, latest) && time.Since(w.at) < witnessEvery*ws.cfg.Tick {
			continue
		}
		w.calling = true
		before := w.recorded
		ws.calls.Go(func() {
			recorded := ws.callWitness(ctx, id, latest, before)
			ws.nodesMu.Lock()
			defer ws.nodesMu.Unlock()
			if w.calling = false; recorded {
				w.recorded, w.at = latest, time.Now()
			}
		})
	}
}

// witnessNodes returns the other nodes that may have a newer copy of something than self: those with a replica of a
// group in which self votes, and those with a voter of a group of which it has a replica. The system group's voters are
// witnesses of all nodes.
func witnessNodes(t *topology.Topology, self topology.NodeID) map[topology.NodeID]bool {
	nodes := map[topology.NodeID]bool{}
	for id, g := range t.Groups {
		member, votes := id == topology.SystemGroup, false
		for _, r := range g.Replicas {
			if t.Drives[r.Drive].Node == self {
				member, votes = true, votes || r.Voter
			}
		}
		for _, r := range g.Replicas {
			if votes || member && r.Voter {
				nodes[t.Drives[r.Drive].Node] = true
			}
		}
	}
	delete(nodes, self)
	return nodes
}

// callWitness compares the drives with what a node has witnessed, and reports whether it has recorded latest.
func (ws *witnesses) callWitness(ctx context.Context, id topology.NodeID, latest, before []multiraft.Checkpoint) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := ws.cfg.Cluster.Conn(id)
	if err != nil {
		return false
	}
	hello := &nodepb.Hello{StoreId: ws.sessions.drives.StoreID(), Node: string(ws.cfg.Node)} // all that a witness reads
	// A process without a session may be a clone. Its checkpoints would make the original appear to be rolled back.
	req := &nodepb.WitnessRequest{Hello: hello, Latest: checkpointsToWire(latest), AskOnly: !ws.lease.connected()}
	req.Compared = checkpointsToWire(ws.cfg.Groups.CompareCheckpoints(before)) // usually saves the second call
	for range 2 {
		resp, err := nodepb.NewMemberClient(conn).Witness(ctx, req)
		if err != nil {
			return false
		}
		compared := ws.cfg.Groups.CompareCheckpoints(checkpointsFromWire(resp.Earlier))
		if req.AskOnly || len(resp.Earlier) == 0 {
			return !req.AskOnly
		}
		req.Compared = checkpointsToWire(compared)
	}
	return false
}

func (s memberServer) Witness(ctx context.Context, req *nodepb.WitnessRequest) (*nodepb.WitnessResponse, error) {
	if err := s.authenticate(ctx, req.Hello); err != nil {
		return nil, err
	}
	if !s.drives.opened.Load() {
		return nil, errs.New(errs.Unavailable, "witness", "", "this node is starting")
	}
	t := s.view.Topology()
	latest := slices.DeleteFunc(checkpointsFromWire(req.Latest), func(c multiraft.Checkpoint) bool {
		d, known := t.Drives[c.Drive]
		return known && d.Node != topology.NodeID(req.Hello.Node) // a node speaks only for its own drives
	})
	earlier := s.cfg.Groups.Witness(latest, checkpointsFromWire(req.Compared), !req.AskOnly)
	return &nodepb.WitnessResponse{Earlier: checkpointsToWire(earlier)}, nil
}

func checkpointsToWire(all []multiraft.Checkpoint) (out []*nodepb.Checkpoint) {
	for _, c := range all {
		out = append(out, &nodepb.Checkpoint{Drive: c.Drive[:], Log: c.Start.Log, Start: c.Start.Count, Mark: c.Start.Mark, Number: c.Number})
	}
	return out
}

func checkpointsFromWire(all []*nodepb.Checkpoint) (out []multiraft.Checkpoint) {
	for _, c := range all[:min(len(all), checkpointsMax)] {
		if len(c.GetDrive()) == len(storage.DriveID{}) {
			out = append(out, multiraft.Checkpoint{Drive: storage.DriveID(c.Drive), Start: multiraft.Start{Log: c.Log, Count: c.Start, Mark: c.Mark}, Number: c.Number})
		}
	}
	return out
}
