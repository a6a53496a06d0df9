package replicate

import (
	"context"
	"slices"
	"time"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/replication"
	"cairn/server/status"
)

const (
	differencesShown = 1000
	// A difference may be a change that is on its way. So it counts only if it is still there after these pauses.
	recheckPause = time.Second
	rechecks     = 3
	verifyTries  = 5 // of one page, before an error of the link ends the comparison
)

// Verify compares every version of a bucket with a destination, and changes nothing. It compares the metadata of both
// sites, which includes the checksums of the data; 'cairn verify' checks on each site that the data is intact. progress
// is called after each page, and may be nil.
func (s *Service) Verify(ctx context.Context, bucket, destination string, progress func(status.ReplicationReport)) (status.ReplicationReport, error) {
	b, err := s.bucket(ctx, 0, bucket)
	if err == nil {
		err = hasDestination(b, destination)
	}
	if err != nil {
		return status.ReplicationReport{}, err
	}
	v := &verifier{svc: s, src: s.source(b, destination), rules: b.Replication}
	v.report.Bucket = bucket
	v.report.Site, v.report.RemoteBucket = replication.Split(destination)
	// Versions that only the destination has are counted apart. A backup has many, which must not hide what it lacks.
	var lacking, surplus suspects
	for after, more := (*metapb.VersionPos)(nil), true; more; {
		page := &Page{After: after, Rules: v.rules}
		if page.Rows, more, err = v.src.Rows(ctx, after, nil, pageRows); err != nil {
			return v.report, err
		}
		if more {
			page.Through = posOf(page.Rows[len(page.Rows)-1])
		}
		diffs, err := v.compare(ctx, page)
		if err != nil {
			return v.report, err
		}
		v.count(page)
		for _, d := range diffs {
			if d.Kind == status.DiffersExtra || d.Kind == status.DiffersNotDeleted && !d.Fixable {
				surplus.add(d)
			} else {
				lacking.add(d)
			}
		}
		v.report.Differing = lacking.count + surplus.count
		if after = page.Through; progress != nil {
			progress(v.report)
		}
	}
	for _, kind := range []*suspects{&lacking, &surplus} {
		if err := v.recheck(ctx, kind); err != nil {
			return v.report, err
		}
	}
	v.report.Differing, v.report.Lacking = lacking.count+surplus.count, lacking.count
	shown := slices.Concat(lacking.first, surplus.first)
	for _, d := range shown[:min(len(shown), differencesShown)] {
		v.report.Differences = append(v.report.Differences, status.ReplicationDifference{Key: string(d.Key), VersionID: d.VersionID, Kind: d.Kind})
	}
	v.report.Equal = v.report.Differing == 0
	return v.report, nil
}

// suspects counts differences, and keeps the first ones.
type suspects struct {
	count uint64
	first []Difference
}

func (s *suspects) add(d Difference) {
	if s.count++; len(s.first) < differencesShown {
		s.first = append(s.first, d)
	}
}

// verifier is the state of one Verify.
type verifier struct {
	svc    *Service
	src    *Source
	rules  *metapb.ReplicationConfig
	report status.ReplicationReport
}

func (v *verifier) count(page *Page) {
	for _, r := range page.Rows {
		switch {
		case r.Row.RemovedMs != 0:
		case v.src.RuleFor(page, r) == nil:
			v.report.Skipped++
		default:
			v.report.Compared++
			v.report.Bytes += r.Row.Size
		}
	}
}

// compare returns the differences of a page that clients can see.
func (v *verifier) compare(ctx context.Context, page *Page) ([]Difference, error) {
	for try, pause := 1, retryMin; ; try, pause = try+1, 2*pause {
		to, err := v.svc.open(ctx, v.src.row, v.src.Destination)
		if err != nil {
			return nil, err
		}
		diffs, err := to.Compare(ctx, v.src, page)
		if err == nil || try == verifyTries || !sleep(ctx, pause) {
			return slices.DeleteFunc(diffs, func(d Difference) bool { return d.Kind == "" }), err
		}
	}
}

// recheck keeps only the differences that remain. It looks again only if it knows all of them.
func (v *verifier) recheck(ctx context.Context, s *suspects) error {
	for n := 0; n < rechecks && s.count > 0 && uint64(len(s.first)) == s.count; n++ {
		if !sleep(ctx, recheckPause) {
			return context.Cause(ctx)
		}
		var still []Difference
		for _, d := range s.first {
			page := &Page{After: rangestate.Before(d.Key), Through: &metapb.VersionPos{Key: d.Key}, Rules: v.rules}
			if d.Seq != 0 && d.Seq+1 != 0 {
				page.After.Seq, page.Through.Seq = d.Seq+1, d.Seq
			}
			var err error
			if page.Rows, _, err = v.src.Rows(ctx, page.After, page.Through, pageRows); err != nil {
				return err
			}
			diffs, err := v.compare(ctx, page)
			if err != nil {
				return err
			}
			if len(diffs) > 0 {
				still = append(still, diffs[0])
			}
		}
		s.first, s.count = still, uint64(len(still))
	}
	return nil
}
