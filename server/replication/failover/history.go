package failover

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/sitepb"
	"cairn/s3api/objects/rows"
	"cairn/storage/topology"
)

// A store that was restored from a snapshot cannot tell that by itself. Its peers can: it stamps what it sends and
// acknowledges, and they remember the stamps and show them at each contact.

const (
	historyKey        = "history/own"
	peersPrefix       = "history/peers/"
	untrustedPeersKey = "history/strangers" // one peerRow for all callers whose word does not count

	runsMax   = 32
	seenMax   = 4
	missedMax = 32
)

// stamp is a sitepb.Stamp.
type stamp struct {
	Run   uint64 `json:"run"`
	Count uint64 `json:"count"`
}

// stamps contains the highest stamp of each of the last runs, the oldest run first.
type stamps []stamp

func (all stamps) has(s *sitepb.Stamp) bool {
	return slices.ContainsFunc(all, func(have stamp) bool { return have.Run == s.Run && have.Count >= s.Count })
}

// with adds a stamp, and keeps at most limit runs.
func (all stamps) with(s *sitepb.Stamp, limit int) stamps {
	if i := slices.IndexFunc(all, func(have stamp) bool { return have.Run == s.Run }); i >= 0 {
		all[i].Count = max(all[i].Count, s.Count)
		return all
	}
	all = append(all, stamp{s.Run, s.Count})
	return all[max(0, len(all)-limit):]
}

func (all stamps) last() *sitepb.Stamp {
	if len(all) == 0 {
		return nil
	}
	return &sitepb.Stamp{Run: all[len(all)-1].Run, Count: all[len(all)-1].Count}
}

// historyRow is the history of this store. It is written quietly.
type historyRow struct {
	Runs stamps       `json:"runs,omitempty"`
	Era  topology.Era `json:"era,omitempty"`  // of the last run
	Life string       `json:"life,omitempty"` // changes when the store learns that it has gone back in time
}

// peerRow is what this store remembers of another one.
type peerRow struct {
	Seen   stamps `json:"seen,omitempty"`   // of that store
	Missed stamps `json:"missed,omitempty"` // of this store, which it has lost and that store has shown to it
}

// history contains the rows that concern one other store.
type history struct {
	own  *historyRow
	peer *peerRow
	key  string // of peer
	era  topology.Era
}

// readHistory reads the rows for a store, or for "" those for strangers.
func readHistory(t *rows.Tx, store string) (h history, err error) {
	if h.key = peersPrefix + store; store == "" {
		h.key = untrustedPeersKey
	}
	st, err := t.Reader.Store()
	if err != nil {
		return h, err
	}
	h.era = topology.EraOf(st.GetVersion())
	if err = t.Load(historyKey, h.key); err != nil {
		return h, err
	}
	if h.own, err = rows.GetOrNew[historyRow](t, historyKey); err != nil {
		return h, err
	}
	h.peer, err = rows.GetOrNew[peerRow](t, h.key)
	return h, err
}

// lostStamps returns those of this store's stamps that it has lost, and that the other store has not shown before. What
// a third one has shown does not count, because each store that knows of a loss may have to take over.
func (h *history) lostStamps(seen []*sitepb.Stamp) []*sitepb.Stamp {
	return slices.DeleteFunc(slices.Clone(seen), func(s *sitepb.Stamp) bool {
		forgotten := len(h.own.Runs) == runsMax && s.Count < h.own.Runs[0].Count
		return forgotten || h.own.Runs.has(s) || h.peer.Missed.has(s)
	})
}

// advance adds a stamp to the history, in a run with the ID run or, for 0, in the last one.
func (h *history) advance(run uint64) {
	last := h.own.Runs.last()
	if run == 0 {
		run = last.Run
	}
	h.own.Runs, h.own.Era = h.own.Runs.with(&sitepb.Stamp{Run: run, Count: last.GetCount() + 1}, runsMax), h.era
}

// fenceExchange describes an exchange of fences with another store.
type fenceExchange struct {
	store   string        // its ID, or "" if its word does not count: then it only makes senders compare their buckets
	theirs  *sitepb.Fence // nil: nothing was received
	changes bool          // this store is about to send or acknowledge a change
}

// exchangeFences learns from the fence of another store, and returns this store's fence for it, and its life. Both are
// durable.
func (s *Service) exchangeFences(ctx context.Context, c fenceExchange) (mine *sitepb.Fence, life string, err error) {
	var h history
	if err := s.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		h, err = readHistory(rows.New(r, operation), c.store)
		return err
	}); err != nil {
		return nil, "", err
	}
	if c.theirs.GetTo() == s.self() {
		if len(c.theirs.Seen) > seenMax {
			return nil, "", malformedError()
		}
		if len(h.lostStamps(c.theirs.Seen)) > 0 {
			if h, err = s.recordRollback(ctx, c); err != nil {
				return nil, "", err
			}
		}
	}
	if c.changes || c.unseen(&h) {
		if h, err = s.stamp(ctx, c, h.own.Runs.last().GetCount()); err != nil {
			return nil, "", err
		}
	}
	mine = &sitepb.Fence{Store: s.self(), To: c.store, Stamp: h.own.Runs.last(), Remembers: true}
	for _, seen := range h.peer.Seen {
		mine.Seen = append(mine.Seen, &sitepb.Stamp{Run: seen.Run, Count: seen.Count})
	}
	return mine, h.own.Life, nil
}

func (c fenceExchange) unseen(h *history) bool {
	return c.store != "" && c.theirs.GetStamp() != nil && !h.peer.Seen.has(c.theirs.Stamp)
}

// stamp records the other store's stamp and, for a change, raises this store's count above before. Concurrent calls
// share one command: any stamp that is issued after a change was stored stands for that change.
func (s *Service) stamp(ctx context.Context, c fenceExchange, before uint64) (h history, err error) {
	select {
	case s.stamping <- struct{}{}:
		defer func() { <-s.stamping }()
	case <-ctx.Done():
		return h, context.Cause(ctx)
	}
	advanced := false
	err = rows.Change(ctx, rows.Quiet(s.cfg.Meta), operation, func(t *rows.Tx) (err error) {
		if h, err = readHistory(t, c.store); err != nil {
			return err
		}
		if c.unseen(&h) {
			h.peer.Seen = h.peer.Seen.with(c.theirs.Stamp, seenMax)
			if err := t.Put(h.key, h.peer); err != nil {
				return err
			}
		}
		if advanced = c.changes && h.own.Runs.last().GetCount() <= before; !advanced {
			return nil
		}
		var run uint64
		if !s.stamped || len(h.own.Runs) == 0 || h.own.Era != h.era {
			run = s.newRun()
		}
		h.advance(run)
		return t.Put(historyKey, h.own)
	})
	s.stamped = s.stamped || advanced && err == nil
	return h, err
}

func (s *Service) newRun() uint64 { return s.cfg.Meta.Random64() | 1 }

// recordRollback records that another store has shown stamps that this one has lost. The new life changes the marks of
// all buckets, so every sender compares them again.
func (s *Service) recordRollback(ctx context.Context, c fenceExchange) (h history, err error) {
	sum, err := s.summary(ctx)
	if err != nil {
		return h, err
	}
	var lost []*sitepb.Stamp
	err = rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) (err error) {
		if h, err = readHistory(t, c.store); err != nil {
			return err
		}
		if lost = h.lostStamps(c.theirs.Seen); len(lost) == 0 {
			return nil
		}
		for _, one := range lost {
			h.peer.Missed = h.peer.Missed.with(one, missedMax)
		}
		// Strangers begin no run after one that a loss has begun. Otherwise they could push runs out of the history, until
		// the stamps that a peer shows pass for forgotten ones.
		lastRun := func() string { return fmt.Sprintf("%016x", h.own.Runs.last().GetRun()) }
		if c.store != "" || !strings.HasPrefix(h.own.Life, lastRun()) {
			h.advance(s.newRun())
		}
		h.own.Life = fmt.Sprintf("%s%016x", lastRun(), s.cfg.Meta.Random64())
		if err := t.Put(historyKey, h.own); err != nil {
			return err
		}
		if err := t.Put(h.key, h.peer); err != nil || c.store == "" {
			return err
		}
		return markBehind(t, c.store, sum.hash)
	})
	if err == nil && len(lost) > 0 {
		s.cfg.Logger.Warn("store has gone back in time, and lacks changes that another site knows", "store", printable(c.theirs.Store))
	}
	return h, err
}
