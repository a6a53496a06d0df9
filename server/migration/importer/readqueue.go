package importer

import (
	"context"
	"slices"
	"sync"

	"cairn/cluster/meta/rangestate"
	"cairn/s3api/objects"
	"cairn/storage"
)

const (
	readQueueMax = 1024 // versions; the copy of all others finds those that drop out
	readCopiers  = 4    // of one node
)

// readVersion is a version that a client has read from the old store.
type readVersion struct {
	bucket   objects.Bucket
	key      storage.Key
	seq      uint64
	customer *objects.CustomerKey // only in memory, until the version is copied
}

// readQueue contains the versions that this node copies before all others, the most recently read one first.
type readQueue struct {
	added chan struct{}

	mu       sync.Mutex
	versions []readVersion
}

func (q *readQueue) add(v readVersion) {
	if v.customer != nil {
		v.customer = new(*v.customer) // the request owns its own
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.versions) == readQueueMax {
		q.versions = slices.Delete(q.versions, 0, readQueueMax/4)
	}
	q.versions = append(q.versions, v)
	signal(q.added)
}

// take waits for a version. ok is false if ctx has ended.
func (q *readQueue) take(ctx context.Context) (v readVersion, ok bool) {
	for ctx.Err() == nil {
		q.mu.Lock()
		n := len(q.versions)
		if n > 0 {
			v = q.versions[n-1]
			q.versions = slices.Delete(q.versions, n-1, n)
		}
		q.mu.Unlock()
		if n > 1 {
			signal(q.added)
		}
		if n > 0 {
			return v, true
		}
		select {
		case <-q.added:
		case <-ctx.Done():
		}
	}
	return v, false
}

// copyRead copies the versions that clients have read, until ctx ends.
func (s *Service) copyRead(ctx context.Context) {
	for {
		v, ok := s.read.take(ctx)
		if !ok {
			return
		}
		if _, busy := s.copying.Load(copyID{v.bucket.ID, v.key, v.seq}); busy && v.customer == nil {
			continue
		}
		row, err := s.version(ctx, &v.bucket, v.key, v.seq)
		if err == nil && rangestate.Remote(row) {
			err = s.copy(ctx, &v.bucket, v.key, row, v.customer)
		}
		if err != nil && ctx.Err() == nil {
			s.cfg.Logger.Debug("cannot copy a version that was read", "bucket", v.bucket.Name, "error", err)
		}
	}
}
