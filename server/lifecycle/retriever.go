package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

const (
	retrievalPage     = 500              // timers that are read together
	retrievalParallel = 8                // versions that are read at the same time
	retrievalsMax     = 100_000          // unfinished retrievals in memory; further ones start over in each round
	retrievalRetryMax = 10 * time.Minute // between attempts for data that cannot be read
)

// RetrieverConfig configures a Retriever. All fields are required.
type RetrieverConfig struct {
	Meta    *metaclient.Client
	Groups  *multiraft.Host
	Objects *objects.Store
}

// Retriever is the worker that completes the restores of archived versions by reading their data. The timer rows of the
// ranges are its queue, so a new leader takes over all of them.
type Retriever struct {
	cfg        RetrieverConfig
	unfinished map[versionID]*retrieval
	round      int
	failure    atomic.Pointer[RetrievalFailure]
}

// RetrievalFailure describes the restores whose data could not be read.
type RetrievalFailure struct {
	Count       int
	Bucket, Key string // of the first one
	Err         error
}

type versionID struct {
	bucket, seq uint64
	key         string
}

type retrieval struct {
	id       versionID
	readyMS  int64 // identifies the restore
	pos      objects.ReadPosition
	done     bool
	err      error // of the latest attempt
	failures int
	retryAt  time.Time
	round    int // the latest one that saw its timer
}

// retrievalRound contains the results of one pass over all timers.
type retrievalRound struct {
	done    int64
	more    bool
	failure RetrievalFailure
}

// NewRetriever returns a Retriever.
func NewRetriever(cfg RetrieverConfig) *Retriever {
	return &Retriever{cfg: cfg, unfinished: map[versionID]*retrieval{}}
}

// Name returns the name of the worker.
func (r *Retriever) Name() string { return "retrievals" }

// Failure returns the failures of the latest round, or nil. It is safe for concurrent use.
func (r *Retriever) Failure() *RetrievalFailure { return r.failure.Load() }

// Step continues each retrieval that is due, and returns how many have ended.
func (r *Retriever) Step(ctx context.Context) (done int64, more bool, err error) {
	r.round++
	var round retrievalRound
	for _, g := range r.cfg.Groups.LedRanges() {
		err = errors.Join(err, r.scanRange(ctx, g, &round))
	}
	if err == nil {
		maps.DeleteFunc(r.unfinished, func(_ versionID, v *retrieval) bool { return v.round != r.round })
	}
	if round.failure.Count > 0 {
		r.failure.Store(&round.failure)
		worker.Fail(ctx, round.failure.Err)
	} else if err == nil {
		r.failure.Store(nil)
	}
	return round.done, round.more, err
}

func (r *Retriever) scanRange(ctx context.Context, g topology.GroupID, round *retrievalRound) error {
	for after := (*metapb.EventTimerID)(nil); ; {
		var page []rangestate.EventTimer
		if err := r.cfg.Meta.ReadGroup(ctx, g, func(v rangestate.Reader) (err error) {
			page, err = v.EventTimers(after, retrievalPage)
			return err
		}); err != nil {
			return err
		}
		for _, v := range r.retrieveDue(ctx, page) {
			r.recordResult(ctx, v, round)
		}
		if len(page) < retrievalPage {
			return nil
		}
		after = page[len(page)-1].ID
	}
}

// retrieveDue continues the due retrievals of a page, and returns them, including those that wait for a retry.
func (r *Retriever) retrieveDue(ctx context.Context, page []rangestate.EventTimer) (due []*retrieval) {
	var group errgroup.Group
	group.SetLimit(retrievalParallel)
	for _, t := range page {
		if !t.Row.Unconfirmed || t.Row.ReadyMs > r.cfg.Meta.NowMS()+objects.RetrievalLead.Milliseconds() {
			continue
		}
		id := versionID{t.ID.Bucket, t.ID.VersionSeq, string(t.ID.Key)}
		v := r.unfinished[id]
		if v == nil || v.readyMS != t.Row.ReadyMs {
			v = &retrieval{id: id, readyMS: t.Row.ReadyMs}
		}
		v.round, due = r.round, append(due, v)
		if time.Now().Before(v.retryAt) {
			continue
		}
		group.Go(func() error {
			if v.done, v.err = r.cfg.Objects.Retrieve(ctx, t.ID, &v.pos); v.err != nil {
				v.failures++
				v.retryAt = time.Now().Add(retry.Delay(time.Second, retrievalRetryMax, v.failures))
			}
			return nil
		})
	}
	_ = group.Wait() // each retrieval has its own error
	return due
}

func (r *Retriever) recordResult(ctx context.Context, v *retrieval, round *retrievalRound) {
	delete(r.unfinished, v.id)
	if v.done {
		round.done++
		return
	}
	if len(r.unfinished) < retrievalsMax {
		r.unfinished[v.id] = v
		round.more = round.more || v.err == nil
	}
	if v.err == nil || errors.Is(v.err, objects.ErrRetrieving) {
		return
	}
	if round.failure.Count == 0 {
		round.failure = RetrievalFailure{Bucket: r.bucketName(ctx, storage.BucketID(v.id.bucket)), Key: v.id.key, Err: v.err}
	}
	round.failure.Count++
}

// bucketName returns the name of a bucket for messages, or its ID if that cannot be read.
func (r *Retriever) bucketName(ctx context.Context, id storage.BucketID) string {
	var row *metapb.SysBucket
	err := r.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		row, err = r.BucketByID(id)
		return err
	})
	if err != nil {
		return fmt.Sprint(id)
	}
	return row.Name
}
