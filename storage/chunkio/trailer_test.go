package chunkio

import (
	"bytes"
	"io"
	"sync"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

// missingTrailer is the end of a body whose client sends nothing more until the channel is closed.
type missingTrailer chan struct{}

func (m missingTrailer) Read([]byte) (int, error) {
	<-m
	return 0, io.ErrClosedPipe
}

func TestUploadsThatStallBeforeTheirTrailerDoNotStopOthers(t *testing.T) {
	for _, zones := range [][]int{{1}, {2, 2, 2}} {
		bubble.Test(t, func(t *testing.T) {
			c := pressedCluster(t, zones, 8)
			trailer := make(missingTrailer)
			var stalled sync.WaitGroup
			defer stalled.Wait()
			defer close(trailer)
			stall := func(uploads, size int) {
				for range uploads {
					body := io.MultiReader(bytes.NewReader(testkit.Content(1, size)), trailer)
					stalled.Go(func() {
						if _, err := c.writeFrom(body, size); err == nil {
							t.Error("an upload without its trailer has succeeded")
						}
					})
					time.Sleep(10 * time.Millisecond)
				}
				time.Sleep(7 * time.Second) // longer than any wait for a buffer
			}
			stall(3, 1<<20)
			stall(24, SmallStripeBytes)
			for _, size := range []int{50_000, 4 << 20} {
				if _, err := c.writeFrom(bytes.NewReader(testkit.Content(2, size)), size); err != nil {
					t.Errorf("zones %v, %d bytes: %v", zones, size, err)
				}
			}
		})
	}
}
