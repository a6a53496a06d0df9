package lifecycle

import (
	"cmp"
	"context"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	rules "cairn/s3api/rules/lifecycle"
	"cairn/storage"
)

// Simulation reports the actions that a worker would find due in a bucket at a given time, with the current rows. It
// uses the same code as the worker and changes nothing. It simulates only a single scan. Consequences of these actions,
// such as a remaining delete marker or a later transition, require a simulation for a later time.
type Simulation struct {
	Bucket   Bucket // with the rules to simulate, which need not be the current ones
	AtMS     int64  // unix ms
	Day      time.Duration
	Examples int // kept for each action of a rule
	// ExamplesMax limits the total number of examples.
	ExamplesMax int
	// Survey returns rows of the bucket that follow a position (nil: the first ones), wherever their range is led, and the
	// position at which to continue, or nil at the end.
	Survey func(ctx context.Context, after *rangestate.LifecyclePos) ([]rangestate.LifecycleRow, *rangestate.LifecyclePos, error)
	// Drives estimates how many bytes an object of a class uses on drives.
	Drives func(class storage.StorageClass, size uint64) int64
	// Repositories has the repository of each remote class. Data in such a class is assumed to have arrived there.
	Repositories map[storage.StorageClass]uint64
	// Progress is called with the number of scanned rows after each page; it may be nil.
	Progress func(rows int64)

	Rows    int64           // scanned by Run
	Locked  int64           // versions that a rule would remove if they had no retention or legal hold
	actions map[simKey]*Sim // by Run
	order   map[string]int  // of the rules
	kept    int             // examples

	// With suspended versioning, the delete marker of an expiration destroys the null version, which is a later row.
	markedKey storage.Key
	marking   rules.Action
}

type simKey struct {
	rule   string
	what   rules.What
	marker bool
	class  storage.StorageClass
}

// Sim is the effect of one action of a rule.
type Sim struct {
	Rule     string
	What     rules.What
	Marker   bool                 // Expire: a delete marker is added, and all data stays
	Class    storage.StorageClass // of a Transition
	Count    int64
	Bytes    int64              // of the versions, or of an upload's parts
	Early    *metapb.CounterRow // what it would add to the counters for early deletion
	Before   int64              // approximate bytes on drives before the action
	After    int64              // and after it
	Sent     int64              // bytes that go to a repository
	Fetched  int64              // bytes that a transition takes out of one
	Examples []SimExample
}

// SimExample is a version or upload that an action would affect.
type SimExample struct {
	Key     storage.Key
	Version storage.VersionID
	Upload  bool
	Size    uint64
	Class   storage.StorageClass
	DueMS   int64
}

// Run scans all rows that the rules can match and returns the effects, sorted by rule in the order of the
// configuration, and then by action.
func (s *Simulation) Run(ctx context.Context) ([]Sim, error) {
	s.actions, s.order = map[simKey]*Sim{}, map[string]int{}
	for i, r := range s.Bucket.Rules.GetRules() {
		s.order[r.Id] = i
	}
	b := &bucket{Bucket: s.Bucket, rules: rules.Compile(s.Bucket.Rules, s.Day)}
	first, ok := b.rules.From("")
	for after := (&rangestate.LifecyclePos{Key: first}); ok && after != nil; {
		rows, next, err := s.Survey(ctx, after)
		if err != nil {
			return nil, err
		}
		after = s.page(b, rows, next)
		if s.Progress != nil {
			s.Progress(s.Rows)
		}
	}
	out := make([]Sim, 0, len(s.actions))
	for _, a := range s.actions {
		out = append(out, *a)
	}
	slices.SortFunc(out, func(a, b Sim) int {
		return cmp.Or(cmp.Compare(s.order[a.Rule], s.order[b.Rule]), cmp.Compare(a.What, b.What), cmp.Compare(a.Class, b.Class), cmp.Compare(boolInt(a.Marker), boolInt(b.Marker)))
	})
	return out, nil
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// page processes rows and returns the position at which to continue: next, or a later one if no rule matches a key
// before that.
func (s *Simulation) page(b *bucket, rows []rangestate.LifecycleRow, next *rangestate.LifecyclePos) *rangestate.LifecyclePos {
	p := &page{bucket: b, nowMS: s.AtMS}
	for i := range rows {
		row := &rows[i]
		s.Rows++
		p.key = storage.Key(row.Key)
		from, ok := b.rules.From(p.key)
		if !ok {
			return nil
		}
		if from != p.key {
			continue
		}
		p.facts(row)
		if a := s.decide(p, row); a.What != rules.Nothing && (a.What != rules.Transition || movable(a.Class)) {
			s.add(p, row, a)
		} else if p.object.Locked {
			p.object.Locked = false
			if what := b.rules.Decide(&p.object, s.AtMS).What; what != rules.Nothing && what != rules.Transition {
				s.Locked++
			}
		}
	}
	if next != nil {
		if from, ok := b.rules.From(next.Key); !ok {
			return nil
		} else if from != next.Key {
			return &rangestate.LifecyclePos{Key: from}
		}
	}
	return next
}

// decide returns what happens to a row, whose facts are in p.
func (s *Simulation) decide(p *page, row *rangestate.LifecycleRow) rules.Action {
	a := p.bucket.rules.Decide(&p.object, s.AtMS)
	switch {
	case s.Bucket.Versioning != metapb.Versioning_VERSIONING_SUSPENDED:
	case a.What == rules.Expire:
		s.markedKey, s.marking = p.key, a
	case p.key == s.markedKey && row.Object.GetNullVersion() && !p.object.Marker && a.What != rules.RemoveNoncurrent:
		return rules.Action{What: rules.RemoveNoncurrent, Rule: s.marking.Rule, DueMS: s.marking.DueMS}
	}
	return a
}

// place returns the repository of a row's data in a class, or 0 and its bytes on drives. Uploads in progress and data
// within rows stay in the store.
func (s *Simulation) place(row *rangestate.LifecycleRow, class storage.StorageClass, size uint64) (repository uint64, drives int64) {
	if id := s.Repositories[class]; id != 0 && row.Upload == nil && !row.Inline {
		return id, 0
	}
	return 0, s.Drives(class, size)
}

// add adds an action to the results.
func (s *Simulation) add(p *page, row *rangestate.LifecycleRow, a rules.Action) {
	k := simKey{rule: a.Rule, what: a.What, class: a.Class, marker: a.What == rules.Expire && p.object.Versioned}
	sim := s.actions[k]
	if sim == nil {
		sim = &Sim{Rule: a.Rule, What: a.What, Class: a.Class, Marker: k.marker, Early: &metapb.CounterRow{}}
		s.actions[k] = sim
	}
	e := SimExample{Key: p.key, DueMS: a.DueMS}
	if up := row.Upload; up != nil {
		e.Upload, e.Size, e.Class = true, up.Bytes, storage.StorageClass(up.GetAttributes().GetStorageClass())
		e.Version = storage.VersionID{Seq: storage.Seq(up.Seq), Nonce: up.Nonce}
	} else {
		e.Size, e.Class = row.Object.Size, p.object.Class
		e.Version = rangestate.IDOf(row.Object)
	}
	if e.Class == "" {
		e.Class = storage.Standard
	}
	sim.Count++
	sim.Bytes += int64(e.Size)
	from, before := s.place(row, e.Class, e.Size)
	sim.Before += before
	switch {
	case a.What == rules.Transition:
		to, after := s.place(row, a.Class, e.Size)
		sim.After += after
		if to != from && to != 0 {
			sim.Sent += int64(e.Size)
		}
		if to != from && from != 0 {
			sim.Fetched += int64(e.Size)
		}
	case sim.Marker:
		sim.After += before
	}
	if row.Upload == nil && !sim.Marker {
		rangestate.AddEarly(sim.Early, row.Object.Size, uint64(rangestate.EarlyMS(row.Object, s.AtMS, s.Day.Milliseconds())))
	}
	if len(sim.Examples) < s.Examples && s.kept < s.ExamplesMax {
		s.kept++
		sim.Examples = append(sim.Examples, e)
	}
}
