package links

import (
	"strings"
	"testing"
	"time"

	"cairn/cluster"
)

func TestMonitorConfirmsOnlyLastingFaults(t *testing.T) {
	for _, c := range []struct {
		probes string // one each tick: passed, blocked, stalled, unresponsive or lossy
		bytes  int64
		want   cluster.LinkState
	}{
		{"bb", 0, cluster.LinkWorks},
		{"bbb", 0, cluster.LinkBlocked},
		{"sss", 0, cluster.LinkStalled},
		{"bbbbbbbb.", 0, cluster.LinkWorks},
		{"l.s.l", 0, cluster.LinkLossy},
		{"l...l...l", 0, cluster.LinkWorks},
		{"b...b...b...", 0, cluster.LinkFlapping},
		{"b.b.b" + strings.Repeat(".", 30), 0, cluster.LinkWorks},
		{"..." + strings.Repeat("lbbl", 20), busyBytes, cluster.LinkWorks},
		{"..." + strings.Repeat("b", 10), busyBytes, cluster.LinkBlocked},
	} {
		m, now := Monitor{}, time.Unix(1e9, 0)
		for _, result := range c.probes {
			now = now.Add(Tick)
			if probe, _ := m.Observe(now, cluster.LinkTraffic{Bytes: c.bytes, Retransmits: 2}, false, false); probe {
				m.Record(now, now, cluster.LinkState(strings.IndexRune(".bsul", result)))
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
			probe, ping := m.Observe(time.Unix(1e9+i, 0), cluster.LinkTraffic{Bytes: bytes}, false, false)
			if pinged = pinged || ping; probe {
				t.Fatalf("a link with %d bytes in each tick is probed, want no probe", bytes)
			}
		}
		if pinged != (bytes == 0) {
			t.Errorf("%d bytes in each tick: pinged = %v, want pings only on an idle link", bytes, pinged)
		}
	}
}
