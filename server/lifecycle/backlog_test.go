package lifecycle

import (
	"strings"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// stuckMove returns a worker that has failed to move one long overdue version in each range.
func stuckMove(t *testing.T, change func(*Config), led ...topology.GroupID) (*world, *Worker) {
	w := newWorld()
	w.put("a", 500)
	w.rules(moving("r", "", 30))
	w.led, w.fail = led, func(call string) error {
		if call == "write" {
			return errs.New(errs.DriveFull, "test", "", "all drives are full")
		}
		return nil
	}
	time.Sleep(40 * aDay)
	l := w.worker(change)
	settle(t, l)
	wantDue(t, l, int64(len(led)))
	return w, l
}

func wantDue(t *testing.T, l *Worker, want int64) {
	t.Helper()
	var due int64
	for _, r := range l.Status().Rules {
		due += r.Due
	}
	if left, _ := l.Left(); due != want || left != want {
		t.Fatalf("got %+v and %d left, want %d due actions", l.Status(), left, want)
	}
}

func TestBacklogEndsWithTheLeadershipOfItsRange(t *testing.T) {
	inDay(t, func(t *testing.T) {
		w, l := stuckMove(t, nil, 2, 3)
		w.led = []topology.GroupID{3}
		settle(t, l)
		wantDue(t, l, 1)
		w.led, w.unread = nil, errs.New(errs.Unavailable, "test", "", "cut off")
		settle(t, l)
		wantDue(t, l, 0)
		if s := l.Status(); len(s.Rules) > 0 || s.LastErr != "" {
			t.Fatalf("got %+v, want a former leader to report no rule and no error", s)
		}
		w.led, w.unread = []topology.GroupID{2}, nil
		settle(t, l)
		wantDue(t, l, 1)
	})
}

func TestBacklogEndsWhenASplitTakesTheBucket(t *testing.T) {
	inDay(t, func(t *testing.T) {
		w, l := stuckMove(t, nil, 2)
		w.topo.Groups = map[topology.GroupID]topology.Group{2: {Bounds: topology.Bounds{End: topology.Pos{Key: "z"}}}}
		pass(t, l, 15*time.Minute)
		wantDue(t, l, 0)
	})
}

type restingDrives struct {
	Cluster
	resting bool
}

func (r restingDrives) MoveWaits(storage.StorageClass) bool { return r.resting }

func TestRuleIsLateOnlyAfterADayOfPossibleWork(t *testing.T) {
	for days, resting := range map[time.Duration]bool{1: false, 2: true} {
		inDay(t, func(t *testing.T) {
			w, l := stuckMove(t, func(c *Config) { c.Cluster = restingDrives{c.Cluster, resting} }, 2)
			clear(l.blocked) // only moves that have not failed wait for resting drives
			after := func(d time.Duration, want bool) {
				t.Helper()
				if pass(t, l, d); l.Status().Rules[0].Late != want {
					t.Fatalf("resting %t: got %+v, want late to be %t", resting, l.Status().Rules, want)
				}
			}
			after(days*aDay-time.Hour, false)
			after(2*time.Hour, true)
			w.fail = nil
			after(time.Hour, false)
		})
	}
}

func TestRemovalsThatAreRejectedOrFailSayWhyTheyWait(t *testing.T) {
	for _, why := range []string{"imported", "no quorum"} {
		inDay(t, func(t *testing.T) {
			w := newWorld()
			w.put("a", 1).Owner = why
			w.rules(expiring("r", "", 30))
			w.fail = func(call string) error {
				if call == "expire" && why == "no quorum" {
					return errs.New(errs.Unavailable, "test", "", why)
				}
				return nil
			}
			time.Sleep(40 * aDay)
			l := w.worker(nil)
			_, _, err := l.Step(t.Context())
			if r := l.Status().Rules; len(r) != 1 || !strings.Contains(r[0].Waiting, why) {
				t.Errorf("got %+v and error %v, want the reason %q", r, err, why)
			}
		})
	}
}
