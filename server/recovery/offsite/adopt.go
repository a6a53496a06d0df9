package offsite

import (
	"context"
	"errors"
	"time"

	"cairn/server/recovery/offsite/repository"
)

// A restored store renews its leases every leaseEvery, and tries again after leaseRetry.
const leaseEvery, leaseRetry = day, 10 * time.Minute

// Adopt prepares a store that was restored from a round of source. It becomes a new writer in all repositories, and protects the
// packs that it needs from the original's prunings. unprotected is why that has failed: the running store then tries again.
func (s *Service) Adopt(ctx context.Context, source repository.ID, round *repository.Manifest) (unprotected, err error) {
	all, err := s.Attachments(ctx)
	if err != nil {
		return nil, err
	}
	packs := round.Packs()
	for _, a := range all {
		var bytes int64
		for use := range packs[a.ID].All() {
			bytes += use.Bytes
		}
		fresh := State{Issued: repository.RoundName{Writer: repository.NewWriter()}}
		if round.Totals.Absent == 0 { // no row lacks its data
			fresh.Relinked = s.cfg.Meta.Era()
		}
		if bytes > 0 || a.ID == source {
			fresh.OnlyBytes, fresh.Requested, fresh.Last = bytes, 1, summarize(round)
			fresh.Last.Fuller = nil // the operator has chosen this round
		}
		err := s.update(ctx, a.ID, func(st *State) {
			needs := st.Needs // the original's rounds stay
			*st = fresh
			st.Needs = needs
			if a.ID == source && round.Name.Kind == repository.Backup {
				st.Backup = fresh.Last
				st.addNeeds(round.Others)
			}
		})
		if err != nil {
			return nil, err
		}
		if bytes > 0 {
			unprotected = errors.Join(unprotected, s.protect(ctx, a.ID, packs[a.ID], repository.Lease, DefaultKeepDays))
		}
	}
	return unprotected, nil
}

// protect writes a manifest that only keeps packs.
func (s *Service) protect(
	ctx context.Context, id repository.ID, packs repository.UseTable, kind repository.Kind, keepDays int,
) error {
	r, err := s.Open(ctx, id)
	if err != nil {
		return err
	}
	return s.putManifest(ctx, r, &repository.Manifest{Pinned: repository.EncodePackUses(packs.All())}, kind, keepDays)
}

// needsLease reports whether the store has data in the repository that only the rounds of another writer name.
func (st *State) needsLease() bool {
	return st.OnlyBytes > 0 && st.Last != nil && st.Last.Name.Writer != st.Issued.Writer
}

// takeLeaseTurn reports whether a lease is due. Unless that is written, the next turn is after leaseRetry.
func (s *Service) takeLeaseTurn(id repository.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	own, now := s.activityOf(id), s.cfg.Now()
	if wait := own.leaseDue.Sub(now); wait > 0 && wait <= leaseEvery { // a longer one means that the clock was wrong
		return false
	}
	own.leaseDue = now.Add(leaseRetry)
	return true
}

// renewLease protects the packs that the rows still name.
func (s *Service) renewLease(ctx context.Context, _ []*Attachment, a *Attachment) error {
	result, err := s.dryRun(ctx, a.ID)
	if packs := result.Manifest.Packs()[a.ID]; err == nil && packs.Len() > 0 {
		err = s.protect(ctx, a.ID, packs, repository.Lease, DefaultKeepDays)
	}
	if err != nil {
		s.cfg.Logger.Warn("failed to protect restored data from the original store, will retry", "bucket", a.Location.String(), "err", err)
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.activityOf(a.ID).leaseDue = s.cfg.Now().Add(leaseEvery)
	return nil
}
