package journal

import (
	"errors"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// TestTroubleEnds: requests are rejected only as long as the disk accepts no records, whatever trail was configured in
// between.
func TestTroubleEnds(t *testing.T) {
	for name, before := range map[string]Limits{
		"records were dropped before": {Wait: true},             // cairn audit start --when-full drop
		"the trail was off meanwhile": {Wait: true, Hold: true}, // requests are rejected: cairn audit stop, free space, cairn audit start
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fs := newDisk(t)
				j := open(t, fs, guarded(before))
				whole := fs.Inject(memfs.Fault{Ops: memfs.OpSync | memfs.OpWrite | memfs.OpCreate, Err: errors.New("no space left on device")})
				go func() { _ = j.Append([]byte("a\n"), 1, time.Now()) }()
				time.Sleep(3 * time.Second)
				j.Set(guarded(Limits{}))
				time.Sleep(3 * time.Second)
				whole()
				time.Sleep(time.Minute)
				j.Set(guarded(Limits{Wait: true, Hold: true}))
				time.Sleep(time.Hour)
				if err := j.Admit(); err != nil {
					t.Errorf("an hour after the disk works again: %v", err)
				}
				closed(t, j)
			})
		})
	}
}
