package multiraft

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster"
	"cairn/storage/errs"
	"cairn/storage/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

func TestRangeFromBeforeARecoveryActsOnlyOnceItIsRecorded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const g = 3
		c := newCell(t, vfsx.NewMem(), 1, fastConfig())
		defer c.close()
		c.birth(testGroup(g, 0))
		c.propose(g, "before")
		read := func() error { return c.h.Read(t.Context(), g, func(pebble.Reader) error { return nil }) }
		version := cluster.Era(1).Count(0)
		c.h.SetTopology(&cluster.Topology{Version: version})
		if _, err := c.h.Propose(t.Context(), g, []byte("after")); !errs.Is(err, errs.NotLeader) || !errs.Is(read(), errs.NotLeader) {
			t.Errorf("a command returns %v and a read %v, want NotLeader for both", err, read())
		}
		c.h.SetTopology(&cluster.Topology{Version: version + 1, Groups: map[cluster.GroupID]cluster.Group{g: {ID: g}}})
		testkit.Must(t, read())
	})
}
