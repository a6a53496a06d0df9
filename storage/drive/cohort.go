package drive

import (
	"context"

	"cairn/storage"
)

// cohort is a group of background appends that share one turn, and so one sync. With a turn for each shard, a hard disk
// that clients use would be rebuilt at 5 MB/s, and on any drive, lifecycle rules would fall behind the uploads.
// On a concurrent drive, reads form cohorts too.
type cohort struct {
	ready chan struct{} // closed when its first member no longer waits for the turn
	leave func()        // ends the turn; nil if the first member gave up. Valid when ready is closed.

	members, bytes int // guarded by turns.mu
}

// enterCohort is enter for a call of this many bytes.
func (s *turns) enterCohort(ctx context.Context, d *Drive, bytes int) (leave func(), err error) {
	if !d.HasClients() || (!d.cfg.Rotating && !d.isConcurrent()) { // only a known hard disk writes a cohort as one run
		return s.enter(ctx, d)
	}
	for {
		c, first := s.joinCohort(bytes)
		if first {
			c.leave, err = s.enter(ctx, d)
			close(c.ready)
		}
		select {
		case <-c.ready:
			if c.leave != nil {
				return func() { s.leaveCohort(c) }, nil
			}
		case <-ctx.Done():
			err = d.ctxError(ctx)
		}
		if s.leaveCohort(c); err != nil {
			return nil, err
		}
	}
}

// joinCohort adds a call to the open cohort, or to a new one if that contains a whole run.
func (s *turns) joinCohort(bytes int) (c *cohort, first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if first = s.open == nil || s.open.bytes >= storage.RunBytes; first {
		s.open = &cohort{ready: make(chan struct{})}
	}
	s.open.members++
	s.open.bytes += bytes
	return s.open, first
}

// leaveCohort closes the cohort to new members. The last member ends the turn.
func (s *turns) leaveCohort(c *cohort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == c {
		s.open = nil
	}
	if c.members--; c.members == 0 && c.leave != nil {
		c.leave()
	}
}
