package multiraft

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// timed is a tape that also maintains its group's time, like the store's state machines.
type timed struct{ tape }

func (m *timed) key() []byte { return tapeKey(m.g, 0x22, 0xff) }

func (m *timed) Apply(b *pebble.Batch, entries []topology.Entry) ([][]byte, error) {
	ms, err := m.TimeMS(b)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		ms = max(ms, e.TimeMS)
	}
	if err := b.Set(m.key(), binary.BigEndian.AppendUint64(nil, uint64(ms)), nil); err != nil {
		return nil, err
	}
	return m.tape.Apply(b, entries)
}

func (m *timed) TimeMS(r pebble.Reader) (int64, error) {
	v, err := get(r, m.key())
	if err != nil || v == nil {
		return 0, err
	}
	return int64(binary.BigEndian.Uint64(v)), nil
}

// timedCell returns a store with one drive that uses this clock.
func timedCell(t *testing.T, clock *bubble.Clock) *cell {
	c := newCell(t, memfs.New(), 1, Config{
		Now:             clock.Now,
		NewStateMachine: func(g topology.GroupID) StateMachine { return &timed{tape{g: g}} },
	})
	c.birth(testGroup(1, 0))
	return c
}

// groupTime proposes a command and returns the difference between the group's time after it and the correct time.
func (c *cell) groupTime(what string) time.Duration {
	c.t.Helper()
	c.propose(1, what)
	return time.UnixMilli(c.h.TimeMS()).Sub(time.Now()).Round(time.Second)
}

// In a store of one process, a clock that is years ahead at a start must not change the store's time, because otherwise
// locks would expire and the time could never be corrected. A clock that is correct after years must change it as soon
// as a client confirms the time.
func TestYearsOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const year = 365 * 24 * time.Hour
		var clock bubble.Clock
		c := timedCell(t, &clock)
		if d := c.groupTime("begun"); d != 0 {
			t.Errorf("a new store's time is %v ahead", d)
		}
		c.close()
		time.Sleep(time.Minute)
		clock.Set(10 * year)
		c.start()
		if d := c.groupTime("years ahead"); d > 0 || d < -2*time.Minute {
			t.Errorf("with a clock that is years ahead the store's time is %v off", d)
		}
		if c.h.ClockFault().Cause != topology.ClockUnconfirmed {
			t.Error("nothing is said of a clock that is years ahead")
		}
		time.Sleep(48 * time.Hour)
		if d := c.groupTime("years ahead for two days"); d > 0 || d < -2*time.Minute {
			t.Errorf("after two days with that clock the store's time is %v off", d)
		}
		clock.Set(0)
		if d := c.groupTime("set right"); d != 0 || c.h.ClockFault().Cause != "" {
			t.Errorf("with the clock set right the store's time is %v off: %s", d, c.h.ClockFault().Cause)
		}

		clock.Set(-30 * year) // a machine without a clock battery, before NTP has set the time
		c.close()
		c.start()
		if d := c.groupTime("1970"); d < -time.Minute || d > 0 || c.h.ClockFault().Cause == "" {
			t.Errorf("with a clock of 1970 the store's time is %v off, and it says %q", d, c.h.ClockFault().Cause)
		}
		clock.Set(0)
		if d := c.groupTime("after NTP"); d != 0 {
			t.Errorf("with the clock set right the store's time is %v off", d)
		}

		c.close()
		time.Sleep(year)
		c.start()
		c.h.ClientAgrees(clock.Now())
		if d := c.groupTime("off for a year"); d != 0 || c.h.ClockFault().Cause != "" {
			t.Errorf("after a year switched off the store's time is %v off: %s", d, c.h.ClockFault().Cause)
		}
		c.close()
	})
}

// If the time of a group is ahead of the clock because the clock was wrong earlier, it continues more slowly. If it
// stopped, all outcomes would be kept until the clock has caught up. At normal speed it would remain ahead forever.
func TestTimeAheadGoesOn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var clock bubble.Clock
		clock.Set(10 * time.Hour)
		c := timedCell(t, &clock)
		c.groupTime("ahead")
		clock.Set(0)
		for hour, want := range []time.Duration{10, 9, 8, 7, 6} {
			for i := range 20 { // the time of many commands in quick succession must not be lost by rounding
				if d := c.groupTime("back"); (d - want*time.Hour).Abs() > time.Minute {
					t.Fatalf("command %d after %d hours: %v ahead, want %v hours", i, 2*hour, d, int64(want))
				}
			}
			time.Sleep(2 * time.Hour)
		}
		time.Sleep(20 * time.Hour)
		if d := c.groupTime("caught up"); d != 0 {
			t.Errorf("%v off in the end", d)
		}
		c.close()
	})
}

// Which clock is accepted, depending on what is known of the others. If two clocks disagree, the later one is rejected,
// unless the store has evidence that the earlier one is wrong.
func TestClockJudgement(t *testing.T) {
	const h = time.Hour
	for name, c := range map[string]struct {
		others []time.Duration // relative to this clock
		seen   time.Duration   // the store's time, relative to this clock; 0: not known
		want   time.Duration   // the resulting timestamp, relative to this clock
		off    bool
	}{
		"alone":                                   {},
		"all agree":                               {others: []time.Duration{time.Second, -2 * time.Second}},
		"one of three is wrong":                   {others: []time.Duration{-h, 0}},
		"ours is ahead of both":                   {others: []time.Duration{-h, -h}, want: -h, off: true},
		"ours is behind both":                     {others: []time.Duration{h, h}, want: h, off: true},
		"all differ: the middle one counts":       {others: []time.Duration{-h, h}},
		"all differ, ours is the first":           {others: []time.Duration{h, 2 * h}, want: h, off: true},
		"one of three is down, ours is ahead":     {others: []time.Duration{-h}, want: -h, off: true},
		"one of three is down, ours is behind":    {others: []time.Duration{h}},
		"the other one is of 1970":                {others: []time.Duration{-300000 * h}, seen: -h},
		"ours is of 1970":                         {others: []time.Duration{200000 * h}, seen: 200000*h - h, want: 200000 * h, off: true},
		"all are behind a store that was ahead":   {others: []time.Duration{-h}, seen: 10 * h, want: -h, off: true},
		"a year off, and the others say the same": {others: []time.Duration{0, 0}, seen: -9000 * h},
		"a year ahead, all alone":                 {seen: -9000 * h, want: -9000 * h},
		"a weekend's night off, all alone":        {seen: -20 * h},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				host, err := New(Config{NewStateMachine: func(topology.GroupID) StateMachine { return nil }})
				if err != nil {
					t.Fatal(err)
				}
				defer host.Close()
				if c.seen != 0 {
					host.clocks.sawTime(time.Now().Add(c.seen).UnixMilli())
				}
				for i, o := range c.others {
					host.NoteClock(topology.NodeID(rune('a'+i)), o)
				}
				time.Sleep(2 * time.Hour) // the times of nodes that are down now still count
				_, off := host.ClockOffsets()
				if got := time.UnixMilli(host.nowMS()).Sub(time.Now()); got != c.want || off != c.off {
					t.Errorf("stamps %v from its own clock, off %v; want %v, %v", got, off, c.want, c.off)
				}
				if (host.ClockFault().Cause != "") != (c.want != 0 || c.seen > 0) {
					t.Errorf("it says %q", host.ClockFault().Cause)
				}
			})
		})
	}
}

// A leader whose clock differs from most others transfers its leadership. It can lead again when its clock agrees, or
// if no other node becomes the leader.
func TestWrongClock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := newTrio(t, Config{})
		l := o.leader()
		h := o.cells[l].h
		h.NoteClock("a", -time.Hour)
		h.NoteClock("b", -time.Hour)
		o.propose("continues")
		time.Sleep(time.Second)
		next := o.leader()
		if next == l {
			t.Error("it leads still")
		}
		if err := o.cells[next].h.TransferLeader(testCtx(t, time.Second), 1, o.g.Replicas[l].ID); err == nil {
			t.Error("it let itself be elected")
		}
		o.cells[next].close() // its log may be the only complete one now
		time.Sleep(time.Minute)
		o.propose("with one of three down")

		h.NoteClock("a", 0)
		h.NoteClock("b", 0)
		if _, off := h.ClockOffsets(); off {
			t.Error("still off")
		}
		for i, c := range o.cells {
			if i != next {
				c.close()
			}
		}
	})
}
