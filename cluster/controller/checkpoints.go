package controller

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/cluster"
	"cairn/cluster/multiraft"
	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/errs"
	"cairn/storage/pulse"
)

const (
	checkpointsMax = 4096 // in each list of a message
	// witnessEvery is how often a witness is called without news, in units of Config.Tick. The witness may have new
	// drives, or this process may have been resumed from a snapshot.
	witnessEvery = 10
)

// witnesses is what other nodes have recorded about the drives of this one (see multiraft.Checkpoint).
type witnesses struct {
	calls sync.WaitGroup
	mu    sync.Mutex
	nodes map[cluster.NodeID]*witness
}

type witness struct {
	calling  bool
	recorded []multiraft.Checkpoint
	at       time.Time // of the call that recorded them
}

// checkpointLoop lets the drives count checkpoints, and passes them to the witnesses. An idle store does neither.
func (c *Controller) checkpointLoop(ctx context.Context) {
	ticker := pulse.NewTicker(c.cfg.Tick)
	defer ticker.Stop()
	defer c.witnesses.calls.Wait()
	for {
		c.checkpoint(ctx)
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// lastCheckpoint covers what was stored just before the node stops.
func (c *Controller) lastCheckpoint() {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout/2)
	defer cancel()
	c.checkpoint(ctx)
	c.witnesses.calls.Wait()     // each ends with ctx
	c.cfg.Groups.Checkpoint(ctx) // the witnesses in this process store theirs
}

// checkpoint does not wait for other nodes, so that one that is unreachable delays no other.
func (c *Controller) checkpoint(ctx context.Context) {
	bounded, cancel := context.WithTimeout(ctx, c.cfg.Tick)
	defer cancel()
	c.cfg.Groups.Checkpoint(bounded)
	if c.cfg.Cluster == nil {
		return
	}
	latest := c.cfg.Groups.Checkpoints()
	slices.SortFunc(latest, func(a, b multiraft.Checkpoint) int { return bytes.Compare(a.Drive[:], b.Drive[:]) })
	nodes, all := witnessNodes(c.Topology(), c.cfg.Node), &c.witnesses
	all.mu.Lock()
	defer all.mu.Unlock()
	maps.DeleteFunc(all.nodes, func(id cluster.NodeID, _ *witness) bool { return !nodes[id] })
	for id := range nodes {
		if all.nodes[id] == nil {
			all.nodes[id] = &witness{}
		}
		w := all.nodes[id]
		if w.calling || slices.Equal(w.recorded, latest) && time.Since(w.at) < witnessEvery*c.cfg.Tick {
			continue
		}
		w.calling = true
		before := w.recorded
		all.calls.Go(func() {
			recorded := c.callWitness(ctx, id, latest, before)
			all.mu.Lock()
			defer all.mu.Unlock()
			if w.calling = false; recorded {
				w.recorded, w.at = latest, time.Now()
			}
		})
	}
}

// witnessNodes returns the other nodes that may have a newer copy of something than self: those with a replica of a
// group in which self votes, and those with a voter of a group of which it has a replica. The system group's voters are
// witnesses of all nodes.
func witnessNodes(t *cluster.Topology, self cluster.NodeID) map[cluster.NodeID]bool {
	nodes := map[cluster.NodeID]bool{}
	for id, g := range t.Groups {
		member, votes := id == cluster.SystemGroup, false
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
func (c *Controller) callWitness(ctx context.Context, id cluster.NodeID, latest, before []multiraft.Checkpoint) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := c.cfg.Cluster.Conn(id)
	if err != nil {
		return false
	}
	// A process without a session may be a clone. Its checkpoints would make the original appear to be rolled back.
	req := &nodepb.WitnessRequest{Hello: c.hello(), Latest: checkpointsToWire(latest), AskOnly: !c.connected()}
	req.Compared = checkpointsToWire(c.cfg.Groups.CompareCheckpoints(before)) // usually saves the second call
	for range 2 {
		resp, err := nodepb.NewMemberClient(conn).Witness(ctx, req)
		if err != nil {
			return errs.Is(err, errs.NotImplemented) // an earlier release
		}
		compared := c.cfg.Groups.CompareCheckpoints(checkpointsFromWire(resp.Earlier))
		if req.AskOnly || len(resp.Earlier) == 0 {
			return !req.AskOnly
		}
		req.Compared = checkpointsToWire(compared)
	}
	return false
}

func (s memberServer) Witness(ctx context.Context, req *nodepb.WitnessRequest) (*nodepb.WitnessResponse, error) {
	if err := s.from(ctx, req.Hello); err != nil {
		return nil, err
	}
	if !s.c.opened.Load() {
		return nil, errs.New(errs.Unavailable, "witness", "", "this node is starting")
	}
	t := s.c.Topology()
	latest := slices.DeleteFunc(checkpointsFromWire(req.Latest), func(c multiraft.Checkpoint) bool {
		d, known := t.Drives[c.Drive]
		return known && d.Node != cluster.NodeID(req.Hello.Node) // a node speaks only for its own drives
	})
	earlier := s.c.cfg.Groups.Witness(latest, checkpointsFromWire(req.Compared), !req.AskOnly)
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
