package lifecycle

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"cairn/proto/metapb"
	rules "cairn/s3api/rules/lifecycle"
	"cairn/storage/topology"
)

// Status describes what the worker has done since the start of the process and which actions it knows to be due. It
// covers the ranges led by this node.
type Status struct {
	Rounds       int64 // completed ones
	Expired      int64 // current versions
	Removed      int64 // noncurrent versions and delete markers
	Aborted      int64 // uploads
	Transitioned int64 // versions
	Retiered     int64 // versions of INTELLIGENT_TIERING, to another tier
	MovedBytes   int64 // written by both kinds of moves
	Began        time.Time
	Ended        time.Time // end of the latest completed round; zero: none
	Rows         int64     // scanned in it
	Took         time.Duration
	Running      bool
	Rules        []RuleStatus // rules that have done something or have due actions, sorted by bucket and rule
	LastErr      string       // of the latest failure; empty after a round without one
	ErrSince     time.Time
}

// RuleStatus is the status of one rule.
type RuleStatus struct {
	Bucket  string
	Rule    string
	Done    int64     // actions since the start of the process
	Due     int64     // actions that are known to be due and have not been done
	Oldest  time.Time // when the first of them became due; zero if there is none
	Waiting string    // why its transitions wait, for people
	Late    bool      // it does not keep up: actions have waited for more than a day
}

// Lag returns how late the rule is.
func (r *RuleStatus) Lag(now time.Time) time.Duration {
	if r.Due == 0 {
		return 0
	}
	return max(0, now.Sub(r.Oldest))
}

type ruleID struct{ bucket, rule string }

// board is the status. It is safe for concurrent use.
type board struct {
	max int
	mu  sync.Mutex
	Status
	done     map[ruleID]int64 // actions of each listed rule
	led      []topology.GroupID
	backlogs map[section]map[ruleID]*backlog
	unread   bool // the rules could not be read the last time
}

func (b *board) init(max int) {
	b.max, b.done, b.backlogs = max, map[ruleID]int64{}, map[section]map[ruleID]*backlog{}
}

// Status returns the current status of the worker.
func (w *Worker) Status() Status {
	now := w.cfg.Clock.Time().Std()
	b := &w.status
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.Status
	if len(b.led) == 0 {
		return s // this node does not read the rules, so those that it knows may be gone
	}
	rows := make(map[ruleID]RuleStatus, len(b.done))
	for _, byRule := range b.backlogs {
		for id, l := range byRule {
			row, due := rows[id], l.due()
			if due.n == 0 {
				continue
			}
			if oldest := time.UnixMilli(due.oldestMS).UTC(); row.Due == 0 || oldest.Before(row.Oldest) {
				row.Oldest = oldest
			}
			row.Due += due.n
			row.Waiting = max(row.Waiting, l.waiting) // any of the reasons, but always the same
			row.Late = row.Late || l.late(now, w.cfg.Day)
			rows[id] = row
		}
	}
	for id, done := range b.done {
		row := rows[id]
		row.Bucket, row.Rule, row.Done = id.bucket, id.rule, done
		s.Rules = append(s.Rules, row)
	}
	slices.SortFunc(s.Rules, func(a, b RuleStatus) int { return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Rule, b.Rule)) })
	return s
}

// ruleLocked lists a rule and returns its ID. If there are too many rules, the remaining ones share an ID without a name.
func (b *board) ruleLocked(bucket, rule string) ruleID {
	id := ruleID{bucket, rule}
	if _, listed := b.done[id]; !listed && len(b.done) >= b.max {
		id = ruleID{}
	}
	if _, listed := b.done[id]; !listed {
		b.done[id] = 0
	}
	return id
}

// forget discards the due actions of a bucket whose rules have changed, and also the completed ones of rules that no
// longer exist. now is nil if none is left.
func (b *board) forget(old, now *bucket) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.backlogs, func(s section, _ map[ruleID]*backlog) bool { return s.bucket == old.ID })
	maps.DeleteFunc(b.done, func(id ruleID, _ int64) bool { return id.bucket == old.Name && !now.hasRule(id.rule) })
}

// hasRule reports whether the bucket, which may be nil, has a rule with this ID.
func (b *bucket) hasRule(id string) bool {
	named := func(r *metapb.LifecycleRule) bool { return r.Id == id }
	return b != nil && ((b.Tiered && id == rules.TieringRule) || slices.ContainsFunc(b.Rules.GetRules(), named))
}

// began and ended are called at the start and the end of a round.
func (b *board) began(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.Began, b.Running = now, true
}

func (b *board) ended(r *round) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.Rounds++
	b.Rows, b.Took, b.Running = r.rows, time.Since(r.began), false
	b.Ended = b.Began.Add(b.Took)
	if !r.failed {
		b.LastErr, b.ErrSince = "", time.Time{}
	}
}

// planned records the result of reading the rules.
func (b *board) planned(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case err != nil:
		b.troubleLocked("the rules", err)
	case b.unread:
		b.LastErr, b.ErrSince = "", time.Time{}
	}
	b.unread = err != nil
}

// trouble records a failure.
func (b *board) trouble(what string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.troubleLocked(what, err)
}

func (b *board) troubleLocked(what string, err error) {
	if b.LastErr == "" {
		b.ErrSince = time.Now()
	}
	b.LastErr = what + ": " + err.Error()
}

// did counts a completed action, for which the given number of bytes was written.
func (b *board) did(bk *bucket, a rules.Action, bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.done[b.ruleLocked(bk.Name, a.Rule)]++
	switch a.What {
	case rules.Expire:
		b.Expired++
	case rules.RemoveNoncurrent, rules.RemoveMarker:
		b.Removed++
	case rules.Abort:
		b.Aborted++
	case rules.Transition:
		b.Transitioned++
		b.MovedBytes += bytes
	case rules.Retier:
		b.Retiered++
		b.MovedBytes += bytes
	}
}
