package controller

import (
	"context"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/nodepb"
	"cairn/storage/topology"
)

// After a recovery, each of two nodes can have an earlier process of the other one on record.
func TestNodesThatDoubtEachOtherAskOnlyOnce(t *testing.T) {
	inMesh(t, func(t *testing.T, m *mesh) {
		m.three()
		time.Sleep(5 * time.Second)
		const callsMax = 20
		var calls atomic.Int32
		for _, id := range []topology.NodeID{"a1", "b1"} {
			p := *m.n(id).p
			announce := p.rpc[nodepb.Member_Announce_FullMethodName]
			p.rpc = maps.Clone(p.rpc)
			p.rpc[nodepb.Member_Announce_FullMethodName] = func(ctx context.Context, decode func(any) error) (any, error) {
				return announce(ctx, func(req any) error {
					err := decode(req)
					if calls.Add(1) < callsMax {
						req.(*nodepb.AnnounceRequest).Hello.Incarnation = []byte("not on record")
					}
					return err
				})
			}
			m.mu.Lock()
			m.at[p.addr] = &p
			m.mu.Unlock()
		}
		if m.n("a1").p.ctl.incarnationAt(t.Context(), "b1"); calls.Load() > 3 {
			t.Errorf("one announcement has led to %d, want one question from each node", calls.Load())
		}
	})
}
