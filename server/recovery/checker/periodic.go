package checker

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/s3api/kms"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/base/retry"
	"cairn/storage/chunkio"
	"cairn/storage/repair/walker"
	"cairn/storage/topology"
)

// MetadataCheck is the worker that finds damaged metadata before a request needs it. Where the system group is led, it
// reads every row once a day, and more often while something is damaged, so that status reflects a repair.
//
// Its walk has one part, which starts over after a restart: the counters match the rows only in the sum of all ranges.
// The position is the number of ranges read, and only shows the progress.
type MetadataCheck struct {
	*walker.Walker[int64]
	MetadataCheckConfig

	began    time.Time // of the latest check here
	caughtUp time.Time // start of the check whose findings the latest one here began with
}

// MetadataCheckConfig is the configuration of a MetadataCheck.
type MetadataCheckConfig struct {
	Checker     *Checker
	Keys        *kms.Service
	KeysMissing func() string // why this node cannot open the keys, or ""
	LeadsSystem func() bool
	File        walker.File
}

const (
	checkInterval   = 24 * time.Hour
	recheckInterval = time.Hour
	confirmDelay    = 2 * time.Minute
	// windowInterval replaces checkInterval in the window of resting drives, so that the daily passes move there.
	windowInterval = time.Hour
)

// NewMetadataCheck returns a MetadataCheck.
func NewMetadataCheck(cfg MetadataCheckConfig) *MetadataCheck {
	w := &MetadataCheck{MetadataCheckConfig: cfg}
	w.Walker = walker.New(walker.Config[int64]{
		Name: "metadata check", Period: checkInterval, Share: walker.ShareUsual, File: cfg.File, Now: cfg.Checker.Now, Walk: w.walk,
		Parts: func(context.Context) ([]walker.Part[int64], error) {
			return []walker.Part[int64]{{Name: "rows", Size: int64(len(cfg.Checker.Meta.AllRanges()))}}, nil
		},
	})
	return w
}

// Step implements worker.Worker.
func (w *MetadataCheck) Step(ctx context.Context) (int64, bool, error) {
	if w.LeadsSystem() && w.needsPass(w.latestFindings(ctx)) {
		w.Begin()
	} else {
		w.Abandon()
	}
	unreachable := slices.ContainsFunc(w.Keys.ServiceStates(), func(s kms.ServiceState) bool { return s.Health != kms.Reachable })
	if !w.Status().Began.IsZero() && (unreachable || w.KeysMissing() != "") { // without its keys, all that is encrypted looks damaged
		return 0, false, nil
	}
	return 0, false, w.Run(ctx)
}

// needsPass follows the latest check of any node, which may be a verification.
func (w *MetadataCheck) needsPass(last overview.FindingsReport) bool {
	every, now := checkInterval, w.Checker.Now()
	if w.Checker.Controller.InWindow() {
		every = windowInterval
	}
	if len(last.Problems) > 0 {
		every = recheckInterval
	}
	recent := func(at time.Time) bool { return !at.After(now) && now.Sub(at) < every }
	// What a verification could not reach is checked as soon as everything is back, and after that at the usual pace.
	return w.canCatchUp(last) && !w.isKnownCheck(last.At) || !recent(last.At) && !recent(w.began)
}

func (w *MetadataCheck) canCatchUp(last overview.FindingsReport) bool {
	return slices.ContainsFunc(last.Problems, func(p status.Problem) bool { return p.Unchecked }) && w.Checker.Controller.Topology().AllDrivesUp()
}

func (w *MetadataCheck) walk(ctx context.Context, cursor *walker.Cursor[int64]) error {
	c, last := w.Checker, w.latestFindings(ctx)
	now, unchecked := c.Now(), w.canCatchUp(last)
	ctx = chunkio.Background(ctx)
	found, err := c.checkRows(ctx, cursor)
	if err == nil && len(found) > 0 { // a change of the leader looks like damage, so only what is still found later counts
		retry.Sleep(ctx, confirmDelay)
		found, err = c.checkRows(ctx, cursor)
	}
	var replicas []status.Problem
	if err == nil && unchecked {
		replicas, err = c.checkReplicas(ctx)
	}
	if err != nil {
		return err
	}
	w.began, w.caughtUp = now, last.At
	known := slices.DeleteFunc(slices.Clone(last.Problems), func(p status.Problem) bool {
		return !overview.NeedsFullVerify(p.Kind) || unchecked && p.Kind == verify.KindReplica
	})
	if len(replicas) > 0 {
		last.Carried = now
	}
	c.Findings.Set(now, last.Carried, last.CarryOver(slices.Concat(known, replicas, found)))
	return nil
}

// isKnownCheck reports whether the check that began at this time is the latest one here, or the one before it.
func (w *MetadataCheck) isKnownCheck(at time.Time) bool {
	return at.Equal(w.began) || at.Equal(w.caughtUp)
}

// checkRows returns the problems of the metadata, as its leaders have it.
func (c *Checker) checkRows(ctx context.Context, cursor *walker.Cursor[int64]) ([]status.Problem, error) {
	meta := c.newVerifier(false)
	return verify.Rows(ctx, verify.Config{
		Topology: c.Controller.Topology, Meta: &throttledVerifier{verifier: meta, cursor: cursor},
		Others: meta.checkSystem, Now: c.Now, BucketName: c.Meta.BucketNames(ctx), DataDir: c.DataDir, SortBytes: c.SortBytes,
	})
}

// checkReplicas compares the replicas of all groups. If a node has only just returned, it tries again a little later.
func (c *Checker) checkReplicas(ctx context.Context) ([]status.Problem, error) {
	cfg := verify.Config{Topology: c.Controller.Topology, Meta: c.newVerifier(false), Now: c.Now}
	if found, err := verify.Replicas(ctx, cfg); err != nil || len(found) == 0 {
		return nil, err
	}
	retry.Sleep(ctx, confirmDelay)
	return verify.Replicas(ctx, cfg)
}

// throttledVerifier is a verifier that pauses most of the time.
type throttledVerifier struct {
	*verifier
	cursor *walker.Cursor[int64]
	ranges atomic.Int64
}

// Walk implements verify.Meta.
func (s *throttledVerifier) Walk(ctx context.Context, at topology.Pos, fn func(*rangestate.Item) error) (*verify.Range, error) {
	began := time.Now()
	out, err := s.verifier.Walk(ctx, at, fn)
	if n := s.ranges.Add(1); n > s.cursor.Position() {
		s.cursor.Advance(ctx, n, 1)
	}
	return out, cmp.Or(err, s.cursor.Rest(ctx, began))
}

// latestFindings returns the findings of the latest check of any node.
func (w *MetadataCheck) latestFindings(ctx context.Context) overview.FindingsReport {
	var all []*overview.FindingsReport
	for _, l := range w.Checker.NodeReports(ctx, w.Checker.Controller.Topology()) {
		all = append(all, l.Found)
	}
	return overview.MergeFindings(all)
}
