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
	hasOwnRound := st.Last != nil && st.Last.Name.Writer == st.Issued.Writer
	return st.OnlyBytes > 0 && !hasOwnRound
}

// leaseNeed is what makes a lease due at once if it changes.
type leaseNeed struct {
	isConfirmed bool
	onlyBytes   int64
}

// takeLeaseTurn reports whether a lease is due. Unless that is written, the next turn is after leaseRetry.
func (s *Service) takeLeaseTurn(id repository.ID, need leaseNeed) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	own, now := s.activityOf(id), s.cfg.Now()
	wait := own.leaseDue.Sub(now)
	if own.leaseNeed == need && wait > 0 && wait <= leaseEvery { // a longer one means that the clock was wrong
		return false
	}
	own.leaseDue, own.leaseNeed = now.Add(leaseRetry), need
	return true
}

// renewLease protects the packs that the rows still name.
func (s *Service) renewLease(ctx context.Context, _ []*Attachment, a *Attachment) error {
	result, err := s.dryRun(ctx, a.ID)
	if packs := result.Manifest.Packs()[a.ID]; err == nil && packs.Len() > 0 {
		err = s.leaseOrHold(ctx, a.ID, packs)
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

// leaseOrHold protects packs. A lease expires, so that a rehearsal leaves nothing behind. A confirmed store may be off for any time,
// so it writes a hold, which stays until it has a round there. No hold succeeds another, so it writes one only for further packs.
func (s *Service) leaseOrHold(ctx context.Context, id repository.ID, packs repository.UseTable) error {
	if s.cfg.Confirmed(ctx) != nil {
		return s.protect(ctx, id, packs, repository.Lease, DefaultKeepDays)
	}
	held, err := s.heldPacks(ctx, id)
	if err != nil {
		return err
	}
	for use := range packs.All() {
		if !held.Has(use.Pack) {
			return s.protect(ctx, id, packs, repository.Hold, DefaultKeepDays)
		}
	}
	return nil
}

// heldPacks returns the packs of the store's last hold, unless that is unreadable or has a successor.
func (s *Service) heldPacks(ctx context.Context, id repository.ID) (repository.UseTable, error) {
	r, err := s.Open(ctx, id)
	if err != nil {
		return nil, err
	}
	writer, err := s.Writer(ctx, id)
	if err != nil {
		return nil, err
	}
	listed, err := r.Rounds(ctx)
	last := listed.Last(writer, repository.Hold, repository.Backup, repository.Tier, repository.Forgotten)
	if err != nil || last == nil || last.Kind != repository.Hold {
		return nil, err
	}
	m, err := r.Manifest(ctx, last.RoundName)
	if repository.IsFileFault(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	held := repository.UseTable{}
	for use := range m.Pinned.All() {
		held.Add(use)
	}
	return held, nil
}
