// Package splitter splits ranges that have grown, and reports the result to the system group. It also
// merges neighbours on request; merge.go explains that.
//
// It works for the ranges whose leaders are in this process, one step at a time:
//
//  1. It measures the range, once it has so many new versions since the last time that it may have
//     reached a limit.
//  2. The system group issues a group ID for the child. If the split never happens, the ID is lost.
//  3. One command splits the range (package rangestate). It names the configuration of the group
//     and the generation of the bounds for which it was made. If either has changed, it is
//     rejected, and the procedure starts over.
//  4. The bounds are published. This needs no memory of the split: the leader of a range compares
//     what the range knows about itself and its children with the topology, and records what is
//     missing there.
//
// A crash between two steps leaves at most an unused ID, or bounds that the next leader publishes.
//
// A store has few ranges, because each group batches its own commands into its own log writes: more
// groups mean smaller batches and more heartbeats. Ranges follow the order of keys, because a
// listing over hash partitions would have to merge all of them.
package splitter

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/topology"
)

// Host is the metadata plane of this process: *multiraft.Host.
type Host interface {
	MergeHost
	Status() []multiraft.GroupStatus
	// Configuration returns the configuration that the group's local leader has applied, and the index of its entry.
	Configuration(id topology.GroupID) (index uint64, members []topology.Replica, err error)
	Read(ctx context.Context, id topology.GroupID, fn func(pebble.Reader) error) error
	// EachReplica calls fn with the state of each local replica of a group.
	EachReplica(id topology.GroupID, fn func(topology.ReplicaID, pebble.Reader) error) error
	// Split commits a command that can create a group.
	Split(ctx context.Context, id topology.GroupID, data []byte) ([]byte, error)
}

// Config configures a Splitter. Host, Meta and Topology are required.
type Config struct {
	Host     Host
	Meta     *metaclient.Client
	Topology func() *topology.Topology
	Logger   *slog.Logger // nil: no log

	// A range is split when it has more than RowsMax versions, uploads and parts, or more than BytesMax bytes of them.
	RowsMax    int64         // default 20,000,000
	BytesMax   int64         // default 10 GiB
	StepRows   int           // rows counted in one step; default 20,000
	CountEvery time.Duration // a range is counted again after this time if its size changed by a tenth; default 1 h
	CheckEvery time.Duration // how often the replicas of a range compare their bounds; default 1 h
}

func (c *Config) setDefaults() {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.RowsMax <= 0 {
		c.RowsMax = 20_000_000
	}
	if c.BytesMax <= 0 {
		c.BytesMax = 10 << 30
	}
	if c.StepRows <= 0 {
		c.StepRows = 20_000
	}
	if c.CountEvery <= 0 {
		c.CountEvery = time.Hour
	}
	if c.CheckEvery <= 0 {
		c.CheckEvery = time.Hour
	}
}

// A range without a quorum does not respond. It gets patience in a Step, and is then skipped for a while, which doubles
// from backoffMin on.
const (
	patience   = 2 * time.Second
	backoffMin = 5 * time.Second
	backoffMax = 5 * time.Minute
)

// Splitter is the worker that splits ranges. Split is safe for concurrent use; Step is not.
type Splitter struct {
	cfg    Config
	ranges map[topology.GroupID]*tally                  // ranges with a local replica
	busy   chan struct{}                                // contains an element while a split is in progress: one at a time
	fills  atomic.Pointer[map[topology.GroupID]float64] // see Fill; replaced, never changed
}

// tally is what is known about a range here. If it is lost, the range has to be counted again.
type tally struct {
	size
	checkedAt time.Time                     // when the bounds were last compared, or when the range was first seen or first led here
	told      map[topology.ReplicaID]string // by local replica: the last check of bounds whose result it has reported
	failures  int                           // in a row
	again     time.Time                     // earliest next attempt, after a failure
}

// size is what is known about a range's size. The zero value causes a count.
type size struct {
	counting   *rangestate.Measure // in progress
	rows       int64               // at the last count
	bytes      int64
	seq        uint64 // sequence of the range at that time
	added      uint64 // increase of the sequence since then
	generation uint64 // of the bounds that were counted
	disk       uint64
	countedAt  time.Time // zero: never
}

// New returns a Splitter.
func New(cfg Config) *Splitter {
	cfg.setDefaults()
	return &Splitter{cfg: cfg, ranges: map[topology.GroupID]*tally{}, busy: make(chan struct{}, 1)}
}

// Name returns the name of the worker.
func (s *Splitter) Name() string { return "splits" }

// Step publishes what is new, counts some rows, and splits ranges that are too large. A range that fails does not delay
// the others: of the ranges that failed before, one step tries only one. An error means that no range responded.
func (s *Splitter) Step(ctx context.Context) (done int64, more bool, err error) {
	s.finishMerges(ctx)
	var failed []error
	here := map[topology.GroupID]bool{}
	tried, retried := 0, false
	for _, st := range s.cfg.Host.Status() {
		if st.Group == topology.SystemGroup {
			continue
		}
		here[st.Group] = true
		t := s.ranges[st.Group]
		if t == nil {
			t = &tally{checkedAt: time.Now()}
			s.ranges[st.Group] = t
		}
		if t.failures > 0 && (retried || time.Now().Before(t.again)) {
			continue
		}
		tried++
		retried = retried || t.failures > 0
		n, m, err := s.visit(ctx, st, t)
		if ctx.Err() != nil {
			return done, false, ctx.Err()
		}
		done, more = done+n, more || m
		if err = s.note(st.Group, t, err); err != nil {
			failed = append(failed, err)
		}
	}
	for g := range s.ranges {
		if !here[g] {
			delete(s.ranges, g)
		}
	}
	s.publishFills()
	if tried > len(failed) {
		failed = nil // they were logged
	}
	return done, more, errors.Join(failed...)
}

// note records the outcome for a range, and returns err if it is a failure.
func (s *Splitter) note(g topology.GroupID, t *tally, err error) error {
	if err == nil || errs.Is(err, errs.NotLeader) {
		t.failures = 0
		return nil
	}
	if t.failures++; t.failures == 1 {
		s.cfg.Logger.Warn("failed to maintain range, will retry", "group", g, "err", err)
	}
	t.again = time.Now().Add(retry.Delay(backoffMin, backoffMax, t.failures))
	return err
}

// visit does what is due for a range with a local replica.
func (s *Splitter) visit(ctx context.Context, st multiraft.GroupStatus, t *tally) (done int64, more bool, err error) {
	if err := s.tell(ctx, st.Group, t); err != nil {
		return 0, false, err
	}
	if !st.Local {
		t.size, t.checkedAt = size{}, time.Now()
		return 0, false, nil
	}
	return s.tend(ctx, st.Group, t)
}

// tend does what is due for a range whose leader is in this process.
func (s *Splitter) tend(ctx context.Context, g topology.GroupID, t *tally) (done int64, more bool, err error) {
	counted, err := s.look(ctx, g, t)
	if err != nil || !counted {
		return 0, err == nil && t.counting != nil, err
	}
	m := t.counting
	t.counting = nil
	if t.rows <= s.cfg.RowsMax && t.bytes <= s.cfg.BytesMax {
		return 0, false, nil
	}
	at, ok := m.Middle()
	if !ok {
		s.cfg.Logger.Warn("cannot split full range: it contains a single key", "group", g, "rows", t.rows)
		return 0, false, nil
	}
	t.size = size{} // count again, whatever the outcome
	_, err = s.Split(ctx, g, at)
	switch {
	case errs.Is(err, errs.Conflict):
		return 0, false, nil // retried in the next step: others have changed the range or its group
	case err != nil:
		return 0, false, err
	}
	return 1, true, nil
}

// look publishes the range's bounds, has them compared and counts the range, as far as each is due. It reports whether
// a count is complete.
func (s *Splitter) look(ctx context.Context, g topology.GroupID, t *tally) (counted bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := s.publish(ctx, g); err != nil {
		return false, err
	}
	if time.Since(t.checkedAt) >= s.cfg.CheckEvery {
		if err := s.check(ctx, g); err != nil {
			return false, err
		}
		t.checkedAt = time.Now()
	}
	err = s.view(ctx, g, func(v *rangestate.View) (err error) {
		counted, err = s.count(v, &t.size)
		return err
	})
	return counted, err
}

// count begins a count if one is due, or continues the current one. It reports whether the count is complete.
func (s *Splitter) count(v *rangestate.View, t *size) (bool, error) {
	seq := uint64(v.Seq())
	if generation := v.Descriptor().GetGeneration(); generation != t.generation {
		*t = size{generation: generation} // it was split or merged
	}
	t.added = seq - t.seq
	if t.counting == nil {
		disk, err := v.DiskBytes()
		if err != nil {
			return false, err
		}
		if !s.due(t, seq, disk, time.Now()) {
			return false, nil
		}
		t.counting, t.seq, t.added, t.disk = &rangestate.Measure{}, seq, 0, disk
	}
	done, err := t.counting.Step(v, s.cfg.StepRows)
	if err != nil || !done {
		return false, err
	}
	t.rows, t.bytes, t.countedAt = t.counting.Rows, t.counting.Bytes, time.Now()
	return true, nil
}

// due reports whether a range may have reached a limit since it was last counted.
func (s *Splitter) due(t *size, seq, disk uint64, now time.Time) bool {
	if t.countedAt.IsZero() {
		return true
	}
	room := max(s.cfg.RowsMax-t.rows, s.cfg.RowsMax/20)
	if t.rows > 0 && t.bytes > 0 {
		each := max(t.bytes/t.rows, 1)
		room = min(room, max(s.cfg.BytesMax-t.bytes, s.cfg.BytesMax/20)/each)
	}
	if int64(seq-t.seq) > room {
		return true
	}
	// Parts do not increase the sequence. Versions that replace others do, and make Fill too high.
	changed := disk > t.disk+t.disk/10 || disk < t.disk-t.disk/10 || int64(seq-t.seq) > s.cfg.RowsMax/10
	return changed && now.Sub(t.countedAt) >= s.cfg.CountEvery
}

func (s *Splitter) view(ctx context.Context, g topology.GroupID, fn func(*rangestate.View) error) error {
	return s.cfg.Host.Read(ctx, g, func(r pebble.Reader) error {
		v, err := rangestate.NewView(r, g)
		if err != nil {
			return err
		}
		return fn(v)
	})
}

// publish makes the system group record the range's bounds, and the children that it does not know yet.
func (s *Splitter) publish(ctx context.Context, g topology.GroupID) error {
	t := s.cfg.Topology()
	var news []*metapb.SysGroup
	err := s.view(ctx, g, func(v *rangestate.View) error {
		own := v.Range()
		rec, known := t.Groups[g]
		if known && rec.Generation >= own.Generation {
			return nil // its children were published with its bounds
		}
		if known {
			news = append(news, own)
		} // otherwise, the leader of its parent publishes it with its replicas
		children, err := v.Children()
		for _, c := range children {
			if _, known := t.Groups[topology.GroupID(c.Id)]; !known && !t.Merged(topology.GroupID(c.Id)) {
				news = append(news, withoutForgottenDrives(c, t))
			}
		}
		return err
	})
	if err != nil || len(news) == 0 {
		return err
	}
	_, err = s.cfg.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_PutRanges{PutRanges: &metapb.PutRangesOp{Ranges: news}}})
	return err
}

// withoutForgottenDrives removes the replicas of a child whose drives a later recovery of the system group has missed.
// That group would refuse the child with them, and lost nodes cannot rejoin safely while a range is unrecorded.
func withoutForgottenDrives(child *metapb.SysGroup, t *topology.Topology) *metapb.SysGroup {
	if topology.EraOf(child.Id) < topology.EraOf(t.Version) {
		child.Replicas = slices.DeleteFunc(child.Replicas, func(r *metapb.SysReplica) bool {
			var id storage.DriveID
			copy(id[:], r.Drive)
			_, known := t.Drives[id]
			return !known
		})
	}
	return child
}

// Split splits a range, whose leader must be in this process, at a position, and returns the child's group. The zero
// position means the middle, which is found by counting all rows. Only one split is made at a time; others wait until
// ctx ends. Errors: NotLeader, Conflict (the range or its group changed in the meantime: try again), InvalidArgument
// (the range cannot be split at this position), OutcomeUnknown, Unavailable.
func (s *Splitter) Split(ctx context.Context, g topology.GroupID, at topology.Pos) (topology.GroupID, error) {
	counted := at == (topology.Pos{})
	if counted { // before waiting for other splits, because it may take long
		var err error
		if at, err = s.middle(ctx, g); err != nil {
			return 0, err
		}
	}
	select {
	case s.busy <- struct{}{}:
		defer func() { <-s.busy }()
	case <-ctx.Done():
		return 0, &errs.Error{Kind: errs.Unavailable, Op: "split", Detail: "another split is under way", Err: context.Cause(ctx)}
	}
	op := &metapb.SplitOp{At: &metapb.PosPB{Bucket: uint64(at.Bucket), Key: []byte(at.Key)}}
	err := s.view(ctx, g, func(v *rangestate.View) error {
		op.Generation = v.Descriptor().GetGeneration()
		return v.Check(at)
	})
	if counted && errs.Is(err, errs.WrongRange) {
		return 0, errs.New(errs.Conflict, "split", "", "the range was split meanwhile")
	}
	if err != nil {
		return 0, err
	}
	members, err := s.members(g, op)
	if err != nil {
		return 0, err
	}
	given, err := s.cfg.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_NewGroup{NewGroup: &metapb.NewGroupOp{}}})
	if err != nil {
		return 0, err
	}
	child := topology.GroupID(given.Group)
	op.Child = given.Group
	for _, m := range members {
		op.Replicas = append(op.Replicas, &metapb.ChildReplica{
			Parent: string(m.ID), Child: string(topology.MakeReplicaID(child, s.cfg.Meta.Random64())), Drive: m.Drive[:], Voter: m.Voter,
		})
	}
	cmd := &metapb.RangeCommand{Version: s.cfg.Meta.CommandVersion(), Id: make([]byte, 16), IssuedMs: s.cfg.Meta.NowMS(), Op: &metapb.RangeCommand_Split{Split: op}}
	s.cfg.Meta.Random(cmd.Id)
	data, err := cmd.MarshalVT()
	if err != nil {
		return 0, errs.Wrap(errs.Other, "split", "", err)
	}
	out, err := s.cfg.Host.Split(ctx, g, data)
	if err != nil {
		return 0, err
	}
	var res metapb.RangeResult
	if err := res.UnmarshalVT(out); err != nil {
		return 0, errs.Wrap(errs.Corrupt, "split", "result", err)
	}
	if !res.Ok {
		return 0, errs.New(errs.Kind(res.Kind), "split", "", res.Detail)
	}
	s.cfg.Logger.Info("range split", "group", g, "child", child, "bucket", at.Bucket, "key", at.Key)
	// The followers learn from the next command that the split is committed, and the child cannot have a leader before
	// that.
	_, err = s.cfg.Meta.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}})
	if err == nil {
		err = s.publish(ctx, g)
	}
	if err != nil { // the next step publishes them
		worker.Fail(ctx, err)
		s.cfg.Logger.Warn("failed to publish the bounds of a split range, will retry", "group", g, "child", child, "err", err)
	}
	return child, nil
}

func (s *Splitter) middle(ctx context.Context, g topology.GroupID) (topology.Pos, error) {
	m := &rangestate.Measure{}
	for done := false; !done; {
		err := s.view(ctx, g, func(v *rangestate.View) (err error) {
			done, err = m.Step(v, s.cfg.StepRows)
			return err
		})
		if err != nil {
			return topology.Pos{}, err
		}
	}
	at, ok := m.Middle()
	if !ok {
		return at, errs.New(errs.InvalidArgument, "split", "", "the range holds fewer than two keys")
	}
	return at, nil
}

// members returns the replicas of the range with their drives. It adds the configuration from which they are to op.
func (s *Splitter) members(g topology.GroupID, op *metapb.SplitOp) ([]topology.Replica, error) {
	index, members, err := s.cfg.Host.Configuration(g)
	if err != nil {
		return nil, err
	}
	op.ConfigIndex = index
	recorded := s.cfg.Topology().Groups[g].Replicas
	for i := range members {
		m := &members[i]
		for _, r := range recorded {
			if r.ID == m.ID {
				m.Drive = r.Drive
			}
		}
		if m.Drive.IsZero() {
			return nil, errs.Newf(errs.Conflict, "split", string(m.ID), "the drive of the replica is not known yet")
		}
	}
	return members, nil
}
