package history

import (
	"testing"
	"time"

	"cairn/cluster"
	"cairn/proto/metapb"
)

func TestNodeThatIsNewerThanTheHistoryCannotEndIt(t *testing.T) {
	const nowMS = 100 // a day has one millisecond
	b := &metapb.SysBucket{CreatedMs: 1, History: &metapb.BucketHistory{Days: 30}}
	for name, c := range map[string]struct {
		joinedMS, sinceMS int64
		other             cluster.NodeState
		allowed           bool
	}{
		"new":                     {90, 10, cluster.NodeActive, false},
		"the older node is down":  {90, 10, cluster.NodeDown, false},
		"the oldest that remains": {90, 10, cluster.NodeRemoved, true},
		"older than the period":   {60, 10, cluster.NodeActive, true},
		"older than the history":  {90, 95, cluster.NodeActive, true},
	} {
		nodes := map[cluster.NodeID]cluster.Node{"a": {ID: "a", State: c.other}, "b": {ID: "b", JoinedMS: c.joinedMS}}
		k := &Keeper{Self: "b", Day: time.Millisecond, Topology: func() *cluster.Topology { return &cluster.Topology{Nodes: nodes} }}
		b.History.SinceMs = c.sinceMS
		if err := k.checkNodeAge(b, func(ms int64) bool { return ms <= nowMS }); (err == nil) != c.allowed {
			t.Errorf("%s: got %v, want success: %v", name, err, c.allowed)
		}
	}
}
