package netsim

import "net"

// Pipe is a connection that follows the rules and has no real connection below it.
type Pipe struct{ c *conn }

// End is one end of a Pipe.
type End interface {
	net.Conn

	// Kill simulates the end of the process that has this end.
	Kill()
}

// NewPipe returns a connection between two places. The addresses are those of the dialling end. The caller must call
// Start, unless it discards the Pipe.
func (s *Sim) NewPipe(from, to Place, local, remote net.Addr) *Pipe {
	return &Pipe{s.newConn(from, to, local, remote)}
}

// Start registers the connection with its simulator, so that changes of the rules affect it.
func (p *Pipe) Start() { p.c.sim.add(p.c) }

// Dialled returns the end of the node that dials.
func (p *Pipe) Dialled() End { return p.c.dialled }

// Accepted returns the end of the node that listens.
func (p *Pipe) Accepted() End { return p.c.accepted }

// Over reports whether both ends are closed or the connection is broken.
func (p *Pipe) Over() bool {
	p.c.state.Lock()
	defer p.c.state.Unlock()
	return p.c.state.closed == 2 || p.c.state.reset
}
