package checker

import (
	"context"
	"slices"
	"time"

	"cairn/cluster"
	"cairn/cluster/rangestate"
	"cairn/s3api/kms"
	"cairn/server/monitoring/overview"
	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage/chunkio"
	"cairn/storage/retry"
)

// MetadataCheck is the worker that finds damaged metadata before a request needs it. Where the system group is led, it
// reads every row once a day, and more often while something is damaged, so that status reflects a repair.
type MetadataCheck struct {
	Checker     *Checker
	Keys        *kms.Service
	KeysMissing func() string // why this node cannot open the keys, or ""
	LeadsSystem func() bool
	NodeReports func(context.Context, *cluster.Topology) map[cluster.NodeID]*overview.NodeReport

	began    time.Time // of the latest check here
	caughtUp time.Time // start of the check whose findings the latest one here began with
}

const (
	checkInterval   = 24 * time.Hour
	recheckInterval = time.Hour
	confirmDelay    = 2 * time.Minute
	// pauseFactor limits the load to a twentieth of a core: after reading a range, the check pauses for this many
	// times as long.
	pauseFactor = 20
)

// Name implements worker.Worker.
func (*MetadataCheck) Name() string { return "metadata check" }

// Step implements worker.Worker.
func (w *MetadataCheck) Step(ctx context.Context) (int64, bool, error) {
	c := w.Checker
	unreachable := slices.ContainsFunc(w.Keys.ServiceStates(), func(s kms.ServiceState) bool { return s.Health != kms.Reachable })
	if !w.LeadsSystem() || unreachable || w.KeysMissing() != "" { // without its keys, all that is encrypted looks damaged
		return 0, false, nil
	}
	last := w.latestFindings(ctx)
	every := checkInterval
	if len(last.Problems) > 0 {
		every = recheckInterval
	}
	now := c.Now()
	// What a verification could not reach is checked as soon as everything is back, and after that at the usual pace.
	unchecked := slices.ContainsFunc(last.Problems, func(p status.Problem) bool { return p.Unchecked }) && c.Controller.Topology().AllDrivesUp()
	catchUp := unchecked && !w.isKnownCheck(last.At)
	if recent := func(at time.Time) bool { return !at.After(now) && now.Sub(at) < every }; !catchUp && (recent(last.At) || recent(w.began)) {
		return 0, false, nil
	}
	w.caughtUp = last.At
	w.began = now
	ctx = chunkio.Background(ctx)
	found, err := c.checkRows(ctx)
	if err == nil && len(found) > 0 { // a change of the leader looks like damage, so only what is still found later counts
		retry.Sleep(ctx, confirmDelay)
		found, err = c.checkRows(ctx)
	}
	var replicas []status.Problem
	if err == nil && unchecked {
		replicas, err = c.checkReplicas(ctx)
	}
	if err != nil {
		w.began = time.Time{}
		return 0, false, err
	}
	known := slices.DeleteFunc(slices.Clone(last.Problems), func(p status.Problem) bool {
		return !needsFullVerify(p.Kind) || unchecked && p.Kind == verify.KindReplica
	})
	c.Findings.Set(now, last.CarryOver(slices.Concat(known, replicas, found)))
	return int64(len(found)), false, nil
}

// isKnownCheck reports whether the check that began at this time is the latest one here, or the one before it.
func (w *MetadataCheck) isKnownCheck(at time.Time) bool {
	return at.Equal(w.began) || at.Equal(w.caughtUp)
}

// checkRows returns the problems of the metadata, as its leaders have it.
func (c *Checker) checkRows(ctx context.Context) ([]status.Problem, error) {
	meta := c.newVerifier(false)
	return verify.Rows(ctx, verify.Config{Topology: c.Controller.Topology, Meta: throttledVerifier{meta}, Others: meta.checkSystem, Now: c.Now, BucketName: c.Meta.BucketNames(ctx)})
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

// needsFullVerify reports whether only a complete verification finds problems of a kind. Then only another one can show
// that they are fixed.
func needsFullVerify(kind string) bool {
	switch kind {
	case verify.KindReplica, verify.KindContent, verify.KindOwner, verify.KindLayout, verify.KindTwice:
		return true
	}
	return false
}

// throttledVerifier is a verifier that pauses most of the time.
type throttledVerifier struct{ *verifier }

// Walk implements verify.Meta.
func (s throttledVerifier) Walk(ctx context.Context, at cluster.Pos, fn func(*rangestate.Item) error) (*verify.Range, error) {
	began := time.Now()
	out, err := s.verifier.Walk(ctx, at, fn)
	retry.Sleep(ctx, pauseFactor*time.Since(began))
	return out, err
}

// latestFindings returns the findings of the latest check of any node.
func (w *MetadataCheck) latestFindings(ctx context.Context) overview.FindingsReport {
	var all []*overview.FindingsReport
	for _, l := range w.NodeReports(ctx, w.Checker.Controller.Topology()) {
		all = append(all, l.Found)
	}
	return overview.MergeFindings(all)
}
