//go:build linux

// Package wan connects network namespaces through links with delay, limited rate and faults, so that real TCP meets
// them. It relays packets between tun devices, because many kernels lack netem. It needs root, ip(8) and nsenter(1).
//
// The namespaces have no names and no route to the outside. They disappear with the last process that uses them.
package wan

import (
	"errors"
	"net/netip"
	"sync"
)

const (
	subnet   = "10.231.79.0/24"
	maxHosts = 250
)

// Network is a set of hosts with a link from each to every other. It is safe for concurrent use.
type Network struct {
	mtu     int
	closed  chan struct{}
	workers sync.WaitGroup

	mu    sync.RWMutex
	hosts []*Host
	links map[direction]*link
}

type direction struct{ from, to netip.Addr }

// New returns a network without hosts. A larger MTU, in bytes, needs less CPU time at high rates.
func New(mtu int) *Network {
	return &Network{mtu: mtu, closed: make(chan struct{}), links: map[direction]*link{}}
}

// AddHost creates a namespace, with links that have no delay, limit or fault.
func (n *Network) AddHost() (*Host, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.hosts) == maxHosts {
		return nil, errors.New("the network has no address left")
	}
	addr := netip.MustParsePrefix(subnet).Addr().As4()
	addr[3] = byte(len(n.hosts) + 1)
	host, err := newHost(netip.AddrFrom4(addr), n.mtu)
	if err != nil {
		return nil, err
	}
	for _, other := range n.hosts {
		n.connect(host, other)
		n.connect(other, host)
	}
	n.hosts = append(n.hosts, host)
	n.workers.Go(func() { n.route(host) })
	return host, nil
}

func (n *Network) connect(from, to *Host) {
	l := newLink()
	n.links[direction{from.Addr, to.Addr}] = l
	n.workers.Go(func() { l.deliver(to.tun, n.closed) })
}

// route passes the packets that a host sends to their links, until its device is closed.
func (n *Network) route(from *Host) {
	buffer := make([]byte, n.mtu)
	for {
		size, err := from.tun.Read(buffer)
		if err != nil {
			return
		}
		p := packet(buffer[:size])
		if !p.isTCP() {
			continue
		}
		n.mu.RLock()
		l := n.links[direction{from.Addr, p.destination()}]
		n.mu.RUnlock()
		if l != nil {
			l.send(p)
		}
	}
}

// Set changes the links in one direction, from each of the sources to each of the targets.
func (n *Network) Set(sources, targets []*Host, c Conditions) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	for _, from := range sources {
		for _, to := range targets {
			if from != to {
				n.links[direction{from.Addr, to.Addr}].set(c)
			}
		}
	}
}

// SetBetween changes the links in both directions.
func (n *Network) SetBetween(these, those []*Host, c Conditions) {
	n.Set(these, those, c)
	n.Set(those, these, c)
}

// Bytes returns how much all links have delivered, with IP and TCP headers.
func (n *Network) Bytes() (total int64) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	for _, l := range n.links {
		total += l.delivered.Load()
	}
	return total
}

// Close removes the links and releases the namespaces.
func (n *Network) Close() {
	close(n.closed)
	n.mu.RLock()
	for _, host := range n.hosts {
		host.close()
	}
	n.mu.RUnlock()
	n.workers.Wait()
}
