package bubble

import "testing"

func TestFailedDriveExcusesOnlyPebblesGoroutines(t *testing.T) {
	const stacks = `goroutine 7 [chan receive (durable), synctest bubble 1]:
created by github.com/cockroachdb/pebble/v2.openCleanupManager in goroutine 5

goroutine 8 [chan receive (durable), synctest bubble 12]:
created by github.com/cockroachdb/pebble/v2.openCleanupManager in goroutine 6

goroutine 9 [select (durable), synctest bubble 12]:
created by example.startWorker in goroutine 6
`
	for bubble, want := range map[string]bool{"synctest bubble 1": true, "synctest bubble 12": false} {
		if got := hasOnlyPebble(stacks, bubble); got != want {
			t.Errorf("the goroutines of %s are excused: %t, want %t", bubble, got, want)
		}
	}
}
