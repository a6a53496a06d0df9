package delivery

import (
	"fmt"
	"testing"
	"time"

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
