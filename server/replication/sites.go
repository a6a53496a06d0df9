package replication

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"cairn/s3api/client"
	"cairn/server/admin"
	"cairn/server/migration/importer"
	"cairn/server/replication/s3dest"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

func (s *service) listSites(ctx context.Context, _ admin.None) ([]status.Site, error) {
	all, err := s.Sites.List(ctx)
	if err != nil {
		return nil, err
	}
	stopped, err := s.Sites.Stopped(ctx)
	out := make([]status.Site, len(all))
	for i := range all {
		out[i] = siteStatus(&all[i])
		if slices.Contains(stopped, all[i].Name) {
			out[i].Stopped = site.WhyStopped(all[i].Name)
		}
	}
	return out, err
}

func siteStatus(s *site.Site) status.Site {
	return status.Site{
		Name: s.Name, Kind: string(s.Kind), Endpoint: s.Endpoint, Region: s.Region, AccessKey: s.AccessKey, OwnCA: s.CA != "", VirtualHost: s.VirtualHost,
		BytesPerSecond: s.BytesPerSecond, Store: s.Store, Rejects: s.Rejects, Added: s.Added, AllowUnencrypted: s.AllowUnencrypted,
		Untested: s.Untested,
	}
}

func (s *service) putSite(ctx context.Context, in admin.PutSiteRequest) (status.SiteTest, error) {
	name, spec := in.Name, in.Spec
	at := site.Site{
		Name: name, Kind: cmp.Or(site.Kind(spec.Kind), site.Cairn), Endpoint: strings.TrimSuffix(spec.Endpoint, "/"), Region: cmp.Or(spec.Region, site.DefaultRegion),
		AccessKey: spec.AccessKey, SecretKey: spec.SecretKey, CA: spec.CA, Plaintext: spec.NoTLS, VirtualHost: spec.VirtualHost, BytesPerSecond: spec.BytesPerSecond,
		AllowUnencrypted: spec.AllowUnencrypted, Added: s.Now().UTC(), Rejects: spec.Without, SessionToken: spec.SessionToken,
	}
	for _, feature := range spec.Without {
		if at.Kind != site.S3 || !slices.Contains(s3dest.Features(), feature) {
			return status.SiteTest{}, errs.Newf(errs.InvalidArgument, "site", name, "--without needs --kind s3 and one of these features: %s", strings.Join(s3dest.Features(), ", "))
		}
	}
	if err := at.Check(); err != nil {
		return status.SiteTest{}, err
	}
	all, err := s.Sites.List(ctx)
	if err != nil {
		return status.SiteTest{}, err
	}
	if at.Origin, err = s.Origin(ctx); err != nil {
		return status.SiteTest{}, err
	}
	old := slices.IndexFunc(all, func(o site.Site) bool { return o.Name == name })
	if old >= 0 && !spec.Replace {
		return status.SiteTest{}, errs.New(errs.InvalidState, "site", name, "the site exists: add --replace to change it")
	}
	test, err := s.connect(ctx, &at, spec.Bucket)
	if err != nil && old >= 0 && at.CA == "" && all[old].CA != "" && all[old].Endpoint == at.Endpoint { // new keys for the same site
		at.CA = all[old].CA
		test, err = s.connect(ctx, &at, spec.Bucket)
		test.Notes = append(test.Notes, "The site keeps the certificate authority with which it was registered")
	}
	if err != nil {
		return test, err
	}
	if spec.Region != "" && spec.Region != at.Region {
		test.Notes = append(test.Notes, fmt.Sprintf("The site is in region %s, not %s: cairn uses %[1]s", at.Region, spec.Region))
	}
	if old >= 0 && all[old].Store != "" && all[old].Store != at.Store {
		next := "cairn sends the new store all versions that it lacks"
		if homes, err := s.Failover.ProblemStatus(ctx); err == nil && homes.Mirror != nil && homes.Mirror.Site == name {
			next = "To fill the new store, make sure that this one is the primary, and run 'cairn replication mirror " + name + "'"
		}
		test.Notes = append(test.Notes, fmt.Sprintf("The site was store %s before. %s", all[old].Store, next))
	}
	if old >= 0 && (all[old].Endpoint != at.Endpoint || all[old].Store != at.Store) {
		if err := s.Offsite.CheckEndpoint(ctx, at); err != nil {
			return test, err
		}
	}
	if old >= 0 && at.Kind == site.S3 && all[old].Endpoint != at.Endpoint {
		err = s.moveSite(ctx, at)
	} else if err = s.Failover.PrepareSite(ctx, name, old >= 0 && all[old].Store != at.Store); err == nil {
		err = s.Sites.Put(ctx, at, spec.Replace)
	}
	if err != nil || old < 0 {
		return test, err
	}
	return test, s.requestRounds(ctx, name)
}

// requestRounds has the backup and the tiers at a site try its new settings. Another endpoint may lack the last round.
func (s *service) requestRounds(ctx context.Context, name string) error {
	used, err := s.Offsite.AtSite(ctx, name)
	for i := 0; i < len(used) && err == nil; i++ {
		_, err = s.Offsite.RequestRound(ctx, used[i].ID)
	}
	return err
}

// checkNoRepository returns InvalidState if a backup, a tier or a restored store needs a site.
func (s *service) checkNoRepository(ctx context.Context, name string) error {
	used, err := s.Offsite.AtSite(ctx, name)
	if err != nil || len(used) == 0 {
		return err
	}
	why := "%s has data of this store, or files that cairn will delete after their retention: remove the site when 'cairn status' " +
		"no longer shows that bucket"
	if used[0].Backup != nil {
		why = "the backup goes to %s: run 'cairn backup stop' first"
	} else if len(used[0].Classes) > 0 {
		why = "%s has the data of a storage class: bring it home with 'cairn media' first"
	}
	return errs.Newf(errs.InvalidState, "site", name, why, used[0].Location)
}

// moveSite gives a site of kind s3 another endpoint.
func (s *service) moveSite(ctx context.Context, at site.Site) error {
	rules, err := s.rulesTo(ctx, at.Name)
	if err != nil {
		return err
	}
	rules = slices.DeleteFunc(rules, func(r status.Replication) bool { return r.WriteBack }) // the import guards its writes
	if err := s.Replication.CheckEndpoint(ctx, at, rules); err != nil {
		return err
	}
	if err := s.Failover.PrepareSite(ctx, at.Name, true); err != nil {
		return err
	}
	if err := s.Sites.Put(ctx, at, true); err != nil {
		return err
	}
	for i := range rules {
		if err := s.Replication.ResetDestination(ctx, &rules[i]); err != nil {
			return fmt.Errorf("the site has its new endpoint, but you must run 'cairn replication resync BUCKET' for each of its buckets: %w", err)
		}
	}
	return nil
}

func (s *service) testSite(ctx context.Context, in admin.SiteQuery) (status.SiteTest, error) {
	was, err := s.Sites.Get(ctx, in.Site)
	if err == nil {
		err = s.Sites.CheckReceives(ctx, in.Site)
	}
	if err != nil {
		return status.SiteTest{}, err
	}
	at := was
	test, err := s.connect(ctx, &at, in.Bucket)
	switch {
	case err != nil:
		return test, err
	case at.Region != was.Region:
		return test, errs.Newf(errs.InvalidRequest, "site", in.Site, "the site is now in region %s, not %s: register it again with --replace", at.Region, was.Region)
	case at.Store != was.Store:
		return test, errs.New(errs.InvalidRequest, "site", in.Site, site.ErrOtherStore.Error())
	case !at.Untested && !was.Untested && !slices.Equal(at.Rejects, was.Rejects):
		test.Notes = append(test.Notes, "The site rejected other features when it was registered. To use the present ones, register it again with --replace")
	}
	return test, nil
}

// connect tests a site, and sets its region, its store and the features that it rejects.
func (s *service) connect(ctx context.Context, at *site.Site, bucket string) (status.SiteTest, error) {
	if at.Kind == site.S3 && bucket == "" {
		rules, err := s.rulesTo(ctx, at.Name)
		if err != nil {
			return status.SiteTest{}, err
		}
		if len(rules) > 0 {
			bucket = rules[0].RemoteBucket
		}
	}
	if bucket != "" && !isValidBucketName(bucket) {
		return status.SiteTest{}, invalidBucketError(bucket)
	}
	trial, err := s.Sites.Test(ctx, *at, s.StoreID(), bucket)
	if err == nil {
		at.Region, at.Store = trial.Region, trial.Store
		if at.Kind == site.S3 {
			at.Store = "" // it is treated like any other S3 store
			if at.Untested = bucket == ""; !at.Untested {
				at.Rejects, err = s.probe(ctx, *at, bucket)
			}
		}
	}
	if e := client.AsError(err); e != nil && (e.Code == "NoSuchBucket" || e.Code == "AccessDenied") && bucket != "" {
		why := printable(site.Explain(err)) + ". Only replication needs this test: for a backup or a tier, omit --bucket"
		return status.SiteTest{}, errs.New(errs.InvalidRequest, "site", at.Name, why)
	}
	if err != nil {
		return status.SiteTest{}, errs.New(errs.InvalidRequest, "site", at.Name, printable(site.Explain(err)))
	}
	return status.SiteTest{Site: siteStatus(at), RoundTripSeconds: trial.RoundTrip.Seconds(), AheadSeconds: trial.Ahead.Seconds()}, nil
}

// probe returns the features that a site of kind s3 rejects.
func (s *service) probe(ctx context.Context, at site.Site, bucket string) ([]string, error) {
	link, err := s.Sites.TemporaryLink(at)
	if err != nil {
		return nil, err
	}
	defer link.Close()
	return s3dest.Probe(ctx, link, bucket)
}

// isValidBucketName reports whether the name of a bucket at another site can be part of a URL as it is.
func isValidBucketName(name string) bool {
	return len(name) >= 3 && len(name) <= 63 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789.-") == ""
}

func invalidBucketError(name string) error {
	return errs.Newf(errs.InvalidArgument, "site", "", "%q is not the name of a bucket: use 3 to 63 lower-case letters, digits, dots and hyphens", name)
}

// printable removes control characters from a text that another site has influenced.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r >= 0x7f && r < 0xa0 {
			return ' '
		}
		return r
	}, text)
}

// rulesTo returns the destinations at a site, including those whose rules are disabled.
func (s *service) rulesTo(ctx context.Context, name string) ([]status.Replication, error) {
	all, err := s.Replication.Status(ctx, "")
	return slices.DeleteFunc(all, func(r status.Replication) bool { return r.Site != name }), err
}

func (s *service) removeSite(ctx context.Context, name string) error {
	rules, err := s.rulesTo(ctx, name)
	if err != nil {
		return err
	}
	if len(rules) > 0 && name == importer.SiteName {
		if s, err := s.Imports.Status(ctx); err == nil && !s.Phase.Ended() {
			return errs.New(errs.InvalidState, "site", name, "an import uses this site, and removes it when it ends: see 'cairn import status'")
		}
	}
	if len(rules) > 0 {
		return errs.Newf(errs.InvalidState, "site", name, "a replication rule of the bucket %s names the site. Remove all such rules first: 'cairn replication status' lists them, and 'aws s3api delete-bucket-replication --bucket %[1]s' removes those of that bucket", rules[0].Bucket)
	}
	if err := s.checkNoRepository(ctx, name); err != nil {
		return err
	}
	return s.Sites.Remove(ctx, name)
}
