package multiraft

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A group's time is what its leaders stamp on commands, and it only increases. So a clock that is behind does no harm.
// A clock that is ahead does harm for as long as it was ahead: locks expire early, and new objects have dates in the
// future. Before a leader stamps what its clock shows, it checks whether others confirm it: the clocks of other nodes,
// the store's own time until now, and clients.

const (
	// clockRemember is how long a comparison with another node's clock is valid. Clocks continue at the same pace while
	// their node is down, and the monotonic clock shows if the local clock is set.
	clockRemember = 24 * time.Hour
	// clockFresh is how long a comparison is passed on to other nodes.
	clockFresh = time.Minute
	// clockJump is how far a clock may be ahead of everything that the store has seen without confirmation by others: the
	// store may have been off.
	clockJump = 24 * time.Hour
	// clockAgreed is how long nodes must agree on a time that is further ahead, if no client confirms it: all of them may
	// have used the same wrong time server.
	clockAgreed = 10 * time.Minute
	// clientOffsetMax is how far off the clock of a client may be whose signature counts (sigv4.SkewMax).
	clientOffsetMax = 15 * time.Minute
	// clockFirst is the earliest group time that means anything, in unix ms (the year 1990). Earlier times come from
	// machines without a clock.
	clockFirst = 631_152_000_000
	// clockLook is how long a judgement is valid, and by how much the clock may have been set since.
	clockLook = time.Second
)

// clocks contains the wall clocks that this process knows of. Each is stored as its base: what it would have shown, in
// unix ms, when the process started. The base stays the same unless the clock is set, so readings from different times
// can be compared.
type clocks struct {
	start   time.Time                 // start of the process, on the monotonic clock
	newest  atomic.Int64              // newest time of any local group, unix ms; 0: none
	seen    atomic.Int64              // base of newest when it was seen
	client  atomic.Int64              // base of the latest date that a client signed, unless an earlier client's was slightly later; 0: none
	verdict atomic.Pointer[clockView] // nil: not judged yet
	late    atomic.Pointer[[]Late]    // immutable
	mu      struct {
		sync.Mutex
		nodes map[topology.NodeID]clockSample
		tried time.Time // when a transfer of leadership was last tried
		sure  sure
		line  int64 // base of the clock that has stamped commands since lineMS of the replicas
	}
}

type clockSample struct {
	base int64
	at   time.Time
}

// clockView is a judgement of this node's clock. Times are bases.
type clockView struct {
	at    time.Time
	own   int64
	use   int64 // what commands are stamped with
	sure  int64 // the result of Time; 0: not known
	off   bool  // most other clocks show a different time: use is theirs
	alone bool  // the clock is far ahead of everything that the store has seen, and no client confirms it: use is the store's time
}

func (c *clocks) base(wall time.Time) int64 {
	return wall.UnixMilli() - time.Since(c.start).Milliseconds()
}

// sawTime records the time of a group. If calls are concurrent, any of them may win, because their times hardly differ.
func (c *clocks) sawTime(ms int64) {
	if ms > max(c.newest.Load(), clockFirst) {
		first := c.newest.Swap(ms) == 0
		c.seen.Store(ms - time.Since(c.start).Milliseconds())
		if first {
			c.verdict.Store(nil) // it was made without knowledge of the store's time
		}
	}
}

// NoteClock records by how much the wall clock of another node is ahead of this one's (negative: behind), as measured
// with a request and its response. Measurements that are uncertain by more than a second should not be recorded.
//
// This node compares its own clock with the median of all clocks that it heard of in the last day, including its own.
// While they differ by more than ClockOffsetMax, this node stamps commands with the median, transfers leadership to
// other nodes, and starts an election only where no other replica becomes the leader.
func (h *Host) NoteClock(node topology.NodeID, offset time.Duration) {
	c := &h.clocks
	now := time.Now()
	c.mu.Lock()
	if c.mu.nodes == nil {
		c.mu.nodes = map[topology.NodeID]clockSample{}
	}
	c.mu.nodes[node] = clockSample{c.base(h.cfg.Now().Add(offset)), now}
	v := h.judgeLocked()
	move := v.off && now.Sub(c.mu.tried) >= time.Second
	if move {
		c.mu.tried = now
	}
	c.mu.Unlock()
	if move && !h.closed.Load() {
		h.replicas.Range(func(_, v any) bool {
			if r := v.(*replica); r.raft.State() == raft.Leader {
				r.spawn(r.moveAway)
			}
			return true
		})
	}
}

// ClientAgrees records that a client has signed a request with this date, which agrees with this node's clock. Only a
// verified signature proves anything: what the server itself signs or writes is dated by the very clock in question.
func (h *Host) ClientAgrees(date time.Time) {
	c := &h.clocks
	own, look := c.base(h.cfg.Now()), clockLook.Milliseconds()
	signed, known := min(c.base(date), own), c.client.Load()
	if known <= own+look && known > signed-look && known < signed+2*clientOffsetMax.Milliseconds() {
		return // dates have whole seconds and arrive late, so the latest one is the most accurate
	}
	c.client.Store(signed)
	c.mu.Lock()
	defer c.mu.Unlock()
	h.judgeLocked()
}

// judge returns the current judgement of this node's clock.
func (h *Host) judge() *clockView {
	c := &h.clocks
	if v := c.verdict.Load(); v != nil && time.Since(v.at) < clockLook && abs(c.base(h.cfg.Now())-v.own) < clockLook.Milliseconds() {
		return v
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return h.judgeLocked()
}

// judgeLocked judges this node's clock again. If two halves of the clocks contradict each other, the later half loses,
// because stamped time cannot be taken back. The exception is an earlier half that is behind what the store has seen.
func (h *Host) judgeLocked() *clockView {
	c := &h.clocks
	limit, seen := h.cfg.ClockOffsetMax.Milliseconds(), c.seen.Load()
	v := &clockView{at: time.Now(), own: c.base(h.cfg.Now())}
	all := []int64{v.own}
	for n, s := range c.mu.nodes {
		if v.at.Sub(s.at) > clockRemember {
			delete(c.mu.nodes, n)
			continue
		}
		all = append(all, s.base)
	}
	slices.Sort(all)
	v.use = all[(len(all)-1)/2]
	if later := all[len(all)/2]; v.use < seen-limit && later >= seen-limit {
		v.use = later
	}
	if v.off = abs(v.use-v.own) > limit; !v.off {
		v.use = v.own
	}
	agree := 0
	for _, base := range all {
		if abs(base-v.use) <= limit {
			agree++
		}
	}
	proven := c.provenLocked(v, agree > 1, limit)
	v.sure = c.sureLocked(v, proven, limit)
	client := abs(v.use-c.client.Load()) <= clientOffsetMax.Milliseconds()
	if c.newest.Load() != 0 && v.use > seen+clockJump.Milliseconds() && !client && !(proven != 0 && v.at.Sub(c.mu.sure.since) >= clockAgreed) {
		v.alone, v.use = true, seen
	}
	h.lateLocked(v, limit)
	if old := c.verdict.Swap(v); (old != nil || v.off || v.alone) && (old == nil || old.off != v.off || old.alone != v.alone) {
		ahead := h.clockFault(v).AheadMS / 1000
		switch {
		case v.off:
			h.cfg.Logger.Error("clock of this node not trusted: it differs from most other nodes. Correct it with NTP", "seconds_ahead", ahead)
		case v.alone:
			h.cfg.Logger.Warn("clock of this node not trusted yet: it is ahead of the store's time. If it is wrong, correct it with NTP",
				"seconds_ahead", ahead)
		default:
			h.cfg.Logger.Info("clock of this node trusted again")
		}
	}
	return v
}

// Now returns the time that this node's clock shows, if the store trusts it, and otherwise the time that the store uses
// instead. It may be ahead: see Time.
func (h *Host) Now() time.Time { return time.UnixMilli(h.nowMS()) }

// nowMS returns the time to stamp on commands, in unix ms.
func (h *Host) nowMS() int64 {
	v := h.judge()
	if v.use == v.own {
		return h.cfg.Now().UnixMilli()
	}
	return v.use + time.Since(h.clocks.start).Milliseconds()
}

// TimeMS returns the newest time of any group with a replica in this process, in unix ms, or 0 if there is none.
func (h *Host) TimeMS() int64 { return h.clocks.newest.Load() }

// ClockOffsets returns the other nodes' wall clocks minus this one's, as heard in the last day, and whether this node's
// clock is the wrong one. A node hears directly of the nodes to which it sends Raft messages, and of the others through
// the leader of the system group.
func (h *Host) ClockOffsets() (offsets map[topology.NodeID]time.Duration, off bool) {
	c := &h.clocks
	c.mu.Lock()
	defer c.mu.Unlock()
	v := h.judgeLocked()
	offsets = map[topology.NodeID]time.Duration{}
	for n, s := range c.mu.nodes {
		offsets[n] = time.Duration(s.base-v.own) * time.Millisecond
	}
	return offsets, v.off
}

// Clocks returns the current time on the clocks of the nodes that were heard of in the last minute.
func (h *Host) Clocks() map[topology.NodeID]time.Time {
	c := &h.clocks
	c.mu.Lock()
	defer c.mu.Unlock()
	out := map[topology.NodeID]time.Time{}
	for n, s := range c.mu.nodes {
		if time.Since(s.at) <= clockFresh {
			out[n] = time.UnixMilli(s.base).Add(time.Since(c.start))
		}
	}
	return out
}

// ClockFault returns what is wrong with this node's clock.
func (h *Host) ClockFault() topology.ClockFault { return h.clockFault(h.judge()) }

func (h *Host) clockFault(v *clockView) topology.ClockFault {
	seen := h.clocks.seen.Load() // 0 is behind every clock
	switch {
	case v.off:
		return topology.ClockFault{Cause: topology.ClockOutvoted, AheadMS: v.own - v.use}
	case v.alone:
		return topology.ClockFault{Cause: topology.ClockUnconfirmed, AheadMS: v.own - seen}
	case seen-v.own > clientOffsetMax.Milliseconds():
		return topology.ClockFault{Cause: topology.ClockBehind, AheadMS: v.own - seen}
	}
	return topology.ClockFault{}
}

func abs(ms int64) int64 { return max(ms, -ms) }

// slewMin is how far a group's time must be ahead of the clock to continue at half pace. If it is less far ahead, it
// waits.
const slewMin = time.Minute

// pace controls a group's time while that is ahead of all clocks. The time continues at half their pace, so that
// outcomes still expire and the clocks catch up.
type pace struct {
	on atomic.Bool
	mu struct {
		sync.Mutex
		from int64 // unix ms, at at
		at   time.Time
	}
}

// stampMS returns the time to stamp on a command that is proposed here.
func (r *replica) stampMS() int64 {
	now, last := r.h.nowMS(), r.timeMS.Load()
	p := &r.pace
	if now > last-slewMin.Milliseconds() {
		p.on.Store(false)
		return now
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.mu.from + time.Since(p.mu.at).Milliseconds()/2
	if !p.on.Swap(true) || t < last {
		t = last + 1 // later than everything written before; see Late
		p.mu.from, p.mu.at = t, time.Now()
	}
	return t
}

// sawTime records the time of an applied command, or of the state.
func (r *replica) sawTime(ms int64) {
	if ms > r.timeMS.Load() { // only one goroutine writes it
		r.timeMS.Store(ms)
		r.h.clocks.sawTime(ms)
	}
}

// readTime records the time of the state.
func (r *replica) readTime() error {
	timed, ok := r.sm.(Timed)
	if !ok {
		return nil
	}
	ms, err := unlessFailed(r.ds, func(db *pebble.DB) (int64, error) { return timed.TimeMS(db) })
	r.sawTime(ms)
	r.lineMS.Store(ms)
	return err
}

// standsBack returns why this replica must not start an election now, or nil. If the node's clock is wrong, other
// replicas get some time to start one first. But a leader that stamps commands with their clocks is better than none,
// and this replica may be the only one with the whole log.
func (r *replica) standsBack(op string) error {
	if !r.h.judge().off {
		return nil
	}
	heard := r.started
	if at := r.raft.LastContact(); at.After(heard) {
		heard = at
	}
	if time.Since(heard) > clockPatience*r.h.cfg.HeartbeatTimeout {
		return nil
	}
	return errs.New(errs.NotLeader, op, string(r.id), "this node's clock differs from most others': they are to lead; check NTP")
}

// clockPatience is the number of HeartbeatTimeouts without a leader during which other replicas can start an election
// first.
const clockPatience = 5
