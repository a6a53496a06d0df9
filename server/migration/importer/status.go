package importer

import (
	"context"
	"fmt"
	"math"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Status implements Operations. It reads only rows, so every node returns the same.
func (s *Service) Status(ctx context.Context) (*Status, error) {
	j, err := s.job(ctx)
	if err != nil {
		return nil, err
	}
	out := &Status{
		Phase: j.Phase, Endpoint: j.Endpoint, Product: j.Product, Started: j.Started, Ended: j.Ended, Switched: j.Switched, WriteBack: j.WriteBack, Buckets: []BucketStatus{},
		Unsent: j.Unsent,
	}
	if notes, err := getRow[Notes](ctx, s, notesKey); err != nil {
		return nil, err
	} else if notes != nil {
		out.Notes = *notes
	}
	report, err := getRow[Report](ctx, s, reportKey)
	if err != nil {
		return nil, err
	}
	if report != nil {
		out.Problems = report.Problems.count()
	}
	var left map[storage.BucketID]Count
	if !j.Phase.Ended() {
		if left, err = s.countUncopied(ctx, 0); err == nil {
			err = s.addProgress(ctx, out)
		}
	}
	if err == nil {
		err = s.addBuckets(ctx, out, left)
	}
	if err != nil {
		return nil, err
	}
	if j.Phase == Finished && report != nil { // its total includes the buckets that could not be compared
		out.Left = report.Total.NotCopied
		out.Listed = out.Listed.atLeast(out.Left)
	}
	return out, nil
}

// addProgress adds what the background work has recorded, and what the old store has not received yet.
func (s *Service) addProgress(ctx context.Context, out *Status) error {
	p, err := getRow[progress](ctx, s, progressKey)
	if err != nil {
		return err
	}
	if p != nil {
		out.Doing, out.Error, out.ErrorSince, out.Failed, out.PerSecond, out.BytesPerSecond = p.Doing, p.Error, p.ErrorSince, p.Failed, p.PerSecond, p.BytesPerSecond
		out.FirstFailure = p.FirstFailure
	}
	deferred, err := s.DefersWriteBack(ctx)
	if err != nil {
		return err
	}
	out.Deferred = out.WriteBack && deferred
	unsent, err := s.countUnsent(ctx)
	out.Unsent = max(out.Unsent, unsent)
	return err
}

// countUnsent returns how many new writes the old store does not have.
func (s *Service) countUnsent(ctx context.Context) (n int64, err error) {
	queues, err := s.cfg.Queues(ctx, "")
	for _, q := range queues {
		if q.Site == SiteName {
			n += int64(q.Pending + q.Failed)
		}
	}
	return n, err
}

func (s *Service) addBuckets(ctx context.Context, out *Status, left map[storage.BucketID]Count) error {
	begun, err := listRows[bucketRow](ctx, s, bucketPrefix)
	if err != nil {
		return err
	}
	for _, row := range begun {
		if row.Skipped != "" {
			out.Skipped = append(out.Skipped, row.Name)
			continue
		}
		b, err := s.cfg.Objects.ImportedBucket(ctx, row.Name)
		if err != nil && !errs.Is(err, errs.NoSuchBucket) {
			return err
		}
		one := BucketStatus{
			Name: row.Name, Indexed: b.Import.GetIndexed() || out.Phase == Finished, Shared: b.Import != nil && b.Import.State == metapb.BucketImport_SHARED,
			Listed: row.Listed, Left: left[b.ID],
		}
		if row.Pass != nil && row.Pass.Count.Versions > one.Listed.Versions {
			one.Listed = row.Pass.Count
		}
		if out.Phase == Finished && row.Verified != nil { // the end has removed the versions without data from the counters
			one.Left = row.Verified.NotCopied
		}
		one.Listed = one.Listed.atLeast(one.Left) // the counters are newer than the last checkpoint
		out.Listed.addAll(one.Listed)
		out.Left.addAll(one.Left)
		out.Buckets = append(out.Buckets, one)
	}
	out.Failed = min(out.Failed, out.Left.Versions)
	return nil
}

// countUncopied returns how many versions have not been copied yet, for one bucket or, if that is 0, for all.
func (s *Service) countUncopied(ctx context.Context, bucket storage.BucketID) (map[storage.BucketID]Count, error) {
	first, last := bucket, bucket
	if bucket == 0 {
		first, last = 1, math.MaxUint64
	}
	sums := map[storage.BucketID]Count{}
	// All ranges count: one that was split keeps the counts of the keys that it has handed on.
	err := s.cfg.Meta.ReadAll(ctx, 0, func() { clear(sums) }, func(g topology.GroupID) error {
		var counters []rangestate.Counter
		err := s.cfg.Meta.ReadGroup(ctx, g, func(v rangestate.Reader) (err error) {
			counters, err = v.CountersOf(first, last)
			return err
		})
		for _, c := range counters {
			sum := sums[c.Bucket]
			sum.addAll(Count{c.Row.Remote, c.Row.RemoteBytes})
			sums[c.Bucket] = sum
		}
		return err
	})
	return sums, err
}

// Report implements Operations.
func (s *Service) Report(ctx context.Context) (*Report, error) {
	r, err := getRow[Report](ctx, s, reportKey)
	if err != nil {
		return nil, err
	}
	if r == nil {
		return nil, errs.New(errs.NotFound, "import", "", "the stores have not been compared yet: 'cairn import finish' does that")
	}
	if len(r.Limits) == 0 { // before format 4, the row has none
		j, err := s.job(ctx)
		if err != nil {
			return nil, err
		}
		r.Limits = append(limitsOf(j.Product), unrecorded)
		if r.LeftOut = mayHideBuckets; len(j.Buckets) > 0 {
			r.LeftOut = onlyNamed
		}
	}
	if r.Notes, err = s.reportNotes(ctx, r.Notes); err != nil {
		return nil, err
	}
	pages, err := listRows[Problems](ctx, s, problemPrefix)
	if err != nil {
		return nil, err
	}
	for _, p := range pages {
		r.Problems.First = append(r.Problems.First, p.First...)
	}
	begun, err := listRows[bucketRow](ctx, s, bucketPrefix)
	if err != nil {
		return nil, err
	}
	r.Buckets = []BucketReport{}
	for _, b := range begun {
		if b.Verified != nil {
			r.Buckets = append(r.Buckets, BucketReport{b.Name, *b.Verified})
		}
	}
	return r, nil
}

// KindNotImported is the kind of the problem that 'cairn verify' reports about an import.
const KindNotImported = "not imported"

// Verify adds the versions that only the old store has to the report of 'cairn verify'. They are a problem while that
// store does not respond: it may have been turned off before a backup from during the import was restored.
func (s *Service) Verify(ctx context.Context, report *status.Report) {
	now, err := s.Status(ctx)
	if errs.Is(err, errs.NotFound) || err == nil && now.Phase.Ended() {
		return
	}
	if err != nil {
		report.Notes = append(report.Notes, "cannot check whether an import still needs its old store: "+err.Error())
		return
	}
	i := slices.IndexFunc(now.Buckets, func(b BucketStatus) bool { return b.Left.Versions > 0 || !b.Indexed })
	if report.Importing = i >= 0; !report.Importing {
		return
	}
	limited, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	src, err := s.source(limited)
	if err == nil {
		err = src.checkReachable(limited, now.Buckets[i].Name)
	}
	text := fmt.Sprintf("the import from %s is not complete, and only that store has the data of some versions (found so far: %d)", now.Endpoint, now.Left.Versions)
	if err == nil {
		report.Notes = append(report.Notes, text+". See 'cairn import status'")
		return
	}
	if report.Found++; len(report.Problems) < status.ProblemsMax {
		report.Problems = append(report.Problems, status.Problem{Kind: KindNotImported, Detail: fmt.Sprintf("%s. They cannot be read now: %s. Start the old store again", text, explain(err))})
	}
}
