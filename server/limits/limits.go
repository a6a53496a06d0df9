// Package limits shows and changes quotas and rate limits, and reports quotas that are almost full. Package s3api/rules/limit
// explains how they are stored.
package limits

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"cairn/cluster/meta/metaclient"
	"cairn/s3api/auth/iam"
	"cairn/s3api/objects"
	"cairn/s3api/rules/limit"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// Service contains the operations on limits. All fields are required. Its callers check the permissions.
type Service struct {
	Meta       *metaclient.Client
	Objects    *objects.Store
	Identities *iam.Service
	Accounts   []iam.Account

	only string // see Only
}

// Only returns a Service whose lists contain only one account (a canonical user ID), with its buckets, users and roles.
func (s *Service) Only(account string) *Service {
	own := *s
	own.only, own.Accounts = account, slices.DeleteFunc(slices.Clone(s.Accounts), func(a iam.Account) bool { return a.ID != account })
	return &own
}

// Subject names whose limits are meant.
type Subject = status.LimitSubject

func invalid(format string, args ...any) error {
	return errs.Newf(errs.InvalidArgument, "", "", format, args...)
}

// kindOf returns the kind and the name of a subject.
func kindOf(of Subject) (kind, name string, err error) {
	switch of {
	case Subject{}:
	case Subject{Bucket: of.Bucket}:
		return "bucket", of.Bucket, nil
	case Subject{Account: of.Account}:
		return "account", of.Account, nil
	case Subject{Account: of.Account, User: of.User}:
		return string(iam.KindUser), of.User, nil
	case Subject{Account: of.Account, Role: of.Role}:
		return string(iam.KindRole), of.Role, nil
	}
	return "", "", invalid("specify one bucket, account, user or role")
}

// Set is Change for values as people write them, by the names of their flags. "none" removes a limit.
func (s *Service) Set(ctx context.Context, of Subject, texts map[string]string) (*status.Limits, error) {
	kind, _, err := kindOf(of)
	if err != nil {
		return nil, err
	}
	values := map[string]int64{}
	for _, f := range new(limit.Set).Fields() {
		if texts[f.Name] == "" {
			continue
		}
		if values[f.Name], err = Parse(f, strings.TrimSpace(texts[f.Name])); err != nil {
			return nil, err
		}
		if values[f.Name] != 0 && f.Kinds != "" && !strings.Contains(f.Kinds, kind) {
			return nil, invalid("only %s can have the limit %q", f.Kinds, f.Name)
		}
	}
	if len(values) == 0 {
		return nil, invalid("specify at least one limit, such as a size of 1TB")
	}
	return s.Change(ctx, of, func(set *limit.Set) {
		for _, f := range set.Fields() {
			if value, given := values[f.Name]; given {
				*f.Value = value
			}
		}
	})
}

// Parse reads a limit. It rejects 0, which means "unlimited" in some products and "nothing" in others. It also rejects
// commas: 1,500G has two meanings.
func Parse(f limit.Field, text string) (n int64, err error) {
	example := "a whole number without separators, such as 5000"
	if strings.HasPrefix(f.Name, "read-") || strings.HasPrefix(f.Name, "write-") {
		text = strings.TrimSuffix(text, "/s")
	}
	switch {
	case strings.EqualFold(text, "none"):
		return 0, nil
	case f.Bytes:
		example, err = "a size without commas, such as 500GB or 1.5TiB", (*config.Size)(&n).UnmarshalText([]byte(text))
	default:
		n, err = strconv.ParseInt(text, 10, 64)
	}
	if err != nil {
		return 0, invalid("%s cannot be %q: specify %s, or none", f.Name, errs.Clip(text), example)
	}
	if n < 1 {
		return 0, invalid("%s must be at least 1. To remove the limit, specify none", f.Name)
	}
	return n, nil
}

// Change changes the limits of a subject, and returns them when every node applies them. It may call change repeatedly.
func (s *Service) Change(ctx context.Context, of Subject, change func(*limit.Set)) (*status.Limits, error) {
	e, err := s.find(ctx, of)
	if err != nil {
		return nil, err
	}
	switch e.Kind {
	case "bucket":
		err = s.Objects.ChangeLimits(ctx, e.Name, change)
	case "account":
		err = e.directory.ChangeLimits(ctx, "", "", change)
	default:
		err = e.directory.ChangeLimits(ctx, iam.Kind(e.Kind), e.Name, change)
	}
	if err != nil {
		return nil, err
	}
	return s.Get(ctx, of)
}

// Get returns the limits of a subject, even if it has none.
func (s *Service) Get(ctx context.Context, of Subject) (*status.Limits, error) {
	e, err := s.find(ctx, of)
	if err != nil {
		return nil, err
	}
	usage, _ := s.usage(ctx, []entry{e}) // limits must be adjustable during an outage
	l := e.withUsage(usage)
	if e.accountIsLimited {
		l.Notes = append(l.Notes, "The limits of its account also apply: see 'cairn limits'.")
		l.Shared, err = s.sharedQuota(ctx, e.Account)
	}
	return l, err
}

// sharedQuota returns the quota that the buckets of an account share, or nil. It omits the other limits, because the
// caller may have a permission for only one bucket.
func (s *Service) sharedQuota(ctx context.Context, account string) (*status.SharedQuota, error) {
	i := slices.IndexFunc(s.Accounts, func(a iam.Account) bool { return a.Name == account })
	if i < 0 { // it was removed from the configuration
		return nil, nil
	}
	e, err := s.accountEntry(ctx, s.Accounts[i])
	if err != nil || (e.Limit("size") == 0 && e.Limit("objects") == 0) {
		return nil, err
	}
	usage, _ := s.usage(ctx, []entry{e}) // Used is missing then
	l := e.withUsage(usage)
	isOther := func(name string, _ int64) bool { return (name != "size" && name != "objects") || e.Limit(name) == 0 }
	maps.DeleteFunc(l.Used, isOther)
	maps.DeleteFunc(l.Limits, isOther)
	return &status.SharedQuota{Limits: l.Limits, Used: l.Used}, nil
}

// BucketSize returns a bucket's own quota of bytes, which is all that MinIO knows; 0: none.
func (s *Service) BucketSize(ctx context.Context, bucket string) (int64, error) {
	e, err := s.find(ctx, Subject{Bucket: bucket})
	return e.Limits.Limits["size"], err
}

// SetBucketSize changes what BucketSize returns.
func (s *Service) SetBucketSize(ctx context.Context, bucket string, bytes int64) error {
	_, err := s.Change(ctx, Subject{Bucket: bucket}, func(set *limit.Set) { set.Quota.Bytes = bytes })
	return err
}

func (s *Service) find(ctx context.Context, of Subject) (found entry, err error) {
	kind, name, err := kindOf(of)
	if err != nil {
		return found, err
	}
	if kind == "bucket" {
		row, err := s.Meta.BucketNamed(ctx, name)
		if err != nil {
			return found, err
		}
		return s.bucketEntry(ctx, row)
	}
	accounts := slices.DeleteFunc(slices.Clone(s.Accounts), func(a iam.Account) bool { return a.Name != cmp.Or(of.Account, a.Name) })
	if len(accounts) == 0 {
		return found, errs.Newf(errs.NotFound, "", "", "account %q does not exist: specify root, or an account of the configuration", of.Account)
	}
	if kind == "account" {
		return s.accountEntry(ctx, accounts[0])
	}
	for _, a := range accounts {
		d, err := s.Identities.In(a.ID)
		if err != nil {
			return found, err
		}
		switch e, err := d.Get(ctx, iam.Kind(kind), name); {
		case errs.Is(err, errs.NotFound):
		case err != nil:
			return found, err
		case found.Name != "":
			return found, invalid("the accounts %s and %s both have a %s %s: also specify the account", found.Account, a.Name, kind, name)
		default:
			found = entityEntry(a, d, e)
		}
	}
	if found.Name == "" {
		return found, errs.Newf(errs.NotFound, "", "", "%s %q does not exist", kind, name)
	}
	return found, nil
}
