package errs

import (
	"fmt"
	"testing"
)

func TestMatchingAKindAllocatesNothing(t *testing.T) {
	err := fmt.Errorf("wrapped: %w", New(Busy, "op", "", ""))
	allocations := testing.AllocsPerRun(100, func() {
		if Is(nil, Busy) || !Is(err, Busy) || KindOf(err) != Busy {
			t.Error("the kind is wrong")
		}
	})
	if allocations != 0 {
		t.Errorf("%v allocations, want none: every request matches dozens of errors", allocations)
	}
}
