package links

import (
	"strings"
	"testing"
	"time"

	"cairn/storage/topology"
)

func TestMonitorConfirmsOnlyLastingFaults(t *testing.T) {
	for _, c := range []struct {
		probes string // one each tick: passed, blocked, stalled, unresponsive, lossy or interrupted
		bytes  int64
		want   topology.LinkState
	}{
		{"bb", 0, topology.LinkWorks},
		{"bbb", 0, topology.LinkBlocked},
		{"sss", 0, topology.LinkStalled},
		{"bbbbbbbb.", 0, topology.LinkWorks},
		{"iii", 0, topology.LinkInterrupted},
		{"...iiiiiiiiii", busyBytes, topology.LinkInterrupted},
		{"i...i...i...", 0, topology.LinkWorks},
		{"b.b.qb.b.b.l.l.l", 0, topology.LinkWorks}, // q: passed, but has waited in a queue
		{"q" + strings.Repeat("b", 12), 0, topology.LinkBlocked},
		{"l.s.l", 0, topology.LinkLossy},
		{"l...l...l", 0, topology.LinkWorks},
		{"b...b...b...", 0, topology.LinkFlapping},
		{"b.b.b" + strings.Repeat(".", 30), 0, topology.LinkWorks},
		{"..." + strings.Repeat("lbbl", 20), busyBytes, topology.LinkWorks},
		{"..." + strings.Repeat("b", 10), busyBytes, topology.LinkBlocked},
	} {
		m, now := Monitor{}, time.Unix(1e9, 0)
		for _, result := range c.probes {
			now = now.Add(Tick)
			traffic := topology.LinkTraffic{Bytes: c.bytes, Retransmits: 2, Queued: result == 'q'}
			if probe := m.Observe(now, traffic, false, false); probe >= Probe {
				m.Record(probe, now, now, topology.LinkState(max(0, strings.IndexRune(".bsul_i", result))))
			}
		}
		if got := m.Finding(now).State; got != c.want {
			t.Errorf("%q with %d bytes in each tick gives the state %d, want %d", c.probes, c.bytes, got, c.want)
		}
	}
}

func TestHealthyLinkIsNeverProbed(t *testing.T) {
	for _, bytes := range []int64{0, 100, 1 << 30} {
		m, pinged := Monitor{}, false
		for i := range int64(60) {
			action := m.Observe(time.Unix(1e9+i, 0), topology.LinkTraffic{Bytes: bytes}, false, false)
			if pinged = pinged || action == Ping; action >= Probe {
				t.Fatalf("a link with %d bytes in each tick is probed, want no probe", bytes)
			}
		}
		if pinged != (bytes == 0) {
			t.Errorf("%d bytes in each tick: pinged = %v, want pings only on an idle link", bytes, pinged)
		}
	}
}

func TestOnlyLostPacketsCauseAProbe(t *testing.T) {
	for duplicates, want := range map[int64]Action{0: Probe, 8: Probe, 9: Wait, 10: Wait, 11: Wait} {
		var m Monitor
		traffic := topology.LinkTraffic{Bytes: 1 << 20, Retransmits: 10, Duplicates: duplicates}
		if got := m.Observe(time.Unix(1e9, 0), traffic, false, false); got != want {
			t.Errorf("%+v gives the action %d, want %d", traffic, got, want)
		}
	}
}

func TestTransfersAreProbedAfterInterruptionsButDoNotFillTheLink(t *testing.T) {
	for _, c := range []struct {
		traffic topology.LinkTraffic
		suspect bool
		want    int
	}{
		{topology.LinkTraffic{Broken: true, Retransmits: 2}, false, 0},
		{topology.LinkTraffic{}, true, 1},
		{topology.LinkTraffic{Broken: true, Interrupted: true, Bytes: busyBytes}, false, 3},
	} {
		m, transfers := Monitor{}, 0
		for i := range int64(3 * transferRest) {
			now := time.Unix(1e9+i, 0)
			action := m.Observe(now, c.traffic, c.suspect, false)
			if action == ProbeTransfer {
				transfers++
			}
			if action >= Probe {
				m.Record(action, now, now.Add(Tick), topology.LinkWorks)
			}
		}
		if transfers != c.want {
			t.Errorf("%+v causes %d transfers", c, transfers)
		}
	}
}
