package netsim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"cairn/storage/base/retry"
	"cairn/storage/base/textfile"
	"cairn/storage/topology"
)

// DialFunc dials a TCP address. It is the type that rpc's clients need.
type DialFunc func(ctx context.Context, addr string) (net.Conn, error)

// Sim contains the rules and the connections that they affect. It is safe for concurrent use.
type Sim struct {
	seed uint64
	mu   struct {
		sync.Mutex
		rules   Rules
		links   map[[2]Place]*link
		conns   map[*conn]struct{}
		changed chan struct{} // closed at the next Set
	}
}

// New returns a simulator without rules. The seed determines jitter and loss.
func New(seed uint64) *Sim {
	s := &Sim{seed: seed}
	s.mu.links = map[[2]Place]*link{}
	s.mu.conns = map[*conn]struct{}{}
	s.mu.changed = make(chan struct{})
	return s
}

// Set replaces the rules, even for open connections. After an error, nothing has changed.
func (s *Sim) Set(r Rules) error {
	if err := r.Validate(); err != nil {
		return err
	}
	r.Rules = slices.Clone(r.Rules)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.rules = r
	for ends, l := range s.mu.links {
		l.set(r.between(ends[0], ends[1]))
	}
	for c := range s.mu.conns {
		c.apply()
	}
	close(s.mu.changed)
	s.mu.changed = make(chan struct{})
	return nil
}

// Rules returns the current rules.
func (s *Sim) Rules() Rules {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Rules{slices.Clone(s.mu.rules.Rules)}
}

// Close resets the connections that were closed in a black hole and are waiting for its end. The rules remain in
// effect.
func (s *Sim) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.mu.conns {
		if c.isClosed() {
			c.reset(net.ErrClosed)
		}
	}
}

// Dialer returns a function that dials with dial from self, subject to the rules. locate returns the node that listens
// at an address. An address that locate does not know is dialled as if there were no rules.
func (s *Sim) Dialer(self Place, locate func(addr string) (Place, bool), dial DialFunc) DialFunc {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		to, known := locate(addr)
		if !known || to.Node == self.Node {
			return dial(ctx, addr)
		}
		if err := s.Reach(ctx, self, to, addr); err != nil {
			return nil, err
		}
		raw, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return s.wrap(raw, self, to), nil
	}
}

// Reach waits as long as a dial takes: a round trip, or until a black hole ends.
func (s *Sim) Reach(ctx context.Context, from, to Place, addr string) error {
	fail := func(err error) error {
		return &net.OpError{Op: "dial", Net: "tcp", Addr: Addr(addr), Err: err}
	}
	for {
		there, back, changed := s.ways(from, to)
		t, b := there.now(), back.now()
		if t.partition || b.partition {
			return fail(os.NewSyscallError("connect", syscall.ECONNREFUSED))
		}
		if !t.blackHole && !b.blackHole && !t.firewall {
			if wait := t.latency + b.latency; wait > 0 && !retry.Sleep(ctx, wait) {
				return fail(ctx.Err())
			}
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fail(ctx.Err())
		}
	}
}

// ways returns the links of both directions, and a channel that is closed when the rules change.
func (s *Sim) ways(from, to Place) (there, back *link, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.linkLocked(from, to), s.linkLocked(to, from), s.mu.changed
}

func (s *Sim) linkLocked(from, to Place) *link {
	ends := [2]Place{from, to}
	l := s.mu.links[ends]
	if l == nil {
		l = &link{rnd: rand.New(rand.NewPCG(s.seed, uint64(len(s.mu.links))))}
		l.set(s.mu.rules.between(from, to))
		s.mu.links[ends] = l
	}
	return l
}

// add registers a connection, or resets it if it has been cut off in the meantime.
func (s *Sim) add(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.conns[c] = struct{}{}
	c.apply()
}

func (s *Sim) remove(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.conns, c)
}

// Conns returns the number of connections that the rules affect.
func (s *Sim) Conns() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.conns)
}

// Addr is an address as it was dialled, or as its listener was given it.
type Addr string

func (Addr) Network() string  { return "tcp" }
func (a Addr) String() string { return string(a) }

// Load reads rules from a file. A missing file means no rules.
func Load(path string) (Rules, []byte, error) {
	text, err := textfile.Read(path)
	if os.IsNotExist(err) {
		return Rules{}, nil, nil
	}
	if err != nil {
		return Rules{}, nil, fmt.Errorf("network rules: %w", err)
	}
	r, err := Parse([]byte(text))
	return r, []byte(text), err
}

// Watch reads the file at every interval until ctx ends, and applies its rules when they have changed, starting with
// the current ones. If the file cannot be read or is invalid, the rules stay as they are. said (never nil) is called
// once for each change and each error.
func (s *Sim) Watch(ctx context.Context, path string, every time.Duration, said func(Rules, error)) {
	var last string
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for first := true; ; first = false {
		r, text, err := Load(path)
		now := string(text)
		if err != nil {
			now += "\x00" + err.Error()
		}
		if now != last || first && err != nil {
			last = now
			if err == nil {
				err = s.Set(r)
			}
			said(r, err)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// Locator returns a function for Dialer that finds the node at an address in the topology. An address that no node
// claims, or more than one, is not known.
func Locator(current func() *topology.Topology) func(addr string) (Place, bool) {
	return func(addr string) (p Place, ok bool) {
		for _, n := range current().Nodes {
			if n.State == topology.NodeRemoved || !slices.Contains(n.Addresses, addr) {
				continue
			}
			if ok {
				return Place{}, false
			}
			p, ok = Place{n.ID, n.Zone}, true
		}
		return p, ok
	}
}
