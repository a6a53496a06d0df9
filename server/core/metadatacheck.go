package core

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

// metadataCheck is the worker that finds damaged metadata before a request needs it. Where the system group is led, it
// reads every row once a day, and more often while something is damaged, so that status reflects a repair.
type metadataCheck struct {
	c        *Core
	began    time.Time // of the latest check here
	caughtUp time.Time // start of the check whose findings the latest one here began with
}

const (
	metadataCheckEvery   = 24 * time.Hour
	metadataCheckAgain   = time.Hour
	metadataCheckConfirm = 2 * time.Minute
	// metadataCheckRest limits the load to a twentieth of a core: after reading a range, the check pauses for this many
	// times as long.
	metadataCheckRest = 20
)

// Name implements worker.Worker.
func (*metadataCheck) Name() string { return "metadata check" }

// Step implements worker.Worker.
func (w *metadataCheck) Step(ctx context.Context) (int64, bool, error) {
	c := w.c
	away := slices.ContainsFunc(c.Keys.ServiceStates(), func(s kms.ServiceState) bool { return s.Health != kms.Reachable })
	if !c.leadsSystem() || away || c.keysMissing() != "" { // without its keys, all that is encrypted looks damaged
		return 0, false, nil
	}
	last := c.lastFound(ctx)
	every := metadataCheckEvery
	if len(last.Problems) > 0 {
		every = metadataCheckAgain
	}
	now := c.env.Now()
	// What a verification could not reach is checked as soon as everything is back, and after that at the usual pace.
	unchecked := slices.ContainsFunc(last.Problems, func(p status.Problem) bool { return p.Unchecked }) && allUp(c.Controller.Topology())
	catchUp := unchecked && !w.knows(last.At)
	if recent := func(at time.Time) bool { return !at.After(now) && now.Sub(at) < every }; !catchUp && (recent(last.At) || recent(w.began)) {
		return 0, false, nil
	}
	w.caughtUp = last.At
	w.began = now
	ctx = chunkio.Background(ctx)
	found, err := c.rowsWrong(ctx)
	if err == nil && len(found) > 0 { // a change of the leader looks like damage, so only what is still found later counts
		retry.Sleep(ctx, metadataCheckConfirm)
		found, err = c.rowsWrong(ctx)
	}
	var replicas []status.Problem
	if err == nil && unchecked {
		replicas, err = c.replicasWrong(ctx)
	}
	if err != nil {
		w.began = time.Time{}
		return 0, false, err
	}
	known := slices.DeleteFunc(last.Problems, func(p status.Problem) bool { return !beyondRows(p.Kind) || unchecked && p.Kind == verify.KindReplica })
	c.found.Set(now, slices.Concat(known, replicas, found))
	return int64(len(found)), false, nil
}

// knows reports whether the check that began at this time is the latest one here, or the one before it.
func (w *metadataCheck) knows(at time.Time) bool { return at.Equal(w.began) || at.Equal(w.caughtUp) }

// rowsWrong returns the problems of the metadata, as its leaders have it.
func (c *Core) rowsWrong(ctx context.Context) ([]status.Problem, error) {
	meta := c.newVerifier(false)
	return verify.Rows(ctx, verify.Config{Topology: c.Controller.Topology, Meta: slowly{meta}, Others: meta.others, Now: c.env.Now, BucketName: c.bucketNames(ctx)})
}

// replicasWrong compares the replicas of all groups. If a node has only just returned, it tries again a little later.
func (c *Core) replicasWrong(ctx context.Context) ([]status.Problem, error) {
	cfg := verify.Config{Topology: c.Controller.Topology, Meta: c.newVerifier(false), Now: c.env.Now}
	if found, err := verify.Replicas(ctx, cfg); err != nil || len(found) == 0 {
		return nil, err
	}
	retry.Sleep(ctx, metadataCheckConfirm)
	return verify.Replicas(ctx, cfg)
}

// allUp reports whether no drive is recorded as down.
func allUp(t *cluster.Topology) bool {
	return !slices.ContainsFunc(t.SortedDrives(), func(d cluster.Drive) bool { return d.State == cluster.DriveDown })
}

// beyondRows reports whether only a complete verification finds problems of a kind. Then only another one can show that
// they are fixed.
func beyondRows(kind string) bool {
	switch kind {
	case verify.KindReplica, verify.KindContent, verify.KindOwner, verify.KindLayout, verify.KindTwice:
		return true
	}
	return false
}

// slowly is a verifier that pauses most of the time.
type slowly struct{ *verifier }

// Walk implements verify.Meta.
func (s slowly) Walk(ctx context.Context, at cluster.Pos, fn func(*rangestate.Item) error) (*verify.Range, error) {
	began := time.Now()
	out, err := s.verifier.Walk(ctx, at, fn)
	retry.Sleep(ctx, metadataCheckRest*time.Since(began))
	return out, err
}

// lastFound returns the findings of the latest check of any node.
func (c *Core) lastFound(ctx context.Context) overview.FindingsReport {
	var last overview.FindingsReport
	for _, l := range c.looks(ctx, c.Controller.Topology()) {
		if l.Found != nil && l.Found.At.After(last.At) {
			last = *l.Found
		}
	}
	return last
}
