package failover

import (
	"context"
	"fmt"
	"strings"

	"cairn/cluster/sysstate"
	"cairn/s3api/iam"
	"cairn/s3api/rows"
	"cairn/server/console/links"
	"cairn/storage/errs"
)

// accessShown limits the users and the roles of an account that a plan names.
const accessShown = 1000

// restoreMark is the row sysstate.RestoreMarkKey.
type restoreMark struct {
	// Recovered means that only expiry waits. A recovery usually loses nothing, and must bring the service back.
	Recovered bool `json:"recovered,omitempty"`
}

// removeNeedlessMark removes the restoreMark if nothing would wait for it. The other store of a pair cannot replace
// the confirmation, because it may have been restored too.
func (s *Service) removeNeedlessMark(ctx context.Context) error {
	st, err := s.freshAuthority(ctx)
	if err != nil || !st.marked || st.hasOldPermissions() {
		return err
	}
	if expiry, err := s.describeExpiry(ctx, 1); err != nil || len(expiry) > 0 {
		return err
	}
	if st.fromBackup {
		if access, err := s.describeAccess(ctx, 1); err != nil || len(access) > 0 {
			return err
		}
	}
	return rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error { return t.Remove(sysstate.RestoreMarkKey) })
}

// holdsAccess reports whether any user or public access waits for the confirmation of a backup.
func (s *Service) holdsAccess(ctx context.Context) (bool, error) {
	if st, err := s.authority(ctx); err != nil || !st.fromBackup {
		return false, err
	}
	access, err := s.describeAccess(ctx, 1)
	return len(access) > 0, err
}

// describeAccess returns sentences about all that gives access to others than the accounts of the configuration. Each
// list ends after limit entries.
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
	for _, l := range all[:min(len(all), limit)] {
		lines = append(lines, fmt.Sprintf("Share link %s opens %q. You can revoke it in the console.", l.ID, l.Bucket+"/"+l.Key))
	}
	if len(all) > limit {
		lines = append(lines, "There are further share links, which this list omits.")
	}
	shared, err := s.describeSharedBuckets(ctx, limit)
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
		list, next, err := d.List(ctx, kind, iam.Page{Max: limit})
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
		if next != "" {
			lines = append(lines, fmt.Sprintf("Account %s has further %ss, which this list omits.", a.Name, kind))
		}
	}
	return lines, nil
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

func (s *Service) describeSharedBuckets(ctx context.Context, limit int) (lines []string, err error) {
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
		if len(lines) == limit {
			return append(lines, "Further buckets have policies or ACLs, which this list omits."), nil
		}
		lines = append(lines, fmt.Sprintf("Bucket %s %s.", b.Name, how))
	}
	return lines, err
}
