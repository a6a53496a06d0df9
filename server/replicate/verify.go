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
	var suspects []Difference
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
		v.report.Differing += uint64(len(diffs))
		suspects = append(suspects, diffs[:min(len(diffs), differencesShown-len(suspects))]...)
		if after = page.Through; progress != nil {
			progress(v.report)
		}
	}
	if suspects, err = v.recheck(ctx, suspects); err != nil {
		return v.report, err
	}
	for _, d := range suspects {
		v.report.Differences = append(v.report.Differences, status.ReplicationDifference{Key: string(d.Key), VersionID: d.VersionID, Kind: d.Kind})
	}
	v.report.Equal = v.report.Differing == 0
	return v.report, nil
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
		to, err := v.svc.open(ctx, v.src.Destination)
		if err != nil {
			return nil, err
		}
		diffs, err := to.Compare(ctx, v.src, page)
		if err == nil || try == verifyTries || !sleep(ctx, pause) {
			return slices.DeleteFunc(diffs, func(d Difference) bool { return d.Kind == "" }), err
		}
	}
}

// recheck returns the differences that remain. It looks again only if it knows all of them.
func (v *verifier) recheck(ctx context.Context, suspects []Difference) ([]Difference, error) {
	for n := 0; n < rechecks && len(suspects) > 0 && uint64(len(suspects)) == v.report.Differing; n++ {
		if !sleep(ctx, recheckPause) {
			return nil, context.Cause(ctx)
		}
		var still []Difference
		for _, d := range suspects {
			page := &Page{After: rangestate.Before(d.Key), Through: &metapb.VersionPos{Key: d.Key}, Rules: v.rules}
			if d.Seq != 0 && d.Seq+1 != 0 {
				page.After.Seq, page.Through.Seq = d.Seq+1, d.Seq
			}
			var err error
			if page.Rows, _, err = v.src.Rows(ctx, page.After, page.Through, pageRows); err != nil {
				return nil, err
			}
			diffs, err := v.compare(ctx, page)
			if err != nil {
				return nil, err
			}
			if len(diffs) > 0 {
				still = append(still, diffs[0])
			}
		}
		suspects, v.report.Differing = still, uint64(len(still))
	}
	return suspects, nil
}
