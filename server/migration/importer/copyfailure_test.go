package importer

import (
	"testing"
	"time"

	"cairn/proto/metapb"
)

func TestFailedCopiesGetFewAttempts(t *testing.T) {
	attemptsWithin := func(period time.Duration, refused bool) (n uint32) {
		for at := time.Duration(0); at < period; at += pauseAfter(&metapb.CopyFailure{Count: n, Refused: refused}) {
			n++
		}
		return n
	}
	const day = 24 * time.Hour
	if n := attemptsWithin(day, true); n != 2 {
		t.Errorf("a refused version gets %d attempts a day, want 2", n)
	}
	if n := attemptsWithin(time.Minute, false); n < 4 {
		t.Errorf("another one gets %d attempts in its first minute, want at least 4", n)
	}
	if n := attemptsWithin(101*day, false) - attemptsWithin(100*day, false); n != 2 {
		t.Errorf("another one later gets %d attempts a day, want 2", n)
	}
}
