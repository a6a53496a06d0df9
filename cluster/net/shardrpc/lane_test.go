package shardrpc

import (
	"testing"
	"testing/synctest"
	"time"

	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

// lanesAtWork returns how many lanes have appends in progress at the same time, when each upload has sent a burst to a
// near node whose drive has not responded yet. rate is that of the link.
func lanesAtWork(t *testing.T, cores, uploads, rate int) (lanes int) {
	const shardBytes, burstShards = 256 << 10, 4
	bubble.Test(t, func(t *testing.T) {
		f := newFaulty(t, ServerConfig{}, Config{Cores: cores, DriveBytesMax: 64 << 20})
		f.hang = make(chan struct{})
		p := f.client.peer("n1")
		p.out.measure(rateBytes, rateBytes*time.Second/time.Duration(rate))
		results := make(chan error, uploads*burstShards)
		sent := 0
		for stripe := range uint16(burstShards) {
			for upload := range uint64(uploads) {
				h, payload := shard(upload, shardBytes)
				h.ID.Stripe = stripe
				f.stores[0].AppendAsync(h, payload, func(err error) { results <- err })
				sent++
				synctest.Wait()
			}
		}
		lanes = p.busyLanes()
		f.release()
		for range sent {
			if err := <-results; rate >= fastRate || !errs.Is(err, errs.Busy) { // a slow link has a window
				testkit.Must(t, err)
			}
		}
		f.idle(t)
	})
	return lanes
}

func TestLanesToANearNodeGrowWithUploadsAndCores(t *testing.T) {
	const fast = 1 << 30
	for _, c := range []struct{ cores, uploads, rate, want int }{
		{32, 1, fast, 1},
		{32, 4, fast, 2}, // chunks may share a lane
		{32, 12, fast, 5},
		{32, 17, fast, largeLanes},
		{8, 12, fast, 2},
		{2, 12, fast, 1},
		{32, 12, fastRate - 1<<20, 1},
	} {
		if got := lanesAtWork(t, c.cores, c.uploads, c.rate); got != c.want {
			t.Errorf("%+v: %d lanes work at the same time", c, got)
		}
	}
}
