package raftrpc

import (
	"context"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

// A leader learns from its voters' responses whose drive is full. It accepts no command that grows the state while a
// majority needs such a voter, because the other one is full or silent.
func TestFullDriveElsewhere(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, nil)
		w.birth(1, 0, 1, 2)
		w.put(1, "k", "v")
		full, other := (w.leader(1)+1)%3, (w.leader(1)+2)%3
		want := func(when string, grows bool) {
			t.Helper()
			time.Sleep(15 * time.Second)
			for cmd, accepted := range map[string]bool{"k more": grows, "-k less": true} {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				_, err := w.nodes[w.leader(1, full, other)].host.Propose(ctx, 1, []byte(cmd))
				if cancel(); (accepted && err != nil) || (!accepted && !errs.Is(err, errs.DriveFull)) {
					t.Errorf("%s, %q returns %v; want it to be accepted: %v", when, cmd, err, accepted)
				}
			}
		}
		w.nodes[full].full.Store(true)
		want("one voter is full", true)
		w.nodes[other].full.Store(true)
		want("two are full", false)
		w.nodes[other].full.Store(false)
		want("one has space again", true)
		w.hole(other)
		want("one is full, and one is silent", false)
		w.nodes[full].full.Store(false)
		want("one is silent", true)
		w.rules()
		w.close()
	})
}
