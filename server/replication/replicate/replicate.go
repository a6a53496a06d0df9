// Package replicate sends the changes of buckets to other sites, and proves that both are equal.
//
// A range queues each change in the command that makes it (package rangestate). An entry only names a version: the
// sender reads the version's row when it sends it. So an entry that is repeated or late costs time, never data, and
// entries need no order.
//
// The node that leads a range runs one sender for each of its queues that has work. A sender has three pools, so that
// nothing waits behind what is slow or broken: small versions in batches, large versions one by one, and entries that
// have failed. An entry is removed only after the destination has acknowledged it.
//
// The walk compares pages of versions with the destination by their hash, and queues those that differ. It serves
// existing objects, full queues, ranges that were split, restored destinations and resynchronization. Verify is the
// same comparison without sending.
package replicate

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/auth/ruleauth"
	"cairn/s3api/objects"
	"cairn/server/replication/site"
	"cairn/storage"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// Config configures a Service. All fields except Reconcile, Hold and Fence are required.
type Config struct {
	Meta    *metaclient.Client
	Objects *objects.Store
	Sites   *site.Registry
	Access  ruleauth.Checker
	Led     func() []topology.GroupID // the ranges that this node leads
	// Open returns a bucket at a site as a destination. It is called for every transfer, and must be cheap.
	Open func(link *site.Link, bucket string) Destination
	// Reconcile is called when a bucket and its destination at a site have different homes; nil: nothing happens.
	Reconcile func(ctx context.Context, bucket, site string)
	// Hold returns what waits for an operator at a site. It is called often, and must be cheap; nil: nothing waits.
	Hold func(ctx context.Context, site string) (Hold, error)
	// Fence returns the link with which a bucket calls a destination at a cairn site; nil: calls have no fences.
	Fence  func(link *site.Link, b *metapb.SysBucket, destination string) *site.Link
	Now    func() time.Time
	Logger *slog.Logger
	// WalkRows is how many versions a walk compares at a time; 0: pageRows.
	WalkRows uint32
}

// How often the queues of the ranges are read. A write through this node does not wait for that.
const (
	pollBusy   = 100 * time.Millisecond // while entries are being sent
	pollQueues = 500 * time.Millisecond // while any bucket replicates
	pollIdle   = 2 * time.Second
	pollLinger = 20 * time.Millisecond // after a write, so that one batch takes several
	// testInterval is how often a destination is tested while there is nothing to send. That reveals expired credentials
	// and restored sites.
	testInterval = time.Minute
	// probeInterval is how often one destination at each cairn site is tested. If it has another mark, all are.
	probeInterval = 10 * time.Second
	shareInterval = 2 * time.Second
	queuesPage    = 1000
)

// Transfers that a node runs at the same time. A batch holds up to twice batchBytesMax of memory.
const (
	nodeBatchesMax = 12
	nodeLargeMax   = 8
)

// Service is a node's part of replication.
type Service struct {
	cfg     Config
	poke    chan struct{}
	batches slots
	large   slots
	queued  atomic.Bool // a range that this node leads has a queue
	keys    keyLocks

	// Only Run uses these.
	senders map[queueID]*sender
	tested  map[queueID]lastTest
	probes  map[string]probe // by site
	shared  time.Time
}

// lastTest is when a queue has last got a sender, and its mark at the last look.
type lastTest struct {
	at   time.Time
	mark string
}

// probe is when a queue to a site has last got a sender, and when one has last had another mark.
type probe struct{ at, changed time.Time }

// queueID identifies a queue.
type queueID struct {
	group       topology.GroupID
	bucket      storage.BucketID
	destination string
}

// New returns a Service. It sends nothing before Run.
func New(cfg Config) *Service {
	return &Service{
		cfg: cfg, poke: make(chan struct{}, 1), batches: make(slots, nodeBatchesMax), large: make(slots, nodeLargeMax),
		senders: map[queueID]*sender{}, tested: map[queueID]lastTest{}, probes: map[string]probe{},
	}
}

// Poke reports that a queue may have new entries. It returns immediately.
func (s *Service) Poke() { signal(s.poke) }

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Run runs the senders of this node until ctx ends, and returns when they have stopped.
func (s *Service) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		began := time.Now()
		every := s.reconcileSenders(ctx, &running)
		worker.Report(ctx, nil)
		rest := pollLinger + min(4*time.Since(began), pollIdle) // thousands of queues take a limited part of the time
		next := began.Add(pollBusy)                             // under load, large batches cost much less than many small ones
		retry.SleepOrWake(ctx, pulse.After(every), s.poke)
		if every != pollIdle && !retry.Sleep(ctx, max(rest, time.Until(next))) || ctx.Err() != nil {
			return
		}
	}
}

// reconcileSenders starts, wakes and stops senders according to the queues, and returns when to look again.
func (s *Service) reconcileSenders(ctx context.Context, running *sync.WaitGroup) time.Duration {
	led, seen := s.cfg.Led(), map[queueID]bool{}
	unread, busy := map[topology.GroupID]bool{}, false
	for _, g := range led {
		queues, err := s.queues(ctx, g, &metapb.QueuesQuery{})
		unread[g] = err != nil
		worker.Fail(ctx, err)
		for _, q := range queues {
			id := queueID{g, storage.BucketID(q.Bucket), q.Destination}
			seen[id], busy = true, busy || q.Row.Error == "" && (q.Row.Waiting > 0 || q.Row.Walk != nil)
			s.ensureSender(ctx, running, id, q.Row)
			if q.Row.Error != "" {
				worker.Fail(ctx, errors.New(q.Destination+": "+q.Row.Error))
			}
		}
	}
	for id := range s.tested {
		if seen[id] || unread[id.group] {
			continue
		}
		if d := s.senders[id]; d != nil {
			d.stop(nil)
		}
		delete(s.senders, id)
		delete(s.tested, id)
	}
	if len(s.senders) > 0 && time.Since(s.shared) >= shareInterval {
		s.shareBandwidth(ctx, led)
	}
	s.queued.Store(len(s.tested) > 0)
	switch {
	case busy:
		return pollBusy
	case len(s.tested) > 0:
		return pollQueues
	}
	return pollIdle
}

// ensureSender makes sure that a queue has a sender as long as it needs one.
func (s *Service) ensureSender(ctx context.Context, running *sync.WaitGroup, id queueID, q *metapb.QueueRow) {
	d := s.senders[id]
	if d != nil && d.ctx.Err() != nil {
		d = nil
		delete(s.senders, id)
	}
	work := hasWork(q) || q.Error != ""
	at, _ := replication.Split(id.destination)
	last, p := s.tested[id], s.probes[at]
	if last.mark != "" && last.mark != q.Mark {
		p.changed = time.Now()
	}
	suspect := q.Mark != "" && (last.at.Before(p.changed) || time.Since(p.at) >= probeInterval)
	if d == nil && (work || suspect || time.Since(last.at) >= testInterval) {
		d = newSender(ctx, s, id)
		s.senders[id], last.at, p.at = d, time.Now(), time.Now()
		running.Go(d.run)
	}
	s.tested[id], s.probes[at] = lastTest{last.at, q.Mark}, p
	if d != nil {
		d.observe(q, work)
	}
}

func hasWork(q *metapb.QueueRow) bool { return q.GetWaiting()+q.GetFailed() > 0 || q.GetWalk() != nil }

// queues returns the queues of a range that q selects.
func (s *Service) queues(ctx context.Context, g topology.GroupID, q *metapb.QueuesQuery) (all []*metapb.QueueState, err error) {
	q = proto.CloneOf(q)
	for more := true; more; {
		var page *metapb.QueuesPage
		q.Limit = queuesPage
		if err := s.cfg.Meta.ReadGroup(ctx, g, func(v rangestate.Reader) (err error) {
			page, err = v.Queues(q)
			return err
		}); err != nil {
			return nil, err
		}
		if all, more = append(all, page.Queues...), page.More; more {
			q.AfterBucket, q.AfterDestination = all[len(all)-1].Bucket, all[len(all)-1].Destination
		}
	}
	return all, nil
}

// shareBandwidth divides the limit of each site equally among the ranges that have something to send to it.
func (s *Service) shareBandwidth(ctx context.Context, led []topology.GroupID) {
	s.shared = time.Now()
	sites, err := s.cfg.Sites.List(ctx)
	sites = slices.DeleteFunc(sites, func(s site.Site) bool { return s.BytesPerSecond == 0 })
	if err != nil || len(sites) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, shareInterval/2)
	defer cancel()
	mine, all := map[string]int{}, map[string]int{}
	for _, g := range s.cfg.Meta.AllRanges() {
		queues, _ := s.queues(ctx, g.ID, &metapb.QueuesQuery{}) // a range without a leader sends nothing
		busy := map[string]bool{}
		for _, q := range queues {
			name, _ := replication.Split(q.Destination)
			busy[name] = busy[name] || q.Row.Waiting > 0
		}
		for name, is := range busy {
			if is {
				all[name]++
			}
			if is && slices.Contains(led, g.ID) {
				mine[name]++
			}
		}
	}
	for _, at := range sites {
		if link, err := s.cfg.Sites.Link(ctx, at.Name); err == nil {
			others := all[at.Name] - mine[at.Name]
			n := max(mine[at.Name], 1) // it may get work before the next look
			link.SetShare(float64(n) / float64(n+others))
		}
	}
}

// bucket returns a bucket's row in the system group, by its ID or, if that is 0, by its name.
func (s *Service) bucket(ctx context.Context, id storage.BucketID, name string) (b *metapb.SysBucket, err error) {
	err = s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		if id == 0 {
			b, err = r.BucketByName(name)
		} else {
			b, err = r.BucketByID(id)
		}
		return err
	})
	return b, err
}

// open returns a destination of a bucket with the current settings of its site.
func (s *Service) open(ctx context.Context, b *metapb.SysBucket, destination string) (Destination, error) {
	name, bucket := replication.Split(destination)
	link, err := s.cfg.Sites.Link(ctx, name)
	if err != nil {
		return nil, err
	}
	if link.Site.Kind == site.Cairn && s.cfg.Fence != nil {
		link = s.cfg.Fence(link, b, destination)
	}
	return s.cfg.Open(link, bucket), nil
}
