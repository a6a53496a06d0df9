package metaclient

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

func TestSplitsFromBeforeARecoveryAreForgotten(t *testing.T) {
	_, c := newScripted(nil, nil)
	c.learn([]*metapb.SysGroup{{Id: 4, Generation: 1, Start: &metapb.PosPB{Bucket: 1, Key: []byte("x")}}})
	if g, err := c.GroupOf(1, "z"); g != 4 {
		t.Fatalf("the key is in group %d (%v), want the range that was split off", g, err)
	}
	c.cfg.Topology().Version = topology.Era(1).Count(0)
	if g, err := c.GroupOf(1, "z"); g != 3 {
		t.Errorf("after the recovery, the key is in group %d (%v), want the recorded range", g, err)
	}
}
