package netsim

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"cairn/storage/topology"
)

// RulesMax is the maximum number of rules.
const RulesMax = 1000

// Place is the location of one end of a connection.
type Place struct {
	Node topology.NodeID
	Zone topology.Zone
}

// Rule describes what happens to traffic between two sets of nodes. It never affects traffic of a node with itself.
type Rule struct {
	// From and To are "*", "node:NAME", "zone:NAME", or one of these with a "!" in front, which means everything else.
	// Empty means "*".
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
	// OneWay restricts the rule to bytes from From to To. Otherwise, it applies to both directions. A partition always
	// affects both.
	OneWay bool `json:"one_way,omitempty"`

	Latency   Duration `json:"latency,omitempty"`               // added to each direction: half of what is added to a round trip
	Jitter    Duration `json:"jitter,omitempty"`                // a random part of this is added, too; the order is kept
	Loss      float64  `json:"loss,omitempty"`                  // probability that a packet is lost, 0 to 1
	Bandwidth int64    `json:"bandwidth_bytes_per_s,omitempty"` // of all connections from one node to another together; 0: no limit
	Partition bool     `json:"partition,omitempty"`             // connections are refused and reset
	BlackHole bool     `json:"black_hole,omitempty"`            // data is dropped silently
	Firewall  bool     `json:"firewall,omitempty"`              // a black hole only for the connections that From opens to To
	MTU       int      `json:"mtu,omitempty"`                   // a larger write does not arrive, nor does anything after it; 0: no limit
}

// Rules contains all current rules. If several rules apply to the same traffic, their latencies, jitters and loss
// probabilities add up, the lowest bandwidth applies, and one partition or black hole is enough to cut the traffic.
type Rules struct {
	Rules []Rule `json:"rules"`
}

// Duration is a time.Duration that is written like "1ms" in JSON.
type Duration time.Duration

// UnmarshalText parses the format of time.ParseDuration.
func (d *Duration) UnmarshalText(text []byte) error {
	v, err := time.ParseDuration(string(text))
	*d = Duration(v)
	return err
}

// MarshalText returns the format that UnmarshalText parses.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// Parse parses rules in JSON. Unknown fields are an error. An empty text means no rules.
func Parse(text []byte) (Rules, error) {
	var r Rules
	if len(bytes.TrimSpace(text)) == 0 {
		return r, nil
	}
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&r); err != nil {
		return Rules{}, fmt.Errorf("network rules: %w", err)
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return Rules{}, errors.New("network rules: something follows the closing brace")
	}
	return r, r.Validate()
}

// Validate returns an error that describes what is wrong with the rules.
func (r Rules) Validate() error {
	if len(r.Rules) > RulesMax {
		return fmt.Errorf("network rules: %d of them, %d at most", len(r.Rules), RulesMax)
	}
	var all []error
	for i, rule := range r.Rules {
		bad := func(format string, args ...any) {
			all = append(all, fmt.Errorf("network rule %d: %s", i+1, fmt.Sprintf(format, args...)))
		}
		for _, where := range []string{rule.From, rule.To} {
			if !validWhere(where) {
				bad("%q: want *, node:NAME or zone:NAME, with ! in front for all others", where)
			}
		}
		if rule.Latency < 0 || rule.Jitter < 0 || rule.Bandwidth < 0 {
			bad("latency, jitter and bandwidth cannot be negative")
		}
		if rule.MTU < 0 {
			bad("mtu cannot be negative")
		}
		if !(rule.Loss >= 0 && rule.Loss <= 1) {
			bad("loss is %v: want 0 to 1", rule.Loss)
		}
		if rule.Partition && rule.BlackHole {
			bad("partition and black_hole are two kinds of cut: choose one")
		}
	}
	return errors.Join(all...)
}

func validWhere(where string) bool {
	where = strings.TrimPrefix(where, "!")
	kind, name, ok := strings.Cut(where, ":")
	return where == "*" || where == "" || ok && name != "" && (kind == "node" || kind == "zone")
}

func matches(where string, p Place) bool {
	rest, negated := strings.CutPrefix(where, "!")
	kind, name, _ := strings.Cut(rest, ":")
	var is bool
	switch kind {
	case "node":
		is = string(p.Node) == name
	case "zone":
		is = string(p.Zone) == name
	default:
		is = true
	}
	return is != negated
}

// conditions is the combined effect of the rules on bytes from one node to another.
type conditions struct {
	latency, jitter time.Duration
	loss            float64
	bandwidth       int64 // bytes per second; 0: no limit
	partition       bool
	blackHole       bool
	firewall        bool
	mtu             int
}

// between returns the conditions for bytes from one place to another.
func (r Rules) between(from, to Place) (c conditions) {
	if from.Node == to.Node {
		return c
	}
	for _, rule := range r.Rules {
		ahead := matches(rule.From, from) && matches(rule.To, to)
		back := matches(rule.From, to) && matches(rule.To, from)
		if rule.Partition && (ahead || back) {
			c.partition = true
		}
		if !ahead && (rule.OneWay || !back) {
			continue
		}
		c.latency += time.Duration(rule.Latency)
		c.jitter += time.Duration(rule.Jitter)
		c.loss = min(1, c.loss+rule.Loss)
		if rule.Bandwidth > 0 && (c.bandwidth == 0 || rule.Bandwidth < c.bandwidth) {
			c.bandwidth = rule.Bandwidth
		}
		c.blackHole = c.blackHole || rule.BlackHole
		c.firewall = c.firewall || rule.Firewall && ahead
		if rule.MTU > 0 && (c.mtu == 0 || rule.MTU < c.mtu) {
			c.mtu = rule.MTU
		}
	}
	return c
}
