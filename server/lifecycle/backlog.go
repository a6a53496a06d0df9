package lifecycle

import (
	"cmp"
	"maps"
	"slices"
	"time"

	rules "cairn/s3api/rules/lifecycle"
	"cairn/storage"
	"cairn/storage/topology"
)

// tally counts due actions.
type tally struct {
	n        int64
	oldestMS int64
}

func (t *tally) add(dueMS int64) {
	if t.n == 0 || dueMS < t.oldestMS {
		t.oldestMS = dueMS
	}
	t.n++
}

// section is the part of a bucket that is in one range.
type section struct {
	group  topology.GroupID
	bucket storage.BucketID
}

// backlog contains the due actions of a rule in a section. Each scan counts them again. Until the scan has ended, the
// previous count is kept as well. A backlog ends when it is empty, or with the leadership of its range.
type backlog struct {
	now     tally
	before  tally
	failing tally // from the page whose removals currently fail
	waiting string
	began   time.Time // by this node's clock
	rested  bool      // its moves have waited for resting drives
}

func (l *backlog) due() (out tally) {
	for _, t := range []tally{l.now, l.before, l.failing} {
		if t.n > 0 && (out.n == 0 || t.oldestMS < out.oldestMS) {
			out.oldestMS = t.oldestMS
		}
		out.n = max(out.n, t.n)
	}
	return out
}

// lateMin keeps the short days of test stores from making every backlog late.
const lateMin = 5 * time.Minute

// late reports whether the actions of a day were still not done when those of the next one became due. Time in which
// this node could not work on them does not count: before it found them, and the day for which drives may rest.
func (l *backlog) late(now time.Time, day time.Duration) bool {
	allowed := max(day, lateMin)
	if l.rested {
		allowed *= 2
	}
	return min(now.Sub(time.UnixMilli(l.due().oldestMS)), time.Since(l.began)) > allowed
}

// backlogLocked returns a rule's backlog for changing. Changes have no effect if the range is not led here.
func (b *board) backlogLocked(s section, bk *bucket, rule string) *backlog {
	if !slices.Contains(b.led, s.group) {
		return &backlog{}
	}
	if b.backlogs[s] == nil {
		b.backlogs[s] = map[ruleID]*backlog{}
	}
	id := b.ruleLocked(bk.Name, rule)
	if b.backlogs[s][id] == nil {
		b.backlogs[s][id] = &backlog{began: time.Now()}
	}
	return b.backlogs[s][id]
}

// pruneLocked ends the empty backlogs of a section.
func (b *board) pruneLocked(s section) {
	maps.DeleteFunc(b.backlogs[s], func(_ ruleID, l *backlog) bool { return l.due().n == 0 })
	if len(b.backlogs[s]) == 0 {
		delete(b.backlogs, s)
	}
}

// leads records the ranges that are led here. The backlogs and failures of others are for their leaders to report.
func (b *board) leads(led []topology.GroupID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	lost := func(g topology.GroupID) bool { return !slices.Contains(led, g) }
	if len(led) == 0 || slices.ContainsFunc(b.led, lost) {
		maps.DeleteFunc(b.backlogs, func(s section, _ map[ruleID]*backlog) bool { return lost(s.group) })
		b.LastErr, b.ErrSince = "", time.Time{}
	}
	b.led = slices.Clone(led)
}

func (b *board) left() (n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, byRule := range b.backlogs {
		for _, l := range byRule {
			n += l.due().n
		}
	}
	return n
}

// scanning is called before a scan, and scanned after it.
func (b *board) scanning(s section) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.backlogs[s] {
		if l.now.n > 0 {
			l.before, l.now = l.now, tally{}
		}
	}
}

func (b *board) scanned(s section) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.backlogs[s] {
		l.before, l.failing = tally{}, tally{}
	}
	b.pruneLocked(s)
}

// page counts the due actions on a page that remain after its removals were tried.
func (b *board) page(p *page) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := p.scan.section
	for _, l := range b.backlogs[s] {
		l.failing = tally{}
	}
	for _, d := range p.due {
		if !d.done {
			l := b.backlogLocked(s, p.bucket, d.action.Rule)
			l.now.add(p.since(d.action))
			l.waiting = cmp.Or(d.why, l.waiting)
		}
	}
	for _, m := range p.moves {
		b.backlogLocked(s, p.bucket, m.action.Rule).now.add(p.since(m.action))
	}
}

// failing counts the due actions on a page whose removals failed.
func (b *board) failing(p *page, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.troubleLocked(p.bucket.Name, err)
	for _, l := range b.backlogs[p.scan.section] {
		l.failing = tally{}
	}
	for _, d := range p.due {
		if !d.done {
			l := b.backlogLocked(p.scan.section, p.bucket, d.action.Rule)
			l.failing.add(p.since(d.action))
			l.waiting = err.Error()
		}
	}
}

// since returns when an action became due, but no earlier than the current rules.
func (p *page) since(a rules.Action) int64 { return max(a.DueMS, p.bucket.since) }

// settled subtracts a move that has been done or is no longer due.
func (b *board) settled(m *move) {
	b.mu.Lock()
	defer b.mu.Unlock()
	id := ruleID{m.bucket.Name, m.action.Rule}
	l := cmp.Or(b.backlogs[m.scan.section][id], b.backlogs[m.scan.section][ruleID{}])
	if l == nil {
		return // the rule or the leadership is gone
	}
	l.now.n, l.before.n = max(0, l.now.n-1), max(0, l.before.n-1)
	if l.due().n == 0 {
		b.pruneLocked(m.scan.section)
	}
}

// waits records why a rule's actions wait.
func (b *board) waits(s *scan, bk *bucket, a rules.Action, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.backlogLocked(s.section, bk, a.Rule).waiting = err.Error()
	b.troubleLocked(bk.Name, err)
}

// postponed is waits for resting drives, which are no trouble.
func (b *board) postponed(m *move) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := b.backlogLocked(m.scan.section, m.bucket, m.action.Rule)
	l.waiting, l.rested = "the drives of the class rest until midnight UTC", true
}
