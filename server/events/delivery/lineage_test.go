package delivery

import (
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/test/testkit/bubble"
)

// waitFor makes the further events of range 2 wait for the present ones of range 1, as a bucket that is created again does.
func (s *store) waitFor() {
	s.look(2, func(r *outboxRows) {
		r.seq = max(r.seq, s.ranges[1].seq)
		r.log.Waits = append(r.log.Waits, &metapb.EventsWait{Group: 1, Seq: s.ranges[1].seq, From: r.seq})
	})
}

func TestFailingLastEventOfAnotherRangeHoldsBackOnlyItsKey(t *testing.T) {
	for name, follow := range map[string]func(*hook){
		"split":                func(h *hook) { h.split(1, 2) },
		"split twice":          func(h *hook) { h.split(1, 3); h.split(3, 2) },
		"bucket created again": func(h *hook) { h.waitFor() },
		"after another target's events": func(h *hook) {
			for range pageRows + 1 {
				h.put(1, "k", "other")
			}
			h.split(1, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				h := newHook(t, rejectBad)
				h.upload(1, "bad", 1)
				follow(h)
				h.start()
				time.Sleep(time.Minute)
				h.upload(2, "bad", 1)
				h.upload(2, "good", 100)
				h.wantArrived(100, 5*time.Second)
				time.Sleep(3 * time.Minute)
				h.upload(2, "later", 20) // evidence against the second event of the key
				h.wantSettled(120, 2, 3*time.Minute)
			})
		})
	}
}

func TestChildSendsNoKeyThatItsParentStillHas(t *testing.T) {
	for queued, free := range map[int]int{pageEvents: 10, pageEvents + 1: 0} {
		bubble.Test(t, func(t *testing.T) {
			h := newHook(t, needs(0))
			h.size = 100
			h.upload(1, "k", queued)
			h.split(1, 2)
			h.look(1, func(*outboxRows) { h.leader[1] = 9 })
			h.upload(2, "new", 10)
			h.upload(2, "k", queued)
			h.start()
			h.wantArrived(free, time.Minute)
			h.look(1, func(*outboxRows) { h.leader[1] = 1 })
			h.wantSettled(2*queued+10, 0, time.Minute)
		})
	}
}

func TestBusyRangeNoticesAWaitBeforeItsFirstEvent(t *testing.T) {
	for pause := time.Duration(0); pause < sendEvery; pause += 7 * time.Millisecond {
		bubble.Test(t, func(t *testing.T) {
			h := newHook(t, needs(0))
			h.size = pageEvents
			h.look(1, func(*outboxRows) { h.leader[1] = 9 })
			h.upload(1, "k", 1)
			h.upload(2, "busy", 3*pageEvents)
			h.start()
			time.Sleep(pause)
			h.waitFor()
			h.upload(2, "k", 1)
			h.wantArrived(3*pageEvents, 5*time.Second)
		})
	}
}
