package limits

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/objects"
	"cairn/s3api/rules/limit"
	"cairn/server/limits/quota"
	"cairn/server/status"
	"cairn/storage"
)

const (
	pageSize     = 1000
	usageTimeout = 10 * time.Second
)

// entry contains the limits of a subject, still without its usage.
type entry struct {
	status.Limits
	buckets   []storage.BucketID // that count for it
	directory *iam.Directory     // nil for a bucket

	accountIsLimited bool // for a bucket: it shares a quota or a rate limit with the other buckets of its account
}

func newEntry(kind, name, account string, set *limit.Set) entry {
	return entry{Limits: status.Limits{Kind: kind, Name: name, Account: account, Limits: byName(set)}}
}

func byName(set *limit.Set) map[string]int64 {
	values := map[string]int64{}
	for _, f := range cmp.Or(set, &limit.Set{}).Fields() {
		if *f.Value != 0 {
			values[f.Name] = *f.Value
		}
	}
	return values
}

func (s *Service) bucketEntry(ctx context.Context, row *metapb.SysBucket) (entry, error) {
	own := cmp.Or(objects.LimitsOf(row), &limit.Set{})
	e := newEntry("bucket", row.Name, row.Owner, own)
	if i := slices.IndexFunc(s.Accounts, func(a iam.Account) bool { return a.ID == row.Owner }); i >= 0 {
		e.Account = s.Accounts[i].Name
	}
	account, err := s.Identities.AccountLimits(ctx, row.Owner)
	inForce, ofAccount := limit.Quotas(own, account)
	e.accountIsLimited = ofAccount != (limit.Quota{}) || account != nil && account.Rates != (limit.Rates{})
	e.Inherited, e.buckets = byName(&limit.Set{Quota: inForce.Minus(own.Quota)}), []storage.BucketID{storage.BucketID(row.Id)}
	return e, err
}

func (s *Service) accountEntry(ctx context.Context, a iam.Account) (entry, error) {
	set, err := s.Identities.AccountLimits(ctx, a.ID)
	e := newEntry("account", a.Name, a.Name, set)
	if err == nil {
		e.directory, err = s.Identities.In(a.ID)
	}
	if err == nil {
		e.buckets, err = quota.Counters{Client: s.Meta}.Buckets(ctx, a.ID)
	}
	return e, err
}

func entityEntry(a iam.Account, d *iam.Directory, of *iam.Entity) entry {
	e := newEntry(string(of.Kind), of.Name, a.Name, &limit.Set{Rates: of.Rates})
	e.directory = d
	return e
}

// usage reads the counters for some entries. It returns nil with an error.
func (s *Service) usage(ctx context.Context, entries []entry) (map[storage.BucketID]*metapb.CounterRow, error) {
	first, last := storage.BucketID(math.MaxUint64), storage.BucketID(0)
	for i := range entries {
		for _, id := range entries[i].buckets {
			first, last = min(first, id), max(last, id)
		}
	}
	if first > last {
		return map[storage.BucketID]*metapb.CounterRow{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	usage, err := quota.Counters{Client: s.Meta}.Sums(ctx, first, last)
	if err != nil {
		return nil, err
	}
	return usage, nil
}

func (e *entry) withUsage(usage map[storage.BucketID]*metapb.CounterRow) *status.Limits {
	l := e.Limits
	if l.Kind != "bucket" && l.Kind != "account" {
		return &l
	}
	if usage == nil {
		l.Notes = []string{"The usage cannot be read now: see 'cairn status'."}
		return &l
	}
	var sum limit.Quota
	var history, hidden int64
	for _, id := range e.buckets {
		sum, history = sum.Plus(quota.Used(usage[id])), history+usage[id].GetHiddenBytes()
		hidden += usage[id].GetHidden()
	}
	if l.Used = map[string]int64{"size": sum.Size(), "objects": sum.Objects}; l.Kind == "account" {
		l.Used["buckets"] = int64(len(e.buckets))
	}
	if sum.Size() > sum.Bytes {
		l.Notes = append(l.Notes, fmt.Sprintf("The data takes only %s, but its %d objects and parts count as %s each, for their metadata.",
			status.Bytes(sum.Bytes), sum.Entries(), status.Bytes(limit.EntryBytes)))
	}
	if history > 0 {
		l.Used["history"] = history
		l.Notes = append(l.Notes, fmt.Sprintf("History takes %s, which count toward the size.", status.Bytes(history)))
	}
	if hidden > 0 && l.Limit("objects") != 0 {
		l.Notes = append(l.Notes, fmt.Sprintf("History accounts for %d of the objects.", hidden))
	}
	for _, name := range []string{"size", "objects", "buckets"} {
		if l.Limit(name) != 0 && l.Used[name] > l.Limit(name) {
			l.Notes = append(l.Notes,
				fmt.Sprintf("The %s exceeds its limit on %s. Nothing is deleted, but requests that add more are rejected.", l.Kind, name))
		}
	}
	return &l
}

// storageEntries returns the accounts and buckets that have limits.
func (s *Service) storageEntries(ctx context.Context) (all []entry, err error) {
	add := func(e entry, err error) error {
		if len(e.Limits.Limits)+len(e.Inherited) > 0 {
			all = append(all, e)
		}
		return err
	}
	for _, a := range s.Accounts {
		if err := add(s.accountEntry(ctx, a)); err != nil {
			return nil, err
		}
	}
	for after, more := storage.BucketID(0), true; more; {
		var page []*metapb.SysBucket
		err := s.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
			page, err = r.AllBuckets(after, pageSize, objects.LimitsSetting)
			return err
		})
		if err != nil {
			return nil, err
		}
		for _, row := range page {
			if after = storage.BucketID(row.Id); s.only != "" && row.Owner != s.only {
				continue
			}
			if err := add(s.bucketEntry(ctx, row)); err != nil {
				return nil, err
			}
		}
		more = len(page) == pageSize
	}
	slices.SortFunc(all, func(a, b entry) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name)) })
	return all, nil
}

// List calls fn for a subject or, for the zero Subject, for all that have limits.
func (s *Service) List(ctx context.Context, of Subject, fn func(*status.Limits) error) error {
	if of != (Subject{}) {
		l, err := s.Get(ctx, of)
		if err != nil {
			return err
		}
		return fn(l)
	}
	all, err := s.storageEntries(ctx)
	for _, a := range s.Accounts {
		if err == nil {
			all, err = s.appendEntities(ctx, all, a)
		}
	}
	if err != nil {
		return err
	}
	usage, _ := s.usage(ctx, all) // the notes report a failure
	for i := range all {
		if err := fn(all[i].withUsage(usage)); err != nil {
			return err
		}
	}
	return nil
}

// appendEntities appends the users and roles of an account that have limits.
func (s *Service) appendEntities(ctx context.Context, all []entry, a iam.Account) ([]entry, error) {
	d, err := s.Identities.In(a.ID)
	for _, kind := range []iam.Kind{iam.KindUser, iam.KindRole} {
		for p, more := (iam.Page{Max: pageSize}), true; more && err == nil; more = p.After != "" {
			var page []*iam.Entity
			page, p.After, err = d.List(ctx, kind, p)
			for _, e := range page {
				if e.Rates != (limit.Rates{}) {
					all = append(all, entityEntry(a, d, e))
				}
			}
		}
	}
	return all, err
}
