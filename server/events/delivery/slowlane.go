package delivery

import (
	"math"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/events/target"
)

// Limits of the rounds in which dead letters are retried.
const (
	roundPause    = time.Minute // after a round in which the target accepted none
	roundsPerPass = 5           // that try all dead letters once, as far as roundFailures allows
	roundFailures = 200         // in a row, after which a round ends at the latest
	lanePage      = 100         // dead letters that are read together
)

// slowLane retries the dead letters of a target queue. Each round begins with the oldest one, so that a receiver that has
// recovered gets them in order. If that fails, the round continues where the last one ended, so that none blocks another.
// Nothing of this is durable: a new leader begins with a round.
type slowLane struct {
	window             // a page of dead letters
	resume   uint64    // the latest one that failed, if none has succeeded since
	due      time.Time // of the next call
	failures int       // in this round, since its last success
	streak   int       // successes since the last failure: as many more may be sent at once
	sending  int       // calls in progress
	moved    bool      // the target has accepted one in this round
	asked    time.Time // until when the target has asked for a pause
	accepted []uint64  // that the range still keeps
}

// next returns the dead letter to send next, or nil. They get at most half of a queue's calls.
func (s *slowLane) next(callsMax int) *entry {
	for _, e := range s.entries {
		if s.sending <= min(s.streak, (callsMax-1)/2) && s.ready(e) {
			return e
		}
	}
	return nil
}

func (s *slowLane) finish(c *call) {
	s.sending--
	s.window.finish(c)
	for _, e := range c.entries[:c.acked] {
		s.accepted = append(s.accepted, e.Seq)
		s.resume, s.failures, s.streak, s.moved = 0, 0, s.streak+1, true
	}
	if c.err == nil {
		return
	}
	s.streak, s.due = 0, time.Now().Add(exploreMin)
	s.asked = latest(s.asked, time.Now().Add(target.Wait(c.err, laterMax)))
	if len(c.entries) == 1 { // those of a batch are tried again alone
		s.remove(c.entries[0])
		s.failures++
		s.resume = max(s.resume, c.entries[0].Seq)
		s.read = max(s.read, s.resume)
	}
}

// tendLane records delivered dead letters, ends a round, or reads the next page. It reports whether one of these was due.
func (l *targetQueue) tendLane() (did bool, err error) {
	s := &l.lane
	empty := len(s.entries) == 0
	exhausted := s.failures >= min(2+int(l.row.Dead)/roundsPerPass, roundFailures)
	switch {
	case len(s.accepted) > 0 && (empty || s.failures > 0):
		if err := l.deleteDead(s.accepted, false); err != nil {
			return true, err
		}
		s.accepted = nil
		return true, l.reread()
	case s.sending == 0 && (exhausted || (empty && s.complete)):
		return true, l.endRound()
	case !empty || l.row.Dead == 0 || time.Now().Before(s.due):
		return false, nil
	}
	limit := lanePage
	if s.read == 0 {
		limit = 1
	}
	items, err := l.deadPage(s.read, limit)
	for _, it := range items {
		s.add(it)
		s.read = it.Seq
	}
	if s.complete = err == nil && len(items) == 0; s.complete {
		s.resume = 0
	}
	s.gate.until = math.MaxUint64
	return true, err
}

// endRound schedules the next round. Dead letters are dropped for their age only after a round without a success.
func (l *targetQueue) endRound() error {
	ended, pause := l.lane, roundPause
	if ended.moved {
		pause = idlePoll
	}
	l.lane = slowLane{resume: ended.resume, due: latest(time.Now().Add(pause), ended.asked)}
	for before := uint64(0); !ended.moved && l.dest.cfg.AgeMaxMs > 0 && l.row.Dead != before; {
		before = l.row.Dead
		if err := l.drop(true, tooOld, l.young); err != nil {
			return err
		}
	}
	return l.reread() // an operator may have discarded the rest
}

// deadPage reads up to limit dead letters after a sequence.
func (l *targetQueue) deadPage(after uint64, limit int) (items []rangestate.EventItem, err error) {
	l.yield()
	var dead []rangestate.DeadEvent
	err = l.w.cfg.Meta.Read(l.ctx, l.o.g, func(r rangestate.Reader) error {
		dead, err = r.DeadEvents(l.name, after, limit)
		return err
	})
	for _, d := range dead {
		items = append(items, rangestate.EventItem{Seq: d.Seq, Row: d.Row.Event})
	}
	return items, err
}

// deleteDead deletes dead letters that were delivered or dropped.
func (l *targetQueue) deleteDead(seqs []uint64, dropped bool) error {
	l.yield()
	op := &metapb.DropDeadEventsOp{Target: l.name, Seqs: seqs, Dropped: dropped}
	return l.o.propose(&metapb.RangeCommand{Op: &metapb.RangeCommand_DropDeadEvents{DropDeadEvents: op}})
}
