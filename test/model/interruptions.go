package model

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/cluster/net/rpc"
	"cairn/storage/topology"
	"cairn/test/testkit/memfs"
)

// Interruption is a fault that begins inside a step, and ends with it. The zero value is none.
type Interruption struct {
	Fault   string // a key of nodeFaults
	Trigger string // diskChange or networkTransfer
	Count   int    // the fault begins at this occurrence of the trigger, anywhere in the step's site
}

// Triggers of interruptions.
const (
	diskChange      = "disk"
	networkTransfer = "network"
)

func (i Interruption) String() string { return fmt.Sprintf("%s@%s:%d", i.Fault, i.Trigger, i.Count) }

func parseInterruption(text string) (i Interruption, err error) {
	_, err = fmt.Sscanf(strings.NewReplacer("@", " ", ":", " ").Replace(text), "%s %s %d", &i.Fault, &i.Trigger, &i.Count)
	if _, ok := nodeFaults()[i.Fault]; err != nil || !ok || i.Trigger != diskChange && i.Trigger != networkTransfer || i.Count < 1 {
		return i, fmt.Errorf("want during=FAULT@%s:N or during=FAULT@%s:N, with one of the faults %v", diskChange, networkTransfer, sortedKeys(nodeFaults()))
	}
	return i, nil
}

// nodeFault is a temporary fault of one machine, or of its connections.
type nodeFault struct {
	betweenNodes bool // it needs a cluster
	// begin may run in any goroutine, so it changes only the simulated disks and network.
	begin func(victim)
}

// victim is the machine that a fault strikes.
type victim struct {
	*process
	sim              *netsim.Sim
	node, peer, site string // as network rules name them
}

func nodeFaults() map[string]nodeFault {
	const delay = netsim.Duration(20 * time.Millisecond)
	return map[string]nodeFault{
		"kill":      {false, func(v victim) { v.kill((*memfs.Mem).KillClone) }},
		"power-cut": {false, func(v victim) { v.kill(afterPowerCut) }},
		// Depending on the moment, a client disconnects in its body, or loses the response.
		"disconnect":   {false, func(v victim) { v.reset(v.site, "zone:clients") }},
		"reset":        {true, func(v victim) { v.reset(v.node, v.site) }},
		"isolation":    {true, func(v victim) { v.add(netsim.Rule{From: v.node, To: v.site, BlackHole: true}) }},
		"no-output":    {true, func(v victim) { v.add(netsim.Rule{From: v.node, To: v.site, BlackHole: true, OneWay: true}) }},
		"no-input":     {true, func(v victim) { v.add(netsim.Rule{From: v.site, To: v.node, BlackHole: true, OneWay: true}) }},
		"one-link":     {true, func(v victim) { v.add(netsim.Rule{From: v.node, To: v.peer, BlackHole: true}) }},
		"no-calls-in":  {true, func(v victim) { v.add(netsim.Rule{From: v.site, To: v.node, Firewall: true}) }},
		"no-calls-out": {true, func(v victim) { v.add(netsim.Rule{From: v.node, To: v.site, Firewall: true}) }},
		"mtu":          {true, func(v victim) { v.add(netsim.Rule{From: v.node, To: v.site, MTU: 1400}) }},
		"loss":         {true, func(v victim) { v.add(netsim.Rule{From: v.node, To: v.site, Loss: 0.25}) }},
		"slow-links": {true, func(v victim) {
			v.add(netsim.Rule{From: v.node, To: v.site, Latency: delay, Jitter: delay, Loss: 0.002})
		}},
		"firewall": {true, func(v victim) {
			v.firewall.Store(true)
			v.reset(v.node, v.site)
		}},
	}
}

func afterPowerCut(mem *memfs.Mem) *memfs.Mem { return mem.CrashClone(uint64(mem.Used())) }

func (v victim) add(rule netsim.Rule) {
	must(v.sim.Set(netsim.Rules{Rules: append(v.sim.Rules().Rules, rule)}))
}

// reset breaks the open connections between two places.
func (v victim) reset(from, to string) {
	before := v.sim.Rules()
	v.add(netsim.Rule{From: from, To: to, Partition: true})
	must(v.sim.Set(before))
}

// prepareFault returns the functions that begin and end a fault of the nth machine that runs. end also starts that
// machine again.
func (s *site) prepareFault(f nodeFault, n int) (begin, end func()) {
	running := s.running()
	m, peer := running[n%len(running)], running[(n+1)%len(running)]
	v := victim{m.process, s.world.sim, "node:" + m.host, "node:" + peer.host, "zone:" + s.name}
	return func() { f.begin(v) }, func() {
		v.firewall.Store(false)
		s.world.setRules(s.world.rules)
		if s.disturb(); f.betweenNodes {
			s.affect(s.drives()...) // either end of a link may have missed writes
		}
		if !m.running() && !m.lost {
			m.start()
		}
		eventually(20*time.Second, m.ready)
	}
}

// countdown is an interruption that waits for its trigger.
type countdown struct {
	trigger string
	left    atomic.Int64
	begin   func()
}

// notice counts one occurrence of a trigger. It is safe for concurrent use.
func (s *site) notice(trigger string) {
	if c := s.countdown.Load(); c != nil && c.trigger == trigger && c.left.Add(-1) == 0 {
		c.begin()
	}
}

// interrupted reports whether the interruption of the current step has begun.
func (s *site) interrupted() bool {
	c := s.countdown.Load()
	return c != nil && c.left.Load() <= 0
}

// runInterrupted runs an operation with the step's interruption, unless that would exceed what cairn has promised.
func (c *call) runInterrupted(run func(*call) error) error {
	s, fault := c.site, nodeFaults()[c.During.Fault]
	if s.damage.permanent || len(s.running()) == 0 || fault.betweenNodes && !s.layout.cluster {
		return run(c)
	}
	begin, end := s.prepareFault(fault, c.random.IntN(len(s.machines)))
	pending := &countdown{trigger: c.During.Trigger, begin: begin}
	pending.left.Store(int64(c.During.Count))
	s.countdown.Store(pending)
	err := run(c)
	if s.countdown.Store(nil); pending.left.Load() <= 0 {
		c.report(Event{Checked: []string{interruptedStep}})
		end()
	}
	return err
}

const interruptedStep = "interrupted step"

// watchedDial returns a function whose connections report their transfers to the site.
func (s *site) watchedDial(dial netsim.DialFunc) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return watchedConn{conn, s}, nil
	}
}

type watchedConn struct {
	net.Conn
	site *site
}

func (c watchedConn) Write(p []byte) (int, error) {
	c.site.notice(networkTransfer)
	return c.Conn.Write(p)
}

// Traffic passes on the counters of the simulated connection.
func (c watchedConn) Traffic() (topology.LinkTraffic, bool) {
	return c.Conn.(rpc.TrafficCounter).Traffic()
}

// Unacknowledged and RoundTrip pass on its rpc.SendQueue.
func (c watchedConn) Unacknowledged() int      { return c.Conn.(rpc.SendQueue).Unacknowledged() }
func (c watchedConn) RoundTrip() time.Duration { return c.Conn.(rpc.SendQueue).RoundTrip() }

// firewalledListener accepts and closes new connections while its firewall is on, as a proxy would.
type firewalledListener struct {
	net.Listener
	on *atomic.Bool
}

func (l firewalledListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || !l.on.Load() {
			return conn, err
		}
		_ = conn.Close() // it cannot fail
	}
}
