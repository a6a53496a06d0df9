package extent

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/seed"
)

// quickSalt returns a salt that FindSalt tries early. A random one takes seconds.
func quickSalt(rng *rand.Rand, firstFrame int64) uint64 {
	return stamp{firstFrame, rng.Uint32()}.salt(1000 + rng.Uint32N(1000))
}

func TestEveryCandidateFitsItsStamp(t *testing.T) {
	rng := rand.New(rand.NewPCG(seed.Of(t), 0))
	for range 10_000 {
		s, low := stamp{int64(rng.Uint32()), rng.Uint32()}, rng.Uint32()
		if salt := s.salt(low); place(salt, s.off) != s.place || salt == s.salt(low+1) {
			t.Fatalf("candidate %d of %+v is %x, want a salt of its own that fits", low, s, salt)
		}
	}
}

func TestFramesRevealTheSaltOfAnExtentWithoutAHeader(t *testing.T) {
	rng := rand.New(rand.NewPCG(seed.Of(t), 0))
	for name, c := range map[string]struct {
		frames, punched int
		damage          func(src memSource, first written)
		want            error
	}{
		"many frames":           {frames: 6},
		"one frame":             {frames: 1},
		"the first are punched": {frames: 6, punched: 2},
		"no frame begins":       {6, 0, func(src memSource, first written) { src.b[first.off]++ }, ErrDamaged},
		"it is unreadable":      {6, 0, func(src memSource, _ written) { src.bad[1] = true }, syscall.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			b, frames := build(rng, c.frames)
			frames = frames[c.punched:]
			salt := quickSalt(rng, frames[0].off)
			for _, f := range frames {
				Seal(b[f.off:f.off+int64(headerBytes(b[f.off:]))], salt, f.off, FileHeaderBytes)
			}
			clear(b[:frames[0].off])
			src := memSource{b, map[int64]bool{0: true}}
			if c.damage != nil {
				c.damage(src, frames[0])
			}
			if _, err := ReadFileHeader(src, int64(len(b))); !errors.Is(err, ErrDamaged) {
				t.Fatalf("the header returns %v, want it damaged", err)
			}
			got, err := FindSalt(src, int64(len(b)))
			if !errors.Is(err, c.want) {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			for i := 0; err == nil && i < len(frames); i++ {
				_, err := ParseHeader(b[frames[i].off:], got, frames[i].off)
				testkit.Must(t, err)
			}
		})
	}
}
