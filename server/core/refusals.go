package core

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"

	"cairn/cluster/net/rpc"
	"cairn/proto/nodepb"
	"cairn/s3api"
	"cairn/server/status/overview"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// FindRefusal returns a denied request, whichever node has handled it. NotFound: no node that responds remembers it.
func (c *Core) FindRefusal(ctx context.Context, id string) (s3api.Refusal, error) {
	found, ok := c.Refusals.Find(id)
	var silent []string
	if !ok && c.node != nil {
		found, silent = c.findRefusalAtOthers(ctx, id)
	}
	switch {
	case found.ID != "":
		return found, nil
	case len(silent) > 0:
		return found, errs.Newf(errs.NotFound, "explain", id, "the request may have been denied by a node that is unreachable (%s). "+
			"Repeat the request, and explain the new ID", strings.Join(silent, ", "))
	}
	return found, errs.New(errs.NotFound, "explain", id, "no node remembers that it has denied this request. "+
		"Each keeps its last thousand denials until it restarts. Repeat the request, and explain the new ID")
}

// findRefusalAtOthers asks the other nodes in parallel. silent names those that could not be asked.
func (c *Core) findRefusalAtOthers(ctx context.Context, id string) (found s3api.Refusal, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, overview.ReportTimeout)
	defer cancel()
	var (
		mu sync.Mutex
		wg sync.WaitGroup
	)
	for peer, n := range c.Controller.Topology().Nodes {
		if peer == c.node.self || n.State == topology.NodeRemoved {
			continue
		}
		wg.Go(func() {
			one, err := c.node.refusalAt(ctx, peer, id)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil:
				silent = append(silent, string(peer))
			case one.ID != "":
				found = one
				cancel()
			}
		})
	}
	wg.Wait()
	slices.Sort(silent)
	return found, silent
}

// refusalAt returns the zero value if the node does not remember the request.
func (n *node) refusalAt(ctx context.Context, peer topology.NodeID, id string) (found s3api.Refusal, err error) {
	conn, err := n.client.Conn(peer, rpc.Meta)
	if err != nil {
		return found, err
	}
	answer, err := nodepb.NewStatusClient(conn).Look(ctx, &nodepb.LookRequest{RefusalId: []byte(id)})
	if err != nil {
		return found, err
	}
	err = json.Unmarshal(answer.Refusal, &found)
	return found, err
}

// refusalHere searches the denied requests of this node for another node.
func (c *Core) refusalHere(id string) (*nodepb.LookAnswer, error) {
	found, _ := c.Refusals.Find(id)
	text, err := json.Marshal(found)
	return &nodepb.LookAnswer{Refusal: text}, err
}
