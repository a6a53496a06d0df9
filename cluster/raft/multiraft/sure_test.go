package multiraft

import (
	"slices"
	"testing"
	"time"

	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// TestSureTime checks the result of Time after clocks were changed. Each step sets the clock of a store of one process,
// or lets a client confirm it.
func TestSureTime(t *testing.T) {
	tier.Integration(t)
	const h, day = time.Hour, 24 * time.Hour
	type step struct {
		what  string
		wait  time.Duration
		clock time.Duration // difference from the true time from now on
		off   time.Duration // before that, the process is stopped for this time
		// client is the difference from the true time of the clock of a client that signs a request every minute of wait;
		// never: there is none
		client time.Duration
		want   time.Duration // Time, relative to the true time
	}
	const never = time.Duration(1 << 62)
	for name, steps := range map[string][]step{
		"23 hours ahead, and clients whose clocks are right": {
			{what: "start", off: h, clock: 23 * h, client: never, wait: day, want: -h}, // the requests are rejected
		},
		"no clients at all": {
			{what: "a night off", off: 12 * h, client: never, wait: 30 * day, want: -12 * h},
			{what: "another", off: 12 * h, client: never, wait: 30 * day, want: -24 * h},
		},
		"a night off": {
			{what: "start", off: 12 * h, client: never, wait: h, want: -12 * h},
			{what: "a client", client: 0, wait: h, want: -12 * h},
			{what: "an hour later", client: 0, wait: 20 * time.Minute, want: 0},
		},
		"years off": {
			{what: "start", off: 1000 * day, client: 0, wait: 6 * day, want: -1000 * day},
			{what: "a week later", client: 0, wait: 25 * h, want: 0},
		},
		"a client on a machine with the same wrong clock": {
			{what: "ahead", clock: 30 * day, client: 30 * day, wait: 2 * day, want: 0},
			{what: "set right", client: 0, wait: h, want: 0},
		},
		"back and forth": {
			{what: "ahead", clock: 30 * day, client: never, wait: h, want: 0},
			{what: "back", client: 0, wait: h, want: 0},
			{what: "behind", clock: -30 * day, client: never, wait: h, want: -30 * day},
			{what: "ahead again", clock: 30 * day, client: never, wait: 10 * day, want: -30 * day},
			{what: "back to what a client has confirmed", client: never, wait: 2 * day, want: -30 * day},
			{what: "for days", client: never, wait: 2 * day, want: 0},
		},
		"years ago for some minutes": {
			{what: "right", client: 0, wait: h, want: 0},
			{what: "behind", clock: -3000 * day, client: never, wait: 10 * time.Minute, want: -3000 * day},
			{what: "NTP", client: 0, wait: 9 * time.Minute, want: -3000 * day},
			{what: "as long again", client: 0, wait: 2 * time.Minute, want: 0},
			{what: "a restart", off: time.Minute, clock: -3000 * day, client: never, wait: 10 * time.Minute, want: -3000 * day},
			{what: "NTP again", client: 0, wait: 12 * time.Minute, want: 0},
		},
		"what was confirmed before the clock was set": {
			{what: "right", client: 0, wait: h, want: 0},
			{what: "ahead", clock: 23 * h, client: never, wait: 10 * day, want: 0},
		},
		"by some minutes": {
			{what: "ahead", clock: 10 * time.Minute, client: 0, wait: h, want: 0},
			{what: "and more, which clients refuse", clock: 20 * time.Minute, client: never, wait: day, want: 0},
		},
		"of 1970, before NTP": {
			{what: "start", off: h, clock: -30 * 365 * day, client: never, wait: time.Minute, want: -30 * 365 * day},
			{what: "NTP", client: never, wait: h, want: -h},
			{what: "a client", client: 0, wait: 7 * time.Minute, want: 0},
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var clock bubble.Clock
				c := timedCell(t, &clock)
				c.groupTime("begun")
				c.h.ClientAgrees(time.Now())
				for _, s := range steps {
					if s.off > 0 {
						kept := c.h.KeptClock()
						c.close()
						time.Sleep(s.off)
						clock.Set(s.clock)
						c.cfg.Kept = kept
						c.start()
					}
					clock.Set(s.clock)
					for end := time.Now().Add(s.wait); time.Now().Before(end); time.Sleep(time.Minute) {
						if s.client != never {
							c.h.ClientAgrees(time.Now().Add(s.client))
						}
						if got := time.UnixMilli(c.h.Time().UnixMilli()).Sub(time.Now()); got > time.Second {
							t.Fatalf("%s: Time is %v ahead of the true time", s.what, got)
						}
					}
					if got := time.UnixMilli(c.h.Time().UnixMilli()).Sub(time.Now()); (got - s.want).Abs() > 3*time.Second {
						t.Errorf("%s: Time is %v off, want %v", s.what, got, s.want)
					}
				}
				c.close()
			})
		})
	}
}

// TestSureTimeOfNodes checks that nodes that agree confirm a time like clients do. All of them may have used the same
// wrong time server.
func TestSureTimeOfNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var clock bubble.Clock
		c := timedCell(t, &clock)
		c.groupTime("begun")
		look := func(what string, want time.Duration) {
			t.Helper()
			if got := time.UnixMilli(c.h.Time().UnixMilli()).Sub(time.Now()); (got - want).Abs() > time.Second {
				t.Errorf("%s: Time is %v off, want %v", what, got, want)
			}
		}
		pass := func(d time.Duration, others ...time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Minute) {
				for i, o := range others {
					c.h.NoteClock(topology.NodeID(rune('a'+i)), o-clock.Ahead())
				}
			}
		}
		clock.Set(200 * 24 * time.Hour)
		pass(9*time.Minute, clock.Ahead(), clock.Ahead())
		look("all are ahead", 0)
		if d := c.groupTime("all are ahead"); d != 0 {
			t.Errorf("commands are stamped %v ahead after some minutes with wrong clocks", d)
		}
		clock.Set(0)
		pass(time.Hour, 0, 0)
		look("all are right again", 0)
		clock.Set(time.Hour)
		pass(time.Hour, 0, 0)
		look("ahead of both others", 0)
		clock.Set(0)
		pass(time.Hour, 0, 0)

		kept := c.h.KeptClock()
		c.close()
		time.Sleep(10 * time.Hour)
		c.cfg.Kept = kept
		c.start()
		pass(59*time.Minute, 0, 0)
		look("all were off", -10*time.Hour)
		pass(3*time.Minute, 0, 0)
		look("all were off, an hour ago", 0)
		c.close()
	})
}

// TestYoungest checks the age of data that was written while the store's time was behind: it counts from the moment at
// which the store learned the correct time. Data that was written before has the age that its timestamp says.
func TestYoungest(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		var clock bubble.Clock
		c := timedCell(t, &clock)
		c.groupTime("before")
		before := c.h.TimeMS()
		for name, behind := range map[string]time.Duration{"clock of 1970": -10000 * day, "right clock that is not believed yet": 0} {
			kept := c.h.KeptClock()
			c.close()
			time.Sleep(100 * day)
			clock.Set(behind)
			c.cfg.Kept = kept
			c.start()
			time.Sleep(time.Minute)
			c.groupTime("while it is behind")
			dated, written := c.h.TimeMS(), time.Now().UnixMilli()
			if dated > written-90*day.Milliseconds() {
				t.Fatalf("%s: the store knows the time", name)
			}
			time.Sleep(time.Minute)
			clock.Set(0)
			c.h.ClientAgrees(time.Now())
			if d := c.groupTime("set right"); d != 0 {
				t.Fatalf("%s: %v off", name, d)
			}
			if got := c.h.Youngest(dated); got < written || got > time.Now().UnixMilli() {
				t.Errorf("%s: what was written %v ago counts as %v old", name, 2*time.Minute, time.Since(time.UnixMilli(got)))
			}
			if got := c.h.Youngest(before); got != before {
				t.Errorf("%s: what was written before counts as %v old", name, time.Since(time.UnixMilli(got)))
			}
			time.Sleep(10 * day)
			c.groupTime("much later")
			if now := c.h.TimeMS(); c.h.Youngest(now) != now {
				t.Errorf("%s: what is written much later has another date", name)
			}
			before = c.h.TimeMS()
		}
		c.close()
	})
}

func TestAddLate(t *testing.T) {
	var all []Late
	for i := range int64(3 * lateMax) {
		at := i * i * 100
		all = addLate(all, Late{at, at + 50, at + 70})
	}
	if len(all) > lateMax || !slices.IsSortedFunc(all, func(a, b Late) int { return int(a.From - b.From) }) {
		t.Fatalf("%d: %v", len(all), all)
	}
	for i := range int64(3 * lateMax) { // none is lost
		ms := i*i*100 + 25
		if !slices.ContainsFunc(all, func(l Late) bool { return l.From <= ms && ms <= l.To && l.Until >= ms+45 }) {
			t.Errorf("%d is forgotten: %v", ms, all)
		}
	}
	if got := addLate([]Late{{10, 20, 30}, {40, 50, 60}}, Late{15, 45, 100}); !slices.Equal(got, []Late{{10, 50, 100}}) {
		t.Error(got)
	}
}
