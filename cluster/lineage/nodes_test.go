package lineage

import (
	"maps"
	"testing"

	"cairn/cluster"
)

func TestLostNodesHaveTheirLastRecoveries(t *testing.T) {
	bans := []cluster.ReplicaID{"g1-0a", "node/2/ff/b-1.example", NodeBan{1, 7, "b-1.example"}.ID(), NodeBan{1, 7, "c"}.ID(), "node/x"}
	if got, want := LostNodesOf(bans), (LostNodes{"b-1.example": 2, "c": 1}); !maps.Equal(got, want) {
		t.Errorf("the lost nodes are %v, want %v", got, want)
	}
}

func TestRecoveriesWithOneEraAreTwoHistories(t *testing.T) {
	first, repeated, later := NodeBan{1, 10, "a"}.ID(), NodeBan{1, 11, "a"}.ID(), NodeBan{2, 12, "a"}.ID()
	own := Copy{Replicas: []cluster.ReplicaID{"x"}, Bans: []cluster.ReplicaID{first}, Serves: true}
	for _, c := range []struct {
		bans []cluster.ReplicaID
		want Verdict
	}{
		{[]cluster.ReplicaID{repeated}, Wins},
		{[]cluster.ReplicaID{repeated, later}, Wins},
		{[]cluster.ReplicaID{first, repeated}, Same}, // an interrupted recovery was repeated
		{[]cluster.ReplicaID{later}, Same},
	} {
		if got, _ := Decide(own, Copy{Replicas: []cluster.ReplicaID{"y"}, Bans: c.bans}); got != c.want {
			t.Errorf("the verdict against %v is %s, want %s", c.bans, got, c.want)
		}
	}
	own.Lineage = Lineage{}.After(1, "x", 0) // the other one has recovered only ranges
	if got, _ := Decide(own, Copy{Replicas: []cluster.ReplicaID{"y"}, Bans: []cluster.ReplicaID{repeated}}); got != Wins {
		t.Errorf("the verdict against a copy without a lineage is %s, want %s", got, Wins)
	}
}

func TestNodeWithoutAReplicaStopsOnlyIfItsRecoveryWasAbandoned(t *testing.T) {
	type ids = []cluster.ReplicaID
	first, second := NodeBan{1, 10, "a"}.ID(), NodeBan{1, 11, "b"}.ID()
	for name, c := range map[string]struct {
		own       Copy
		otherBans ids
		stops     bool
	}{
		"one era twice":              {Copy{Bans: ids{first}}, ids{second}, true},
		"a banned replica continues": {Copy{Bans: ids{"x"}}, ids{second}, true},
		"its history serves":         {Copy{Bans: ids{"x", first}, Serves: true}, ids{second}, false},
		"the other node is lost":     {Copy{Bans: ids{"x", first, NodeBan{2, 12, "a"}.ID()}}, ids{first}, false},
		"it has missed a recovery":   {Copy{Bans: ids{"y"}}, ids{"y", second}, false},
	} {
		other := Copy{Replicas: ids{"x"}, Bans: c.otherBans}
		if DecideNodes(c.own, other) == Loses {
			t.Errorf("if %s, the node stops for a copy that does not serve, want it to wait", name)
		}
		other.Serves = true
		if own, theirs := DecideNodes(c.own, other), DecideNodes(other, c.own); (own == Loses) != c.stops || (theirs == Wins) != c.stops {
			t.Errorf("if %s, the verdicts are %s and %s, want a stop to be %t", name, own, theirs, c.stops)
		}
	}
}
