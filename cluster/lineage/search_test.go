package lineage

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"cairn/cluster"
	"cairn/test/testkit/tier"
)

// A replica is a number here, and a set of replicas is a bit mask.

// side is the disk of one of two machines.
type side struct {
	replica int    // 0: it has none that may act
	peer    int    // the other member that it knows; 0: none
	leads   bool   // it accepts writes without the other side
	bans    uint32 // as in Copy
	history string // the truth that Decide does not see: one digit for each recovery that it has replaced, then its own
	backup  bool   // the last digit is a restore of a backup
	wrote   bool   // it has acknowledged writes that the other side lacks
}

// world is a state of the search. The sides can fail or be cut off at any time, so only their meetings are steps.
type world struct {
	sides, snapshots            [2]side
	replicas                    int
	recoveries, restores, moves int // that are left
	backups, writes             int // likewise; a restore of a backup also counts as a recovery
}

type search struct {
	*testing.T
	format5  bool
	paths    map[world]string
	queue    []world
	verdicts map[Verdict]int
}

func name(replica int) cluster.ReplicaID { return cluster.ReplicaID(rune('a' + replica)) }

func (s *search) copyOf(d side, serves bool) Copy {
	c := Copy{Serves: serves, Unshared: d.wrote}
	for r := range 32 {
		if d.bans>>r&1 == 1 {
			c.Bans = append(c.Bans, name(r))
		}
	}
	if d.replica != 0 {
		c.Replicas = []cluster.ReplicaID{name(d.replica)}
	}
	for i, recovery := range d.history {
		if d.backup && i == len(d.history)-1 {
			c.Lineage = Restore(uint64(recovery), cluster.Era(len(d.history)), c.Lineage)
		} else if s.format5 {
			c.Lineage = c.Lineage.After(uint64(recovery), "", 0)
		}
	}
	return c
}

// includes reports whether the history of o is that of d, or one that d has replaced.
func (d side) includes(o side) bool {
	return o.history == "" || strings.Contains(d.history, o.history[len(o.history)-1:])
}

func (s *search) step(from world, what string, i int, change func(w *world, own, other *side)) {
	w := from
	change(&w, &w.sides[i], &w.sides[1-i])
	if _, seen := s.paths[w]; !seen {
		s.paths[w], s.queue = fmt.Sprintf("%s; %s %d", s.paths[from], what, i), append(s.queue, w)
	}
}

// meet checks the decisions of both sides. Only side i acts on its own, because the response may get lost.
func (s *search) meet(w world, i int, serves, otherServes bool) {
	own, other := w.sides[i], w.sides[1-i]
	a, b := s.copyOf(own, serves), s.copyOf(other, otherServes)
	verdict, stop := Decide(a, b)
	_, otherStop := Decide(b, a)
	stops, otherStops, both := len(stop) > 0, len(otherStop) > 0, own.replica != 0 && other.replica != 0
	s.verdicts[verdict]++
	descends := own.history != other.history && own.includes(other)
	diverged := !own.includes(other) && !other.includes(own)
	abandoned := own.backup && !serves && !own.wrote && otherServes
	want := ""
	switch {
	case stops && otherStops, stops && other.replica == 0 && own.bans != 0:
		want = "one copy to remain"
	case own.wrote && verdict == Ancestor:
		want = "acknowledged writes to be kept"
	case !both:
	case own.history != other.history && !stops && !otherStops:
		want = "one of two histories to stop"
	case own.history == other.history && verdict != Same:
		want = "copies of one history to continue"
	case abandoned && !other.includes(own) && verdict != Loses:
		want = "a restore that no client has used to stop for the copy that serves"
	case descends && !abandoned && other.wrote && verdict != Wins:
		want = "the descendant to continue, and to report the writes of its ancestor"
	case descends && !abandoned && !other.wrote && verdict != Descendant:
		want = "the descendant to continue without an operator"
	case diverged && s.format5 && verdict != Wins && verdict != Loses:
		want = "a report of two histories, so that neither is overwritten"
	case verdict == Loses && serves && !otherServes && (diverged || !own.wrote):
		want = "the history that clients use to continue"
	}
	if want != "" {
		s.Fatalf("after %s: %+v meets %+v and gets %q, want %s", s.paths[w], own, other, verdict, want)
	}
	if stops {
		s.step(w, "stop", i, func(_ *world, own, _ *side) { *own = side{bans: own.bans | 1<<own.replica} })
	}
}

func (s *search) expand(w world, i int) {
	own, other := w.sides[i], w.sides[1-i]
	for serving := range 4 {
		s.meet(w, i, serving&1 != 0, serving&2 != 0)
	}
	if own.replica != 0 && w.recoveries > 0 { // even on a leader, which may have lost its other drives
		s.step(w, "recover", i, func(w *world, own, _ *side) {
			own.history += fmt.Sprint(w.recoveries)
			own.bans, own.peer, own.leads, own.backup = (own.bans|1<<own.peer)&^1, 0, true, false
			w.recoveries--
		})
	}
	if own.leads && other.replica == 0 {
		s.step(w, "copy from", i, func(w *world, own, other *side) {
			w.replicas++
			*other = side{replica: w.replicas, peer: own.replica, bans: own.bans, history: own.history, backup: own.backup}
			own.peer, own.wrote = w.replicas, false
		})
	}
	if own.leads && w.writes > 0 {
		s.step(w, "write alone on", i, func(w *world, own, _ *side) { own.wrote, w.writes = true, w.writes-1 })
	}
	if w.backups > 0 && w.recoveries > 0 {
		s.restoreBackup(w, i, "restore on", own)
		s.restoreBackup(w, i, "restore on the empty disk of")
		if !other.leads {
			s.restoreBackup(w, i, "ask the other side and restore on", own, other)
		}
	}
	if own.leads && w.moves > 0 {
		s.step(w, "move to another drive of", i, func(w *world, own, _ *side) {
			w.replicas++
			own.replica, w.moves = w.replicas, w.moves-1
		})
	}
	if w.restores > 0 {
		s.step(w, "snapshot", i, func(w *world, own, _ *side) { w.snapshots[i] = *own })
		s.step(w, "put back", i, func(w *world, own, _ *side) {
			*own = w.snapshots[i]
			if w.restores--; w.restores == 0 {
				w.snapshots = [2]side{}
			}
		})
	}
}

// restoreBackup restores a backup from the start, which names the first two replicas.
func (s *search) restoreBackup(w world, i int, what string, found ...side) {
	s.step(w, what, i, func(w *world, own, _ *side) {
		w.replicas++
		*own = side{replica: w.replicas, leads: true, bans: 1<<1 | 1<<2, backup: true}
		var replaced []byte
		for _, f := range found {
			own.bans, replaced = (own.bans|1<<f.replica)&^1, append(replaced, f.history...)
		}
		slices.Sort(replaced)
		own.history = fmt.Sprintf("%s%d", slices.Compact(replaced), w.recoveries)
		w.recoveries, w.backups = w.recoveries-1, w.backups-1
	})
}

// The search visits every order of three recoveries or restores of backups, returns, restored snapshots, writes that
// only one side has, and a move that the other side misses. A snapshot from the same history is a matter for the
// checkpoints of package multiraft. The search does not cover the bans of whole nodes: test/integration/cluster does.
func TestTwoHistoriesNeverBothContinue(t *testing.T) {
	tier.CI(t)
	searchAll(t, limits{format5: true, restores: 2}, limits{format5: true, restores: 1, moves: 1},
		limits{format5: true, backups: 3, writes: 1}, limits{}) // names alone are enough only without snapshots and moves
}

func TestRestoredBackupsMeetSnapshotsAndMoves(t *testing.T) {
	tier.Integration(t)
	searchAll(t, limits{format5: true, moves: 1, backups: 3, writes: 2}, limits{format5: true, restores: 1, backups: 1, writes: 1})
}

type limits struct {
	format5                          bool
	restores, moves, backups, writes int
}

func searchAll(t *testing.T, all ...limits) {
	for _, c := range all {
		sides := [2]side{{replica: 1, peer: 2, leads: true}, {replica: 2, peer: 1}}
		first := world{sides, sides, 2, 3, c.restores, c.moves, c.backups, c.writes}
		s := &search{t, c.format5, map[world]string{first: "the start"}, []world{first}, map[Verdict]int{}}
		for n := 0; n < len(s.queue); n++ {
			s.expand(s.queue[n], 0)
			s.expand(s.queue[n], 1)
		}
		if t.Logf("%+v: %d states, %v", c, len(s.queue), s.verdicts); len(s.verdicts) != 5 {
			t.Errorf("the search has reached %v, want all five verdicts", s.verdicts)
		}
	}
}

func TestRestoreReplacesOnlyTheRecoveriesThatItFound(t *testing.T) {
	old := Copy{Replicas: []cluster.ReplicaID{"a"}, Lineage: Lineage{}.After(9, "a", 0)}
	for want, found := range map[Verdict][]Lineage{Ancestor: {Lineage{}.After(7, "c", 0), old.Lineage}, Wins: nil} {
		restored := Copy{Replicas: []cluster.ReplicaID{"b"}, Lineage: Restore(1, 2, found...)}
		if verdict, _ := Decide(old, restored); verdict != want {
			t.Errorf("after a restore that found %v, the recovered copy gets %q, want %q", found, verdict, want)
		}
	}
}

func TestLineageIsLimited(t *testing.T) {
	var before, l Lineage
	for id := range uint64(2 * recoveriesMax) {
		before, l = l, l.After(id+1, "", 0)
	}
	if len(l.Recoveries) != recoveriesMax || !l.DescendsFrom(before) || before.DescendsFrom(l) {
		t.Errorf("the lineage is %v, want the last %d recoveries", l.Recoveries, recoveriesMax)
	}
}
