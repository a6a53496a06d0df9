// Package failover decides which site accepts writes, and moves that to another site.
//
// A bucket's home (metapb.BucketHome) is the only site that accepts its writes. Homes are ordered by their number, and
// on every contact the lower one gives way. A number and a store always mean the same thing, so a write of a home that
// is late or repeated changes nothing. A planned move takes two numbers. The first one closes the home. The second one
// names its successor, after all queues to that site are empty and the sites are proved equal (proof.go). One row
// decides between a successor and a cancellation.
//
// Two buckets share a home only if each has a replication rule to the other. So a bucket that only receives, for
// example an archive of several sites, is never closed.
//
// A primary store also replicates its users and bucket settings to a secondary store. It compares hashes and sends what
// differs, so there is no log that could lose or reorder a change. The role of the primary moves like a home.
//
// Every call has a fence (sitepb.Fence). With it, a receiver rejects the objects of another bucket or of a former peer,
// and holds back those whose policies have not arrived (fence.go). A store also learns from it that it has gone back in
// time (history.go), and then lets its peer take over (authority.go).
//
// Rows in the system group (package rows):
//
//	history/doubt         stalenessRow
//	history/hold          holdRow
//	history/isolated      empty
//	history/own           historyRow
//	history/peers/STORE   peerRow
//	history/restored      restoreMark
//	history/strangers     peerRow
//	homes/BUCKETID        homeRow
//	mirror/local          localRow
//	mirror/mover          moverRow
//	mirror/role           roleRow
//	mirror/shared         sharedRow
//	mirror/state          stateRow
package failover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"cairn/cluster/controller/generation"
	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/objects"
	"cairn/server/replication/replicate"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
)

// Config configures a Service. All fields are required.
type Config struct {
	Meta       *metaclient.Client
	Objects    *objects.Store
	Identities *iam.Service
	Keys       Keys
	Sites      *site.Registry
	Region     string
	Accounts   []iam.Account // the root account first
	// Offsite returns a sentence for each off-site bucket whose rounds and deletes depend on MayExpire.
	Offsite func(context.Context) ([]string, error)
	// Queues returns the state of replication of a bucket, or of all buckets for "".
	Queues func(ctx context.Context, bucket string) ([]status.Replication, error)
	// UsagePage is usage.Service.Page.
	UsagePage func(ctx context.Context, after string, hash []byte) ([]*sitepb.Item, error)
	// Replication compares buckets with other sites. It is created after this service.
	Replication func() *replicate.Service
	Generation  func() generation.Record // of this node
	Leads       func() bool              // reports whether this node does the periodic work of the store
	Now         func() time.Time
	Logger      *slog.Logger
	Runner      *worker.Runner // lists the loops; may be nil
}

const (
	operation = "failover" // Op of errors

	contactInterval   = 10 * time.Second // how often other sites are asked while nothing changes
	pollInterval      = time.Second      // how often the primary looks for changes of its settings
	cleanupInterval   = 2 * time.Second
	bucketConcurrency = 8
	listedMax         = 20 // names or problems in a plan or a status

	// forcedStep is what a forced move adds to a number. It must outweigh planned moves that the lost site has begun or
	// cancelled without this site's knowledge.
	forcedStep = 1000
	// stopStep is what the end of a pair adds. It must outweigh all forced moves of a peer that has not learned of it.
	stopStep   = 1_000_000 * forcedStep
	numberMax  = 1 << 62 // of another site, so that a number never overflows
	idBytesMax = 64
)

// Service is a node's part of failover. It is safe for concurrent use.
type Service struct {
	cfg       Config
	roundLock chan struct{} // has an element during a round
	keys      sentKeys      // guarded by roundLock

	startupDone     chan struct{} // is closed when contactPeersAtStartup has ended
	cachedAuthority atomic.Pointer[cachedAuthority]
	shownPlan       atomic.Pointer[status.HoldPlan] // the last result of PlanHold; read-only
	stamping        chan struct{}                   // has an element while a stamp is written
	stamped         bool                            // this process has begun a run; guarded by stamping

	mu            sync.Mutex
	nonMembers    map[string]time.Time // see Reconcile
	cachedSummary summary              // see summary
}

// New returns a Service. It does nothing periodically before Run.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, roundLock: make(chan struct{}, 1), startupDone: make(chan struct{}), stamping: make(chan struct{}, 1)}
}

// Run stays in contact with other sites until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	s.contactPeersAtStartup(ctx)
	loops.Go(func() { s.runPeriodically(ctx, "failover role", pollInterval, (&stalenessTask{Service: s}).step) })
	loops.Go(func() { s.runPeriodically(ctx, "failover heartbeat", contactInterval, s.heartbeat) })
	loops.Go(func() { s.runCleanup(ctx) })
	s.runPeriodically(ctx, "failover mirror", pollInterval, (&mirrorTask{Service: s}).step)
}

// runCleanup ends interrupted moves, and the holds and consents that are no longer needed, until ctx ends.
func (s *Service) runCleanup(ctx context.Context) {
	moves, holds := &moveTask{Service: s}, &holdTask{Service: s}
	s.runPeriodically(ctx, "failover cleanup", cleanupInterval, func(ctx context.Context) error {
		st, err := s.authority(ctx)
		if err == nil && st.expiryWaits {
			err = s.removeNeedlessMark(ctx)
		}
		if err != nil || (!st.recorded && !st.hold.Restored) { // the store never had a site
			return err
		}
		return errors.Join(moves.step(ctx), holds.step(ctx), s.cfg.Replication().EndConsents(ctx))
	})
}

// runPeriodically calls step periodically while this node leads. With many buckets or users, it pauses longer.
func (s *Service) runPeriodically(ctx context.Context, name string, every time.Duration, step func(context.Context) error) {
	ctx = s.cfg.Runner.Service(ctx, name)
	for pause := pulse.After(every); retry.Sleep(ctx, pause); {
		began := time.Now()
		if s.cfg.Leads() {
			if err := step(ctx); err != nil && ctx.Err() == nil {
				worker.Fail(ctx, err)
				s.cfg.Logger.Debug("contact with another site failed, will retry", "err", err)
			}
		}
		worker.Report(ctx, nil)
		pause = pulse.After(every) + min(2*time.Since(began), 5*every)
	}
}

// await calls try until it returns nil or InvalidState. If ctx ends first, it returns the last reason.
func await(ctx context.Context, try func() error) (last error) {
	// The pause grows slowly, because writes may be stopped until the next attempt.
	for pause := 50 * time.Millisecond; ; pause = min(pause+pause/8, time.Second) {
		err := try()
		if err == nil || errs.Is(err, errs.InvalidState) {
			return err
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !retry.Sleep(ctx, pause) {
			return last
		}
	}
}

func (s *Service) self() string { return s.cfg.Meta.StoreID() }

// refuse returns an error that waiting does not resolve.
func refuse(format string, args ...any) error {
	return errs.Newf(errs.InvalidState, "", "", format, args...)
}

func malformedError() error {
	return errs.New(errs.InvalidRequest, operation, "", "the call of the other site is malformed")
}

func needsRootError() error {
	return errs.New(errs.InvalidRequest, operation, "", "whole stores replicate only with root credentials: register the site with those of its store")
}

// dispatch authorizes and handles a call of failover.proto.
func (s *Service) dispatch(ctx context.Context, acct objects.Account, secret, call string, message []byte) ([]byte, error) {
	if call == sitepb.CallHomes {
		return serve(ctx, message, func(ctx context.Context, in *sitepb.HomesRequest) (*sitepb.HomesResponse, error) {
			return s.serveHomes(ctx, acct, in)
		})
	}
	if !acct.Is(s.cfg.Accounts[0].ID) {
		return nil, needsRootError()
	}
	switch call {
	case sitepb.CallRole:
		return serve(ctx, message, s.serveRole)
	case sitepb.CallKeys:
		return serve(ctx, message, s.serveKeys)
	case sitepb.CallJoin:
		return serve(ctx, message, s.serveJoin)
	case sitepb.CallItems:
		return serve(ctx, message, s.serveItems)
	case sitepb.CallApply:
		return serve(ctx, message, func(ctx context.Context, in *sitepb.ApplyRequest) (*sitepb.ApplyResponse, error) {
			if err := openItems(in.Items, secret); err != nil {
				return nil, err
			}
			return s.serveApply(ctx, in)
		})
	case sitepb.CallUsage:
		return serve(ctx, message, s.serveUsage)
	case sitepb.CallVersions:
		return serve(ctx, message, s.serveVersions)
	}
	return nil, errs.New(errs.NotImplemented, operation, "", "this release does not know the call: upgrade the site")
}

func serve[T any, In interface {
	*T
	proto.Message
}, Out proto.Message](ctx context.Context, message []byte, fn func(context.Context, In) (Out, error)) ([]byte, error) {
	in := In(new(T))
	if sitepb.Unmarshal(message, in) != nil {
		return nil, malformedError()
	}
	out, err := fn(ctx, in)
	if err != nil {
		return nil, err
	}
	return sitepb.Marshal(out)
}

// call makes a call to a site.
func (s *Service) call(ctx context.Context, at, name string, in, out proto.Message) error {
	_, err := s.callWithFence(ctx, at, name, in, out)
	return err
}

// callWithFence is like call, and returns the fence of the response. That is nil unless the registered store has sent
// one.
func (s *Service) callWithFence(ctx context.Context, at, name string, in, out proto.Message) (reply *sitepb.Fence, err error) {
	link, err := s.cfg.Sites.Link(ctx, at)
	if err != nil {
		return nil, fmt.Errorf("site %s: %s", at, printable(err.Error()))
	}
	return s.callLink(ctx, link, name, in, out)
}

// callLink is callWithFence for a call that depends on the site's settings, which may change at any time.
func (s *Service) callLink(ctx context.Context, link *site.Link, name string, in, out proto.Message) (reply *sitepb.Fence, err error) {
	fenced := link.Fenced(outgoingFencer{Service: s, to: link.Site.Store, reply: func(f *sitepb.Fence) { reply = f }})
	if err := fenced.Call(ctx, &site.Call{Name: name, In: in, Out: out}); err != nil {
		return nil, fmt.Errorf("site %s: %s", link.Site.Name, printable(err.Error()))
	}
	return reply, nil
}

func wrongStoreError(at string) error {
	return errors.New("site " + at + " is no longer the store that was registered: correct its endpoint, or register it again with --replace")
}

// printable returns a text of another site without control characters, and with at most 500 bytes.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r >= 0x7f && r < 0xa0 {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(text[:min(len(text), 500)], "?"))
}

// buckets returns all buckets that clients can see.
func (s *Service) buckets(ctx context.Context) (all []*metapb.SysBucket, err error) {
	err = s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		all, err = s.bucketsIn(r)
		return err
	})
	return all, err
}

// bucketsOfAnyAccount is buckets, but includes those of accounts that the configuration lacks. Their rules run, too.
func (s *Service) bucketsOfAnyAccount(ctx context.Context) (all []*metapb.SysBucket, err error) {
	err = s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		all = nil
		for after := storage.BucketID(0); ; {
			page, err := r.AllBuckets(after, 1000)
			if err != nil || len(page) == 0 {
				return err
			}
			for _, listed := range page {
				b, err := r.BucketByName(listed.Name)
				if unlessDeleted(err) != nil {
					return err
				}
				if after = storage.BucketID(listed.Id); err == nil && b.Id == listed.Id {
					all = append(all, b)
				}
			}
		}
	})
	return all, err
}

// EachRule calls fn with the replication rules of all buckets.
func (s *Service) EachRule(ctx context.Context, fn func(*metapb.ReplicationRule)) error {
	all, err := s.buckets(ctx)
	for _, b := range all {
		for _, rule := range b.Replication.GetRules() {
			fn(rule)
		}
	}
	return err
}

func (s *Service) bucketsIn(r sysstate.Reader) (all []*metapb.SysBucket, err error) {
	err = s.eachListed(r, func(listed *metapb.SysBucket) error {
		b, err := r.BucketByName(listed.Name)
		if err == nil {
			all = append(all, b)
		}
		return unlessDeleted(err)
	})
	return all, err
}

// eachListed calls fn with every bucket, without the fields that may be long.
func (s *Service) eachListed(r sysstate.Reader, fn func(*metapb.SysBucket) error) (err error) {
	for _, a := range s.cfg.Accounts {
		for after, more := "", true; more; {
			var page []*metapb.SysBucket
			if page, more, err = r.ListBuckets(a.ID, "", after, 1000); err != nil {
				return err
			}
			for _, b := range page {
				if err := fn(b); err != nil {
					return err
				}
				after = b.Name
			}
		}
	}
	return nil
}

// bucket returns a bucket with every change that any node has seen, even if it is not acknowledged yet.
func (s *Service) bucket(ctx context.Context, name string) (b *metapb.SysBucket, err error) {
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		b, err = r.BucketByName(name)
		return err
	})
	return b, err
}

// forEachParallel calls fn for all elements, a few at a time, and returns the first error.
func forEachParallel[T any](all []T, fn func(i int, one T) error) error {
	var calls errgroup.Group
	calls.SetLimit(bucketConcurrency)
	for i, one := range all {
		calls.Go(func() error { return fn(i, one) })
	}
	return calls.Wait()
}

// joinNames returns the first names as a text.
func joinNames(names []string) string {
	if len(names) <= listedMax {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:listedMax], ", "), len(names)-listedMax)
}
