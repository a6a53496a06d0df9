// Package usage records stored bytes, requests and traffic for each day, bucket and account, and reports them by month.
//
// Every node counts its requests in memory, and adds them to rows of the system group (count.go). One node records the
// sizes that have changed (measure.go). A size applies until the next one, so idle buckets and days on which the store
// was off need no writes. Two stores that replicate as a whole merge each other's rows (sync.go).
//
// Rows (package rows). They are written quietly, so that gateways keep their caches:
//
//	usage/MONTH/ACCOUNTID/BUCKET   row. A name means the same on both stores, and outlives its bucket
//	usage/MONTH/ACCOUNTID/*        row of the account's buckets that cannot have their own
//	usage/MONTH/~                  row, the month's marker: the sizes of the month before have been carried over
//	usagebatch/NODE                batchRow
package usage

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/s3api/auth/iam"
	"cairn/s3api/objects/rows"
	"cairn/server/status"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// Config configures a Service. All fields are required.
type Config struct {
	Meta     rows.Meta
	Node     topology.NodeID
	StoreID  func() string
	Accounts []iam.Account
	Leads    func() bool      // reports whether this node does the periodic work of the store
	Now      func() time.Time // dates requests
	Time     func() topology.Time
	// Sizes calls fn with the present usage of every bucket.
	Sizes func(ctx context.Context, fn func(*status.BucketUsage) error) error
	Peer  Peer
}

const (
	operation = "usage" // Op of errors

	monthsKept   = 13      // before the current one
	monthRowsMax = 50_000  // further buckets share a row of their account
	pendingMax   = 100_000 // counters in memory; further buckets share one of their account
	batchMax     = 80      // buckets of one command; each may read three rows
	syncInterval = 5 * time.Minute
)

// Service is a node's part of the usage history. It is safe for concurrent use.
type Service struct {
	cfg Config

	mu      sync.Mutex
	pending map[counterKey]*traffic

	flushing    *semaphore.Weighted
	unconfirmed *batch // may or may not have been added; guarded by flushing
}

// New returns a Service. It does nothing periodically before Run.
func New(cfg Config) *Service {
	cfg.Meta = rows.Quiet(cfg.Meta)
	return &Service{cfg: cfg, pending: map[counterKey]*traffic{}, flushing: semaphore.NewWeighted(1)}
}

// Run saves counts, measures sizes and reads the other store's rows until ctx ends. With many buckets, it pauses
// longer. runner may be nil.
func (s *Service) Run(ctx context.Context, runner *worker.Runner) {
	var loops sync.WaitGroup
	defer loops.Wait()
	repeat := func(name string, everywhere bool, step func() (pause time.Duration, err error)) {
		ctx := runner.Service(ctx, name)
		loops.Go(func() {
			// The first pause is random, so that nodes do not change the same rows at the same time.
			for pause := time.Minute - rand.N(30*time.Second); retry.Sleep(ctx, pulse.After(pause)); {
				var err error
				if pause = time.Minute; everywhere || s.cfg.Leads() {
					pause, err = step()
				}
				worker.Report(ctx, err)
			}
		})
	}
	repeat("usage counts", true, func() (time.Duration, error) {
		buckets, err := s.Flush(ctx)
		return time.Duration(min(1+buckets/1000, 5)) * time.Minute, err
	})
	repeat("usage sizes", false, func() (time.Duration, error) {
		buckets, err := s.measure(ctx)
		return min(5*time.Minute+time.Duration(buckets)*time.Second, time.Hour), errors.Join(err, s.expire(ctx))
	})
	puller := &puller{Service: s}
	repeat("usage replication", false, func() (time.Duration, error) { return syncInterval, puller.step(ctx) })
}
