package importer

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"cairn/s3api/client"
	"cairn/server/migration/settings"
	"cairn/server/replication/s3dest"
	"cairn/server/replication/site"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

func invalid(format string, args ...any) error {
	return errs.Newf(errs.InvalidRequest, "import", "", format, args...)
}

// connect returns the old store that the options describe, with the buckets to import. The caller must close its link.
func (s *Service) connect(ctx context.Context, o Options) (*source, []string, error) {
	at := o.Site
	at.Name, at.Kind, at.SecretKey = SiteName, site.S3, cmp.Or(o.SecretKey, at.SecretKey)
	at.SessionToken = cmp.Or(o.SessionToken, at.SessionToken)
	at.Endpoint, at.Region = strings.TrimSuffix(at.Endpoint, "/"), cmp.Or(at.Region, site.DefaultRegion)
	if len(o.Buckets) > namesMax {
		return nil, nil, invalid("name at most %d buckets, or none to import all", namesMax)
	}
	link, err := s.cfg.Sites.TemporaryLink(at)
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Kind == errs.InvalidArgument { // the operator has named no site
		return nil, nil, errs.New(e.Kind, "import", "", e.Detail)
	}
	if err != nil {
		return nil, nil, err
	}
	src := newSource(link, "", s.cfg.Meta.NowMS)
	names, err := s.inspect(ctx, src, o.Buckets)
	if err == nil {
		link.AdoptRegion(append([]string{""}, names...)...)
		return src, names, nil
	}
	link.Close()
	if isSourceError(err) {
		err = explainOptions(err)
	}
	return nil, nil, err
}

// inspect finds out what the old store is, and returns the buckets to import: all, or the wanted ones.
func (s *Service) inspect(ctx context.Context, src *source, wanted []string) (names []string, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, time.Minute, errors.New("it did not respond within a minute"))
	defer cancel()
	if names = slices.Compact(slices.Sorted(slices.Values(wanted))); len(names) == 0 {
		if names, err = src.buckets(ctx); err != nil {
			return nil, err
		}
	}
	for _, name := range wanted {
		if name == "" || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r >= 0x7f || strings.ContainsRune("/?#%\\", r) }) {
			return nil, invalid("%q is not the name of a bucket", name)
		}
		if err := src.checkReachable(ctx, name); client.HasStatus(err, http.StatusNotFound) {
			return nil, invalid("the old store has no bucket %q", name)
		} else if err != nil {
			return nil, aboutBucket(name, err)
		}
	}
	store := src.link.StoreID(ctx)
	if store == s.cfg.Meta.StoreID() {
		return nil, invalid("the endpoint leads to this same store: specify the S3 address of the old store")
	}
	if src.product, err = settings.Detect(ctx, src.link); err != nil {
		return nil, wrapSourceError(err)
	}
	deployment, err := src.deploymentID(ctx)
	src.id = cmp.Or(deployment, store)
	return names, err
}

// Start implements Operations.
func (s *Service) Start(ctx context.Context, o Options) error {
	last, err := s.job(ctx)
	if errs.Is(err, errs.NotFound) {
		last, err = &job{Phase: Canceled}, nil
	}
	if err != nil {
		return err
	}
	if !last.Phase.Ended() && !o.ResetOptions {
		if o, err = s.keepOptions(ctx, o, last); err != nil {
			return err
		}
	}
	src, names, err := s.connect(ctx, o)
	if err != nil {
		return err
	}
	defer src.link.Close()
	at := src.link.Site
	at.Origin = o.Creator
	if err := s.mayStart(ctx, last, src, names); err != nil {
		return err
	}
	for _, name := range names {
		if err := s.checkNoRehearsalData(ctx, name); err != nil {
			return err
		}
	}
	if names, err = src.accessibleBuckets(ctx, names, last.Phase.Ended()); err != nil { // the import names the others
		return explainOptions(err)
	}
	if i := slices.IndexFunc(names, func(name string) bool { return src.hidesLocks(ctx, name) }); i >= 0 {
		return invalid("the credentials cannot read the retentions and legal holds in the bucket %q, which would be lost: use the root credentials of the old store", names[i])
	}
	for _, name := range names {
		if exposes, err := s.wouldExpose(ctx, src, name); isSourceError(err) {
			return explainOptions(err)
		} else if err != nil {
			return err
		} else if exposes {
			return invalid("the bucket %q cannot be imported, because %s", name, whyPublic)
		}
	}
	writes := &writeSupport{encrypts: true, conditions: true}
	if !o.NoWriteBack && len(names) > 0 {
		if writes, err = src.probeWrites(ctx, names); err != nil {
			return err
		}
	}
	// Clients could not have asked such a store for encryption, so what they write now may go there without it.
	at.Rejects, at.AllowUnencrypted = s3dest.AssumedRejects(writes.encrypts, writes.conditions), !writes.encrypts
	if last.Phase.Ended() {
		if err := s.clearRows(ctx, last.Generation, rowPrefix); err != nil {
			return err
		}
	}
	if o.NoWriteBack || last.lacks(o.Buckets) { // the operator has not chosen it for the import that follows
		if err := s.deferWriteBack(ctx); err != nil {
			return err
		}
	}
	if err := s.recordUnwritable(ctx, &writes.unwritable); err != nil {
		return err
	}
	if err := s.cfg.Sites.Put(ctx, at, true); err != nil {
		return err
	}
	return s.changeJob(ctx, func(j *job) (bool, error) {
		if j.Generation != last.Generation && j.Phase.Ended() != last.Phase.Ended() || j.Verified && !j.Phase.Ended() || j.Phase == Canceling {
			return false, invalid("the import has changed meanwhile: see 'cairn import status'")
		}
		if j.Generation == 0 || j.Phase.Ended() {
			*j = job{Generation: j.Generation, Store: s.storeNumber(j, src), StartedMS: src.nowMS(), Started: s.cfg.Now().UTC().Truncate(time.Second)}
		}
		if j.lacks(o.Buckets) {
			j.Switched, j.CutoffMS = false, 0 // the clients of the added buckets still have to switch
		}
		j.Phase, j.Endpoint, j.Product, j.Users, j.WriteBack = Preparing, at.Endpoint, src.product, !o.NoUsers, !o.NoWriteBack
		j.StoreID, j.Creator = cmp.Or(j.StoreID, src.id), o.Creator
		j.RetryMS = s.cfg.Meta.NowMS()
		j.Buckets = slices.Compact(slices.Sorted(slices.Values(o.Buckets)))
		return true, nil
	})
}

// keepOptions returns o with the options of a running import that it omits. Named buckets are added to its buckets.
func (s *Service) keepOptions(ctx context.Context, o Options, j *job) (Options, error) {
	o.NoUsers, o.NoWriteBack = o.NoUsers || !j.Users, o.NoWriteBack || !j.WriteBack
	if o.Buckets = slices.Concat(o.Buckets, j.Buckets); len(j.Buckets) == 0 {
		o.Buckets = nil
	}
	o.Buckets = slices.Compact(slices.Sorted(slices.Values(o.Buckets)))
	was, err := s.cfg.Sites.Get(ctx, SiteName)
	if errs.Is(err, errs.NotFound) || errs.Is(err, errs.Corrupt) { // the start is repeated to register it again
		return o, nil
	}
	at := &o.Site
	at.BytesPerSecond, at.Region = cmp.Or(at.BytesPerSecond, was.BytesPerSecond), cmp.Or(at.Region, was.Region)
	if strings.TrimSuffix(at.Endpoint, "/") == was.Endpoint {
		at.CA, at.Plaintext, at.VirtualHost = cmp.Or(at.CA, was.CA), at.Plaintext || was.Plaintext, at.VirtualHost || was.VirtualHost
	}
	return o, err
}

// mayStart checks that an import from this site does not take the place of another one.
func (s *Service) mayStart(ctx context.Context, last *job, src *source, names []string) error {
	at := &src.link.Site
	if last.Phase == Canceling || last.Verified && !last.Phase.Ended() {
		return invalid("the last import is ending: wait until 'cairn import status' shows that")
	}
	if last.Phase.Ended() {
		was, err := s.cfg.Sites.Get(ctx, SiteName)
		if err == nil && was.Endpoint != at.Endpoint {
			return invalid("an import needs the name of the site %s: remove it with 'cairn site remove %[1]s'", SiteName)
		}
		return nil
	}
	switch {
	case last.StoreID == "" || src.id == last.StoreID:
	case src.id != "":
		return invalid("an import from the store with the ID %s is running, and this endpoint leads to another store, with the ID %s: correct the endpoint, or finish or cancel the import first", last.StoreID, src.id)
	case at.Endpoint != last.Endpoint:
		return invalid("an import from %s is running, and this endpoint does not show the ID of that store: correct the endpoint, and use the root credentials", last.Endpoint)
	}
	if at.Endpoint == last.Endpoint {
		return nil
	}
	// The old store may have moved. With another store, cairn would take all that it has not copied for deleted.
	begun, err := listRows[bucketRow](ctx, s, bucketPrefix)
	if err == nil && (len(begun) == 0 || slices.ContainsFunc(begun, func(b *bucketRow) bool { return !slices.Contains(names, b.Name) })) {
		err = invalid("an import from %s is running, and this endpoint does not have its buckets: finish or cancel it first", last.Endpoint)
	}
	return err
}

// changeRunningJob changes the job if it has not ended.
func (s *Service) changeRunningJob(ctx context.Context, change func(*job) (bool, error)) error {
	return s.changeJob(ctx, func(j *job) (bool, error) {
		switch {
		case j.Generation == 0:
			return false, noImport()
		case j.Phase.Ended():
			return false, errs.Newf(errs.InvalidState, "import", "", "the import is already %s: see 'cairn import status'", j.Phase)
		}
		return change(j)
	})
}

// beforeSwitch looks at the changes in the old store that have no date, just before clients count as switched. An
// outage does not stop the switch: the changes that it hides become problems. Another store at that address does.
func (s *Service) beforeSwitch(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	j, err := s.job(ctx)
	if err != nil || j.Phase.Ended() {
		return nil // the command finds that out itself
	}
	src, err := s.confirmedSource(ctx)
	if isReplaced(err) {
		return errs.New(errs.InvalidState, "import", "", explain(err))
	}
	if err != nil || j.Switched {
		return nil
	}
	var lookups sync.WaitGroup
	lookups.Go(func() { err = src.getXML(ctx, &site.Request{}, &struct{}{}) })
	lookups.Go(func() { s.recordAllRules(ctx, src, j) })
	if j.Phase == Running {
		s.followDeletes(ctx)
	}
	lookups.Wait()
	if e := client.AsError(err); e != nil && e.Code == "RequestTimeTooSkewed" { // the clock decides which changes are late
		return errs.New(errs.InvalidState, "import", "", explain(err))
	}
	return nil
}

// Switched implements Operations.
func (s *Service) Switched(ctx context.Context) error {
	if err := s.beforeSwitch(ctx); err != nil {
		return err
	}
	var cutoffMS int64
	err := s.changeRunningJob(ctx, func(j *job) (bool, error) {
		was := j.Switched
		j.switchOver(s.cfg.Meta.NowMS())
		cutoffMS = j.CutoffMS
		return !was, nil
	})
	if err != nil {
		return err
	}
	if err := s.allowWriteBack(ctx); err != nil {
		return err
	}
	// Everything that is written after the response is late.
	retry.Sleep(ctx, time.Duration(min(cutoffMS-s.cfg.Meta.NowMS(), 2*skewMinMS))*time.Millisecond)
	return nil
}

// Finish implements Operations.
func (s *Service) Finish(ctx context.Context, o FinishOptions) error {
	if err := s.beforeSwitch(ctx); err != nil {
		return err
	}
	return s.changeRunningJob(ctx, func(j *job) (bool, error) {
		switch {
		case j.Phase == Preparing, j.Phase == Canceling:
			return false, errs.Newf(errs.InvalidState, "import", "", "the import is %s: see 'cairn import status'", j.Phase)
		case j.Phase == Finishing && (j.Finish == o || j.Verified):
			return false, nil
		}
		j.switchOver(s.cfg.Meta.NowMS())
		j.Phase, j.Finish, j.RetryMS = Finishing, o, s.cfg.Meta.NowMS()
		return true, nil
	})
}

// Cancel implements Operations.
func (s *Service) Cancel(ctx context.Context) error {
	unsent, err := s.countUnsent(ctx)
	if err != nil {
		return err
	}
	return s.changeRunningJob(ctx, func(j *job) (bool, error) {
		was := j.Phase
		j.Phase, j.Unsent = Canceling, max(j.Unsent, unsent)
		return was != Canceling, nil
	})
}
