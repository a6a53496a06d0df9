package show

import (
	"strings"
	"testing"

	"cairn/server/status"
)

func TestPlanStatesItsFaultTolerance(t *testing.T) {
	const nothing = "nothing: no drive may be lost"
	for want, p := range map[string]status.Plan{
		"survives any zone": {Survives: "any zone", ShardsSurvive: "any zone"},
		"no drive may fail": {Survives: nothing, ShardsSurvive: nothing},
		"no drive may fail, because of the metadata or keys; the shards survive any node": {Survives: nothing, ShardsSurvive: "any node"},
	} {
		if got := planTolerance(&p); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestNodeDoesNotAskForItsOwnReturn(t *testing.T) {
	s := status.Status{Node: "b1", Nodes: []status.Node{{Name: "b1", State: "down"}}, Redundancy: status.Redundancy{Unreadable: 1}}
	var out strings.Builder
	if printAlarm(&out, &s, false); strings.Contains(out.String(), "bring back") || !strings.Contains(out.String(), "check its network") {
		t.Errorf("got %q, want advice about the network of this node", &out)
	}
}

func TestStatusOfAWaitingPrimaryBeginsWithTheCause(t *testing.T) {
	s := status.Status{Node: "a1", NotReady: "this node waits for b1", Nodes: []status.Node{{Name: "a1", State: "down"}}}
	s.Redundancy.Unreadable = 1
	var out strings.Builder
	Status(&out, &s, s.Started)
	if first, _, _ := strings.Cut(out.String(), "\n"); !strings.Contains(first, s.NotReady) {
		t.Errorf("the status begins with %q, want the cause", first)
	}
}

func TestDownNamesNodesAndOtherDrives(t *testing.T) {
	s := status.Status{
		Nodes: []status.Node{{Name: "a1", State: "active"}, {Name: "b1", State: "down"}},
		Drives: []status.Drive{{Node: "a1", Path: "/1", State: "active"}, {Node: "a1", Path: "/2", State: "down"}, {Node: "b1", Path: "/1",
			State: "down"}},
	}
	if got, want := downText(&s), "node b1, drive a1:/2"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
