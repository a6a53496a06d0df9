package replicate

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

const (
	retestTimeout     = 3 * time.Second // of one destination
	retestConcurrency = 32
)

// TestedStatus is like Status, but first asks the cairn sites whether they still have what they have acknowledged. An
// empty queue proves nothing about a destination that was restored or replaced since the last contact.
func (s *Service) TestedStatus(ctx context.Context, bucket string) ([]status.Replication, error) {
	failed, err := s.Retest(ctx, bucket)
	if err != nil {
		return nil, err
	}
	all, err := s.Status(ctx, bucket)
	for i := range all {
		r := &all[i]
		why := failed[[2]string{r.Bucket, r.Destination()}]
		if why != nil && r.Error == "" {
			r.Error, r.ErrorSince = errorText(why), r.At
		}
		// The bucket that has acknowledged the changes is gone, and its successor will be scanned.
		if e := (*site.Error)(nil); site.IsOtherStore(why) || errors.As(why, &e) && (e.Code == "NoSuchBucket" || e.Code == "InvalidBucketState") {
			r.Walking, r.CompleteUntil = true, time.Time{}
		}
	}
	return all, err
}

// Retest tests the destinations at cairn sites of a bucket, or of all buckets for "", and starts a walk for those that
// have another mark. It returns the errors of the tests by bucket and destination. Queues with waiting entries are left
// out, because their senders are in contact anyway.
func (s *Service) Retest(ctx context.Context, bucket string) (failed map[[2]string]error, err error) {
	idle, err := s.idleQueues(ctx, bucket)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	failed, unreachable := map[[2]string]error{}, map[string]error{}
	var tests errgroup.Group
	tests.SetLimit(retestConcurrency)
	for id, queues := range idle {
		tests.Go(func() error {
			b, err := s.bucket(ctx, id.bucket, "")
			if errs.Is(err, errs.NoSuchBucket) {
				return nil
			} else if err != nil {
				return err
			}
			at, _ := replication.Split(id.destination)
			mu.Lock()
			err = unreachable[at]
			mu.Unlock()
			if err == nil {
				err = s.retest(ctx, b, id.destination, queues)
			}
			mu.Lock()
			defer mu.Unlock()
			if failed[[2]string{b.Name, id.destination}] = err; errors.Is(err, errNoResponse) {
				unreachable[at] = err
			}
			return nil
		})
	}
	return failed, tests.Wait()
}

var errNoResponse = errors.New("the site is unreachable or slow, and has not confirmed that it still has everything: check that it is running, and the network")

// idleQueues returns the rows of the queues to cairn sites that have no waiting entries.
func (s *Service) idleQueues(ctx context.Context, bucket string) (map[queueID]map[topology.GroupID]*metapb.QueueRow, error) {
	query := &metapb.QueuesQuery{}
	if bucket != "" {
		b, err := s.bucket(ctx, 0, bucket)
		if err != nil {
			return nil, err
		}
		query.Bucket = b.Id
	}
	idle := map[queueID]map[topology.GroupID]*metapb.QueueRow{}
	err := s.cfg.Meta.ReadAll(ctx, storage.BucketID(query.Bucket), func() { clear(idle) }, func(g topology.GroupID) error {
		queues, err := s.queues(ctx, g, query)
		for _, q := range queues {
			if q.Row.Mark == "" || q.Row.Waiting > 0 {
				continue
			}
			id := queueID{bucket: storage.BucketID(q.Bucket), destination: q.Destination}
			if idle[id] == nil {
				idle[id] = map[topology.GroupID]*metapb.QueueRow{}
			}
			idle[id][g] = q.Row
		}
		return err
	})
	return idle, err
}

// retest tests one destination, and records its mark in the queues that have another one.
func (s *Service) retest(ctx context.Context, b *metapb.SysBucket, destination string, queues map[topology.GroupID]*metapb.QueueRow) error {
	rules := replication.RulesTo(b.Replication, destination)
	if len(rules) == 0 {
		return nil
	}
	testing, cancel := context.WithTimeout(ctx, retestTimeout)
	defer cancel()
	state, err := s.testDestination(testing, b, destination, rules)
	switch {
	case err != nil && testing.Err() != nil:
		return errNoResponse
	case err != nil || state.Mark == "" || len(state.Mark) > rangestate.ErrorBytesMax:
		return err
	}
	for g, q := range queues {
		if q.Mark == state.Mark {
			continue
		}
		op := &metapb.SettleEntriesOp{Bucket: b.Id, Destination: destination, Error: q.Error, Mark: state.Mark, Site: uint32(storage.SiteOf(state.Store))}
		if _, err := s.cfg.Meta.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_SettleEntries{SettleEntries: op}}); err != nil {
			return err
		}
	}
	return nil
}
