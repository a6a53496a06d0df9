package lifecycle

import (
	"slices"
	"strings"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
)

// Rules are the enabled rules of a configuration, compiled for use with many objects. They do not change after Compile
// and are safe for concurrent use. A decision allocates nothing.
type Rules struct {
	dayMS    int64
	varies   bool
	prefixes []prefix // sorted by text
	tiered   bool     // the bucket has objects in INTELLIGENT_TIERING
	tiering  []*metapb.TieringConfig
}

// prefix contains the rules with the same prefix.
type prefix struct {
	text   string
	rules  []rule
	parent int // index of the longest other prefix with which this one begins; -1: none
}

// rule is a rule with its index in the configuration. If rules are otherwise equal, the first one applies.
type rule struct {
	*metapb.LifecycleRule
	at int
}

// Compile compiles a configuration. cfg can be nil. It is not copied, so the caller must not change it. day must be at
// least a millisecond.
func Compile(cfg *metapb.LifecycleConfig, day time.Duration) *Rules {
	r := &Rules{dayMS: max(1, day.Milliseconds()), varies: cfg.GetVariesByStorageClass()}
	for i, x := range cfg.GetRules() {
		if x.GetDisabled() {
			continue
		}
		text := x.GetFilter().GetPrefix()
		at, found := r.search(text)
		if !found {
			r.prefixes = slices.Insert(r.prefixes, at, prefix{text: text})
		}
		r.prefixes[at].rules = append(r.prefixes[at].rules, rule{x, i})
	}
	for i := range r.prefixes {
		r.prefixes[i].parent = r.chain(i-1, r.prefixes[i].text)
	}
	return r
}

// search returns the index of the first prefix that is not less than a text.
func (r *Rules) search(text string) (at int, found bool) {
	return slices.BinarySearchFunc(r.prefixes, text, func(p prefix, s string) int { return strings.Compare(p.text, s) })
}

// chain returns the first of prefix i, its parent and so on with which a text begins, or -1 if there is none.
func (r *Rules) chain(i int, text string) int {
	for i >= 0 && !strings.HasPrefix(text, r.prefixes[i].text) {
		i = r.prefixes[i].parent
	}
	return i
}

// longest returns the longest prefix with which a key begins. The parents of that prefix are the other ones.
func (r *Rules) longest(key string) int {
	at, found := r.search(key)
	if !found {
		at--
	}
	return r.chain(at, key)
}

// Empty reports whether no action can ever be due.
func (r *Rules) Empty() bool { return len(r.prefixes) == 0 && !r.tiered }

// From returns the first key that any rule can match and that is not less than the given one. ok is false if there is
// none.
func (r *Rules) From(key storage.Key) (from storage.Key, ok bool) {
	if r.tiered || r.longest(string(key)) >= 0 {
		return key, true
	}
	at, _ := r.search(string(key))
	if at == len(r.prefixes) {
		return "", false
	}
	return storage.Key(r.prefixes[at].text), true
}

// Decide returns the action that is due for an object at a time in Unix milliseconds.
func (r *Rules) Decide(o *Object, nowMS int64) Action {
	i := r.longest(string(o.Key))
	if i < 0 {
		return r.tier(o, nowMS)
	}
	c := choice{rules: r, o: o, nowMS: nowMS}
	for ; i >= 0; i = r.prefixes[i].parent {
		for _, x := range r.prefixes[i].rules {
			if matches(x.Filter, o) {
				c.add(x)
			}
		}
	}
	if a := c.action(); a.What != Nothing {
		return a
	}
	return r.tier(o, nowMS)
}

// Keeps returns how many of the newest noncurrent versions the rule of an action excludes from that action.
func (r *Rules) Keeps(a Action) (n uint32) {
	for i := range r.prefixes {
		for _, x := range r.prefixes[i].rules {
			switch {
			case x.Id != a.Rule:
			case a.What == RemoveNoncurrent:
				n = max(n, x.NoncurrentExpiration.GetNewerNoncurrent())
			case a.What == Transition:
				for _, t := range x.NoncurrentTransitions {
					if t.StorageClass == string(a.Class) {
						n = max(n, t.NewerNoncurrent)
					}
				}
			}
		}
	}
	return n
}

// choice collects the actions that the matching rules require for one object.
type choice struct {
	rules *Rules
	o     *Object
	nowMS int64
	end   Action // the earliest expiration that is due
	endAt int    // the index of its rule
	move  Action // the transition to the deepest class
	moved int    // the rank of that class
	moveN int    // the index of its rule
}

func (c *choice) add(r rule) {
	o := c.o
	switch {
	case o.Kind == Upload:
		if due, ok := abort(r.LifecycleRule, o, c.rules.dayMS); ok {
			c.ends(r, Abort, due)
		}
	case o.Kind == Noncurrent:
		c.noncurrent(r)
	case o.Marker:
		c.marker(r)
	default:
		// A lock protects the version, but not from a new delete marker, which does not change the version.
		if due, ok := expiry(r.LifecycleRule, o, c.rules.dayMS); ok && (o.Versioned || !o.Locked) {
			c.ends(r, Expire, due)
		}
		for _, t := range r.Transitions {
			c.moves(r, t, o.ModifiedMS)
		}
	}
}

// noncurrent adds the actions of a rule for a noncurrent version.
func (c *choice) noncurrent(r rule) {
	o := c.o
	if e := r.NoncurrentExpiration; e.GetDays() != 0 && o.Newer >= int(e.NewerNoncurrent) && !o.Locked {
		c.ends(r, RemoveNoncurrent, after(o.NoncurrentMS, e.Days, c.rules.dayMS))
	}
	if o.Marker {
		return
	}
	for _, t := range r.NoncurrentTransitions {
		if o.Newer >= int(t.NewerNoncurrent) {
			c.moves(r, t, o.NoncurrentMS)
		}
	}
}

// marker adds the removal of a current delete marker by a rule. The removal is due only when the key has no other
// versions.
func (c *choice) marker(r rule) {
	e := r.Expiration
	switch {
	case !c.o.Only || e == nil:
	case e.ExpiredDeleteMarker:
		// The time when the last other version was removed is unknown. So the removal counts as due since the last midnight.
		c.ends(r, RemoveMarker, max(c.o.ModifiedMS, c.nowMS-c.nowMS%c.rules.dayMS))
	case e.Days != 0:
		c.ends(r, RemoveMarker, after(c.o.ModifiedMS, e.Days, c.rules.dayMS))
	}
}

// ends adds an expiration or removal of the object.
func (c *choice) ends(r rule, what What, dueMS int64) {
	if dueMS > c.nowMS {
		return
	}
	if e := &c.end; e.What == Nothing || dueMS < e.DueMS || dueMS == e.DueMS && r.at < c.endAt {
		c.end, c.endAt = Action{What: what, Rule: r.Id, DueMS: dueMS}, r.at
	}
}

// moves adds a transition.
func (c *choice) moves(r rule, t *metapb.LifecycleTransition, fromMS int64) {
	class := storage.StorageClass(t.StorageClass)
	due := t.DateMs
	if due == 0 {
		due = after(fromMS, t.Days, c.rules.dayMS)
	}
	if due > c.nowMS || !MayMove(c.o.Class, class) || !mayLeave(c.o, class, c.nowMS) || !largeEnough(r.Filter, c.rules.varies, c.o, class) {
		return
	}
	n, _ := rank(class)
	m := &c.move
	if m.What != Nothing && (n < c.moved || n == c.moved && (due > m.DueMS || due == m.DueMS && r.at > c.moveN)) {
		return
	}
	c.move, c.moved, c.moveN = Action{What: Transition, Class: class, Rule: r.Id, DueMS: due}, n, r.at
}

// action selects one of the actions that are due.
func (c *choice) action() Action {
	if c.end.What == Nothing || c.move.What != Nothing && c.end.What == Expire && c.o.Versioned && c.move.DueMS <= c.end.DueMS {
		return c.move
	}
	return c.end
}
