package links

import (
	"maps"
	"slices"
	"testing"
	"time"

	"cairn/storage/topology"
)

// leader is node a1 of three.
type leader struct {
	*Table
	top *topology.Topology
	now time.Time
}

type reports map[topology.NodeID]Report

func newLeader() *leader { return &leader{NewTable(), store("a1", "b1", "c1"), time.Unix(1e9, 0)} }

// expect repeats reports for a while, after which exactly the nodes of want must be excluded.
func (l *leader) expect(t *testing.T, span time.Duration, all reports, want ...topology.NodeID) {
	t.Helper()
	for end := l.now.Add(span); l.now.Before(end); l.now = l.now.Add(Tick) {
		for from, r := range all {
			l.Add(l.now, from, r)
		}
		if d, _ := l.Review(l.now, l.top, "a1", nil); !maps.Equal(d.Excluded, Excluded(l.top)) {
			record(l.top, d.Excluded)
		}
	}
	if got := Excluded(l.top); !maps.Equal(got, setOf(want...)) {
		t.Fatalf("%v are excluded, want %v", got, want)
	}
}

func TestNodeThatAccusesEveryoneIsExcludedForAGrowingTime(t *testing.T) {
	l, bad := newLeader(), Finding{State: topology.LinkBlocked}
	for count := 1; count <= 3; count++ {
		accusing := reports{"a1": nil, "b1": {"a1": bad, "c1": bad, "b1": bad, "unknown": bad}, "c1": nil}
		l.expect(t, settleTime, accusing)
		l.expect(t, time.Minute, accusing, "b1")
		l.top.Nodes["b1"].Exclusion.Count = count
		quiet := reports{"a1": nil, "b1": nil, "c1": nil}
		l.expect(t, holdTime<<(count-1)-Tick, quiet, "b1")
		l.expect(t, Tick, quiet)
	}
}

func TestReportsAboutAStoppedNodeExcludeNothing(t *testing.T) {
	l, bad := newLeader(), Report{"c1": {State: topology.LinkBlocked}}
	l.expect(t, time.Minute, reports{"a1": bad, "b1": bad})
	l.Started(l.now, "c1")
	l.expect(t, outageFor+2*Tick, reports{"a1": bad, "b1": bad, "c1": nil})
}

// Only one link of a node that is cut off repeatedly may have counted enough outages.
func TestNodeThatWasCutOffRepeatedlyIsExcludedInsteadOfItsPeer(t *testing.T) {
	lost, flapping := Finding{Suspected: true}, Finding{State: topology.LinkFlapping}
	for cut, peer := range map[topology.NodeID]topology.NodeID{"b1": "c1", "c1": "b1"} {
		l := newLeader()
		l.expect(t, 10*time.Second, reports{"a1": {cut: lost}, peer: {cut: lost}})
		l.Started(l.now, cut)
		l.expect(t, 25*time.Second, reports{"a1": nil, peer: {cut: flapping}, cut: {peer: flapping}}, cut)
	}
}

func TestZonesShareTheirLink(t *testing.T) {
	l := newLeader()
	l.expect(t, Tick, reports{"a1": {"b1": {Bytes: busyBytes / 2}}, "b1": {"a1": {Bytes: busyBytes / 2}}})
	if got := l.Advice("a").Busy; !slices.Equal(got, []string{"b"}) {
		t.Errorf("the links from zone a to %v are busy, want b", got)
	}
	if l.expect(t, reportFor, nil); len(l.Advice("a").Busy) > 0 {
		t.Error("the link is still busy, want its reports to expire")
	}
}

func TestExclusionWaitsForTheOtherLinksOfTheAccuser(t *testing.T) {
	l, stalled := newLeader(), Finding{State: topology.LinkStalled}
	l.expect(t, 2*settleTime, reports{"a1": {"b1": stalled, "c1": {Suspected: true}}, "b1": nil, "c1": nil})
	l.expect(t, Tick, reports{"a1": {"b1": stalled, "c1": stalled}, "b1": nil, "c1": nil}, "a1")
}

func TestNodeThatCannotBeExcludedMustNotLead(t *testing.T) {
	l, bad := newLeader(), Report{"c1": {State: topology.LinkBlocked}}
	l.top.Groups[1].Replicas[0].Lost, l.top.Groups[1].Replicas[1].Lost = true, true
	l.expect(t, 2*settleTime, reports{"a1": bad, "b1": bad, "c1": nil})
	if got := l.Advice("c").Unreachable; !slices.Equal(got, []string{"c1"}) {
		t.Errorf("%v must not lead, want c1", got)
	}
	if l.expect(t, Tick, reports{"a1": nil, "b1": nil, "c1": nil}); len(l.Advice("c").Unreachable) > 0 {
		t.Error("c1 must still not lead, although its links work")
	}
}
