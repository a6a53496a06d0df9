package journal

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit/bubble"
)

// TestManyRecordsAtOnce appends the records of one DeleteObjects request with 1,000 long keys: 5 MB.
func TestManyRecordsAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		j := open(t, newDisk(t), guarded(Limits{Wait: true, Hold: true}))
		if err := j.Append(bytes.Repeat([]byte(strings.Repeat("x", 4999)+"\n"), 1001), 1001, time.Now()); err != nil {
			t.Error(err)
		}
		if got := rest(t, j); len(got) != 1001 || j.Stats().Records != 1001 {
			t.Errorf("%d records can be read of 1001: %+v", len(got), j.Stats())
		}
		closed(t, j)
	})
}
