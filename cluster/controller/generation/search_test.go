package generation

import (
	"encoding/json"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"cairn/storage/topology"
	"cairn/test/testkit/tier"
)

// The search tries every order of meetings, writes, a split, interrupted recoveries, restores and rejoins. Raft is abstract:
// a majority of a generation appends to the longest of its logs. Any set of nodes can meet without the others.

// A log is a string. Letters are writes.
const (
	born      = "." // the first entry
	split     = "/" // of the first range
	recovered = "!" // begins a term
)

const (
	systemGroup = iota
	firstRange
	secondRange
	groupCount
)

type simReplica struct {
	log    string // "": there is none
	voters uint8  // a set of nodes
}

type simNode struct {
	generation      int // in search.generations
	heard, promised ID
	replicas        [groupCount]simReplica
	unshared        bool
	rolledBack      bool // it was put back from a snapshot, and has not entered a generation since
}

type world struct {
	nodes              [3]simNode
	acknowledged       string
	writes, recoveries int
	hasSplit, hasFault bool
	last               ID // of the last recovery, if that was completed
}

type search struct {
	nodes, recoveries, writes int
	judge                     func(Holding, Generation) Verdict

	generations []Generation
	indexes     map[string]int
	failure     string
}

func (s *search) intern(g Generation) int {
	text, _ := json.Marshal(g)
	if _, known := s.indexes[string(text)]; !known {
		s.indexes[string(text)], s.generations = len(s.generations), append(s.generations, g)
	}
	return s.indexes[string(text)]
}

func (s *search) record(n *simNode) Record {
	return Record{s.generations[n.generation], n.heard, n.promised}
}

func (s *search) store(n *simNode, r Record) {
	if r.ID != s.generations[n.generation].ID {
		n.generation, n.rolledBack = s.intern(r.Generation), false
	}
	n.heard, n.promised = r.Heard, r.Promised
}

func members(set uint8) (all []int) {
	for ; set != 0; set &= set - 1 {
		all = append(all, bits.TrailingZeros8(set))
	}
	return all
}

func endOf(log string) Position {
	return Position{uint64(strings.Count(log, recovered)), uint64(len(log))}
}

func keysOf(g int, log string) Keys {
	switch {
	case g == secondRange:
		return Keys{StartBucket: 5}
	case strings.Contains(log, split):
		return Keys{EndBucket: 5}
	}
	return Keys{}
}

func (s *search) holding(n *simNode) Holding {
	h := Holding{Generation: s.generations[n.generation].ID, TwoMachines: s.nodes == 2}
	for g, r := range n.replicas {
		if r.log != "" {
			written := r.log[:max(1, strings.LastIndexAny(r.log, "abcdef")+1)]
			h.Replicas = append(h.Replicas, Replica{Group: topology.GroupID(g + 1), Keys: keysOf(g, r.log), LastWrite: endOf(written),
				Unshared: n.unshared})
		}
	}
	return h
}

// newest returns the newest replica of a group among some nodes, and those that have one.
func (s *search) newest(w *world, team uint8, g int) (best simReplica, at int, have uint8) {
	for _, i := range members(team) {
		r := w.nodes[i].replicas[g]
		if r.log == "" {
			continue
		}
		if have |= 1 << i; !strings.HasPrefix(r.log, best.log) && !strings.HasPrefix(best.log, r.log) {
			s.failure = "two logs of one generation differ"
		}
		if len(r.log) > len(best.log) || (r.log == best.log && r.voters > best.voters) {
			best, at = r, i
		}
	}
	return best, at, have
}

func (s *search) serves(w *world, team uint8, g int) bool {
	best, _, have := s.newest(w, team, g)
	return 2*bits.OnesCount8(best.voters&have) > bits.OnesCount8(best.voters)
}

// meet lets some nodes exchange announcements, rejoin and replicate. It returns those that act.
func (s *search) meet(w *world, set uint8) (team uint8) {
	for _, i := range members(set) {
		for _, j := range members(set) {
			if n := &w.nodes[i]; n.rolledBack && i != j && n.generation == w.nodes[j].generation { // the counters of starts show that
				n.replicas = [groupCount]simReplica{}
			}
			r := s.record(&w.nodes[i]).Hear(w.nodes[j].heard)
			r, _ = r.Enter(s.generations[w.nodes[j].generation])
			s.store(&w.nodes[i], r)
		}
	}
	current := -1
	for _, i := range members(set) {
		if s.record(&w.nodes[i]).State() == Current {
			if team |= 1 << i; current >= 0 && current != w.nodes[i].generation {
				s.failure = "two generations that have met both act"
			}
			current = w.nodes[i].generation
		}
	}
	for _, i := range members(set &^ team) {
		if s.rejoin(w, team, i, false) {
			team |= 1 << i
		}
	}
	for g := range groupCount {
		if best, _, _ := s.newest(w, team, g); s.serves(w, team, systemGroup) && s.serves(w, team, g) {
			if s.nodes == 3 && team == 7 {
				best.voters = team
			}
			for _, i := range members(team) {
				n := &w.nodes[i]
				if strings.Contains(best.log, split) && !strings.Contains(n.replicas[g].log, split) && n.replicas[g].log != "" {
					n.replicas[secondRange] = simReplica{born, n.replicas[g].voters}
				}
				n.replicas[g], n.unshared = best, n.unshared && team != 3
			}
		}
	}
	first, _, _ := s.newest(w, team, firstRange)
	if s.serves(w, team, firstRange) && s.serves(w, team, secondRange) && !strings.Contains(first.log, split) {
		s.failure = "two ranges have the same keys"
	}
	return team
}

// rejoin follows controller.histories.rejoin and prover.ProveRecovery.
func (s *search) rejoin(w *world, team uint8, i int, confirmed bool) bool {
	if !s.serves(w, team, systemGroup) {
		return false
	}
	n, into := &w.nodes[i], s.generations[w.nodes[members(team)[0]].generation]
	first, _, _ := s.newest(w, team, firstRange)
	var unserved []Keys
	has := ""
	for g := range groupCount {
		best, _, _ := s.newest(w, team, g)
		has += best.log
		if (g == secondRange && !strings.Contains(first.log, split)) || s.serves(w, team, g) {
			continue
		}
		if unserved = append(unserved, keysOf(g, best.log)); !into.Lacks(keysOf(g, best.log).Bounds()) {
			return false
		}
	}
	held := s.holding(n)
	v := s.judge(held, into)
	if (!v.Covered && !confirmed) || v.Strands(held, unserved) {
		return false
	}
	for g, r := range n.replicas {
		if slices.Contains(v.Keep, topology.GroupID(g+1)) {
			continue
		}
		if !confirmed && strings.ContainsFunc(r.log, func(c rune) bool {
			return strings.ContainsRune(w.acknowledged, c) &&
				!strings.ContainsRune(has, c)
		}) {
			s.failure = "an automatic rejoin sets aside an acknowledged write that the store lacks"
		}
		n.replicas[g] = simReplica{}
	}
	s.store(n, Entered(into))
	n.unshared = false
	return true
}

// recover calls next with the world after each step of a recovery of the nodes in team.
func (s *search) recover(w world, team uint8, live bool, next func(string, world)) {
	from := s.generations[w.nodes[members(team)[0]].generation]
	id, ancestor := w.nodes[members(team)[0]].heard.Next(int64(w.recoveries+1), 0), Ancestor{Mirrored: live &&
		s.nodes == 2, Cuts: map[topology.GroupID]Cut{}}
	if best, _, _ := s.newest(&w, team, systemGroup); best.log == "" {
		return
	}
	w.recoveries, w.last = w.recoveries+1, ID{}
	for _, i := range members(team) {
		r, ok := s.record(&w.nodes[i]).Promise(from.ID, id)
		if s.store(&w.nodes[i], r); !ok {
			s.failure = "no command continues with a generation"
		}
		next(fmt.Sprint("is interrupted after the promise of ", i), w)
	}
	for g := range groupCount {
		if best, _, _ := s.newest(&w, team, g); best.log != "" {
			ancestor.Cuts[topology.GroupID(g+1)] = Cut{endOf(best.log), keysOf(g, best.log)}
		}
	}
	for _, i := range members(team) {
		r, _ := s.record(&w.nodes[i]).Enter(from.Recovered(id, 0, ancestor))
		s.store(&w.nodes[i], r)
		next(fmt.Sprint("is interrupted after the entry of ", i), w)
	}
	for g := range groupCount {
		if best, at, _ := s.newest(&w, team, g); best.log != "" && !s.serves(&w, team, g) {
			for _, i := range members(team) {
				w.nodes[i].replicas[g] = simReplica{}
			}
			w.nodes[at].replicas[g] = simReplica{best.log + recovered, 1 << at}
			if g == systemGroup {
				next("is interrupted after the system group", w)
			}
		}
	}
	w.last = id
	next("ends", w)
}

func (s *search) initial() simNode {
	r := simReplica{born, map[int]uint8{2: 1, 3: 7}[s.nodes]}
	return simNode{replicas: [groupCount]simReplica{r, r}}
}

// write calls next with the results of a command in a group.
func (s *search) write(w world, team uint8, g int, entry string, next func(string, world)) {
	best, leader, _ := s.newest(&w, team, g)
	apply := func(i int) {
		if w.nodes[i].replicas[g].log = best.log + entry; entry == split {
			w.nodes[i].replicas[secondRange] = simReplica{born, best.voters}
		}
	}
	if s.nodes == 2 && team == 3 {
		apply(members(best.voters)[0])
		next(entry+" reaches only the primary", w)
	}
	for _, i := range members(team) {
		apply(i)
	}
	if entry != split {
		w.acknowledged += entry
		w.nodes[leader].unshared = s.nodes == 2 && team != 3
	}
	next(fmt.Sprint(entry, " is committed in group ", g), w)
}

func (s *search) steps(before world, next func(string, world)) {
	all := uint8(1<<s.nodes - 1)
	for set := uint8(1); set <= all; set++ {
		w := before
		team := s.meet(&w, set)
		step := func(what string, w world) { next(fmt.Sprint(members(set), " meet, ", what), w) }
		if set == all && w.last != (ID{}) && (team == 0 || s.generations[w.nodes[members(team)[0]].generation].ID != w.last) {
			s.failure = "all nodes meet, and the last recovery does not act"
		}
		step("and nothing else", w)
		for g := range groupCount {
			if !s.serves(&w, team, systemGroup) || !s.serves(&w, team, g) {
				continue
			}
			if after := w; w.writes < s.writes && g != systemGroup {
				after.writes++
				s.write(after, team, g, string(rune('a'+w.writes)), step)
			}
			if after := w; g == firstRange && !w.hasSplit {
				after.hasSplit = true
				s.write(after, team, g, split, step)
			}
		}
		for _, i := range members(set &^ team) {
			if after := w; s.rejoin(&after, team, i, true) {
				step(fmt.Sprint("the operator rejoins ", i), after)
			}
		}
		if w.recoveries < s.recoveries {
			s.disasters(w, set, team, step)
		}
	}
}

// disasters tries a recovery of each generation among some nodes, and a restore. The last node may have a fault.
func (s *search) disasters(w world, set, acting uint8, step func(string, world)) {
	teams := map[int]uint8{}
	for _, i := range members(set) {
		teams[w.nodes[i].generation] |= 1 << i
	}
	for _, team := range teams {
		if team != acting || !s.serves(&w, team, systemGroup) {
			s.recover(w, team, !w.nodes[s.nodes-1].rolledBack, func(what string, w world) {
				step(fmt.Sprint("a recovery of ", members(team), " ",
					what), w)
			})
		}
	}
	if i := s.nodes - 1; set == 1<<i {
		restored, id := w, w.nodes[i].heard.Next(int64(w.recoveries+1), 0)
		restored.recoveries, restored.last = w.recoveries+1, id
		restored.nodes[i].replicas, restored.nodes[i].unshared = [groupCount]simReplica{{born, set}, {born, set}}, false
		s.store(&restored.nodes[i], Entered(Generation{ID: id}))
		step("a backup is restored", restored)
		if !w.hasFault {
			w.hasFault = true
			bare, snapshot := w, w
			bare.nodes[i].replicas[firstRange], bare.nodes[i].replicas[secondRange], snapshot.nodes[i] = simReplica{}, simReplica{}, s.initial()
			snapshot.nodes[i].rolledBack = true
			s.recover(bare, set, false, func(what string, w world) { step("a recovery without ranges "+what, w) })
			s.recover(snapshot, set, false, func(what string, w world) { step("a recovery on a snapshot "+what, w) })
		}
	}
}

// run returns the shortest history that breaks the rule, or "".
func (s *search) run(t *testing.T) string {
	type origin struct {
		before world
		step   string
	}
	s.generations, s.indexes = []Generation{{}}, map[string]int{}
	var first world
	for i := range s.nodes {
		first.nodes[i] = s.initial()
	}
	came := map[world]origin{first: {}}
	for todo := []world{first}; len(todo) > 0; todo = todo[1:] {
		s.steps(todo[0], func(step string, w world) {
			if _, known := came[w]; !known {
				came[w], todo = origin{todo[0], step}, append(todo, w)
			}
		})
		if s.failure != "" {
			for w := todo[0]; w != first; w = came[w].before {
				s.failure = came[w].step + "\n" + s.failure
			}
			return s.failure
		}
	}
	t.Logf("%d nodes, %d recoveries and %d writes: %d states", s.nodes, s.recoveries, s.writes, len(came))
	return ""
}

func checkRule(t *testing.T, all ...search) {
	for _, s := range all {
		s.judge = Judge
		if history := s.run(t); history != "" {
			t.Errorf("want the rule to hold on %d nodes, but:\n%s", s.nodes, history)
		}
	}
}

func TestOneRecoveryLosesNoWriteWithoutAnOperator(t *testing.T) {
	tier.CI(t)
	checkRule(t, search{nodes: 3, recoveries: 1, writes: 1}, search{nodes: 2, recoveries: 1, writes: 2})
}

func TestTwoRecoveriesLoseNoWriteWithoutAnOperator(t *testing.T) {
	tier.Integration(t)
	checkRule(t, search{nodes: 3, recoveries: 2, writes: 1}, search{nodes: 2, recoveries: 2, writes: 2})
}

func TestSearchRefutesSimplerRules(t *testing.T) {
	tier.CI(t)
	for name, judge := range map[string]func(Holding, Generation) Verdict{
		"an ancestor always rejoins": func(h Holding, g Generation) Verdict { return Verdict{Covered: true, Keep: Judge(h, g).Keep} },
		"a range without a cut stays": func(h Holding, g Generation) Verdict {
			v := Judge(h, g)
			v.Keep = append(v.Keep, secondRange+1)
			return v
		},
		"the mark of a primary suffices": func(h Holding, g Generation) Verdict {
			v := Judge(h, g)
			v.Covered = len(g.Ancestors) > 0 && !slices.ContainsFunc(h.Replicas, func(r Replica) bool { return r.Unshared })
			return v
		},
	} {
		if s := (search{nodes: 2, recoveries: 1, writes: 1, judge: judge}); s.run(t) == "" {
			t.Errorf("the search accepts the rule %q, want a history that breaks it", name)
		}
	}
}

func TestLaterGenerationWinsDespiteASlowClock(t *testing.T) {
	if heard := (ID{5000, 9}); !heard.Next(1000, 1).After(heard) || !Unknown().Next(-5, 0).After(ID{}) {
		t.Error("a new generation is not after one that it knows, want it to be whatever the clock says")
	}
}
