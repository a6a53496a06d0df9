package links

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"cairn/storage/topology"
)

const (
	reportFor = 3 * time.Second // for which a report counts
	// settleTime lets all nodes probe the suspects. Without their reports, the first accuser would seem to be the culprit.
	settleTime = 2 * time.Second
	// settleMax replaces it while probes fail on links that the decision does not explain.
	settleMax = 3 * settleTime
	// startGrace and settleTime together outlast the reports about the time before a node came up.
	startGrace = 3 * time.Second
	// shakyFor outlasts the return of a node from an outage, and the decision about it.
	shakyFor = startGrace + 2*settleMax

	holdTime      = 10 * time.Second // without a fault, after which a node returns from its first exclusion
	holdDoublings = 3                // one for each further exclusion
)

// Report contains a node's findings by peer.
type Report map[topology.NodeID]Finding

// Table contains the reports that a leader has received in its term. It is not safe for concurrent use.
type Table struct {
	reports   map[topology.NodeID]Report
	heardAt   map[topology.NodeID]time.Time
	startedAt map[topology.NodeID]time.Time
	faultAt   map[topology.NodeID]time.Time    // of excluded nodes
	failedAt  map[[2]topology.NodeID]time.Time // when a report has last named a failed probe from one node to another
	wantedAt  time.Time                        // since when each review has asked for an exclusion or a new leader
	faultyAt  time.Time                        // since when each review has found a fault that no exclusion covers

	// As of the latest review.
	suspects    Nodes
	doubts      [][2]topology.NodeID // links between nodes that are not excluded, on which probes fail
	unreachable Nodes
	bytes       map[[2]topology.Zone]int64
}

// NewTable returns an empty table.
func NewTable() *Table {
	return &Table{
		reports: map[topology.NodeID]Report{}, heardAt: map[topology.NodeID]time.Time{},
		startedAt: map[topology.NodeID]time.Time{}, faultAt: map[topology.NodeID]time.Time{}, failedAt: map[[2]topology.NodeID]time.Time{},
	}
}

// Add replaces the report of a member.
func (tb *Table) Add(now time.Time, from topology.NodeID, r Report) {
	tb.reports[from], tb.heardAt[from] = r, now
}

// Started notes that a member has come up.
func (tb *Table) Started(now time.Time, id topology.NodeID) { tb.startedAt[id] = now }

// Advice tells a node what only the reports of all nodes show.
type Advice struct {
	Suspects []string // nodes whose links must be probed from both ends
	Busy     []string // other zones with which the node's zone exchanges much data
	// Unreachable contains nodes that must lead no group, although they are not excluded.
	Unreachable []string
}

// Advice returns the advice for the nodes of a zone.
func (tb *Table) Advice(zone topology.Zone) (a Advice) {
	for id := range tb.suspects {
		a.Suspects = append(a.Suspects, string(id))
	}
	for id := range tb.unreachable {
		a.Unreachable = append(a.Unreachable, string(id))
	}
	for pair, bytes := range tb.bytes {
		if pair[0] == zone && pair[1] != zone && bytes >= busyBytes {
			a.Busy = append(a.Busy, string(pair[1]))
		}
	}
	return a
}

// Review returns the step to take now, and the faults that explain it. Call it several times a second.
func (tb *Table) Review(now time.Time, t *topology.Topology, leader topology.NodeID, silent Nodes) (Decision, []topology.LinkFault) {
	maps.DeleteFunc(tb.reports, func(id topology.NodeID, _ Report) bool { return now.Sub(tb.heardAt[id]) >= reportFor })
	f := Facts{Topology: t, Leader: leader, Silent: silent, Running: tb.running()}
	present := Excluded(t)
	f.Faults = tb.collect(now, t, f.Running, present)
	f.Held = tb.held(now, t, f.Faults, present)
	f.Shaky = tb.shaky(now, f.Running)
	d := Decide(f)
	if len(d.Excluded) <= len(present) && !d.HandOver {
		tb.wantedAt = time.Time{}
	} else if tb.wantedAt = cmp.Or(tb.wantedAt, now); !tb.settled(now.Sub(tb.wantedAt), d.Excluded) {
		d.HandOver = false
		maps.DeleteFunc(d.Excluded, func(id topology.NodeID, _ bool) bool { return !present[id] })
	}
	if tb.unreachable = Unreachable(f); len(tb.unreachable) == 0 {
		tb.faultyAt = time.Time{}
	} else if tb.faultyAt = cmp.Or(tb.faultyAt, now); !tb.settled(now.Sub(tb.faultyAt), tb.unreachable) {
		tb.unreachable = nil
	}
	return d, f.Faults
}

// settled reports whether further reports are unlikely to change the choice of a set of nodes.
func (tb *Table) settled(waited time.Duration, set Nodes) bool {
	unexplained := func(ends [2]topology.NodeID) bool { return !set[ends[0]] && !set[ends[1]] }
	return waited >= settleMax || waited >= settleTime && (len(set) == 0 || !slices.ContainsFunc(tb.doubts, unexplained))
}

func (tb *Table) running() Nodes {
	running := Nodes{}
	for from, report := range tb.reports {
		running[from] = true
		for to, found := range report {
			if found.Reached {
				running[to] = true
			}
		}
	}
	return running
}

// collect returns the faults that no stopped node explains, in order, and updates the advice.
func (tb *Table) collect(now time.Time, t *topology.Topology, running, excluded Nodes) (faults []topology.LinkFault) {
	member := func(id topology.NodeID) bool { n, ok := t.Nodes[id]; return ok && n.State != topology.NodeRemoved }
	steady := func(id topology.NodeID) bool { return running[id] && now.Sub(tb.startedAt[id]) >= startGrace }
	tb.suspects, tb.doubts, tb.bytes = maps.Clone(excluded), nil, map[[2]topology.Zone]int64{}
	for from, report := range tb.reports {
		for to, found := range report {
			if from == to || !member(from) || !member(to) {
				continue
			}
			a, b := t.Nodes[from].Zone, t.Nodes[to].Zone
			tb.bytes[[2]topology.Zone{a, b}] += found.Bytes
			tb.bytes[[2]topology.Zone{b, a}] += found.Bytes
			if found.Suspected {
				tb.failedAt[[2]topology.NodeID{from, to}] = now
			}
			if !ProvesRunning(found.State) && !(steady(from) && steady(to)) {
				continue
			}
			if found.State != topology.LinkWorks {
				faults = append(faults, topology.LinkFault{From: from, To: to, State: found.State})
			}
			if (found.Suspected || found.State != topology.LinkWorks) && !excluded[from] && !excluded[to] {
				tb.suspects[from], tb.suspects[to] = true, true
				tb.doubts = append(tb.doubts, [2]topology.NodeID{from, to})
			}
		}
	}
	slices.SortFunc(faults, func(a, b topology.LinkFault) int {
		return cmp.Or(cmp.Compare(a.State, b.State), cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	})
	return faults
}

// shaky returns Facts.Shaky.
func (tb *Table) shaky(now time.Time, running Nodes) [][2]topology.NodeID {
	maps.DeleteFunc(tb.failedAt, func(_ [2]topology.NodeID, at time.Time) bool { return now.Sub(at) >= shakyFor })
	stopped := func(ends [2]topology.NodeID) bool { return !running[ends[0]] || !running[ends[1]] }
	return slices.DeleteFunc(slices.Collect(maps.Keys(tb.failedAt)), stopped)
}

// ProvesRunning reports whether a state is a fault that a stopped or frozen peer cannot explain.
func ProvesRunning(s topology.LinkState) bool {
	return s == topology.LinkStalled || s == topology.LinkLossy || s == topology.LinkFlapping || s == topology.LinkInterrupted
}

// held returns the excluded nodes that have had a fault recently. A new leader assumes that all have.
func (tb *Table) held(now time.Time, t *topology.Topology, faults []topology.LinkFault, excluded Nodes) Nodes {
	maps.DeleteFunc(tb.faultAt, func(id topology.NodeID, _ time.Time) bool { return !excluded[id] })
	held := Nodes{}
	for id := range excluded {
		faulty := slices.ContainsFunc(faults, func(f topology.LinkFault) bool { return f.Touches(id) && excluded[f.From] != excluded[f.To] })
		if faulty || tb.faultAt[id].IsZero() {
			tb.faultAt[id] = now
		}
		if now.Sub(tb.faultAt[id]) < holdTime<<min(max(t.Nodes[id].Exclusion.Count-1, 0), holdDoublings) {
			held[id] = true
		}
	}
	return held
}
