package repair

import (
	"sync"
	"testing"
	"time"

	"cairn/storage"
	"cairn/test/testkit/bubble"
)

// Rewrites of one object take turns, those of others do not, and time passes while one waits for its turn.
func TestLocks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var keys locks
		var wg sync.WaitGroup
		began := time.Now()
		for _, key := range []storage.Key{"a", "a", "b"} {
			wg.Go(func() {
				defer keys.lock(storage.Owner{Key: key})()
				time.Sleep(time.Second)
			})
		}
		if wg.Wait(); time.Since(began) != 2*time.Second {
			t.Errorf("it took %v, want 2s", time.Since(began))
		}
	})
}
