package repair

import (
	"testing"
	"time"

	"cairn/storage/base/errs"
)

// During a rolling restart, nodes and drives briefly have different topologies. That must not look like lost data.
func TestStaleEpochIsAProblemOnlyIfItLasts(t *testing.T) {
	stale := errs.New(errs.StaleEpoch, "drive.append", "", "epoch 3; the drive knows 2")
	for _, c := range []struct {
		err     error
		after   time.Duration
		passing bool
	}{{stale, 0, true}, {stale, passingMax, false}, {errs.New(errs.Corrupt, "", "", "too few shards"), 0, false}} {
		p := Problem{Since: time.Now()}
		if p.failed(p.Since.Add(c.after), time.Second, time.Minute, c.err); p.Passing != c.passing {
			t.Errorf("%v after %v: passing: %v", c.err, c.after, p.Passing)
		}
	}
}
