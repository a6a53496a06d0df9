package delivery

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/server/events/target"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// brokenHook is a receiver that rejects the keys that begin with "bad", and until its repair those with "photo".
type brokenHook struct {
	*hook
	repaired atomic.Bool
}

func newBrokenHook(t *testing.T, cfg *metapb.SysTarget) *brokenHook {
	h := &brokenHook{}
	h.hook = newHook(t, func(key string) error {
		return failIf(strings.HasPrefix(key, "bad") || (strings.HasPrefix(key, "photo") && !h.repaired.Load()))
	})
	cfg.Name = "a"
	h.configure(cfg)
	return h
}

// storeDead makes the queued events of range 1 dead letters, as an earlier leader or release has left them.
func (h *hook) storeDead() {
	h.look(1, func(r *outboxRows) {
		op := &metapb.AckEventsOp{Target: "a", From: r.targets["a"].Cursor, To: r.log.Newest}
		for _, it := range r.behind(op.From) {
			op.Dead = append(op.Dead, &metapb.DeadEvent{Seq: it.Seq, Error: "503"})
		}
		if err := r.ack(op); err != nil {
			h.t.Fatal(err)
		}
	})
}

func (h *hook) wantFates(after time.Duration, want map[string]int) {
	h.t.Helper()
	time.Sleep(after)
	if got := h.fates("a"); !maps.Equal(got, want) {
		h.t.Fatalf("got %v after %v, want %v", got, after, want)
	}
	h.check("a")
}

func TestPartialOutageDropsNoEvent(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		h := newBrokenHook(t, &metapb.SysTarget{WhenFull: metapb.WhenFull_HOLD_WRITES})
		for range 21 {
			h.upload(1, "photo", 500)
		}
		h.start()
		const logs = 100
		for i := range logs {
			h.put(1, fmt.Sprint("log", i), "a")
			h.wantArrived(i+1, 3*time.Second)
		}
		if dead := h.fates("a")["dead"]; dead != 10500 {
			t.Errorf("got %d dead letters, want 10500", dead)
		}
		h.repaired.Store(true)
		h.wantFates(2*roundPause, map[string]int{"delivered": 10500 + logs})
	})
}

func TestEventsArriveAfterAShortReturnOfTheReceiver(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newBrokenHook(t, &metapb.SysTarget{})
		h.upload(1, "photo", 10)
		h.start()
		time.Sleep(20 * time.Second)
		h.upload(1, "late", 1)
		h.wantArrived(1, 50*time.Second)
		h.repaired.Store(true)
		h.wantFates(65*time.Second, map[string]int{"delivered": 11})
	})
}

func TestDeadLettersArriveInOrderSoonAfterAnHourOfFailures(t *testing.T) {
	tier.CI(t)
	for _, batch := range []int{1, 100} {
		bubble.Test(t, func(t *testing.T) {
			h := newBrokenHook(t, &metapb.SysTarget{})
			h.size = batch
			for range 10 {
				h.upload(1, "photo", 5)
			}
			h.storeDead()
			h.start()
			time.Sleep(time.Hour)
			if n := h.failed.Load(); n < 50*60/(roundsPerPass+2) || n > 60*(2+50/roundsPerPass) {
				t.Errorf("50 dead letters were sent %d times in an hour, want each about every five minutes", n)
			}
			for before := int64(0); before != h.failed.Load(); time.Sleep(time.Second) { // a repair inside a round keeps no order
				before = h.failed.Load()
			}
			h.repaired.Store(true)
			h.wantFates(roundPause+2*time.Second, map[string]int{"delivered": 50})
			got := slices.DeleteFunc(h.places["a"].messages(), func(m target.Message) bool { return m.Key != "photo3" })
			if !slices.IsSortedFunc(got, func(a, b target.Message) int { return strings.Compare(sequencer(t, a), sequencer(t, b)) }) {
				t.Error("the dead letters of a key have arrived out of order")
			}
		})
	}
}

func TestBadDeadLettersBlockNoOthers(t *testing.T) {
	for _, batch := range []int{1, 100} {
		bubble.Test(t, func(t *testing.T) {
			h := newBrokenHook(t, &metapb.SysTarget{})
			h.size = batch
			h.upload(1, "bad", 150)
			h.upload(1, "photo", 100)
			h.upload(1, "bad", 1)
			h.upload(1, "photo", 100)
			h.storeDead()
			h.start()
			time.Sleep(90 * time.Second)
			h.repaired.Store(true)
			h.wantFates((roundsPerPass+2)*roundPause, map[string]int{"delivered": 200, "dead": 151})
		})
	}
}

func TestDeadLettersAreRetriedAfterASplitAndANewLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newBrokenHook(t, &metapb.SysTarget{})
		h.upload(1, "photo", 10)
		h.storeDead()
		first := h.start()
		h.split(1, 3)
		h.upload(3, "good", 10)
		h.wantArrived(10, 5*time.Second)
		first.Close()
		h.repaired.Store(true)
		h.start()
		h.wantFates(5*time.Second, map[string]int{"delivered": 20})
	})
}

func TestManyDeadLettersDelayNoNewEvent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, needs(200*time.Millisecond))
		h.upload(1, "old", 1500)
		h.storeDead()
		h.start()
		time.Sleep(5 * time.Second)
		h.upload(1, "new", 50)
		h.settle("a", 3*time.Second)
		h.wantFates(30*time.Second, map[string]int{"delivered": 1550})
	})
}

func TestDeadLettersObeyRetryAfter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, func(key string) error { return withRetryAfter(rejectBad(key)) })
		h.upload(1, "bad", 1)
		h.storeDead()
		h.start()
		if time.Sleep(5 * time.Minute); h.failed.Load() != 3 {
			t.Errorf("the dead letter was sent %d times in five minutes, want every two minutes", h.failed.Load())
		}
	})
}

func TestFullQueueDropsItsDeadLettersFirst(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newBrokenHook(t, &metapb.SysTarget{QueueMax: 100})
		h.upload(1, "bad", 60)
		h.storeDead()
		h.upload(1, "photo", 40)
		worker := h.start()
		h.wantFates(5*time.Second, map[string]int{"dead": 60})
		h.upload(1, "photo", 1)
		h.wantFates(5*time.Second, map[string]int{"dead": 49, "dropped": 11})
		if why := worker.Status()[0].DropReason; why != "the queue was full" {
			t.Errorf("the reason for the drops is %q", why)
		}
	})
}

func TestDeadLettersHoldWritesUntilTheyAreDelivered(t *testing.T) {
	for name, limit := range map[string]func(*Config){
		"events": func(c *Config) { c.QueueMax = 10 },
		"bytes":  func(c *Config) { c.QueueBytes = 100 },
	} {
		bubble.Test(t, func(t *testing.T) {
			h := newBrokenHook(t, &metapb.SysTarget{WhenFull: metapb.WhenFull_HOLD_WRITES, AgeMaxMs: 1000})
			h.upload(1, "photo", 11)
			h.storeDead()
			h.worker(1, limit, func(c *Config) {
				c.Opener = OpenerFunc(func(*metapb.SysTarget) (target.Target, error) { return h, nil })
			})
			h.wantFates(3*time.Minute, map[string]int{"dead": 11})
			if h.put(1, "k", "a") {
				t.Errorf("%s: a write was accepted, want it rejected", name)
			}
			h.repaired.Store(true)
			h.wantFates(roundPause+5*time.Second, map[string]int{"delivered": 11})
			if !h.put(1, "k", "a") {
				t.Errorf("%s: a write was rejected, want it accepted", name)
			}
		})
	}
}

func TestEventsExpireOnlyWithAChosenAge(t *testing.T) {
	const day = 24 * time.Hour
	for age, want := range map[time.Duration]map[string]int{0: {"dead": 600}, 40 * day: {"dead": 600}, day: {"dropped": 610}} {
		bubble.Test(t, func(t *testing.T) {
			h := newBrokenHook(t, &metapb.SysTarget{AgeMaxMs: age.Milliseconds()})
			h.upload(1, "photo", 600)
			h.storeDead()
			h.upload(1, "photo", 10)
			time.Sleep(30 * day)
			h.start()
			h.wantFates(time.Minute, want)
		})
	}
}

func TestOldDeadLettersAreTriedBeforeTheyExpire(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newBrokenHook(t, &metapb.SysTarget{AgeMaxMs: 1000})
		h.upload(1, "good", 10)
		h.storeDead()
		time.Sleep(time.Hour)
		h.start()
		h.wantFates(5*time.Second, map[string]int{"delivered": 10})
	})
}

func TestDeadLettersOfARemovedTargetAreCountedAsDropped(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newBrokenHook(t, &metapb.SysTarget{})
		h.upload(1, "bad", 10)
		h.storeDead()
		h.remove("a")
		h.start()
		h.wantFates(5*time.Second, map[string]int{"dropped": 10})
	})
}
