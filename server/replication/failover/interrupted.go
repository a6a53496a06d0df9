package failover

import (
	"context"
	"slices"
	"sync"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/retry"
)

// A move stops writes, so it must not depend on the node that runs its command. That node counts up a row. If the count
// stands still during a move, the leader ends it. This is safe even if the command still runs: see raiseHome.
const (
	moverKey = "mirror/mover"

	moverRenewal = 3 * time.Second
	moverTimeout = 15 * time.Second
)

// moverRow is written quietly.
type moverRow struct {
	Count uint64 `json:"count"`
	// Proved is the number of the role in whose move the other store has received everything. Homes may have moved
	// since, so that move must be completed. Any other one is canceled.
	Proved uint64 `json:"proved,omitempty"`
}

func (s *Service) changeMover(ctx context.Context, fn func(*moverRow)) error {
	return rows.Change(ctx, rows.Quiet(s.cfg.Meta), operation, func(t *rows.Tx) error {
		row, err := rows.GetOrNew[moverRow](t, moverKey)
		if err != nil {
			return err
		}
		row.Count++
		fn(row)
		return t.Put(moverKey, row)
	})
}

// runAlive calls run, and shows the leader meanwhile that the command is alive.
func (c *command) runAlive(ctx context.Context) error {
	if err := c.changeMover(ctx, func(r *moverRow) { r.Proved = 0 }); err != nil { // the command may open a home again
		return err
	}
	var renewing sync.WaitGroup
	defer renewing.Wait()
	alive, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	renewing.Go(func() {
		for retry.Sleep(alive, moverRenewal) {
			_ = c.changeMover(alive, func(*moverRow) {}) // at worst, the move is canceled
		}
	})
	return c.run(ctx)
}

// moveTask ends the moves whose command is gone.
type moveTask struct {
	*Service
	mark  uint64    // of the configuration in which nothing was moving
	idle  bool      // mark is valid
	count uint64    // of the moverRow
	since time.Time // from which it has seen a move with that count; zero: it has not
}

func (m *moveTask) step(ctx context.Context) error {
	mark, _ := m.cfg.Meta.ConfigMark()
	if m.idle && mark == m.mark {
		return nil
	}
	st, err := m.freshAuthority(ctx)
	if err != nil || st.whyClosed() != "" { // a move in a backup has ended long ago, and the other site knows how
		return err
	}
	buckets, err := m.buckets(ctx)
	if err != nil {
		return err
	}
	buckets = slices.DeleteFunc(buckets, func(b *metapb.SysBucket) bool { return !m.isMoving(b) })
	if m.mark, m.idle = mark, len(buckets) == 0 && !st.role.Moving; m.idle {
		m.since = time.Time{}
		return nil
	}
	var mover *moverRow
	if err := m.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		mover, err = rows.GetOrNew[moverRow](rows.New(r, operation), moverKey)
		return err
	}); err != nil {
		return err
	}
	if m.since.IsZero() || mover.Count != m.count {
		m.count, m.since = mover.Count, time.Now()
	}
	if time.Since(m.since) < moverTimeout {
		return nil
	}
	return m.endMoves(ctx, st.role, buckets, st.role.Moving && mover.Proved == st.role.Number)
}

// endMoves cancels the moves of a role and of closed buckets, or completes that of the whole store. The other sites
// learn the result at their next contact.
func (s *Service) endMoves(ctx context.Context, role *roleRow, closed []*metapb.SysBucket, complete bool) error {
	d, err := s.cfg.Sites.List(ctx)
	if err != nil {
		return err
	}
	s.cfg.Logger.Warn("ending an interrupted move", "completed", complete, "buckets", len(closed))
	if err := forEachParallel(closed, func(_ int, b *metapb.SysBucket) error {
		if complete && mirrored(b) {
			return s.completeMove(ctx, d, b, role.Peer)
		}
		return s.completeMove(ctx, d, b, s.self())
	}); err != nil {
		return err
	}
	_, err = s.changeRole(ctx, func(r *roleRow) error {
		if *r == *role && r.Moving {
			if r.Number, r.Moving = r.Number+1, false; complete {
				r.Primary = r.Peer
			}
		}
		return nil
	})
	return err
}
