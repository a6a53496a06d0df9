package offsite

import (
	"context"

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

// checkRelocation returns InvalidState if next lacks data that the store has only in a repository. An incomplete copy is accepted
// if the present place has nothing more to offer, because its provider may be gone. It reads all rows: the last round is not current.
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
	present, err := s.intactFiles(ctx, a.ID)
	if err == nil && missing <= present.CountMissing(packs) || err != nil && missing < int64(packs.Len()) {
		return nil
	}
	return refuse("the new place lacks " + status.Plural(int(missing), "file"))
}
