package offsite

import (
	"context"
	"sync"

	"cairn/server/recovery/offsite/repository"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// ListRounds asks the providers for the rounds in the repositories of Status.
func (s *Service) ListRounds(ctx context.Context) ([]status.BucketRounds, error) {
	listings := map[repository.ID]func() (repository.Files, error){}
	filesOf := func(id repository.ID) (repository.Files, error) {
		if listings[id] == nil {
			listings[id] = sync.OnceValues(func() (repository.Files, error) { return s.intactFiles(ctx, id) })
		}
		return listings[id]()
	}
	lists := []status.BucketRounds{}
	all, err := s.Attachments(ctx)
	if err != nil {
		return nil, err
	}
	_, err = s.eachRelevant(ctx, func(a *Attachment, st *State, b status.OffsiteBucket) error {
		if _, err := s.cfg.Sites.Get(ctx, a.Location.Site); !b.InUse && errs.Is(err, errs.NotFound) {
			return nil
		}
		list := status.BucketRounds{Location: b.Location, Writer: st.Issued.Writer.String(), Rounds: []status.Round{}}
		var listed repository.Rounds
		r, err := s.Open(ctx, a.ID)
		if err == nil {
			listed, err = r.Rounds(ctx)
		}
		if err == nil {
			list.Others = describeOthers(otherWriters(listed, st.Issued.Writer))
			list.Rounds, err = DescribeRounds(ctx, r, listed, all, filesOf)
		}
		if err != nil {
			list.Error = errs.Message(err)
		}
		lists = append(lists, list)
		return nil
	})
	return lists, err
}

// DescribeRounds returns the rounds that can be restored, the oldest first, and compares the latest ones with the files that
// exist now. filesOf is called for each round, and may fail for other repositories than r. known are those that it lists.
func DescribeRounds(
	ctx context.Context, r *repository.Repository, listed repository.Rounds,
	known []*Attachment, filesOf func(repository.ID) (repository.Files, error),
) ([]status.Round, error) {
	const readMax = 50 // each manifest takes a request, and a short interval leaves thousands
	described, rounds := []status.Round{}, listed.Restorable()
	files, err := filesOf(r.Key.ID)
	if err != nil {
		return described, err
	}
	expired := listed.Expired()
	for i, round := range rounds {
		d := describeRound(&Summary{Name: round.RoundName, Ended: round.Written})
		if i >= len(rounds)-readMax {
			switch m, err := r.Manifest(ctx, round.RoundName); {
			case err == nil:
				d = describeContents(m, files, known, filesOf)
			case repository.IsFileFault(err), errs.Is(err, errs.NotImplemented):
				d.Unreadable = errs.Message(err)
			default:
				return described, err
			}
		}
		d.Expired = expired[round.RoundName]
		d.State = d.Describe()
		described = append(described, d)
	}
	return described, nil
}

func describeContents(
	m *repository.Manifest, own repository.Files, known []*Attachment, filesOf func(repository.ID) (repository.Files, error),
) status.Round {
	d := describeRound(summarize(m))
	for piece := range m.Pieces() {
		if !own.HasPiece(piece) {
			d.Unreadable = "the provider has lost some of its metadata"
		}
	}
	d.Needs, d.Unchecked = otherLocations(m), leftPlaces(m.Others, known)
	var missing int64
	for id, packs := range m.Packs() {
		if files, err := filesOf(id); err == nil {
			missing += files.CountMissing(packs)
		} else {
			d.Unchecked = otherLocations(m)
		}
	}
	d.LostPacks = max(d.LostPacks, missing)
	return d
}

func otherLocations(m *repository.Manifest) (locations []string) {
	for _, at := range m.Others {
		locations = append(locations, at.String())
	}
	return locations
}
