package replicate

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
)

// Hold says which deletes, weaker locks and ACLs for a site wait for an operator. They stay in their queues as failed
// entries, so everything else is sent, and nothing counts as complete. Times are range times in unix ms; 0: none.
type Hold struct {
	// Restored holds all of them, because the rules may have changed since the backup. The stores of a pair settle that
	// between themselves.
	Restored bool
	// RestoredMS is when Restored was confirmed. It goes on for the earlier ones, except those that were listed (release.go).
	RestoredMS int64
	// ReturnedMS is when this store learned that another site has taken over. It holds the earlier ones.
	ReturnedMS int64
	// ReplacedMS is when the site became another store. It holds the earlier deletes that name no store.
	ReplacedMS int64
	// Count rises with each confirmation, so that the senders try the released ones immediately.
	Count uint64
	// WriteBack holds every change that the rule of an import sends to its old store. These entries wait, and do not fail.
	WriteBack bool
}

func (s *Service) hold(ctx context.Context, destination string) (Hold, error) {
	if s.cfg.Hold == nil {
		return Hold{}, nil
	}
	at, _ := replication.Split(destination)
	return s.cfg.Hold(ctx, at)
}

// CheckHold returns an error if the changes of a key must wait, because row has one of the effects status.Held*.
func (s *Source) CheckHold(ctx context.Context, changes []*Change, row *metapb.ObjectRow, effect string) error {
	if held, err := s.holds(ctx, changes, row); !held {
		return err
	}
	if slices.ContainsFunc(changes, func(c *Change) bool { return s.hold.isReleased(c, effect) }) {
		return nil
	}
	return errors.New(heldText(effect))
}

// holds reports whether a row must not destroy or weaken anything at the destination without a release.
func (s *Source) holds(ctx context.Context, changes []*Change, row *metapb.ObjectRow) (bool, error) {
	h, sync := s.hold, row.GetSync()
	if h == (Hold{Count: h.Count}) {
		return false, nil
	}
	changed := storage.Seq(max(row.Seq, sync.GetHoldAt(), sync.GetBypassAt(), sync.GetAclAt()))
	changedMS, aheadMS := cmp.Or(row.RemovedMs, storage.NumberMS(changed)), int64(rangestate.AheadMaxMS)
	if row.RemovedMs == 0 && storage.NumberSite(changed) == storage.SiteOf(s.Store) { // another site may have dragged the numbers along
		aheadMS = rangestate.DatedAheadMaxMS(topology.FormatNewest)
	}
	// The numbers of a restored store can be ahead of its time, so changedMS alone could let an earlier change pass.
	queuedBefore := slices.ContainsFunc(changes, func(c *Change) bool { return c.TimeMs <= h.RestoredMS })
	restored := h.Restored || (h.RestoredMS != 0 && (changedMS <= h.RestoredMS || queuedBefore))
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
	q, err := s.queueOf(ctx, changes[0].Key)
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

// checkHold is Source.CheckHold for a cairn site. It asks the destination, so a change without such an effect passes.
func (p peer) checkHold(ctx context.Context, src *Source, c *Change, row *metapb.ObjectRow) error {
	key, changes, effect := c.Key, []*Change{c}, heldEffect(row, &sitepb.Digest{})
	if effect == "" {
		return nil
	}
	if held, err := src.holds(ctx, changes, row); !held || src.hold.isReleased(c, effect) {
		return err
	}
	if row.GetSync().GetCounter() != 0 || storage.Seq(row.Seq) < storage.CounterLimit { // it may have another number there
		return src.CheckHold(ctx, changes, row, effect)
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
	return src.CheckHold(ctx, changes, row, effect)
}

// heldEffect returns one of status.Held* if a row has that effect on a destination's version, or "".
func heldEffect(row *metapb.ObjectRow, theirs *sitepb.Digest) string {
	sync, a := row.GetSync(), row.GetAttributes()
	weaker := (sync.GetHoldAt() > theirs.HoldAt && !a.GetLegalHold()) || sync.GetBypassAt() > theirs.RetentionAt
	shared := slices.ContainsFunc(a.GetAcl().GetGrants(), func(g *metapb.Grant) bool { return g.GetGrantee() != metapb.Grant_OWNER })
	switch wider := sync.GetAclAt() > theirs.AclAt && shared; {
	case row.RemovedMs != 0:
		return status.HeldDelete
	case weaker && wider:
		return status.HeldBoth
	case weaker:
		return status.HeldLock
	case wider:
		return status.HeldACL
	}
	return ""
}
