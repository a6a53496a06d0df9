//go:build linux

package wan

import (
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Conditions describe one direction of a link. A zero field has no effect. Packets are dropped without an ICMP error.
type Conditions struct {
	Delay       time.Duration
	Mbit        float64 // the rate in Mbit/s, including IP and TCP headers
	Loss        float64 // the probability that a packet is dropped; 1 cuts the link
	MaxPacket   int     // in bytes; larger packets are dropped, as with a wrong MTU
	BlockedPort uint16  // packets to this port are dropped, so connections in the other direction still work
}

const (
	// maxQueueDelay is the buffer of the router in front of a full link.
	maxQueueDelay = 100 * time.Millisecond
	// maxInFlight is enough packets of 1,500 bytes for 1 Gbit/s with a full queue and a delay of 50 ms.
	maxInFlight = 1 << 14
)

// packet is an IPv4 packet.
type packet []byte

// isTCP reports whether p is TCP without IP options. The other methods require that.
func (p packet) isTCP() bool             { return len(p) >= 40 && p[0] == 0x45 && p[9] == syscall.IPPROTO_TCP }
func (p packet) destination() netip.Addr { return netip.AddrFrom4([4]byte(p[16:20])) }
func (p packet) destinationPort() uint16 { return binary.BigEndian.Uint16(p[22:]) }

type delayedPacket struct {
	packet  packet
	arrival time.Time
}

// link carries packets in one direction, in order.
type link struct {
	inFlight  chan delayedPacket
	delivered atomic.Int64 // bytes

	mu         sync.Mutex
	conditions Conditions
	busyUntil  time.Time // when the last queued packet will have left
}

func newLink() *link { return &link{inFlight: make(chan delayedPacket, maxInFlight)} }

func (l *link) set(c Conditions) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conditions = c
}

// send queues a copy of p, or drops it.
func (l *link) send(p packet) {
	if arrival, ok := l.schedule(p, time.Now()); ok {
		select {
		case l.inFlight <- delayedPacket{slices.Clone(p), arrival}:
		default:
		}
	}
}

// schedule returns when p arrives, or false if it is dropped.
func (l *link) schedule(p packet, now time.Time) (arrival time.Time, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.conditions
	wait := max(0, l.busyUntil.Sub(now))
	tooLarge := c.MaxPacket > 0 && len(p) > c.MaxPacket
	if tooLarge || wait > maxQueueDelay || p.destinationPort() == c.BlockedPort || rand.Float64() < c.Loss {
		return time.Time{}, false
	}
	if c.Mbit > 0 {
		wait += time.Duration(float64(8*len(p)) / c.Mbit * float64(time.Microsecond))
	}
	l.busyUntil = now.Add(wait)
	return l.busyUntil.Add(c.Delay), true
}

func (l *link) deliver(device io.Writer, closed <-chan struct{}) {
	for {
		select {
		case <-closed:
			return
		case next := <-l.inFlight:
			time.Sleep(time.Until(next.arrival))
			if size, err := device.Write(next.packet); err == nil {
				l.delivered.Add(int64(size))
			}
		}
	}
}
