package replicate

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// failuresShown is the number of failures in the status of a destination.
const failuresShown = 20

// Status returns the state of replication for each destination of a bucket, or of all buckets if bucket is "". It reads
// the queues of all ranges, so every node returns the same.
func (s *Service) Status(ctx context.Context, bucket string) ([]status.Replication, error) {
	query := &metapb.QueuesQuery{Failed: failuresShown}
	if bucket != "" {
		b, err := s.bucket(ctx, 0, bucket)
		if err != nil {
			return nil, err
		}
		query.Bucket = b.Id
	}
	all, importing, err := s.status(ctx, query, nil)
	if err != nil || !importing {
		return all, err
	}
	uncopied, err := s.uncopiedVersions(ctx) // before the queues, to which an import moves its versions
	if err == nil {
		all, _, err = s.status(ctx, query, uncopied)
	}
	return all, err
}

// status is Status with the result of uncopied, and reports whether a bucket needs that.
func (s *Service) status(ctx context.Context, query *metapb.QueuesQuery, uncopied map[storage.BucketID]uint64) (all []status.Replication, importing bool, err error) {
	// Every change that was acknowledged before now is in a queue that is read afterwards, or has arrived.
	nowMS, now := s.cfg.Meta.NowMS(), s.cfg.Now()
	queues, err := s.allQueues(ctx, query)
	if err != nil {
		return nil, false, err
	}
	compared, err := s.comparisons(ctx)
	if err != nil {
		return nil, false, err
	}
	for _, id := range slices.Collect(maps.Keys(queues)) {
		b, err := s.bucket(ctx, id.bucket, "")
		if errs.Is(err, errs.NoSuchBucket) {
			continue
		}
		if err != nil {
			return nil, false, err
		}
		r := summarizeQueues(b, id.destination, queues[id], nowMS, now)
		back := b.Import.GetWriteBack()
		if r.WriteBack = back != nil && replication.Destination(back) == id.destination; b.Import != nil && !r.WriteBack {
			importing = true
			if r.Uncopied = uncopied[id.bucket]; r.Uncopied > 0 || !b.Import.Indexed {
				r.Importing, r.CompleteUntil = true, time.Time{}
			}
		}
		if err := s.markDeferred(ctx, &r); err != nil {
			return nil, false, err
		}
		r.Homeless, r.OmitsReplicas = b.Home.GetStore() == "", s.omitsReplicas(ctx, r.Site, queues[id])
		r.At, r.Comparison = now.UTC(), compared[comparisonKey(b, id.destination)]
		r.LacksExisting = lacksExisting(replication.RulesTo(b.Replication, id.destination), queues[id], r.Comparison)
		if to, err := s.cfg.Sites.Get(ctx, r.Site); err == nil { // the queue reports an unknown site
			r.CurrentOnly = to.Kind != site.Cairn
		}
		r.UnreadableKey = unreadableKey(ctx, s.source(b, id.destination), queues[id], r.CurrentOnly)
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b status.Replication) int {
		return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Site, b.Site), cmp.Compare(a.RemoteBucket, b.RemoteBucket))
	})
	return all, importing, nil
}

// lacksExisting reports whether a destination lacks versions from before a rule that does not leave them out on purpose.
// For a queue that has not checked that, the last comparison decides. It may be nil.
func lacksExisting(rules []*metapb.ReplicationRule, queues []*metapb.QueueState, last *status.ReplicationComparison) bool {
	foundOlder := last != nil && last.Older > 0
	return slices.ContainsFunc(rules, replication.OverlooksExisting) && slices.ContainsFunc(queues, func(q *metapb.QueueState) bool {
		if q.Row.Older == metapb.QueueRow_OLDER_UNKNOWN {
			return foundOlder
		}
		return q.Row.Older == metapb.QueueRow_OLDER_LEFT_OUT
	})
}

// unreadableKey returns the key of a failed entry whose version only a client can decrypt, or "". It reads the versions
// of the failures that the status shows. An entry keeps its error until its next attempt, even if the version was deleted since.
func unreadableKey(ctx context.Context, src *Source, queues []*metapb.QueueState, currentOnly bool) string {
	left := failuresShown
	for _, q := range queues {
		for _, e := range q.Failed[:min(len(q.Failed), left)] {
			left--
			seq := e.VersionSeq
			if currentOnly {
				seq = objects.Newest
			}
			v, err := src.Open(ctx, e.Key, seq)
			if err != nil || v == nil { // the status shows the entry's own error
				continue
			}
			unreadable := v.Row.RemovedMs == 0 && errs.Is(v.Readable(), errs.NotImplemented)
			v.Close()
			if unreadable {
				return string(e.Key)
			}
		}
	}
	return ""
}

// markDeferred marks a write-back that waits for the operator. Its changes are not late, and waiting for them is useless.
func (s *Service) markDeferred(ctx context.Context, r *status.Replication) error {
	if !r.WriteBack {
		return nil
	}
	hold, err := s.hold(ctx, r.Destination())
	if hold.WriteBack {
		r.Deferred, r.Paused, r.LagSeconds = true, !r.Drained(), 0
	}
	return err
}

// omitsReplicas reports whether the queues have left out replicas that another site than their destination has written.
func (s *Service) omitsReplicas(ctx context.Context, destination string, queues []*metapb.QueueState) bool {
	var sites []uint32
	for _, q := range queues {
		sites = append(sites, q.Row.UnforwardedSites...)
	}
	if len(sites) == 0 {
		return false
	}
	to, _ := s.cfg.Sites.Get(ctx, destination) // an unknown site has written none of them
	return slices.ContainsFunc(sites, func(site uint32) bool { return to.Store == "" || storage.Site(site) != storage.SiteOf(to.Store) })
}

// uncopiedVersions returns how many versions of each bucket an import has listed and not copied yet. They are in no
// queue.
func (s *Service) uncopiedVersions(ctx context.Context) (map[storage.BucketID]uint64, error) {
	sums := map[storage.BucketID]uint64{}
	// All ranges count: one that was split keeps the counts of the keys that it has handed on.
	return sums, s.cfg.Meta.ReadAll(ctx, 0, func() { clear(sums) }, func(g topology.GroupID) error {
		var counters []rangestate.Counter
		err := s.cfg.Meta.ReadGroup(ctx, g, func(v rangestate.Reader) (err error) {
			counters, err = v.CountersOf(1, math.MaxUint64)
			return err
		})
		for _, c := range counters {
			sums[c.Bucket] += uint64(c.Row.Remote)
		}
		return err
	})
}

// omitsDefault reports whether a bucket encrypts with SSE-KMS by default, and one of the rules leaves such objects out.
func omitsDefault(b *metapb.SysBucket, rules []*metapb.ReplicationRule) bool {
	return objects.DefaultEncryption(b).GetMode() == metapb.Encryption_SSE_KMS &&
		slices.ContainsFunc(rules, func(r *metapb.ReplicationRule) bool { return !r.GetKmsObjects() })
}

// allQueues returns the queues of all ranges by bucket and destination. It follows the ranges' own bounds, because the
// topology may not have a range yet that was just split off.
func (s *Service) allQueues(ctx context.Context, query *metapb.QueuesQuery) (map[queueID][]*metapb.QueueState, error) {
	all := map[queueID][]*metapb.QueueState{}
	err := s.cfg.Meta.ReadAll(ctx, storage.BucketID(query.Bucket), func() { clear(all) }, func(g topology.GroupID) error {
		queues, err := s.queues(ctx, g, query)
		for _, q := range queues {
			id := queueID{bucket: storage.BucketID(q.Bucket), destination: q.Destination}
			all[id] = append(all[id], q)
		}
		return err
	})
	return all, err
}

// summarizeQueues adds up the queues of one bucket and destination. nowMS is the range time at now.
func summarizeQueues(b *metapb.SysBucket, destination string, queues []*metapb.QueueState, nowMS int64, now time.Time) status.Replication {
	rules := replication.RulesTo(replication.WithWriteBack(b), destination)
	r := status.Replication{Bucket: b.Name, Paused: len(rules) == 0, ThresholdMinutes: lowestThreshold(rules), OmitsKMS: omitsDefault(b, rules)}
	r.Site, r.RemoteBucket = replication.Split(destination)
	r.OmitsExisting = slices.ContainsFunc(rules, func(r *metapb.ReplicationRule) bool { return !r.GetExisting() && !r.GetWriteBack() })
	for _, rule := range b.GetReplication().GetRules() {
		if rule.GetDisabled() && replication.Destination(rule) == destination {
			r.DisabledRules++
		}
	}
	at := func(ms int64) time.Time {
		return now.Add(time.Duration(min(ms-nowMS, 0)) * time.Millisecond).UTC().Truncate(time.Millisecond)
	}
	oldest, backfill := nowMS, false
	for _, q := range queues {
		row := q.Row
		if row.Mark != "" && !slices.Contains(r.Marks, row.Mark) {
			r.Marks = append(r.Marks, row.Mark)
		}
		r.Pending, r.Failed, r.PendingBytes = r.Pending+row.Waiting, r.Failed+row.Failed, r.PendingBytes+row.Bytes
		r.Sent, r.SentBytes, r.Overflows = r.Sent+row.Sent, r.SentBytes+row.SentBytes, r.Overflows+row.Overflows
		r.Omitted, r.OmittedKMS = r.Omitted+row.Omitted, r.OmittedKMS+row.OmittedKms
		r.Held = r.Held || slices.ContainsFunc(q.Failed, isHeld)
		r.Walking, r.Examined = r.Walking || row.Walk != nil, r.Examined+row.GetWalk().GetExamined()
		oldest, backfill = min(oldest, cmp.Or(q.OldestMs, nowMS)), backfill || q.Backfill
		if row.Error != "" && (r.Error == "" || at(row.ErrorMs).Before(r.ErrorSince)) {
			r.Error, r.ErrorSince = row.Error, at(row.ErrorMs)
		}
		for _, e := range q.Failed[:min(len(q.Failed), failuresShown-len(r.Failures))] {
			r.Failures = append(r.Failures, status.ReplicationFailure{Key: string(e.Key), Changed: at(e.TimeMs), Attempts: e.Attempts,
				Error:        e.Error,
				LockedDelete: isLockedDelete(e)})
		}
	}
	r.LacksKMS = r.OmittedKMS > 0 && slices.ContainsFunc(rules, func(r *metapb.ReplicationRule) bool { return r.KmsObjects == nil })
	// A disabled rule queues nothing, so its queue does not tell since when changes are missing.
	if r.LagSeconds = float64(nowMS-oldest) / 1000; !backfill && !r.Paused {
		r.CompleteUntil = at(oldest)
	}
	return r
}

// Resync starts a walk that sends every version of a bucket that a destination lacks, including replicas and versions
// from before the rules. With deletes, it also sends the deletes that no rule selected at their time. It returns
// immediately: Status shows the progress.
func (s *Service) Resync(ctx context.Context, bucket, destination string, deletes bool) error {
	b, err := s.bucket(ctx, 0, bucket)
	if err != nil {
		return err
	}
	if err := hasDestination(b, destination); err != nil {
		return err
	}
	return s.cfg.Meta.EachRange(ctx, storage.BucketID(b.Id), func(from []byte) *metapb.RangeCommand {
		return &metapb.RangeCommand{Op: &metapb.RangeCommand_Resync{Resync: &metapb.ResyncOp{Bucket: b.Id, Destination: destination, From: from, Generation: b.Generation, Deletes: deletes}}}
	}, func(_ *metapb.RangeResult, err error) (bool, error) { return true, err })
}

func hasDestination(b *metapb.SysBucket, destination string) error {
	if len(replication.RulesTo(b.Replication, destination)) == 0 {
		return errs.Newf(errs.NotFound, "replication", b.Name, "no enabled rule of the bucket has the destination %s: 'cairn replication status' shows the destinations", destination)
	}
	return nil
}
