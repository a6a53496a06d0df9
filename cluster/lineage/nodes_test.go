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
