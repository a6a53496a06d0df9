package history

import (
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

func TestNodeThatIsNewerThanTheHistoryCannotEndIt(t *testing.T) {
	const nowMS = 100 // a day has one millisecond
	b := &metapb.SysBucket{CreatedMs: 1, History: &metapb.BucketHistory{Days: 30}}
	for name, c := range map[string]struct {
		joinedMS, sinceMS int64
		other             topology.NodeState
		allowed           bool
	}{
		"new":                     {90, 10, topology.NodeActive, false},
		"the older node is down":  {90, 10, topology.NodeDown, false},
		"the oldest that remains": {90, 10, topology.NodeRemoved, true},
		"older than the period":   {60, 10, topology.NodeActive, true},
		"older than the history":  {90, 95, topology.NodeActive, true},
	} {
		nodes := map[topology.NodeID]topology.Node{"a": {ID: "a", State: c.other}, "b": {ID: "b", JoinedMS: c.joinedMS}}
		k := &Keeper{Self: "b", Day: time.Millisecond, Topology: func() *topology.Topology { return &topology.Topology{Nodes: nodes} }}
		b.History.SinceMs = c.sinceMS
		if err := k.checkNodeAge(b, func(ms int64) bool { return ms <= nowMS }); (err == nil) != c.allowed {
			t.Errorf("%s: got %v, want success: %v", name, err, c.allowed)
		}
	}
}
