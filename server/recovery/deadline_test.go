package recovery

import (
	"testing"
	"time"

	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

func TestOnlyAnotherGroupExtendsTheDeadline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, deadline := withGroupDeadline(t.Context())
		defer deadline.stop()
		for _, g := range []topology.GroupID{1, 2, 3, 2} {
			if time.Sleep(groupTimeout - time.Second); ctx.Err() != nil {
				t.Fatalf("the recovery has ended before group %d, want it to continue", g)
			}
			ctx = deadline.extend(g)
		}
		if time.Sleep(2 * time.Second); ctx.Err() == nil {
			t.Error("the recovery continues, want no more time for a repeated group")
		}
	})
}
