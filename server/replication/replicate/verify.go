package replicate

import (
	"bytes"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/retry"
)

const (
	differencesShown = 1000
	// A difference may be a change that is on its way. So it counts only if it is still there after these pauses.
	recheckPause       = time.Second
	rechecks           = 3
	recheckConcurrency = 16
	verifyTries        = 5 // of one page, before an error of the link ends the comparison
)

// Verify compares every version of a bucket with a destination, and changes nothing. It compares the metadata of both
// sites, which includes the checksums of the data; 'cairn verify' checks on each site that the data is intact. progress
// is called after each page, and may be nil.
func (s *Service) Verify(ctx context.Context, bucket, destination string, progress func(status.ReplicationReport)) (status.ReplicationReport, error) {
	v, err := s.verifier(ctx, bucket, destination)
	if err != nil {
		return status.ReplicationReport{}, err
	}
	// Versions that only the destination has are counted apart. A backup has many, which must not hide what it lacks.
	var lacking, older, surplus differenceSample
	if err := v.scan(ctx, func(diffs []Difference) {
		for _, d := range diffs {
			switch {
			case d.older:
				older.add(d)
			case d.Kind == status.DiffersExtra || d.Kind == status.DiffersNotDeleted && !d.Fixable:
				surplus.add(d)
			default:
				lacking.add(d)
			}
		}
		if v.report.Differing = lacking.count + older.count + surplus.count; progress != nil {
			progress(v.report)
		}
	}); err != nil {
		return v.report, err
	}
	for _, kind := range []*differenceSample{&lacking, &older, &surplus} {
		if err := v.recheck(ctx, kind); err != nil {
			return v.report, err
		}
	}
	v.report.Differing, v.report.Lacking, v.report.Older = lacking.count+older.count+surplus.count, lacking.count, older.count
	shown := slices.Concat(lacking.first, older.first, surplus.first)
	for _, d := range shown[:min(len(shown), differencesShown)] {
		v.report.Differences = append(v.report.Differences, status.ReplicationDifference{Key: string(d.Key), VersionID: d.VersionID, Kind: d.Kind})
	}
	v.report.Equal = v.report.Differing == 0 && len(v.report.Gaps) == 0
	return v.report, nil
}

// differenceSample counts differences, and keeps the first ones.
type differenceSample struct {
	count uint64
	first []Difference
}

func (s *differenceSample) add(d Difference) {
	if s.count++; len(s.first) < differencesShown {
		s.first = append(s.first, d)
	}
}

// verifier is the state of one comparison.
type verifier struct {
	svc    *Service
	src    *Source
	bucket *metapb.SysBucket
	exact  bool // see Page
	strict bool // see Page
	report status.ReplicationReport

	testedKeys map[keyPair]bool
	countedKey []byte // of the last version that counts as compared
}

func (s *Service) verifier(ctx context.Context, bucket, destination string) (*verifier, error) {
	b, err := s.bucket(ctx, 0, bucket)
	if err == nil {
		err = hasDestination(b, destination)
	}
	if err != nil {
		return nil, err
	}
	v := &verifier{svc: s, src: s.source(b, destination), bucket: b, testedKeys: map[keyPair]bool{}}
	v.exact = slices.ContainsFunc(replication.RulesTo(b.Replication, destination), isMirrorRule)
	v.report.Bucket = bucket
	v.report.Site, v.report.RemoteBucket = replication.Split(destination)
	to, err := s.cfg.Sites.Get(ctx, v.report.Site)
	if err != nil {
		return nil, err
	}
	v.report.CurrentOnly = to.Kind != site.Cairn
	if to.Kind == site.Cairn && !v.exact && b.Home.GetStore() != "" {
		state, err := s.State(ctx, b, destination)
		if err != nil {
			return nil, err
		}
		v.src.standby = v.src.sharesHome(state)
	}
	return v, nil
}

func (v *verifier) page(after, through *metapb.VersionPos) *Page {
	return &Page{After: after, Through: through, Rules: v.bucket.Replication, Exact: v.exact, strict: v.strict}
}

// scan compares the whole bucket, and calls fn with the differences of each page.
func (v *verifier) scan(ctx context.Context, fn func([]Difference)) (err error) {
	for after, more := (*metapb.VersionPos)(nil), true; more; {
		page := v.page(after, nil)
		if page.Rows, more, err = v.src.Rows(ctx, after, nil, pageRows); err != nil {
			return err
		}
		if more {
			page.Through = posOf(page.Rows[len(page.Rows)-1])
		}
		diffs, err := v.compare(ctx, page)
		if err != nil {
			return err
		}
		if err := v.testKeys(ctx, page); err != nil {
			return err
		}
		if err := v.markOlder(ctx, page, diffs); err != nil {
			return err
		}
		v.count(page)
		fn(diffs)
		after = page.Through
	}
	return nil
}

// markOlder marks the missing versions of a page that were never queued, because their rule is only for new objects.
func (v *verifier) markOlder(ctx context.Context, page *Page, diffs []Difference) error {
	for i, d := range diffs {
		r := &metapb.KeyedRow{Key: d.Key, Row: page.rowAt(&metapb.VersionPos{Key: d.Key, Seq: d.Seq})}
		if r.Row == nil || v.exact || d.Kind != status.DiffersMissing || v.src.RuleFor(page, r).GetExisting() {
			continue
		}
		change := r.Row.GetSync().GetChange()
		if diffs[i].older = change == 0; change != 0 { // it may have been queued for another destination
			q, err := v.src.queueOf(ctx, d.Key)
			if err != nil {
				return err
			}
			diffs[i].older = change <= q.GetSince()
		}
	}
	return nil
}

func (v *verifier) count(page *Page) {
	v.report.Kept += page.kept
	v.report.Gone += page.gone
	for _, r := range page.Rows {
		switch {
		case r.Row.RemovedMs != 0, replication.IsExpiry(r.Row) && v.src.RuleFor(page, r) == nil:
		case !v.exact && v.src.RuleFor(page, r) == nil:
			v.report.Skipped++
		case v.report.CurrentOnly && bytes.Equal(r.Key, v.countedKey):
			v.report.Noncurrent++
		default:
			v.countedKey = bytes.Clone(r.Key)
			v.report.Compared++
			v.report.Bytes += r.Row.Size
		}
	}
}

// compare returns the differences of a page that clients can see.
func (v *verifier) compare(ctx context.Context, page *Page) ([]Difference, error) {
	for try := 1; ; try++ {
		to, err := v.svc.open(ctx, v.src.row, v.src.Destination)
		if err != nil {
			return nil, err
		}
		diffs, err := to.Compare(ctx, v.src, page)
		if err != nil && try < verifyTries && retry.Sleep(ctx, retry.Delay(retryMin, retryMax, try)) {
			continue
		}
		if _, cairn := to.(peer); !cairn {
			diffs = append(diffs, v.omittedVersions(page)...)
		}
		for i, d := range diffs {
			switch {
			case d.Kind == Kept:
				page.kept++
			case d.Kind == Gone && page.strict:
				diffs[i].Kind = status.DiffersDeleted
			case d.Kind == Gone:
				page.gone++
			}
		}
		return slices.DeleteFunc(diffs, func(d Difference) bool { return d.Kind == "" || d.Kind == Kept || d.Kind == Gone }), err
	}
}

// omittedVersions returns the current versions of a page that a site of kind s3 never gets because of their SSE-KMS.
func (v *verifier) omittedVersions(page *Page) (diffs []Difference) {
	for _, r := range page.Rows {
		if r.Row.NoncurrentMs == 0 && replication.OmitsKMS(page.Rules, v.src.Destination, r.Key, r.Row) {
			diffs = append(diffs, difference(replication.DigestOf(r.Key, r.Row), status.DiffersOmitted, false))
		}
	}
	return diffs
}

// recheck keeps only the differences that remain. It looks again only if it knows all of them.
func (v *verifier) recheck(ctx context.Context, s *differenceSample) error {
	for n := 0; n < rechecks && s.count > 0 && uint64(len(s.first)) == s.count; n++ {
		if !retry.Sleep(ctx, recheckPause) {
			return context.Cause(ctx)
		}
		now, err := v.compareAgain(ctx, s.first)
		if err != nil {
			return err
		}
		s.first = slices.DeleteFunc(now, func(d Difference) bool { return d.Kind == "" })
		s.count = uint64(len(s.first))
	}
	return nil
}

// compareRetryInterval compares the versions of some differences again, and returns the result for each; no kind: it is
// equal now.
func (v *verifier) compareAgain(ctx context.Context, before []Difference) ([]Difference, error) {
	now := make([]Difference, len(before))
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(recheckConcurrency)
	for i, d := range before {
		calls.Go(func() (err error) {
			page := v.page(rangestate.Before(d.Key), &metapb.VersionPos{Key: d.Key})
			if d.Seq != 0 && d.Seq+1 != 0 {
				page.After.Seq, page.Through.Seq = d.Seq+1, d.Seq
			}
			if page.Rows, _, err = v.src.Rows(ctx, page.After, page.Through, pageRows); err != nil {
				return err
			}
			diffs, err := v.compare(ctx, page)
			if len(diffs) > 0 {
				now[i] = diffs[0]
			}
			return err
		})
	}
	return now, calls.Wait()
}
