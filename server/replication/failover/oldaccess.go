package failover

import (
	"context"
	"fmt"
	"math"
	"strings"

	"cairn/s3api/auth/iam"
	"cairn/server/console/links"
	"cairn/storage/base/errs"
)

// How many of an account's users and roles describeAccess names.
const (
	oneEntity   = 1 // enough to know whether there is any
	everyEntity = math.MaxInt

	entitiesPage = 1000
)

// holdsAccess reports whether any user or public access waits for a confirmation.
func (s *Service) holdsAccess(ctx context.Context) (bool, error) {
	if st, err := s.authority(ctx); err != nil || !st.accessWaits {
		return false, err
	}
	access, err := s.describeAccess(ctx, oneEntity)
	return len(access) > 0, err
}

// describeAccess returns sentences about all that gives access to others than the accounts of the configuration. The lists
// of users and roles end after limit entries.
func (s *Service) describeAccess(ctx context.Context, limit int) (lines []string, err error) {
	for _, a := range s.cfg.Accounts {
		some, err := s.describeAccount(ctx, a, limit)
		if err != nil {
			return nil, err
		}
		lines = append(lines, some...)
	}
	if _, err := s.cfg.Identities.LDAP(ctx); err == nil || errs.Is(err, errs.Corrupt) {
		lines = append(lines, "The users of an LDAP directory can sign in.")
	} else if !errs.Is(err, errs.NotFound) {
		return nil, err
	}
	all, err := links.Unexpired(ctx, s.cfg.Meta, s.cfg.Meta.Time())
	if err != nil {
		return nil, err
	}
	for _, l := range all {
		lines = append(lines, fmt.Sprintf("Share link %s opens %q. You can revoke it in the console.", l.ID, l.Bucket+"/"+l.Key))
	}
	shared, err := s.describeSharedBuckets(ctx)
	return append(lines, shared...), err
}

func (s *Service) describeAccount(ctx context.Context, a iam.Account, limit int) (lines []string, err error) {
	d, err := s.cfg.Identities.In(a.ID)
	if err != nil {
		return nil, err
	}
	if keys, err := describeKeys(ctx, d, ""); err != nil {
		return nil, err
	} else if keys != "" {
		lines = append(lines, fmt.Sprintf("Account %s has access%s.", a.Name, keys))
	}
	for _, kind := range []iam.Kind{iam.KindUser, iam.KindRole} {
		list, err := listEntities(ctx, d, kind, limit)
		if err != nil {
			return nil, err
		}
		for _, e := range list {
			state, keys := "has access", ""
			if e.Disabled {
				state = "is disabled"
			} else if kind == iam.KindUser {
				if keys, err = describeKeys(ctx, d, e.Name); err != nil {
					return nil, err
				}
			}
			lines = append(lines, fmt.Sprintf("%s %s of account %s %s%s.", kind.Title(), e.Name, a.Name, state, keys))
		}
	}
	return lines, nil
}

func listEntities(ctx context.Context, d *iam.Directory, kind iam.Kind, limit int) (all []*iam.Entity, err error) {
	for page := (iam.Page{Max: min(limit, entitiesPage)}); ; {
		list, next, err := d.List(ctx, kind, page)
		if all = append(all, list...); err != nil || next == "" || len(all) >= limit {
			return all, err
		}
		page.After = next
	}
}

// describeKeys returns a phrase with the active keys of a user, or for "" of the account. It may be empty.
func describeKeys(ctx context.Context, d *iam.Directory, user string) (string, error) {
	keys, err := d.Keys(ctx, user)
	if errs.Is(err, errs.Corrupt) { // a damaged row grants nothing, and must not prevent the confirmation
		return "", nil
	}
	var active []string
	for _, k := range keys {
		if !k.Inactive {
			active = append(active, k.ID)
		}
	}
	if len(active) == 0 {
		return "", err
	}
	return " with these active keys: " + strings.Join(active, ", "), err
}

func (s *Service) describeSharedBuckets(ctx context.Context) (lines []string, err error) {
	buckets, err := s.bucketsOfAnyAccount(ctx)
	for _, b := range buckets {
		var how string
		switch p, err := s.cfg.Objects.CompiledPolicy(ctx, b.Name); {
		case unlessDeleted(err) != nil:
			return nil, err
		case p != nil && p.Public():
			how = "has a public policy"
		case b.Ownership != "":
			how = "uses ACLs, so it or its objects may be public"
		case p != nil:
			how = "has a policy, which may give access to others"
		default:
			continue
		}
		lines = append(lines, fmt.Sprintf("Bucket %s %s.", b.Name, how))
	}
	return lines, err
}
