package server

import (
	"context"
	"net/http"
	"slices"
	"time"

	"cairn/server/admin"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/tier"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// startPlanPatience keeps the start of a backup quick in a large store, where its plan would take as long as a round without uploads.
const startPlanPatience = 3 * time.Second

func (s *Server) backupHandlers() []admin.Handler {
	return []admin.Handler{
		admin.StartBackup.Handle(s.startBackup),
		admin.GetBackup.Handle(admin.NoRequest(s.core.Offsite.Status)),
		admin.StopBackup.Handle(admin.NoRequest(s.stopBackup)),
		admin.ListRounds.Handle(admin.NoRequest(s.core.Offsite.ListRounds)),
		admin.ForgetWriter.Handle(func(ctx context.Context, name string) error {
			var writer repository.Writer
			if writer.UnmarshalText([]byte(name)) != nil {
				return errs.Newf(errs.InvalidArgument, "", "", "%q is not the name of a writer: see 'cairn backup list'", errs.Clip(name))
			}
			return s.core.Offsite.ForgetWriter(ctx, writer)
		}),
	}
}

// startBackup checks the whole request before it changes anything, here or in the bucket.
func (s *Server) startBackup(ctx context.Context, in *admin.BackupSpec) (out admin.BackupStarted, err error) {
	all, err := s.core.Offsite.Attachments(ctx)
	if err != nil {
		return out, err
	}
	before := offsite.BackupOf(all)
	at, plan, err := backupSettings(in, all)
	if err != nil {
		return out, err
	}
	addAuditParam(ctx, "location", at.String())
	if in.Passphrase != "" {
		addAuditParam(ctx, "with-passphrase", "true")
	}
	patience := startPlanPatience
	if in.Plan {
		patience = 0
	}
	if out.Plan, err = s.core.PlanBackup(ctx, at, plan, patience); err != nil {
		return out, err
	}
	if before != nil && before.Location != at {
		out.Replaces = before.Location.String()
	}
	if in.Plan {
		addAuditParam(ctx, "plan", "true")
		out.Bucket = status.OffsiteBucket{Location: at.String(), Schedule: plan.Describe()}
		return out, nil
	}
	if plan.Store, err = s.identifyProvider(ctx, at.Site); err != nil {
		return out, err
	}
	if err := s.recordSiteUse(ctx, at.Site); err != nil {
		return out, err
	}
	attached, err := s.core.Offsite.Attach(ctx, at, in.Passphrase)
	if err != nil {
		return out, err
	}
	if in.BytesPerSecond != nil {
		if err := s.core.Sites.SetLimit(ctx, at.Site, *in.BytesPerSecond); err != nil {
			return out, err
		}
	}
	if err := s.core.Offsite.StartBackup(ctx, attached.ID, plan); err != nil {
		return out, err
	}
	out.Passphrase = attached.Passphrase
	buckets, err := s.core.Offsite.Status(ctx)
	if i := slices.IndexFunc(buckets, func(b status.OffsiteBucket) bool { return b.Location == at.String() }); i >= 0 {
		out.Bucket = buckets[i]
	}
	return out, err
}

// identifyProvider returns Schedule.Store for a site. It refuses a site whose data would return there in each round, and so
// grow until both stores are full.
func (s *Server) identifyProvider(ctx context.Context, name string) (string, error) {
	link, err := s.core.Sites.Link(ctx, name)
	if err != nil {
		return "", err
	}
	// Other programs reject this request, and the next one reports a site that is down.
	header, _, _ := link.Anonymous().WithPatience(0).Do(ctx, &site.Request{Method: http.MethodHead, Header: admin.AskIdentityWithBackup()}, 0)
	provider, own := admin.IdentityIn(header), admin.StoreHash(s.core.Controller.StoreID())
	switch own {
	case provider.Store:
		return "", errs.Newf(errs.InvalidArgument, "", "", "site %s is this store itself: choose another one for its backup", name)
	case provider.Backup:
		return "", errs.Newf(errs.InvalidArgument, "", "", "site %s has its backup in this store, so each backup would contain the "+
			"other, and grow with every round: choose a third store for one of them", name)
	}
	return provider.Store, nil
}

// backupStore returns admin.Identity.Backup.
func (s *Server) backupStore(ctx context.Context) string {
	all, _ := s.core.Offsite.Attachments(ctx) // without its metadata, the store accepts no backup either
	if a := offsite.BackupOf(all); a != nil {
		return a.Backup.Store
	}
	return ""
}

// backupSettings returns the settings of a request, completed by those of the backup until now, or of the one that it continues.
func backupSettings(in *admin.BackupSpec, all []*offsite.Attachment) (at repository.Location, plan offsite.Schedule, err error) {
	plan = offsite.Schedule{Every: offsite.DefaultEvery, KeepDays: offsite.DefaultKeepDays}
	before := offsite.BackupOf(all)
	if before != nil {
		at, plan = before.Location, *before.Backup
	}
	switch {
	case in.Location != "":
		at, err = repository.ParseLocation(in.Location)
	case before == nil:
		err = errs.New(errs.InvalidArgument, "", "", "no backup is running: specify SITE/BUCKET, with a name from 'cairn site list'")
	}
	for _, a := range all {
		if before == nil && a.Location == at && a.Stopped != nil {
			plan = *a.Stopped
		}
	}
	if in.EverySeconds != nil {
		plan.Every = status.Duration(*in.EverySeconds)
	}
	if in.KeepDays != nil {
		plan.KeepDays = *in.KeepDays
	}
	if err == nil && in.BytesPerSecond != nil {
		err = site.CheckLimit(at.Site, *in.BytesPerSecond)
	}
	if err == nil && in.Without != nil {
		plan.Without, err = tier.ParseClasses(*in.Without)
	}
	return at, plan, err
}

func (s *Server) stopBackup(ctx context.Context) (out admin.BackupStopped, err error) {
	all, err := s.core.Offsite.Attachments(ctx)
	backup := offsite.BackupOf(all)
	if err != nil || backup == nil {
		return out, err
	}
	return admin.BackupStopped{Location: backup.Location.String()}, s.core.Offsite.StopBackup(ctx)
}

func (s *Server) assignBucket(ctx context.Context, in *admin.BucketAssignment) (status.MediaPlan, error) {
	addAuditParam(ctx, "assign", errs.Clip(in.Assign))
	if in.Passphrase != "" {
		addAuditParam(ctx, "with-passphrase", "true")
	}
	if a, err := tier.ParseAssignment(in.Assign); err == nil && len(a.Out) > 0 { // AssignBucket refuses the others
		if err := s.recordSiteUse(ctx, a.To.Site); err != nil {
			return status.MediaPlan{}, err
		}
	}
	return s.core.AssignBucket(ctx, in.Assign, in.Passphrase)
}
