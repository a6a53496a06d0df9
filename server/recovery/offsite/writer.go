package offsite

import (
	"context"
	"math/rand/v2"
	"slices"

	"cairn/server/recovery/offsite/repository"
	"cairn/storage/base/errs"
)

// Writer returns the ID under which the store writes packs to a repository.
func (s *Service) Writer(ctx context.Context, id repository.ID) (w repository.Writer, err error) {
	st, err := s.State(ctx, id)
	if err != nil {
		return w, err
	}
	if st.Issued.Writer != (repository.Writer{}) {
		return st.Issued.Writer, nil
	}
	err = s.update(ctx, id, func(st *State) {
		if st.Issued.Writer == (repository.Writer{}) {
			st.Issued.Writer = repository.NewWriter()
		}
		w = st.Issued.Writer
	})
	return w, err
}

// isCopied reports whether a clone of the store, or its state before a rollback, has written under the same ID.
func isCopied(listed repository.Rounds, st *State) bool {
	issued := st.Issued
	return slices.ContainsFunc(listed, func(r repository.Round) bool {
		if r.Writer != issued.Writer || r.RoundName == issued {
			return false
		}
		return r.Number >= issued.Number ||
			(st.Last != nil && r.Number == st.Last.Name.Number && r.Kind.Restorable() && r.RoundName != st.Last.Name)
	})
}

// putManifest names a manifest and writes it. A store that finds the manifest of a copy takes a new writer ID, so that it never
// makes the last round of that copy expire.
func (s *Service) putManifest(
	ctx context.Context, r *repository.Repository, m *repository.Manifest, kind repository.Kind, keepDays int,
) error {
	listed, err := r.Rounds(ctx)
	if err != nil {
		return err
	}
	var copied bool
	err = s.update(ctx, r.Key.ID, func(st *State) {
		if copied = isCopied(listed, st); copied || st.Issued.Writer == (repository.Writer{}) {
			st.Issued.Writer = repository.NewWriter()
		}
		st.Issued = repository.RoundName{
			Writer: st.Issued.Writer, Number: st.Issued.Number + 1, Kind: kind, KeepDays: keepDays, Nonce: rand.Uint32(),
		}
		m.Name = st.Issued
	})
	if err != nil {
		return err
	}
	if copied {
		s.cfg.Logger.Warn("another copy of this store has written to the bucket, keeping its rounds", "bucket", r.Location.String())
	}
	m.Software = s.cfg.Software
	return r.PutManifest(ctx, m)
}

// Forget lets the last manifests of another writer expire, after their retention. Nothing is deleted now.
func (s *Service) Forget(ctx context.Context, id repository.ID, writer repository.Writer) error {
	r, err := s.Open(ctx, id)
	if err != nil {
		return err
	}
	st, err := s.State(ctx, id)
	if err != nil {
		return err
	}
	listed, err := r.Rounds(ctx)
	if err != nil {
		return err
	}
	mark := repository.RoundName{Writer: writer, Kind: repository.Forgotten, KeepDays: DefaultKeepDays, Nonce: rand.Uint32()}
	for _, round := range listed {
		if round.Writer == writer {
			mark.Number = max(mark.Number, round.Number+1)
		}
	}
	refuse := func(kind errs.Kind, why string) error { return errs.New(kind, operation, r.Location.String(), why) }
	switch {
	case mark.Number == 0:
		return refuse(errs.NotFound, "no store with this name has written there: 'cairn backup list' shows the names")
	case writer == st.Issued.Writer:
		return refuse(errs.InvalidArgument, "that is this store, whose last round always stays")
	case listed.Last(writer, repository.Backup) != nil && listed.Last(st.Issued.Writer, repository.Backup) == nil,
		listed.Last(st.Issued.Writer, repository.Backup, repository.Tier) == nil:
		return refuse(errs.InvalidState, "this store has no complete round there yet, so the other one's may be the last: wait for it")
	}
	if err := r.PutManifest(ctx, &repository.Manifest{Name: mark}); err != nil {
		return err
	}
	return s.update(ctx, id, func(st *State) {
		st.Others = slices.DeleteFunc(st.Others, func(o OtherWriter) bool { return o.Writer == writer })
	})
}

// otherWriters returns the writers besides own that are not forgotten, the most recent one first.
func otherWriters(listed repository.Rounds, own repository.Writer) (others []OtherWriter) {
	const othersMax = 100
	seen := map[repository.Writer]bool{own: true}
	for _, r := range slices.Backward(listed) {
		if r.Kind == repository.Lease { // it needs no operator, so a rehearsed restore does not concern the original
			continue
		}
		if !seen[r.Writer] && r.Kind != repository.Forgotten && len(others) < othersMax {
			others = append(others, OtherWriter{r.Writer, r.Written})
		}
		seen[r.Writer] = true
	}
	return others
}
