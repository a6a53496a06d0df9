package offsite

import (
	"context"

	"cairn/server/recovery/offsite/repository"
)

// survey finds out how much the store still needs of a repository that gets no rounds. It writes nothing there.
func (r *round) survey(ctx context.Context) (record func(*State), err error) {
	r.repo = &repository.Repository{Key: &repository.Key{ID: r.of.ID}}
	job := r.newJob()
	job.DryRun = true
	job.Files = repository.Files{Packs: map[repository.FileID]repository.File{}, Pieces: map[repository.FileID]repository.File{}}
	result, err := job.Run(ctx)
	if err != nil {
		return nil, err
	}
	packs, lost := result.Manifest.Packs()[r.of.ID], int64(0)
	if len(packs) > 0 {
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
		if len(packs) == 0 { // until then, a local copy that waits belongs to data that no round names
			st.Released = result.Released
		}
	}, nil
}
