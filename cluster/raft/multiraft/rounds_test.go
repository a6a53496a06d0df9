package multiraft

import (
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

// Reads that wait for a round fail as soon as a read of another term takes its place, not only
// when their own context ends.
func TestRoundOfAnOldTermFailsItsReadsImmediately(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		rs, r := &rounds{running: true}, &replica{cutCh: make(chan struct{})} // a round is in progress
		old := make(chan error, 1)
		go func() { old <- rs.confirm(t.Context(), r, 1) }()
		time.Sleep(time.Second)
		go func() { _ = rs.confirm(t.Context(), r, 2) }()
		select {
		case err := <-old:
			if !errs.Is(err, errs.Unavailable) {
				t.Error(err)
			}
		case <-time.After(time.Second):
			t.Error("the read of the old term still waits")
		}
		close(r.cutCh)
	})
}
