package console

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
)

// listingsMax limits the listings for visitors and archives that are being read, and whose size is not known yet.
// Others wait, but never for a client.
const listingsMax = 4

// listingQueue hands out these places. An account first waits for its own half, so that its backlog delays no other.
type listingQueue struct {
	all      *semaphore.Weighted
	accounts sync.Map // of *semaphore.Weighted; the configuration limits their number
}

func newListingQueue() *listingQueue { return &listingQueue{all: semaphore.NewWeighted(listingsMax)} }

// acquire waits for a place.
func (q *listingQueue) acquire(ctx context.Context, account string) (release func(), err error) {
	v, _ := q.accounts.LoadOrStore(account, semaphore.NewWeighted(listingsMax/2))
	own := v.(*semaphore.Weighted)
	if err := own.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	if err := q.all.Acquire(ctx, 1); err != nil {
		own.Release(1)
		return nil, err
	}
	return func() { q.all.Release(1); own.Release(1) }, nil
}
