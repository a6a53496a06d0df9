package offsite

import (
	"context"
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

// checkRelocation returns InvalidState if next lacks data that the store has only in a repository, unless the present place lacks
// the same files or is gone. It reads all rows: the last round is not current.
func (s *Service) checkRelocation(ctx context.Context, a *Attachment, next *repository.Bucket) error {
	st, err := s.State(ctx, a.ID)
	if err != nil || len(a.Classes) == 0 && st.OnlyBytes == 0 && (a.Backup != nil || st.Served >= st.Requested) {
		return err
	}
	result, err := s.dryRun(ctx, a.ID)
	if err != nil {
		return err
	}
	packs := result.Manifest.Packs()[a.ID]
	if packs.Len() == 0 {
		return nil
	}
	refuse := func(why string) error {
		return errs.Newf(errs.InvalidState, operation, a.Location.String(),
			"%s. The store has data only in this bucket: copy all its files there first, or use 'cairn media' to assign its classes to "+
				"an empty bucket", why)
	}
	files, err := next.Files(ctx)
	if err != nil {
		return refuse("the new place cannot be listed: " + errs.Message(err))
	}
	missing := files.CountMissing(packs)
	if missing == 0 {
		return nil
	}
	lacks := "the new place lacks " + status.Plural(int(missing), "file")
	present, err := s.intactFiles(ctx, a.ID)
	switch {
	case err == nil && hasMore(present, files, packs), missing == int64(packs.Len()) && err != nil:
		return refuse(lacks)
	case err == nil, st.isGone(s.cfg.Now()):
		return nil
	}
	if _, err := s.RequestRound(ctx, a.ID); err != nil { // its failure begins the day
		return err
	}
	return errs.Newf(errs.InvalidState, operation, a.Location.String(),
		"%s, and the present one cannot be listed: %s. Copy all files when it works again. If it is gone forever, repeat this command "+
			"when the alarm offsite-failing has lasted for a day", lacks, errs.Message(err))
}

// hasMore reports whether one listing has any of the packs that another one lacks.
func hasMore(one, other repository.Files, packs repository.UseTable) bool {
	for use := range packs.All() {
		if one.HasPack(use) && !other.HasPack(use) {
			return true
		}
	}
	return false
}

// isGone reports whether all attempts to use the repository have failed for longer than throttling and outages last.
func (st *State) isGone(now time.Time) bool {
	hasLasted := func(f *Failure) bool { return f != nil && now.Sub(f.Since) >= day }
	return hasLasted(st.RoundFailure) || hasLasted(st.MoveFailure)
}
