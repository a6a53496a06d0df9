package rpc

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"cairn/storage/topology"
)

const (
	probeService = "echo"
	probeBytes   = 10 << 10 // more than a jumbo frame
	// Of probeExchanges small messages, probeLosses must be sent again on a lossy link.
	probeExchanges = 16
	probeLosses    = 3
	// On a full link, probeDelays small messages in a row take queueDelay longer than the fastest round trip.
	probeDelays = 6
	queueDelay  = 100 * time.Millisecond
	// A transfer carries more than a shard in each direction, but too little at a time to fill a link.
	transferExchanges = 24
	transferBytes     = 32 << 10

	probeStall    = 1500 * time.Millisecond // without progress while packets are lost; a lost SYN is repeated after 1 s
	probePatience = 4 * time.Second         // without progress otherwise
	probeCheck    = 250 * time.Millisecond
)

// serveProbe is the service that probes call. The first byte of each echo counts the packets that it has sent again.
func serveProbe(l *Lane) {
	for range 2 + probeExchanges + transferExchanges {
		l.Until(time.Now().Add(4 * probePatience))
		head, err := l.Next()
		if err != nil || len(head) == 0 {
			return
		}
		sent, _ := socketTraffic(l.conn)
		if head[0] = byte(sent.Retransmits); errors.Join(l.Write(head), l.Flush()) != nil {
			return
		}
	}
}

// Probe tests the network to a node with a new connection, large packets in both directions, and a series of small
// ones. It returns LinkWorks unless it finds a fault of the network: a node that rejects this one is reachable.
func (c *Client) Probe(ctx context.Context, node topology.NodeID) topology.LinkState {
	return c.probe(ctx, node, 0)
}

// ProbeTransfer is Probe, followed by a transfer on the same connection unless the link is full.
func (c *Client) ProbeTransfer(ctx context.Context, node topology.NodeID) topology.LinkState {
	return c.probe(ctx, node, transferExchanges)
}

func (c *Client) probe(ctx context.Context, node topology.NodeID, transfers int) topology.LinkState {
	addrs := c.cfg.Addresses(node)
	if len(addrs) == 0 {
		return topology.LinkWorks
	}
	raw, state := c.dialProbe(ctx, c.sockets.lastAddress(node, addrs))
	if raw == nil {
		return state
	}
	defer raw.Close()
	p := &probe{Conn: raw, transfers: transfers}
	done := make(chan topology.LinkState, 1)
	go func() { done <- p.run(ctx, &conn{c: c, key: connKey{node, Payloads}}) }() // ends with the connection
	return p.watch(ctx, done)
}

func (c *Client) dialProbe(ctx context.Context, addr string) (net.Conn, topology.LinkState) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, probeStall)
	defer cancel()
	raw, err := c.cfg.Dial(ctx, addr)
	switch {
	case err == nil:
		return raw, topology.LinkWorks
	case time.Since(began) > probeStall+probeCheck, errors.Is(err, syscall.EMFILE):
		return nil, topology.LinkWorks // this process is overloaded
	}
	return nil, topology.LinkBlocked
}

// probe is the raw connection of one Probe.
type probe struct {
	net.Conn
	transfers int // exchanges of transferBytes

	received     atomic.Int64
	cut          atomic.Bool // the other end has closed or reset it
	large        atomic.Bool // large packets have passed
	transferring atomic.Bool
}

func (p *probe) Read(b []byte) (int, error) {
	n, err := p.Conn.Read(b)
	p.received.Add(int64(n))
	p.cut.Store(errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET))
	return n, err
}

func (p *probe) Write(b []byte) (int, error) {
	n, err := p.Conn.Write(b)
	p.cut.Store(errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET))
	return n, err
}

func (p *probe) run(ctx context.Context, co *conn) topology.LinkState {
	made, err := co.handshake(ctx, p, p.RemoteAddr().String())
	if err != nil {
		if p.cut.Load() && p.received.Load() == 0 {
			return topology.LinkBlocked // by a proxy, or a firewall that accepts connections first
		}
		return topology.LinkWorks
	}
	l, err := laneOver(made.wire.Conn, made.conn, true, nil)
	if err != nil {
		return topology.LinkWorks
	}
	l.buffers = &co.c.buffers
	defer l.Rest()
	if l.Write([]byte(probeService)) != nil || !isEchoed(l, 1) {
		return topology.LinkWorks // the node is stopping, or its release has no such service
	}
	if !isEchoed(l, probeBytes) {
		return topology.LinkInterrupted
	}
	p.large.Store(true)
	if state, full := p.countLosses(l, co); full {
		co.c.sockets.noteQueue(co.key.node)
		return topology.LinkWorks
	} else if state != topology.LinkWorks {
		return state
	}
	for range p.transfers {
		if p.transferring.Store(true); !isEchoed(l, transferBytes) {
			return topology.LinkInterrupted
		}
	}
	return topology.LinkWorks
}

// isEchoed reports whether a message has come back.
func isEchoed(l *Lane, size int) bool {
	_, ok := readEcho(l, size)
	return ok
}

// readEcho is isEchoed, and also returns the peer's count of retransmissions before this response, modulo 256.
func readEcho(l *Lane, size int) (retransmits byte, ok bool) {
	if errors.Join(l.Write(make([]byte, size)), l.Flush()) != nil {
		return 0, false
	}
	head, err := l.Next()
	if err != nil || len(head) == 0 {
		return 0, false
	}
	return head[0], true
}

// countLosses exchanges small messages. A full link loses packets too, but it also delays those that it does not lose.
func (p *probe) countLosses(l *Lane, co *conn) (state topology.LinkState, full bool) {
	losses, delays, prompt := 0, 0, false
	peerBefore, late := byte(0), false // as of the previous exchange
	for range probeExchanges {
		before, _ := socketTraffic(p.Conn)
		began := time.Now()
		peer, ok := readEcho(l, 1)
		if !ok {
			return topology.LinkInterrupted, false
		}
		if late && peer != peerBefore { // that response was lost, not queued
			delays--
		}
		peerBefore, late = peer, false
		switch after, _ := socketTraffic(p.Conn); {
		case after.Retransmits > before.Retransmits:
			losses++
		case co.c.sockets.noteRoundTrip(co.key.node, time.Since(began)) > queueDelay:
			delays, late = delays+1, true
		default:
			delays, prompt = 0, true
		}
		if delays == probeDelays || losses >= probeLosses && prompt && delays == 0 {
			break
		}
	}
	if losses >= probeLosses {
		state = topology.LinkLossy
	}
	return state, delays == probeDelays || !prompt && probeExchanges-losses >= probeDelays // a queue can lose many responses
}

// watch returns the result of run, unless the probe stops making progress. It counts ticks rather than time, because
// a pause of this process says nothing about the link.
func (p *probe) watch(ctx context.Context, done <-chan topology.LinkState) topology.LinkState {
	ticker := time.NewTicker(probeCheck)
	defer ticker.Stop()
	last, _ := socketTraffic(p.Conn)
	for idle := time.Duration(0); ; {
		select {
		case state := <-done:
			return state
		case <-ctx.Done():
			return topology.LinkWorks
		case <-ticker.C:
		}
		now, _ := socketTraffic(p.Conn)
		now.Bytes += p.received.Load()
		switch idle += probeCheck; {
		case now.Bytes != last.Bytes:
			last, idle = now, 0
		case idle >= probeStall && now.Retransmits > last.Retransmits+1:
			return p.explainStall(true)
		case idle >= probePatience:
			return p.explainStall(false)
		}
	}
}

func (p *probe) explainStall(losesPackets bool) topology.LinkState {
	switch {
	case p.transferring.Load():
		return topology.LinkInterrupted
	case !losesPackets:
		return topology.LinkUnresponsive
	case p.large.Load():
		return topology.LinkBlocked
	}
	return topology.LinkStalled
}
