package repair

import (
	"fmt"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

// TestForsaken checks that only the remains of writes that were interrupted a while ago count as forsaken, and only if
// all drives report their contents.
func TestForsaken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(3, 2)
		id := w.AddPG(storage.Scheme{K: 3, M: 3}, 1, 2, 3, 4, 5, 6)
		is := func() bool {
			tp := w.Topology()
			pg := tp.PGs[id]
			return HoldsOnlyUncommitted(t.Context(), tp, &pg, w, w)
		}
		if !is() {
			t.Error("an empty group is not")
		}
		for i := range 5 {
			key := storage.Key(fmt.Sprint(i))
			w.putBorn(key, id, 2000, 0, time.Now().Add(-time.Hour))
			if is() {
				t.Error("one with something stored is")
			}
			delete(w.rows, key)
		}
		if !is() {
			t.Error("one with nothing but what was cut off is not")
		}
		w.putBorn("new", id, 2000, 0, time.Now().Add(-time.Second))
		delete(w.rows, "new")
		if is() {
			t.Error("one is to which somebody wrote a second ago")
		}
		w.timeMS += (10 * time.Minute).Milliseconds()
		if !is() {
			t.Error("ten minutes later it is not")
		}
		w.Drive(3).Fail = func(string) error { return errs.New(errs.DriveFailed, "", "", "") }
		if is() {
			t.Error("one is of which a drive does not answer")
		}
	})
}
