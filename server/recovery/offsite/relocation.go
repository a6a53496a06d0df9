package offsite

import (
	"context"
	"errors"

	"cairn/server/recovery/offsite/repository"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// relocation is how an operator names the next place of a repository.
type relocation int

const (
	anotherAddress relocation = iota // of the same bucket
	anotherBucket                    // which has a copy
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
		if err := s.checkRelocation(ctx, a, b, anotherAddress); err != nil {
			return err
		}
	}
	return nil
}

// checkRelocation returns InvalidState unless next is the present place of a repository under another name, or serves the store
// better. While data moves to the repository, no comparison proves that of a copy: any node may be about to name a new pack.
func (s *Service) checkRelocation(ctx context.Context, a *Attachment, next *repository.Bucket, how relocation) error {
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
	if readErr == nil {
		return nil
	}
	refuse := func(format string, args ...any) error {
		return errs.Newf(errs.InvalidState, operation, a.Location.String(), format, args...)
	}
	files, err := next.Files(ctx)
	if err != nil {
		return refuse("the new place cannot be listed: %s", errs.Message(err))
	}
	missing, all := files.CountMissing(packs), int64(packs.Len())
	missingNow, answers := all, errors.Is(readErr, repository.ErrMissing)
	if present, err := s.intactFiles(ctx, a.ID); err == nil {
		missingNow = present.CountMissing(packs)
	}
	getsData := len(a.Classes) > 0 && s.cfg.Confirmed(ctx) == nil
	isNewAddress := how == anotherAddress && !answers && missing == 0 && writeErr == nil
	switch {
	case isNewAddress:
		return nil
	case getsData:
		return refuse("the new place is not this bucket, and a copy may lack what the store writes there meanwhile. " +
			"Use 'cairn media' to assign its classes to the drives or to an empty bucket. If this bucket is gone, then repeat this command")
	case all > 0 && missing >= missingNow:
		return refuse("the new place lacks %s with data of the store, and this bucket lacks %d: copy its files there first, "+
			"or let the data move from here", status.Plural(int(missing), "file"), missingNow)
	}
	return nil
}
