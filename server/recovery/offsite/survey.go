package offsite

import (
	"context"

	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/snapshot"
	"cairn/storage/base/retry"
)

// survey finds out how much the store still needs of a repository that gets no rounds. It writes nothing there.
func (r *round) survey(ctx context.Context) (record func(*State), err error) {
	result, err := r.dryRun(ctx, r.of.ID)
	if err != nil {
		return nil, err
	}
	packs, lost := result.Manifest.Packs()[r.of.ID], int64(0)
	if packs.Len() > 0 {
		lost = r.was.LostPacks // the mover reports a provider that is down
		if files, err := r.intactFiles(ctx, r.of.ID); err == nil {
			lost = files.CountMissing(packs)
		} else {
			r.isUnlisted = true
		}
	} else if backup := BackupOf(r.all); backup != nil && r.mayBeNamedByBackup() { // the next round has the data itself
		if _, err := r.RequestRound(ctx, backup.ID); err != nil {
			return nil, err
		}
	}
	if packs.Len() == 0 && r.was.OnlyBytes > 0 {
		if err := r.awaitRoundsOfTiers(ctx); err != nil {
			return nil, err
		}
	}
	return func(st *State) {
		st.Served, st.Surveyed = r.was.Requested, result.Manifest.Began
		st.OnlyBytes, st.LostPacks = onlyBytes(packs), lost
		st.UnfoundBytes = new(result.Manifest.Totals.UnfoundBytes)
		if packs.Len() == 0 { // until then, a local copy that waits belongs to data that no round names
			st.Released = result.Released
		}
	}, nil
}

// mayBeNamedByBackup reports whether the last backup round may lack data that was in this repository.
func (r *round) mayBeNamedByBackup() bool {
	wasLeftOut := r.of.LeftOut && r.was.OnlyBytes > 0
	return r.was.Pinned || wasLeftOut
}

// awaitRoundsOfTiers returns when each tier has a new round. Until then, data that has moved there can be restored only from the
// repository that it has left, so the status must keep naming that.
func (r *round) awaitRoundsOfTiers(ctx context.Context) error {
	if r.cfg.Confirmed(ctx) != nil { // no round would begin, and data only comes home
		return nil
	}
	all, err := r.Attachments(ctx)
	for i := 0; i < len(all) && err == nil; i++ {
		if len(all[i].Classes) > 0 {
			err = r.awaitRound(ctx, all[i].ID)
		}
	}
	return err
}

// awaitRound requests a round, and returns when it is complete, or the repository is no longer a tier.
func (s *Service) awaitRound(ctx context.Context, id repository.ID) error {
	request, err := s.RequestRound(ctx, id)
	if err != nil {
		return err
	}
	for retry.Sleep(ctx, progressEvery) {
		if a, err := s.Attachment(ctx, id); err != nil || len(a.Classes) == 0 { // its own survey may wait for this repository
			return err
		}
		if st, err := s.State(ctx, id); err != nil || st.Served >= request {
			return err
		}
	}
	return context.Cause(ctx)
}

// CountLostFiles returns how many files with data that the store has only at providers are missing from their listings.
func (s *Service) CountLostFiles(ctx context.Context) (lost int64, err error) {
	all, err := s.Attachments(ctx)
	if err != nil || len(all) == 0 {
		return 0, err
	}
	result, err := s.dryRun(ctx, all[0].ID)
	if err != nil {
		return 0, err
	}
	for id, packs := range result.Manifest.Packs() {
		files, err := s.intactFiles(ctx, id)
		if err != nil {
			return 0, err
		}
		lost += files.CountMissing(packs)
	}
	return lost, nil
}

// dryRun reads all rows like a round in a repository, but sends no request.
func (s *Service) dryRun(ctx context.Context, id repository.ID) (snapshot.Result, error) {
	return s.newDryJob(&repository.Repository{Key: &repository.Key{ID: id}}).Run(ctx)
}

// newDryJob returns a job that writes nothing, and builds on nothing.
func (s *Service) newDryJob(in *repository.Repository) *snapshot.Job {
	return &snapshot.Job{
		Rows: s.cfg.Rows, Repository: in, Uploader: s.Uploader, DryRun: true, Now: s.cfg.Now,
		Files:    repository.Files{Packs: repository.FileTable{}, Pieces: repository.FileTable{}},
		Uploaded: func(int64) {}, Finished: func(repository.Totals) {}, Restarted: func() {},
	}
}
