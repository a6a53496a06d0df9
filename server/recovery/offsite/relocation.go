package offsite

import (
	"context"
	"errors"
	"time"

	"cairn/server/recovery/offsite/repository"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// CheckEndpoint returns InvalidState if the store would lack data once a registered site has these settings.
func (s *Service) CheckEndpoint(ctx context.Context, next site.Site) error {
	used, err := s.AtSite(ctx, next.Name)
	if err != nil || len(used) == 0 {
		return err
	}
	link, err := s.cfg.Sites.TemporaryLink(next)
	if err != nil {
		return err
	}
	defer link.Close()
	for _, a := range used {
		b := s.bucket(a.ID, a.Location)
		b.Link = func(context.Context) (*site.Link, error) { return link, nil }
		if err := s.checkRelocation(ctx, a, b); err != nil {
			return err
		}
	}
	return nil
}

// checkRelocation returns InvalidState unless next is the present place of a repository under another name, or that place is gone.
// No comparison of two working places is enough, because any node may be about to make a row name a pack in the present one.
func (s *Service) checkRelocation(ctx context.Context, a *Attachment, next *repository.Bucket) error {
	st, err := s.State(ctx, a.ID)
	if err != nil {
		return err
	}
	holdsTierData := len(a.Classes) > 0 || st.OnlyBytes > 0
	awaitsSurvey := a.Backup == nil && st.Served < st.Requested
	if !holdsTierData && !awaitsSurvey {
		return nil
	}
	result, err := s.dryRun(ctx, a.ID) // the last round is not current
	if err != nil {
		return err
	}
	packs := result.Manifest.Packs()[a.ID]
	if packs.Len() == 0 && len(a.Classes) == 0 {
		return nil
	}
	writeErr, readErr := next.Probe(ctx, s.bucket(a.ID, a.Location))
	switch {
	case readErr == nil, errors.Is(readErr, repository.ErrNoBucket) && writeErr == nil:
		return nil
	case !errors.Is(readErr, repository.ErrMissing):
		return s.checkCopy(ctx, a, next, packs, readErr)
	}
	if err := s.update(ctx, a.ID, (*State).noteReached); err != nil {
		return err
	}
	if writeErr != nil {
		return errs.Newf(errs.InvalidState, operation, a.Location.String(),
			"the new place cannot be written: %s", errs.Message(writeErr))
	}
	present, err := s.intactFiles(ctx, a.ID)
	if err == nil && packs.Len() > 0 && present.CountMissing(packs) == int64(packs.Len()) { // it was emptied
		return nil
	}
	return errs.New(errs.InvalidState, operation, a.Location.String(),
		"the present place still works, and a copy may lack what the store writes there meanwhile. "+
			"To move the data, use 'cairn media' to assign its classes to an empty bucket. For another provider, add a site with a new name")
}

// checkCopy returns InvalidState if next lacks some of the packs, unless the present place has been unreachable for a day.
// cause is why it is now.
func (s *Service) checkCopy(ctx context.Context, a *Attachment, next *repository.Bucket, packs repository.UseTable, cause error) error {
	files, err := next.Files(ctx)
	if err != nil {
		return errs.Newf(errs.InvalidState, operation, a.Location.String(),
			"the new place cannot be listed: %s", errs.Message(err))
	}
	missing := files.CountMissing(packs)
	if missing == 0 {
		return nil
	}
	if missing == int64(packs.Len()) {
		return errs.New(errs.InvalidState, operation, a.Location.String(),
			"the new place has none of the data that the store has only in this bucket: copy its files there first")
	}
	now := s.cfg.Now().UTC()
	var since time.Time
	err = s.update(ctx, a.ID, func(st *State) {
		if st.Unreachable.IsZero() {
			st.Unreachable = now
		}
		since = st.Unreachable
	})
	if err != nil || now.Sub(since) >= day {
		return err
	}
	return errs.Newf(errs.InvalidState, operation, a.Location.String(),
		"the new place lacks %s, and the present one cannot be read: %s. If it is gone forever, "+
			"repeat this command in %s", status.Plural(int(missing), "file"), errs.Message(cause), status.Span(since.Add(day).Sub(now)))
}

// noteReached records that the repository has served a request.
func (st *State) noteReached() { st.Unreachable = time.Time{} }
