//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// A third drive turns two copies into 2+1. Balancing and rewriting run together, and begin without any free space.
func TestFullMirrorHoldsTwiceAsMuchWithAThirdDrive(t *testing.T) {
	growFullMirror(t, "auto", 3)
}

// The two new drives alone could give the level, but only as another mirror.
func TestFullMirrorHoldsThreeTimesAsMuchWithFourDrives(t *testing.T) {
	growFullMirror(t, "drives=1", 4)
}

// growFullMirror fills two drives, adds more, and checks that parity then takes the space of only one.
func growFullMirror(t *testing.T, level string, drives int) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}}
		s.openSmall(2)
		defer func() { s.close() }()
		if level != "auto" {
			s.setLevelAndRewrite(level, "")
		}
		body, stored := s.noise(512<<10), 0
		fill := func() int {
			for ; ; stored++ {
				if err := s.b.Put(t.Context(), fmt.Sprint(stored), body); errs.Is(err, errs.DriveFull) {
					return stored
				} else if err != nil {
					t.Fatal(err)
				}
			}
		}
		mirrored := fill()
		s.close()
		s.openSmall(drives)
		time.Sleep(10 * time.Minute)
		if grown := fill(); grown < (drives-1)*mirrored*95/100 {
			t.Errorf("two drives held %d objects and %d hold %d, want %d times as many", mirrored, drives, grown, drives-1)
		}
		for i := range stored {
			if got, err := s.b.Get(t.Context(), fmt.Sprint(i)); err != nil || !bytes.Equal(got, body) {
				t.Fatalf("object %d: got %d bytes and error %v, want what was stored", i, len(got), err)
			}
		}
	})
}
