package offsite

import (
	"context"

	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/snapshot"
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
		}
	} else if backup := BackupOf(r.all); backup != nil && r.was.Pinned { // the next round has the data itself
		if _, err := r.RequestRound(ctx, backup.ID); err != nil {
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
	job := &snapshot.Job{
		Rows: s.cfg.Rows, Repository: &repository.Repository{Key: &repository.Key{ID: id}}, Uploader: s.Uploader, DryRun: true, Now: s.cfg.Now,
		Files:    repository.Files{Packs: repository.FileTable{}, Pieces: repository.FileTable{}},
		Uploaded: func(int64) {}, Finished: func(repository.Totals) {}, Restarted: func() {},
	}
	return job.Run(ctx)
}
