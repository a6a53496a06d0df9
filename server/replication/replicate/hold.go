package replicate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/replication"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/errs"
)

// Hold says which deletes, weaker locks and ACLs for a site wait for an operator. They stay in their queues as failed
// entries, so everything else is sent, and nothing counts as complete. Times are range times in unix ms; 0: none.
type Hold struct {
	// Restored holds all of them, because the rules may have changed since the backup. The stores of a pair settle that
	// between themselves.
	Restored bool
	// RestoredMS is when Restored was confirmed without a list for this site. It goes on for the earlier ones.
	RestoredMS int64
	// ReturnedMS is when this store learned that another site has taken over. It holds the earlier ones.
	ReturnedMS int64
	// ReplacedMS is when the site became another store. It holds the earlier deletes that name no store.
	ReplacedMS int64
	// WriteBack holds every change that the rule of an import sends to its old store. These entries wait, and do not fail.
	WriteBack bool
}

const (
	// A held entry is recognized by its error: heldPrefix, the effect, and heldSuffix.
	heldPrefix = "the "
	heldSuffix = " waits for 'cairn confirm'"

	heldShown = 1000
)

// HeldError returns the result of a held change with one of the effects status.Held*.
func HeldError(effect string) error { return errors.New(heldPrefix + effect + heldSuffix) }

func isHeld(e *metapb.QueueEntry) bool { return strings.HasSuffix(e.Error, heldSuffix) }

func (s *Service) hold(ctx context.Context, destination string) (Hold, error) {
	if s.cfg.Hold == nil {
		return Hold{}, nil
	}
	at, _ := replication.Split(destination)
	return s.cfg.Hold(ctx, at)
}

// Holds reports whether a row must not destroy or weaken anything at the destination.
func (s *Source) Holds(ctx context.Context, key []byte, row *metapb.ObjectRow) (bool, error) {
	h, sync := s.hold, row.GetSync()
	if h == (Hold{}) {
		return false, nil
	}
	changed := storage.Seq(max(row.Seq, sync.GetHoldAt(), sync.GetBypassAt(), sync.GetAclAt()))
	changedMS, aheadMS := cmp.Or(row.RemovedMs, storage.NumberMS(changed)), int64(rangestate.AheadMaxMS)
	if row.RemovedMs == 0 && storage.NumberSite(changed) == storage.SiteOf(s.Store) { // another site may have dragged the numbers along
		aheadMS = datedAheadMaxMS(s.meta)
	}
	restored := h.Restored || h.RestoredMS != 0 && changedMS <= h.RestoredMS
	switch {
	case restored && !slices.ContainsFunc(replication.RulesTo(s.row.Replication, s.Destination), isMirrorRule):
		return true, nil
	case h.ReturnedMS != 0 && s.Home != nil && changedMS <= h.ReturnedMS+aheadMS:
		return true, nil
	case row.RemovedMs == 0 && row.DeleteMarker: // it names no store, and deletes the object at a site of kind s3
		return row.ModifiedMs <= h.ReplacedMS, nil
	case row.RemovedMs == 0 || row.RemovedMs > h.ReplacedMS:
		return false, nil
	}
	q, err := s.queueOf(ctx, key)
	return err == nil && rangestate.SendsDeleteToAnyStore(s.Destination, q, row), err
}

// queueOf returns the row of the queue in the range of a key, or nil. It is read-only.
func (s *Source) queueOf(ctx context.Context, key []byte) (q *metapb.QueueRow, err error) {
	err = s.meta.Read(ctx, s.Bucket, storage.Key(key), func(v rangestate.Reader) error {
		page, err := v.Entries(&metapb.EntriesQuery{Bucket: uint64(s.Bucket), Destination: s.Destination})
		q = page.GetQueue()
		return err
	})
	return q, err
}

// checkHold returns a HeldError if a row must wait. It asks the destination, so a change without such an effect passes.
func (p peer) checkHold(ctx context.Context, src *Source, key []byte, row *metapb.ObjectRow) error {
	effect := heldEffect(row, &sitepb.Digest{})
	if effect == "" {
		return nil
	}
	if held, err := src.Holds(ctx, key, row); !held {
		return err
	}
	if row.GetSync().GetCounter() != 0 || storage.Seq(row.Seq) < storage.CounterLimit { // it may have another number there
		return HeldError(effect)
	}
	there, err := p.compare(ctx, &sitepb.CompareRequest{
		After: &metapb.VersionPos{Key: key, Seq: row.Seq + 1}, Through: &metapb.VersionPos{Key: key, Seq: row.Seq}, Detail: sitepb.Detail_DETAIL_FULL,
	})
	switch {
	case err != nil: // assume the worst
	case len(there.Digests) == 0 || there.Digests[0].Removed:
		return nil
	default:
		if effect = heldEffect(row, there.Digests[0]); effect == "" {
			return nil
		}
	}
	return HeldError(effect)
}

// heldEffect returns one of status.Held* if a row has that effect on a destination's version, or "".
func heldEffect(row *metapb.ObjectRow, theirs *sitepb.Digest) string {
	switch sync, a := row.GetSync(), row.GetAttributes(); {
	case row.RemovedMs != 0:
		return status.HeldDelete
	case sync.GetHoldAt() > theirs.HoldAt && !a.GetLegalHold(), sync.GetBypassAt() > theirs.RetentionAt:
		return status.HeldLock
	case sync.GetAclAt() > theirs.AclAt && slices.ContainsFunc(a.GetAcl().GetGrants(), func(g *metapb.Grant) bool { return g.GetGrantee() != metapb.Grant_OWNER }):
		return status.HeldACL
	}
	return ""
}

// ListHeld adds the held changes of all queues to a plan.
func (s *Service) ListHeld(ctx context.Context, plan *status.HoldPlan) error {
	all, err := s.Status(ctx, "")
	if err != nil {
		return err
	}
	for _, r := range all {
		if r.Failed == 0 {
			continue
		}
		b, err := s.bucket(ctx, 0, r.Bucket)
		if errs.Is(err, errs.NoSuchBucket) {
			continue
		} else if err != nil {
			return err
		}
		queues, err := s.allQueues(ctx, &metapb.QueuesQuery{Bucket: b.Id, Failed: heldShown})
		if err != nil {
			return err
		}
		for _, q := range queues[queueID{bucket: storage.BucketID(b.Id), destination: r.Destination()}] {
			if slices.ContainsFunc(q.Failed, isHeld) {
				plan.Queued += q.Row.Waiting + q.Row.Failed
			}
			for _, e := range q.Failed {
				if isHeld(e) && len(plan.Changes) < heldShown {
					effect := strings.TrimSuffix(strings.TrimPrefix(e.Error, heldPrefix), heldSuffix)
					plan.Changes = append(plan.Changes, status.HeldChange{Bucket: r.Bucket, Destination: r.Destination(), Key: string(e.Key), Effect: effect})
				}
			}
		}
	}
	return nil
}
