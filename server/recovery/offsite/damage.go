package offsite

import (
	"context"
	"errors"
	"math/rand/v2"

	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/snapshot"
	"cairn/storage/base/errs"
)

// samplePacks is how many random packs a day's first round reads, to find damage.
const samplePacks = 4

// findDamage reads the packs of the last round that were written again after it, and once a day some random ones.
func (r *round) findDamage(ctx context.Context, job *snapshot.Job, base *repository.Round) error {
	r.damaged = map[repository.FileID]bool{}
	for _, pack := range r.was.Damaged {
		r.damaged[pack] = true
	}
	samples := 0
	if r.prunes() {
		samples = samplePacks
	}
	if err := r.recheckDamage(ctx); err != nil {
		return err
	}
	var found []repository.FileID
	for use := range job.Base.Packs()[r.of.ID].All() { // in random order
		pack := use.Pack
		file, listed := job.Files.Packs.Get(pack)
		if !listed || file.Archived || r.damaged[pack] || (samples == 0 && file.Written <= base.Written.Unix()) {
			continue
		}
		samples = max(0, samples-1)
		switch err := r.Reader.Verify(ctx, r.repo, pack); {
		case errors.Is(err, repository.ErrDamaged), errors.Is(err, repository.ErrMissing):
			r.damaged[pack], found = true, append(found, pack)
		case err != nil && !repository.IsFileFault(err):
			return err
		}
	}
	if len(found) == 0 {
		return nil
	}
	r.damageHasChanged = true
	return r.ReportDamaged(ctx, r.of.ID, found)
}

// recheckDamage reads some of the damaged packs again, while the store or a round has lost data. An operator may have put them back.
func (r *round) recheckDamage(ctx context.Context) error {
	const rechecksMax = 32
	var intact []repository.FileID
	mayBeBack := r.was.LostPacks > 0 || (r.was.LostRound != nil && (r.isRequested() || r.prunes()))
	for n, i := range rand.Perm(len(r.was.Damaged)) {
		if !mayBeBack || n == rechecksMax {
			break
		}
		if pack := r.was.Damaged[i]; r.Reader.Verify(ctx, r.repo, pack) == nil {
			intact = append(intact, pack)
			delete(r.damaged, pack)
		}
	}
	if len(intact) == 0 {
		return nil
	}
	r.damageHasChanged = true
	return r.forgetDamaged(ctx, r.of.ID, intact)
}

// listedFiles lists a repository. A deleted bucket is empty.
func (s *Service) listedFiles(ctx context.Context, id repository.ID) (repository.Files, error) {
	repo, err := s.Open(ctx, id)
	if err != nil {
		return repository.Files{}, err
	}
	files, err := repo.Files(ctx)
	if errors.Is(err, repository.ErrNoBucket) {
		return repository.Files{Packs: repository.FileTable{}, Pieces: repository.FileTable{}}, nil
	}
	if err != nil {
		return repository.Files{}, err
	}
	return files, nil
}

// intactFiles is listedFiles without the packs that are known to be damaged.
func (s *Service) intactFiles(ctx context.Context, id repository.ID) (repository.Files, error) {
	st, err := s.State(ctx, id)
	if err != nil {
		return repository.Files{}, err
	}
	files, err := s.listedFiles(ctx, id)
	for _, pack := range st.Damaged {
		files.Packs.Delete(pack)
	}
	return files, err
}

// checkFiles fails if the next round could replace a file that the repository lacks. It counts the other ones.
func (r *round) checkFiles(m *repository.Manifest, packs repository.UseTable, files repository.Files) error {
	incomplete := errs.New(errs.Unavailable, operation, r.of.Location.String(),
		"files of this round are missing at the provider: check that no rule or program deletes objects there")
	for piece := range m.Pieces() {
		if !files.HasPiece(piece) {
			return incomplete
		}
	}
	for use := range packs.All() {
		switch {
		case files.HasPack(use) && !r.damaged[use.Pack]:
		case use.Only:
			m.Totals.LostPacks++
		default:
			return incomplete
		}
	}
	return nil
}
