package replicate

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/server/replication/site"
	"cairn/storage/base/retry"
)

// Pauses after errors. Each is doubled up to its maximum.
const (
	retryMin  = 250 * time.Millisecond
	retryMax  = 10 * time.Second // while the destination is unreachable
	failedMin = 2 * time.Second
	failedMax = 2 * time.Minute // between passes over failed entries
	// idleAfter is how long a sender stays without work, so that the next write finds it ready.
	idleAfter = 10 * time.Second
)

var errRulesChanged = errors.New("the replication rules have changed")

// sender sends the entries of one queue under one version of its rules and its hold. It ends when these change.
type sender struct {
	svc  *Service
	id   queueID
	ctx  context.Context
	stop context.CancelCauseFunc

	rules   []*metapb.ReplicationRule // the enabled ones; set before the pools start
	hold    Hold                      // set with them
	leased  atomic.Int64              // when the last read of the rules began, since made
	created time.Time
	renew   slots

	queue  atomic.Pointer[metapb.QueueRow] // as last observed; read-only
	wakes  [5]chan struct{}                // one for each loop
	worked time.Time                       // when the queue last had work; only observe uses it
	ready  atomic.Bool                     // the destination was tested
	store  atomic.Pointer[string]          // with which the site was registered at the first connection

	testing slots
	reached time.Time // when the last successful test began; guarded by testing
	resultBuffer
}

// slots is a lock that is held for long, so that waiting for it has to end with a context. Its capacity is the number
// of holders.
type slots chan struct{}

func (t slots) acquire(ctx context.Context) bool {
	select {
	case t <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (t slots) release() { <-t }

func newSender(ctx context.Context, svc *Service, id queueID) *sender {
	d := &sender{svc: svc, id: id, created: time.Now(), renew: make(slots, 1), testing: make(slots, 1)}
	d.ctx, d.stop = context.WithCancelCause(ctx)
	for i := range d.wakes {
		d.wakes[i] = make(chan struct{}, 1)
	}
	d.resultBuffer.init()
	return d
}

// observe passes the queue's row to the sender, and stops it if it has been without work for long enough.
func (d *sender) observe(q *metapb.QueueRow, work bool) {
	d.queue.Store(q)
	if !work {
		if d.ready.Load() && d.isFlushed() && time.Since(d.worked) > idleAfter {
			d.stop(nil)
		}
		return
	}
	d.worked = time.Now()
	for _, wake := range d.wakes {
		signal(wake)
	}
}

func (d *sender) run() {
	defer d.stop(nil)
	began := time.Now()
	b, err := d.bucketRow(d.ctx)
	if err == nil {
		d.hold, err = d.svc.hold(d.ctx, d.id.destination)
	}
	if err != nil {
		retry.Sleep(d.ctx, time.Second)
		return
	}
	d.rules = replication.RulesTo(b.Replication, d.id.destination)
	d.leased.Store(int64(began.Sub(d.created)))
	ctx := site.WithGuard(d.ctx, d.holdLease)
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { d.flushResults(ctx) })
	loops.Go(func() { // rules also change while nothing is sent
		for retry.Sleep(ctx, objects.RulesLease) {
			_ = d.holdLease(ctx) // it stops the sender itself
		}
	})
	disabled := len(d.rules) == 0
	deferred := d.hold.WriteBack && slices.ContainsFunc(d.rules, (*metapb.ReplicationRule).GetWriteBack)
	if disabled || deferred { // the entries wait
		d.recordProblem(nil)
		d.ready.Store(true)
		return
	}
	loops.Go(func() { d.watchThreshold(ctx, d.wakes[0]) })
	if !d.awaitReachable(ctx, time.Now()) {
		return
	}
	d.ready.Store(true)
	loops.Go(func() { d.sendWaiting(ctx, d.wakes[1], smallPool(d.svc)) })
	loops.Go(func() { d.sendWaiting(ctx, d.wakes[2], largePool(d.svc)) })
	loops.Go(func() { d.sendFailed(ctx, d.wakes[3]) })
	d.walk(ctx, d.wakes[4])
}

// await waits until the queue's row meets a condition, and reports whether ctx is still active.
func (d *sender) await(ctx context.Context, wake chan struct{}, met func(*metapb.QueueRow) bool) bool {
	for {
		select {
		case <-wake:
			if met(d.queue.Load()) {
				return true
			}
		case <-ctx.Done():
			return false
		}
	}
}

func (d *sender) bucketRow(ctx context.Context) (b *metapb.BucketRow, err error) {
	err = d.svc.cfg.Meta.ReadGroup(ctx, d.id.group, func(v rangestate.Reader) (err error) {
		b, err = v.Bucket(d.id.bucket)
		return err
	})
	return b, err
}

// holdLease returns nil if the sender's rules were in force less than objects.RulesLease ago. A change of the rules is
// acknowledged only after that time, so a removed rule sends nothing afterwards, not even from a node that is cut off.
func (d *sender) holdLease(ctx context.Context) error {
	// A hold begins together with the role that lets a call through, so it cannot wait for the lease.
	if hold, err := d.svc.hold(ctx, d.id.destination); err != nil {
		return err
	} else if hold != d.hold {
		d.stop(errRulesChanged)
	}
	fresh := func() bool { return time.Since(d.created)-time.Duration(d.leased.Load()) < objects.RulesLease/2 }
	if fresh() {
		return context.Cause(d.ctx)
	}
	if !d.renew.acquire(ctx) {
		return context.Cause(ctx)
	}
	defer d.renew.release()
	for !fresh() {
		began := time.Now()
		b, err := d.bucketRow(ctx)
		if err != nil {
			return err
		}
		if !sameRules(replication.RulesTo(b.Replication, d.id.destination), d.rules) {
			d.stop(errRulesChanged)
			break
		}
		d.leased.Store(int64(began.Sub(d.created)))
	}
	return context.Cause(d.ctx)
}

func sameRules(a, b []*metapb.ReplicationRule) bool {
	return slices.EqualFunc(a, b, metapb.Equal)
}

func isMirrorRule(r *metapb.ReplicationRule) bool { return r.Id == objects.MirrorRule }

// connect returns both ends of the queue with their current settings.
func (d *sender) connect(ctx context.Context) (*Source, Destination, error) {
	b, err := d.svc.bucket(ctx, d.id.bucket, "")
	if err != nil {
		return nil, nil, err
	}
	// The range learns of a removal later. Until then, the rule's changes would pass for those of an ordinary one.
	if slices.ContainsFunc(d.rules, isMirrorRule) && !slices.ContainsFunc(b.Replication.GetRules(), isMirrorRule) {
		return nil, nil, errRulesChanged
	}
	to, err := d.svc.open(ctx, b, d.id.destination)
	if p, ok := to.(peer); ok {
		if d.store.CompareAndSwap(nil, new(p.link.Site.Store)); *d.store.Load() != p.link.Site.Store {
			d.stop(errRulesChanged) // the next sender learns the new store's mark before it sends a delete
			return nil, nil, errRulesChanged
		}
	}
	src := d.svc.source(b, d.id.destination)
	d.mu.Lock()
	defer d.mu.Unlock()
	src.mark, src.hold, src.standby = d.state.GetMark(), d.hold, src.sharesHome(d.state)
	return src, to, err
}

// awaitReachable returns when a test of the destination has succeeded that began after since. It returns false if ctx
// ends first. During an outage, all pools wait here, and one small request at a time tries the site.
func (d *sender) awaitReachable(ctx context.Context, since time.Time) bool {
	if !d.testing.acquire(ctx) {
		return false
	}
	defer d.testing.release()
	backoff := retry.Backoff{Min: retryMin, Max: retryMax}
	for d.reached.Before(since) {
		began := time.Now()
		state, err := d.test(ctx)
		if ctx.Err() != nil {
			return false
		}
		if d.recordProblem(err); err == nil {
			d.reached = began
			d.recordDestinationState(state)
			break
		}
		if !backoff.Wait(ctx) {
			return false
		}
	}
	return true
}

func (d *sender) test(ctx context.Context) (*sitepb.BucketState, error) {
	src, _, err := d.connect(ctx)
	if err != nil {
		return nil, err
	}
	return d.svc.testDestination(ctx, src.row, d.id.destination, d.rules)
}

// watchThreshold reports the entries that are older than a threshold of the rules, which causes their events.
func (d *sender) watchThreshold(ctx context.Context, wake chan struct{}) {
	var thresholds []uint32
	for _, r := range d.rules {
		if m := replication.ThresholdMinutes(r); m != 0 && !slices.Contains(thresholds, m) {
			thresholds = append(thresholds, m)
		}
	}
	if len(thresholds) == 0 {
		return
	}
	after := make([]struct{ waiting, failed uint64 }, len(thresholds))
	for d.await(ctx, wake, hasWork) && retry.Sleep(ctx, 10*time.Second) {
		for i, minutes := range thresholds {
			after[i].waiting = d.reportLate(ctx, minutes, false, after[i].waiting)
			after[i].failed = d.reportLate(ctx, minutes, true, after[i].failed)
		}
	}
}

// reportLate reports the waiting or the failed entries after a sequence that are older than minutes. It returns the
// sequence after which to continue next time.
func (d *sender) reportLate(ctx context.Context, minutes uint32, failed bool, after uint64) uint64 {
	for {
		page, err := d.svc.entries(ctx, d.id, failed, after)
		if err != nil || len(page.Seqs) == 0 {
			return after
		}
		for n, e := range page.Entries {
			if d.svc.cfg.Meta.NowMS()-e.TimeMs <= int64(minutes)*time.Minute.Milliseconds() {
				return after
			}
			if !e.Late && !d.add(ctx, func(op *metapb.SettleEntriesOp) { op.Late = append(op.Late, page.Seqs[n]) }) {
				return after
			}
			after = page.Seqs[n]
		}
	}
}

// lowestThreshold returns the lowest threshold of the rules in minutes, or 0 if none has one.
func lowestThreshold(rules []*metapb.ReplicationRule) (minutes uint32) {
	for _, r := range rules {
		if m := replication.ThresholdMinutes(r); m != 0 && (minutes == 0 || m < minutes) {
			minutes = m
		}
	}
	return minutes
}
