package replicate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"cairn/cluster"
	"cairn/proto/metapb"
	"cairn/s3api/replication"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/errs"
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
	if s.cfg.Meta.CommandVersion() < uint32(cluster.Format3) {
		return nil, nil
	}
	// Every change that was acknowledged before now is in a queue that is read afterwards, or has arrived.
	nowMS, now := s.cfg.Meta.NowMS(), s.cfg.Now()
	queues, err := s.allQueues(ctx, query)
	if err != nil {
		return nil, err
	}
	compared, err := s.comparisons(ctx)
	if err != nil {
		return nil, err
	}
	var all []status.Replication
	for _, id := range slices.Collect(maps.Keys(queues)) {
		b, err := s.bucket(ctx, id.bucket, "")
		if errs.Is(err, errs.NoSuchBucket) {
			continue
		}
		if err != nil {
			return nil, err
		}
		r := summary(b, id.destination, queues[id], nowMS, now)
		r.Homeless = b.Home.GetStore() == ""
		r.At, r.Comparison = now.UTC(), compared[comparisonKey(b, id.destination)]
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b status.Replication) int {
		return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Site, b.Site), cmp.Compare(a.RemoteBucket, b.RemoteBucket))
	})
	return all, nil
}

// allQueues returns the queues of all ranges by bucket and destination. It follows the ranges' own bounds, because the
// topology may not have a range yet that was just split off.
func (s *Service) allQueues(ctx context.Context, query *metapb.QueuesQuery) (map[queueID][]*metapb.QueueState, error) {
	all := map[queueID][]*metapb.QueueState{}
	err := s.cfg.Meta.ReadAll(ctx, storage.BucketID(query.Bucket), func() { clear(all) }, func(g cluster.GroupID) error {
		queues, err := s.queues(ctx, g, query)
		for _, q := range queues {
			id := queueID{bucket: storage.BucketID(q.Bucket), destination: q.Destination}
			all[id] = append(all[id], q)
		}
		return err
	})
	return all, err
}

// summary adds up the queues of one bucket and destination. nowMS is the range time at now.
func summary(b *metapb.SysBucket, destination string, queues []*metapb.QueueState, nowMS int64, now time.Time) status.Replication {
	rules := replication.RulesTo(replication.WithWriteBack(b), destination)
	r := status.Replication{Bucket: b.Name, Paused: len(rules) == 0, ThresholdMinutes: lowestThreshold(rules)}
	r.Site, r.RemoteBucket = replication.Split(destination)
	at := func(ms int64) time.Time {
		return now.Add(time.Duration(min(ms-nowMS, 0)) * time.Millisecond).UTC().Truncate(time.Millisecond)
	}
	oldest, backfill := nowMS, false
	for _, q := range queues {
		row := q.Row
		r.Pending, r.Failed, r.PendingBytes = r.Pending+row.Waiting, r.Failed+row.Failed, r.PendingBytes+row.Bytes
		r.Sent, r.SentBytes, r.Overflows = r.Sent+row.Sent, r.SentBytes+row.SentBytes, r.Overflows+row.Overflows
		r.Walking, r.Examined = r.Walking || row.Walk != nil, r.Examined+row.GetWalk().GetExamined()
		oldest, backfill = min(oldest, cmp.Or(q.OldestMs, nowMS)), backfill || q.Backfill
		if row.Error != "" && (r.Error == "" || at(row.ErrorMs).Before(r.ErrorSince)) {
			r.Error, r.ErrorSince = row.Error, at(row.ErrorMs)
		}
		for _, e := range q.Failed[:min(len(q.Failed), failuresShown-len(r.Failures))] {
			r.Failures = append(r.Failures, status.ReplicationFailure{Key: string(e.Key), Changed: at(e.TimeMs), Attempts: e.Attempts, Error: e.Error})
		}
	}
	if r.LagSeconds = float64(nowMS-oldest) / 1000; !backfill {
		r.CompleteUntil = at(oldest)
	}
	return r
}

// Resync starts a walk that sends every version of a bucket that a destination lacks, including replicas and versions
// from before the rules. It returns immediately: Status shows the progress.
func (s *Service) Resync(ctx context.Context, bucket, destination string) error {
	b, err := s.bucket(ctx, 0, bucket)
	if err != nil {
		return err
	}
	if err := hasDestination(b, destination); err != nil {
		return err
	}
	return s.cfg.Meta.EachRange(ctx, storage.BucketID(b.Id), func(from []byte) *metapb.RangeCommand {
		return &metapb.RangeCommand{Op: &metapb.RangeCommand_Resync{Resync: &metapb.ResyncOp{Bucket: b.Id, Destination: destination, From: from, Generation: b.Generation}}}
	}, func(_ *metapb.RangeResult, err error) (bool, error) { return true, err })
}

func hasDestination(b *metapb.SysBucket, destination string) error {
	if len(replication.RulesTo(b.Replication, destination)) == 0 {
		return errs.Newf(errs.NotFound, "replication", b.Name, "no enabled rule of the bucket has the destination %s: 'cairn replication status' shows the destinations", destination)
	}
	return nil
}
