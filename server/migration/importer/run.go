package importer

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/base/pulse"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
)

const (
	pollInterval     = 2 * time.Second // at the job. A command through this node does not wait for that
	progressInterval = 2 * time.Second
	waitMin          = time.Second // before a step that has failed is repeated
	waitMax          = 30 * time.Second
)

// Run does this node's background work until ctx ends, and returns when it has stopped.
func (s *Service) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for range readCopiers {
		running.Go(func() { s.copyRead(ctx) })
	}
	var generation int64 // of the job that is being worked on; 0: none
	stop := func() {}
	defer func() { stop() }()
	for ok := true; ok; ok = retry.SleepOrWake(ctx, pulse.After(pollInterval), s.poke) {
		var j *job
		if s.cfg.Leads() {
			var err error
			if j, err = s.job(ctx); err != nil && !errs.Is(err, errs.NotFound) {
				worker.Report(ctx, err)
				continue
			}
		}
		if j == nil || j.Phase.Ended() {
			j = &job{}
			worker.Report(ctx, nil) // during an import, publish reports
		}
		if j.Generation != generation {
			stop()
			if generation, stop = j.Generation, func() {}; generation != 0 {
				stop = s.begin(ctx, j)
			}
		}
	}
}

// jobRunner is the background work on one generation of a job.
type jobRunner struct {
	*Service
	job   *job
	added chan struct{} // a pass has added versions
	// repeated means that finish has started over because of versions that the comparison has not seen.
	repeated bool

	mu       sync.Mutex
	doing    [2]string // the listing and the copy
	waiting  int       // steps that have failed and are being repeated
	progress progress
}

// begin starts the work on a job. stop ends it and waits for that.
func (s *Service) begin(ctx context.Context, j *job) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	w := &jobRunner{Service: s, job: j, added: make(chan struct{}, 1)}
	var running sync.WaitGroup
	running.Go(func() { w.publishProgress(ctx) })
	step := func(run func(context.Context) error) { running.Go(func() { _ = w.retryStep(ctx, run) }) } // fails only with ctx
	switch j.Phase {
	case Preparing:
		step(func(ctx context.Context) error {
			if j.Generation > 1 && !retry.Sleep(ctx, sourceTTL) { // until then, a node may use the store of the previous start
				return ctx.Err()
			}
			return w.prepare(ctx)
		})
	case Running, Blocked:
		step(w.listLoop)
		step(w.copyLoop)
	case Finishing:
		step(w.finish)
	case Canceling:
		step(w.cancel)
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// retryStep repeats a step until it succeeds or ctx ends. Meanwhile, the status shows its error.
func (w *jobRunner) retryStep(ctx context.Context, step func(context.Context) error) error {
	backoff := retry.Backoff{Min: waitMin, Max: waitMax}
	for {
		began := time.Now()
		err := step(ctx)
		if err == nil || ctx.Err() != nil {
			return ctx.Err()
		}
		if time.Since(began) > 2*waitMax {
			backoff.Reset()
		}
		done := w.setWaiting(err)
		backoff.Wait(ctx)
		done()
	}
}

// setWaiting records why a step waits, until done is called.
func (w *jobRunner) setWaiting(err error) (done func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.progress.Error == "" {
		w.progress.ErrorSince = w.cfg.Now().UTC().Truncate(time.Second)
		if !errs.Is(err, errs.Closed) {
			w.cfg.Logger.Warn("the import waits", "error", explain(err))
		}
	}
	w.waiting, w.progress.Error = w.waiting+1, clip(explain(err))
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.waiting--
	}
}

// succeeded records that a request to the old store has worked, which ends the error unless a step still waits.
func (w *jobRunner) succeeded() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.waiting == 0 && w.progress.Error != "" {
		w.cfg.Logger.Info("the import continues")
		w.progress.Error, w.progress.ErrorSince = "", time.Time{}
	}
}

// Lanes of the work.
const (
	listing = iota
	copying
)

// setActivity records what a loop does, until done is called.
func (w *jobRunner) setActivity(lane int, what string) (done func()) {
	set := func(what string) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.doing[lane] = what
	}
	set(what)
	return func() { set("") }
}

// publishProgress stores the progress whenever it has changed, until ctx ends.
func (w *jobRunner) publishProgress(ctx context.Context) {
	var stored *progress
	at, copied, fetched := time.Now(), w.copied.Load(), w.fetched.Load()
	for retry.Sleep(ctx, progressInterval) {
		w.mu.Lock()
		p := w.progress
		if p.Doing = w.doing[listing] + w.doing[copying]; w.doing[listing] != "" && w.doing[copying] != "" {
			p.Doing = w.doing[listing] + ", " + w.doing[copying]
		}
		w.mu.Unlock()
		if p.Error != "" {
			worker.Fail(ctx, errors.New(p.Error))
		}
		worker.Report(ctx, nil)
		seconds, nowCopied, nowFetched := time.Since(at).Seconds(), w.copied.Load(), w.fetched.Load()
		p.PerSecond, p.BytesPerSecond = math.Ceil(float64(nowCopied-copied)/seconds), math.Ceil(float64(nowFetched-fetched)/seconds)
		at, copied, fetched = time.Now(), nowCopied, nowFetched
		if (stored == nil || p != *stored) && w.putRow(ctx, w.job.Generation, progressKey, &p) == nil {
			stored = &p
		}
	}
}

// advance changes the job, unless an operator has done so first. The work then starts over.
func (w *jobRunner) advance(ctx context.Context, change func(*job)) error {
	return w.changeJob(ctx, func(j *job) (bool, error) {
		if j.Generation != w.job.Generation {
			return false, nil
		}
		was := j.Phase
		if change(j); j.Phase != was {
			w.cfg.Logger.Info("the import has reached another phase", "phase", string(j.Phase))
		}
		return true, nil
	})
}
