package offsite_test

import (
	"bytes"
	"io"
	"sync"
	"testing"
	"testing/synctest"

	"cairn/server/recovery/offsite/repository"
	"cairn/storage/base/errs"
)

// pausedClient accepts nothing until resume is closed.
type pausedClient struct {
	resume  chan struct{}
	got     []byte
	largest int // write
}

func (c *pausedClient) Write(p []byte) (int, error) {
	<-c.resume
	c.got, c.largest = append(c.got, p...), max(c.largest, len(p))
	return len(p), nil
}

func TestReadsOfSlowClientsStayWithinTheirLimit(t *testing.T) {
	withBackup(t, func(f *fixture) {
		const limit, off, size = 8, 70_000, 1 << 20
		f.put("film", size)
		refs := f.offsiteChunksOf(f.round().Name, "film")
		var reader repository.Reader
		reader.Limit(limit)
		read := func(dst io.Writer) error { return reader.Read(f.t.Context(), f.repo, dst, refs, off, size-off-1) }
		resume, clients := make(chan struct{}), make([]pausedClient, limit)
		var running sync.WaitGroup
		for i := range clients {
			clients[i].resume = resume
			running.Go(func() {
				if err := read(&clients[i]); err != nil || !bytes.Equal(clients[i].got, f.want["film"][off:size-1]) {
					f.t.Errorf("client %d has got other bytes, or %v", i, err)
				}
			})
		}
		synctest.Wait()
		if err := read(io.Discard); !errs.Is(err, errs.Busy) {
			f.t.Errorf("got %v for a read beyond the limit, want Busy", err)
		}
		close(resume)
		running.Wait()
		f.must(read(io.Discard))
		large := 0
		for _, c := range clients {
			if c.largest > 64<<10 {
				large++
			}
		}
		if large != 1 {
			f.t.Errorf("%d of %d reads had a large buffer, want 1", large, limit)
		}
	})
}
