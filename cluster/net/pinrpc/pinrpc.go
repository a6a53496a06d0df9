// Package pinrpc extends package pins to the gateways of all nodes, so that data is not removed while any node still
// reads it.
package pinrpc

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/pins"
	"cairn/storage/topology"
)

// heldBytesMax limits the size of a response. A gateway that would exceed it returns Busy.
const heldBytesMax = 8 << 20

// Register adds the service that reports the reads in r to other nodes.
func Register(s grpc.ServiceRegistrar, r *pins.Registry) {
	nodepb.RegisterGatewayServer(s, &server{registry: r})
}

type server struct {
	nodepb.UnimplementedGatewayServer
	registry *pins.Registry
}

// Quiesce calls pins.Registry.Held for another node.
func (s *server) Quiesce(ctx context.Context, _ *nodepb.QuiesceRequest) (*nodepb.QuiesceResponse, error) {
	held, err := s.registry.Held(ctx)
	if err != nil {
		return nil, err
	}
	if len(held)*len(storage.WriteID{}) > heldBytesMax {
		return nil, errs.Newf(errs.Busy, "pins.quiesce", "", "%d writes are being read", len(held))
	}
	out := &nodepb.QuiesceResponse{Held: make([]byte, 0, len(held)*len(storage.WriteID{}))}
	for w := range held {
		out.Held = append(out.Held, w[:]...)
	}
	return out, nil
}

// Config is the configuration of Pins. All fields except Timeout are required.
type Config struct {
	Self     topology.NodeID
	Registry *pins.Registry // of this node
	// Nodes returns the nodes that may be reading for clients: all nodes except those whose session has certainly ended,
	// because these have aborted their reads (design rule 17). The result must include every node that joined before the
	// call, so a snapshot of the topology suffices only if it was confirmed after the call. Self may be missing.
	Nodes func(context.Context) ([]topology.NodeID, error)
	Conn  func(topology.NodeID) (grpc.ClientConnInterface, error)

	Timeout time.Duration // for the response of each node; 0 means 30 s
}

// Pins collects the pins of all gateways. It is safe for concurrent use.
type Pins struct {
	cfg Config
}

// New returns Pins. It starts no goroutine.
func New(cfg Config) *Pins {
	if cfg.Timeout <= 0 {
		cfg.Timeout = 30 * time.Second
	}
	return &Pins{cfg}
}

// Quiesce is pins.Registry.Quiesce for all nodes. If any node does not respond, Quiesce fails, and nothing may be
// removed. It needs memory in proportion to the reads in progress on all nodes.
func (p *Pins) Quiesce(ctx context.Context) (held func(storage.WriteID) bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.Timeout)
	defer cancel()
	nodes, err := p.cfg.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	type answer struct {
		held map[storage.WriteID]struct{}
		err  error
	}
	answers := make(chan answer, len(nodes)+1)
	asked := 1
	for _, n := range nodes {
		if n == p.cfg.Self {
			continue
		}
		asked++
		go func() {
			held, err := p.ask(ctx, n)
			answers <- answer{held, err}
		}()
	}
	own, err := p.cfg.Registry.Held(ctx)
	answers <- answer{own, err}
	all := make([]map[storage.WriteID]struct{}, 0, asked)
	for range asked {
		a := <-answers // each goroutine ends with ctx
		if a.err != nil {
			return nil, a.err
		}
		if len(a.held) > 0 {
			all = append(all, a.held)
		}
	}
	return func(w storage.WriteID) bool {
		for _, held := range all {
			if _, ok := held[w]; ok {
				return true
			}
		}
		return false
	}, nil
}

// ask returns the writes that a node holds.
func (p *Pins) ask(ctx context.Context, n topology.NodeID) (map[storage.WriteID]struct{}, error) {
	conn, err := p.cfg.Conn(n)
	if err != nil {
		return nil, err
	}
	m, err := nodepb.NewGatewayClient(conn).Quiesce(ctx, &nodepb.QuiesceRequest{})
	if err != nil {
		if errs.KindOf(err) == errs.Other {
			err = errs.Wrap(errs.Timeout, "pins.quiesce", string(n), err)
		}
		return nil, err
	}
	const size = len(storage.WriteID{})
	if len(m.Held)%size != 0 {
		return nil, errs.New(errs.Other, "pins.quiesce", string(n), "malformed response")
	}
	held := make(map[storage.WriteID]struct{}, len(m.Held)/size)
	for b := m.Held; len(b) > 0; b = b[size:] {
		held[storage.WriteID(b[:size])] = struct{}{}
	}
	return held, nil
}
