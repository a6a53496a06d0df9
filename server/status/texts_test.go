package status

import (
	"strings"
	"testing"
)

func TestPlanStatesItsFaultTolerance(t *testing.T) {
	const nothing = "nothing: no drive may be lost"
	for want, p := range map[string]Plan{
		"survives any zone": {Survives: "any zone", ShardsSurvive: "any zone"},
		"no drive may fail": {Survives: nothing, ShardsSurvive: nothing},
		"no drive may fail, because of the metadata or keys; the shards survive any node": {Survives: nothing, ShardsSurvive: "any node"},
	} {
		if got := p.tolerance(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestNodeDoesNotAskForItsOwnReturn(t *testing.T) {
	s := Status{Node: "b1", Nodes: []Node{{Name: "b1", State: "down"}}, Redundancy: Redundancy{Unreadable: 1}}
	var out strings.Builder
	if s.printAlarm(&out, false); strings.Contains(out.String(), "bring back") || !strings.Contains(out.String(), "check its network") {
		t.Errorf("got %q, want advice about the network of this node", &out)
	}
}

func TestStatusOfAWaitingPrimaryBeginsWithTheCause(t *testing.T) {
	s := Status{Node: "a1", NotReady: "this node waits for b1", Nodes: []Node{{Name: "a1", State: "down"}}}
	s.Redundancy.Unreadable = 1
	var out strings.Builder
	s.Print(&out, s.Started)
	if first, _, _ := strings.Cut(out.String(), "\n"); !strings.Contains(first, s.NotReady) {
		t.Errorf("the status begins with %q, want the cause", first)
	}
}

func TestDownNamesNodesAndOtherDrives(t *testing.T) {
	s := Status{
		Nodes:  []Node{{Name: "a1", State: "active"}, {Name: "b1", State: "down"}},
		Drives: []Drive{{Node: "a1", Path: "/1", State: "active"}, {Node: "a1", Path: "/2", State: "down"}, {Node: "b1", Path: "/1", State: "down"}},
	}
	if got, want := s.down(), "node b1, drive a1:/2"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
