package delivery

import (
	"fmt"
	"testing"
	"time"

	"cairn/storage/retry"
	"cairn/test/testkit/bubble"
)

func TestGoodKeysKeepArrivingAmongManyFailingOnes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, rejectBad)
		for i := range 20 {
			h.upload(1, fmt.Sprint("good", i, "-"), 1)
			h.upload(1, fmt.Sprint("bad", i, "-"), 15)
		}
		h.start()
		h.wantArrived(20, time.Minute)
	})
}

func TestRetriesOfHangingKeysLeaveCallsForOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newHook(t, func(key string) error {
			if rejectBad(key) != nil {
				retry.Sleep(t.Context(), 20*time.Second)
			}
			time.Sleep(200 * time.Millisecond)
			return rejectBad(key)
		})
		h.start()
		for i := range 90 {
			h.upload(1, fmt.Sprint("good", i, "-"), 19)
			h.upload(1, fmt.Sprint("bad", i, "-"), 1)
			time.Sleep(time.Second)
		}
		h.wantArrived(90*19, 5*time.Second)
	})
}
