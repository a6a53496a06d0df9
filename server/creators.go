package server

import (
	"context"
	"maps"
	"slices"

	"cairn/s3api/auth/iam"
	"cairn/server/admin"
	"cairn/storage/base/errs"
)

// creatorFinder describes the creators in one list of users.
type creatorFinder struct {
	s       *Server
	present []string          // the origins of the configured keys
	sources map[string]string // see iam.Service.ReplacedSources; nil: not read yet
}

// add adds the creators of a user's keys and password.
func (f *creatorFinder) add(ctx context.Context, userID string, u *admin.User) (err error) {
	for i := 0; i < len(u.Keys) && err == nil; i++ {
		u.Keys[i].Creator, err = f.creatorOf(ctx, userID, u.Keys[i].AccessKey)
	}
	if u.Password && err == nil {
		u.PasswordCreator, err = f.creatorOf(ctx, userID, "")
	}
	if errs.Is(err, errs.Corrupt) { // the list must work when operators clean up
		return nil
	}
	return err
}

func (f *creatorFinder) creatorOf(ctx context.Context, userID, accessKey string) (out admin.Creator, err error) {
	c, err := f.s.core.Identities.CreatorOf(ctx, userID, accessKey)
	if err != nil || c.Origin == "" {
		return out, err
	}
	if f.sources == nil {
		err = f.readSources(ctx)
	}
	return admin.Creator{
		AccessKey: c.AccessKey, Password: c.AccessKey == "", Revoked: c.Revoked,
		Replaced: iam.IsReplaced(c.Origin, f.present), ReplacedSource: f.sources[c.Origin],
	}, err
}

func (f *creatorFinder) readSources(ctx context.Context) error {
	configured, err := f.s.finder.ConfiguredOrigins(ctx)
	if err == nil {
		f.present = slices.Collect(maps.Values(configured))
		f.sources, err = f.s.core.Identities.ReplacedSources(ctx, f.present)
	}
	return err
}
