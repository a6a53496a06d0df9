//go:build integration

package walks

import (
	"context"
	"fmt"
	"testing"

	"cairn/test/testkit/tier"
)

func (s *store) verify(ctx context.Context) error {
	report, err := s.Checker.Verify(ctx, false, nil)
	if err == nil && report.Found > 0 {
		return fmt.Errorf("want an intact store, got %v", report.Problems)
	}
	return err
}

func TestVerifyScalesWithDisks(t *testing.T) {
	tier.Release(t)
	rate := map[int]float64{}
	for _, n := range []int{6, 24} {
		withStore(t, n, func(s *store) {
			s.fill(25*n, 1<<20)
			seconds, _ := s.measure(s.verify)
			rate[n] = s.heldBytes() / seconds
			t.Logf("verify, %d disks: %.0f MB/s", n, rate[n]/1e6)
		})
	}
	t.Logf("verify: %.1f times the rate; the idle rack needs %.1f days", rate[24]/rate[6], rackDiskBytes/(rate[24]/24)/86400)
	if rate[24] < 3*rate[6] {
		t.Error("want 3 times the rate")
	}
}

func TestVerifyIsLinearInObjects(t *testing.T) {
	tier.Release(t)
	withStore(t, 6, func(s *store) {
		var took, held []float64
		for _, n := range []int{10_000, 100_000} {
			s.fill(n, 2000)
			seconds, _ := s.measure(s.verify)
			took, held = append(took, seconds), append(held, s.memory(s.verify, seconds))
		}
		t.Logf("verify: %.1f times the time (%.2f s), %.2f times the memory (%.0f bytes)", took[1]/took[0], took, held[1]/held[0], held)
		if took[1] > 12*took[0] || held[1] > 1.5*held[0] {
			t.Error("want at most 12 times the time and 1.5 times the memory")
		}
	})
}
