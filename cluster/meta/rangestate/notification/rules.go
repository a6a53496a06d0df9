package notification

import (
	"strings"

	"cairn/proto/metapb"
)

// Rules are a compiled configuration, for use with many events. They do not change after Compile and are safe for
// concurrent use.
type Rules struct {
	wanted [typesEnd][]entry // the rules that select each type
	bridge bool
	empty  bool
}

// entry is the filter of a rule with its index in the configuration.
type entry struct {
	span
	rule int
}

// Compile compiles a configuration. cfg can be nil. Otherwise, it must be a result of Config. Unknown parts, such as
// those of a newer cairn version after a rollback, match nothing.
func Compile(cfg *metapb.NotificationConfig) *Rules {
	r := &Rules{bridge: cfg.GetEventBridge(), empty: !cfg.GetEventBridge()}
	for i, rule := range cfg.GetRules() {
		keys, ok := spanOf(rule)
		if !ok {
			continue
		}
		var types set
		for _, event := range rule.GetEvents() {
			found, _ := eventsOf(rule.GetMinio(), event) // unknown events select no types
			types |= found
		}
		for t := range r.wanted {
			if types&(1<<t) != 0 {
				r.wanted[t] = append(r.wanted[t], entry{keys, i})
				r.empty = false
			}
		}
	}
	return r
}

// Empty reports whether no rule selects any event.
func (r *Rules) Empty() bool { return r.empty }

// EventBridge reports whether the events of all keys are selected, regardless of Match, if their type is Bridged.
func (r *Rules) EventBridge() bool { return r.bridge }

// Match calls fn with the index of each rule that selects an event of a key, in order. With a result of Config, all
// such rules have the same target. Match allocates nothing.
func (r *Rules) Match(event Type, key string, fn func(rule int)) {
	if event >= typesEnd {
		return
	}
	for i := range r.wanted[event] {
		e := &r.wanted[event][i]
		if strings.HasPrefix(key, e.prefix) && strings.HasSuffix(key, e.suffix) && (e.pattern == nil || e.pattern.matches(key)) {
			fn(e.rule)
		}
	}
}
