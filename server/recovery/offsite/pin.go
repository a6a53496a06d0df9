package offsite

import (
	"context"
	"errors"
	"slices"

	"cairn/server/recovery/offsite/repository"
)

// packUses is the result of Manifest.Packs.
type packUses = map[repository.ID]repository.UseTable

// pinOthers checks the packs that a backup names in other repositories, and protects them for as long as it exists. A provider
// that is down must not prevent the backup. A repository without rounds needs no pin, because its last manifests never expire.
func (r *round) pinOthers(ctx context.Context, m *repository.Manifest, packs packUses) {
	for _, a := range r.all {
		if a.ID == r.of.ID {
			continue
		}
		if packs[a.ID].Len() > 0 {
			m.Totals.LostPacks += r.countLostIn(ctx, a.ID, packs[a.ID])
		}
		if !a.getsRounds() {
			continue
		}
		// The extra day covers the time until the backup's own manifest is written.
		if err := r.protect(ctx, a.ID, packs[a.ID], repository.Pin, r.of.Backup.KeepDays+1); err != nil {
			r.cfg.Logger.Warn("backup not recorded in the bucket of a tier", "bucket", a.Location.String(), "err", err)
		}
	}
}

// countLostIn returns how many of these packs another repository has lost. If that is news, it has the state corrected.
func (r *round) countLostIn(ctx context.Context, id repository.ID, packs repository.UseTable) int64 {
	st, err := r.State(ctx, id)
	if err != nil {
		return 0 // the round cannot be named either
	}
	lost := st.LostPacks
	files, err := r.intactFiles(ctx, id)
	if err == nil {
		lost = files.CountMissing(packs)
	}
	if err != nil || lost != st.LostPacks {
		_ = r.update(ctx, id, func(st *State) { // otherwise, the daily round follows
			st.LostPacks = max(st.LostPacks, lost) // no round there can succeed if the bucket is gone
			st.requestRound()
		})
	}
	return lost
}

// intactFiles lists a repository, without the packs that are known to be damaged. A deleted bucket is empty.
func (s *Service) intactFiles(ctx context.Context, id repository.ID) (repository.Files, error) {
	repo, err := s.Open(ctx, id)
	if err != nil {
		return repository.Files{}, err
	}
	st, err := s.State(ctx, id)
	if err != nil {
		return repository.Files{}, err
	}
	files, err := repo.Files(ctx)
	if errors.Is(err, repository.ErrNoBucket) {
		return repository.Files{Packs: repository.FileTable{}, Pieces: repository.FileTable{}}, nil
	}
	for _, pack := range st.Damaged {
		files.Packs.Delete(pack)
	}
	return files, err
}

// recordPins sets State.Pinned of all repositories, after a backup round that names data in some.
func (r *round) recordPins(ctx context.Context, named []repository.ID) error {
	for _, a := range r.all {
		pinned := a.ID != r.of.ID && slices.Contains(named, a.ID)
		st, err := r.State(ctx, a.ID)
		if err == nil && st.Pinned != pinned {
			err = r.update(ctx, a.ID, func(st *State) { st.Pinned = pinned })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addNeeds adds Manifest.Others of a backup round to State.Needs.
func (st *State) addNeeds(others []repository.Location) {
	for _, at := range others {
		if !slices.Contains(st.Needs, at) {
			st.Needs = append(st.Needs, at)
		}
	}
}

// nameOthers sets Manifest.Others. A repository may have been attached or moved since the round began.
func (r *round) nameOthers(ctx context.Context, m *repository.Manifest, packs packUses) error {
	now, err := r.Attachments(ctx)
	for _, a := range slices.Concat(r.all, now) {
		if a.ID != r.of.ID && packs[a.ID].Len() > 0 && !slices.Contains(m.Others, a.Location) {
			m.Others = append(m.Others, a.Location)
		}
	}
	return err
}

// presentName returns the location of the repository that a round has named, if a restore has only given its site another name.
// Otherwise, it returns at.
func presentName(at repository.Location, all []*Attachment) repository.Location {
	var matches []repository.Location
	for _, a := range all {
		if a.Location.Bucket == at.Bucket && a.Location.Prefix == at.Prefix {
			matches = append(matches, a.Location)
		}
	}
	if len(matches) != 1 {
		return at
	}
	return matches[0]
}

// leftPlaces returns the places at which none of the repositories is now, because it has moved to a copy.
func leftPlaces(places []repository.Location, all []*Attachment) (left []string) {
	for _, at := range places {
		at = presentName(at, all)
		if !slices.ContainsFunc(all, func(a *Attachment) bool { return a.Location == at }) {
			left = append(left, at.String())
		}
	}
	return left
}
