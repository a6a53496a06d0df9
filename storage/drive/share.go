package drive

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

const (
	clientsStay = 5 * time.Second        // after a call by a client, the drive counts as used by clients for this long
	restMax     = 100 * time.Millisecond // maximum pause after a background call, during which only clients use the drive
	restMin     = 2 * time.Millisecond   // shorter pauses are added up, because a timer takes many times as long as a read from an SSD
	seekMin     = 2 * time.Millisecond   // a drive whose small reads take this long seems to seek, whatever its label says
)

// share divides the time of the drive between clients and background work. While clients use the drive, background work
// makes one call at a time and then pauses for as long as the call took. So it gets at most half of the drive's time,
// and a client waits for at most one background call. A cohort counts as one call. On a concurrent drive, a call that
// clients' calls accompany counts half. Without clients, background work is not limited.
type share struct {
	turns
	reads turns       // separate on a concurrent drive: a read is far shorter than the pause after a sync, and does not delay one
	quick atomic.Bool // the latest small probe has read faster than seekMin

	mu    sync.Mutex
	seen  int64     // number of client calls at the last check
	until time.Time // until then, the drive counts as used by clients
}

// turns paces background calls.
type turns struct {
	turn chan struct{} // full while a background call is in progress and clients use the drive
	rest time.Time     // end of the pause that background work owes; guarded by turn

	mu   sync.Mutex
	open *cohort // the cohort that calls may join, or nil
}

func (s *share) init() { s.turn, s.reads.turn = make(chan struct{}, 1), make(chan struct{}, 1) }

// isConcurrent reports whether the drive serves several calls at once, as an SSD does. The label is not enough, because
// virtual disks and some controllers hide hard disks.
func (d *Drive) isConcurrent() bool { return !d.cfg.Rotating && d.share.quick.Load() }

// enterRead is enter for a read of this many bytes.
func (s *share) enterRead(ctx context.Context, d *Drive, bytes int) (leave func(), err error) {
	if !d.isConcurrent() {
		return s.enter(ctx, d)
	}
	return s.reads.enterCohort(ctx, d, bytes)
}

// HasClients reports whether clients are using the drive.
func (d *Drive) HasClients() bool {
	n, now := d.counters.calls.Load(), time.Now()
	s := &d.share
	s.mu.Lock()
	defer s.mu.Unlock()
	if n != s.seen {
		s.seen, s.until = n, now.Add(clientsStay)
	}
	return now.Before(s.until)
}

// enter waits until background work may make a call. The caller must call leave after it.
func (s *turns) enter(ctx context.Context, d *Drive) (leave func(), err error) {
	if !d.HasClients() {
		return func() {}, nil
	}
	select {
	case s.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, d.ctxError(ctx)
	case <-d.failed:
		return nil, d.Failed()
	}
	if left := time.Until(s.rest); left >= restMin && d.HasClients() && !retry.Sleep(ctx, left) {
		<-s.turn
		return nil, d.ctxError(ctx)
	}
	began := time.Now()
	owed, calls := max(0, s.rest.Sub(began)), d.counters.calls.Load()
	return func() {
		now := time.Now()
		took := now.Sub(began)
		if d.isConcurrent() && d.counters.calls.Load() != calls {
			took /= 2 // the drive has served clients at the same time, and they have shared the sync
		}
		s.rest = now.Add(min(owed+took, restMax))
		<-s.turn
	}, nil
}

// behind is a drive as used by background work.
type behind struct{ *Drive }

// Behind implements storage.ShardStore.
func (d *Drive) Behind() storage.ShardStore { return behind{d} }

// ReadAt is Drive.ReadAt with a lower priority than clients.
func (b behind) ReadAt(ctx context.Context, id storage.ShardID, off int, p []byte) error {
	if err := b.awaitWake(ctx); err != nil {
		return err
	}
	leave, err := b.share.enterRead(ctx, b.Drive, len(p))
	if err != nil {
		return err
	}
	defer leave()
	if !b.cfg.Rotating {
		return b.read(&id, off, p, verified)
	}
	b.readAhead(ctx, id, 1)          // a second run would be loaded outside of the turn
	return b.read(&id, off, p, once) // otherwise, a rebuild would displace everything that saves clients a seek
}

// Header is Drive.Header with a lower priority than clients.
func (b behind) Header(ctx context.Context, id storage.ShardID) (h storage.ShardHeader, err error) {
	leave, err := b.share.enter(ctx, b.Drive)
	if err != nil {
		return h, err
	}
	defer leave()
	return b.Drive.Header(ctx, id)
}

// Append is Drive.Append with a lower priority than clients.
func (b behind) Append(ctx context.Context, h storage.ShardHeader, payload []byte, done func()) error {
	leave, err := b.share.enterCohort(ctx, b.Drive, len(payload))
	if err != nil {
		if done != nil {
			done()
		}
		return err
	}
	defer leave()
	return b.append(ctx, h, payload, done, true)
}

// AppendAsync always returns Busy, so that the caller waits for its turn in Append.
func (b behind) AppendAsync(_ storage.ShardHeader, _ []byte, done func(error)) {
	done(errs.New(errs.Busy, "drive.append", b.dir, "work in the background waits for clients"))
}
