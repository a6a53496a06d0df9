package replicate

import (
	"context"
	"fmt"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A confirmation releases single entries, by replacing their errors. So it cannot release one that it has not listed.

// heldListedMax limits the changes of one plan, and so of one confirmation. With the longest keys, they take 11 MiB.
const heldListedMax = 10_000

// release is an operator's permission to send one entry with one effect. The zero value permits nothing.
type release struct {
	effect string // one of status.Held*
	atMS   int64  // range time
}

// isReleased reports whether an operator has confirmed an effect of a change since the hold began.
func (h Hold) isReleased(c *Change, effect string) bool {
	r := releaseOf(c.QueueEntry)
	return r.effect == effect && !h.Restored && r.atMS >= max(h.RestoredMS, h.ReturnedMS, h.ReplacedMS)
}

// heldPage is some of the held entries of one queue in one range.
type heldPage struct {
	queue   queueID
	problem string // QueueRow.error
	seqs    []uint64
	changes []status.HeldChange // one for each of seqs
}

// ListHeld returns the first held changes of all queues.
func (s *Service) ListHeld(ctx context.Context) (all []status.HeldChange, err error) {
	err = s.eachHeld(ctx, func() { all = nil }, func(page heldPage) (bool, error) {
		all = append(all, page.changes...)
		return len(all) < heldListedMax, nil
	})
	return all[:min(len(all), heldListedMax)], err
}

// Release lets the senders carry out changes from ListHeld. atMS is the range time of their confirmation.
func (s *Service) Release(ctx context.Context, changes []status.HeldChange, atMS int64) error {
	if len(changes) == 0 {
		return nil
	}
	listed := map[status.HeldChange]bool{}
	for _, c := range changes {
		listed[c] = true
	}
	err := s.eachHeld(ctx, func() {}, func(page heldPage) (bool, error) {
		op := &metapb.SettleEntriesOp{Bucket: uint64(page.queue.bucket), Destination: page.queue.destination, Error: page.problem}
		for i, c := range page.changes {
			if listed[c] {
				op.Failed = append(op.Failed, &metapb.FailedEntry{Seq: page.seqs[i], Error: release{c.Effect, atMS}.String()})
			}
		}
		if len(op.Failed) == 0 {
			return true, nil
		}
		_, err := s.cfg.Meta.DoGroup(ctx, page.queue.group, &metapb.RangeCommand{Op: &metapb.RangeCommand_SettleEntries{SettleEntries: op}})
		return true, err
	})
	if err != nil {
		return fmt.Errorf("the settings are confirmed, but some queued changes still wait, so repeat the command: %w", err)
	}
	return nil
}

// eachHeld calls fn with the held entries of all ranges, as long as it returns true. It calls restart before it begins again.
func (s *Service) eachHeld(ctx context.Context, restart func(), fn func(heldPage) (more bool, err error)) error {
	more := true
	return s.cfg.Meta.ReadAll(ctx, 0, func() { more = true; restart() }, func(g topology.GroupID) error {
		queues, err := s.queues(ctx, g, &metapb.QueuesQuery{})
		for _, q := range queues {
			if err == nil && more && q.Row.Failed > 0 {
				more, err = s.eachHeldIn(ctx, queueID{group: g, bucket: storage.BucketID(q.Bucket), destination: q.Destination}, fn)
			}
		}
		return err
	})
}

// eachHeldIn is eachHeld for one queue, and returns the last result of fn.
func (s *Service) eachHeldIn(ctx context.Context, id queueID, fn func(heldPage) (bool, error)) (more bool, err error) {
	b, err := s.bucket(ctx, id.bucket, "")
	if errs.Is(err, errs.NoSuchBucket) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	for after := uint64(0); ; {
		page, err := s.entries(ctx, id, true, after)
		if err != nil || len(page.Seqs) == 0 {
			return true, err
		}
		held := heldPage{queue: id, problem: page.GetQueue().GetError()}
		for i, e := range page.Entries {
			if isHeld(e) {
				effect := effectOfHeld(e)
				change := status.HeldChange{Bucket: b.Name, Destination: id.destination, Key: string(e.Key), Effect: effect, Seq: e.VersionSeq}
				held.seqs, held.changes = append(held.seqs, page.Seqs[i]), append(held.changes, change)
			}
		}
		if more, err := fn(held); err != nil || !more {
			return false, err
		}
		after = page.Seqs[len(page.Seqs)-1]
	}
}

// entries reads a page of a queue's entries.
func (s *Service) entries(ctx context.Context, id queueID, failed bool, after uint64) (page *metapb.EntriesPage, err error) {
	query := &metapb.EntriesQuery{
		Bucket: uint64(id.bucket), Destination: id.destination, Failed: failed, After: after, Limit: rangestate.EntriesMax,
	}
	err = s.cfg.Meta.ReadGroup(ctx, id.group, func(v rangestate.Reader) (err error) {
		page, err = v.Entries(query)
		return err
	})
	return page, err
}
