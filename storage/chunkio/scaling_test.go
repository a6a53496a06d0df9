package chunkio

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// stripesAtWork returns how many stripes of concurrent uploads reach the drives before the first one is stored.
func stripesAtWork(t *testing.T, bufferBytes int64, uploads int) (stripes int64) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, []int{2, 2, 2}, standard, withClock, withBuffers(bufferBytes))
		for _, d := range c.drives {
			d.onAppend = time.Millisecond
		}
		data := randomBytes(rand.New(rand.NewPCG(4, 4)), windowStripes<<20)
		var writes sync.WaitGroup
		for range uploads {
			writes.Go(func() { c.mustWrite(data) })
		}
		synctest.Wait()
		for _, d := range c.drives {
			stripes += d.appends.Load()
		}
		stripes /= int64(len(c.drives))
		writes.Wait()
	})
	return stripes
}

func TestStripesAtWorkGrowWithTheUploadsOnALargeMachine(t *testing.T) {
	tier.CI(t)
	const of32Cores = 2304 << 20 // see TestMemoryForObjectDataGrowsWithTheMachine in server/core
	for _, uploads := range []int{4, 32} {
		if got, want := stripesAtWork(t, of32Cores, uploads), int64(uploads*windowStripes); got != want {
			t.Errorf("%d uploads have %d stripes at work, want %d", uploads, got, want)
		}
	}
	if got := stripesAtWork(t, 96<<20, 32); got >= 32 {
		t.Errorf("with the buffers of a small machine, 32 uploads have %d stripes at work, want them to share fewer", got)
	}
}
