package controller

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster"
	"cairn/cluster/lineage"
	"cairn/proto/nodepb"
	"cairn/test/testkit"
)

// The other nodes stand for a recovered range that elects its leader only after the first announcements.
func TestUnrecordedLeaderOfARecoveredRangeKeepsAsking(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.up("a1", "b1", "c1", "c2")
		m.within(2*time.Minute, "four nodes", func() string { return m.settled(3, 1) })
		const g = cluster.FirstRange
		recovered := copiesToWire(map[cluster.GroupID]lineage.Copy{g: {
			Replicas: []cluster.ReplicaID{"survivor"}, Members: []cluster.ReplicaID{"survivor"}, Lineage: lineage.Lineage{}.AfterProvisional(1),
			Bans: []cluster.ReplicaID{"named"},
		}})
		var returned *process
		for _, p := range m.alive() {
			if p.host.PutOut(g, []cluster.ReplicaID{"named"}); !p.ctl.hasLocalReplica(g) {
				returned = p
				continue
			}
			changed, announce := *p, p.rpc[nodepb.Member_Announce_FullMethodName]
			changed.rpc = maps.Clone(p.rpc)
			changed.rpc[nodepb.Member_Announce_FullMethodName] = func(ctx context.Context, decode func(any) error) (any, error) {
				resp, err := announce(ctx, decode)
				if err == nil {
					resp.(*nodepb.AnnounceResponse).Copies = recovered
				}
				return resp, err
			}
			m.mu.Lock()
			m.at[p.addr] = &changed
			m.mu.Unlock()
		}
		time.Sleep(10 * time.Second)
		unnamed := cluster.Replica{ID: cluster.MakeReplicaID(g, 1), Drive: returned.ctl.Drives()[0].ID(), Voter: true}
		former := cluster.Group{ID: g, Replicas: []cluster.Replica{unnamed, {ID: cluster.MakeReplicaID(g, 2)}}}
		testkit.Must(t, returned.host.Birth(former, func(*pebble.Batch) error { return nil }))
		if time.Sleep(2 * time.Second); !slices.Contains(returned.host.Out(g), unnamed.ID) {
			t.Errorf("the node has %+v, want its replica of the range to be banned", returned.host.Status())
		}
	})
}
