package multiraft

import (
	"testing"
	"time"

	"cairn/test/testkit/bubble"
)

func TestWritesWaitForEveryMirrorThatStatusCounts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var m mirrorState
		for _, step := range []struct {
			name                     string
			absent, catchingUp, want bool
		}{
			{"unknown to a new leader", false, true, true},
			{"current", false, false, true},
			{"down", true, false, false},
			{"back, but behind", false, true, false},
			{"caught up", false, false, true},
			{"stalled", false, true, true},
			{"stalled for long", false, true, false},
		} {
			if got := m.awaited(step.absent, step.catchingUp); got != step.want {
				t.Errorf("%s: awaited is %v, want %v", step.name, got, step.want)
			}
			time.Sleep(mirrorPatience)
		}
	})
}
