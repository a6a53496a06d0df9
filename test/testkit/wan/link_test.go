//go:build linux

package wan

import (
	"encoding/binary"
	"testing"
	"time"
)

func packetTo(port uint16, size int) packet {
	p := make(packet, size)
	binary.BigEndian.PutUint16(p[22:], port)
	return p
}

func TestFullLinkSpacesPacketsAndDropsBeyondItsQueue(t *testing.T) {
	l, now := newLink(), time.Now()
	l.set(Conditions{Delay: 20 * time.Millisecond, Mbit: 10})
	p := packetTo(9000, 1250) // one millisecond
	for i := range 101 {
		want := time.Duration(21+i) * time.Millisecond
		if arrival, ok := l.schedule(p, now); !ok || arrival.Sub(now) != want {
			t.Fatalf("packet %d arrives (%v) after %v, expected %v", i, ok, arrival.Sub(now), want)
		}
	}
	if _, ok := l.schedule(p, now); ok {
		t.Error("a packet waits for over 100 ms, expected it to be dropped")
	}
}

func TestFaultsDropOnlyTheirPackets(t *testing.T) {
	for conditions, want := range map[Conditions]bool{
		{}:                  true,
		{Loss: 1}:           false,
		{MaxPacket: 1400}:   true,
		{MaxPacket: 1399}:   false,
		{BlockedPort: 9001}: true,
		{BlockedPort: 9002}: false,
	} {
		l := newLink()
		l.set(conditions)
		if _, ok := l.schedule(packetTo(9002, 1400), time.Now()); ok != want {
			t.Errorf("with %+v, 1,400 bytes to port 9002 arrive: %v, expected %v", conditions, ok, want)
		}
	}
}
