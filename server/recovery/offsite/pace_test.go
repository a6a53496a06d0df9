package offsite

import (
	"testing"
	"time"

	"cairn/test/testkit/bubble"
)

func TestBusyClientsDelayARoundByAQuarterOfAnHourAtMost(t *testing.T) {
	for busy, want := range map[bool]time.Duration{false: 0, true: 15 * time.Minute} {
		bubble.Test(t, func(t *testing.T) {
			p, began := newPacer(func() bool { return busy }), time.Now()
			for range 100_000 {
				p.pace(t.Context(), time.Second)
			}
			if got := time.Since(began); got != want {
				t.Errorf("with busy clients %t, the round has paused for %v, want %v", busy, got, want)
			}
		})
	}
}
