package multiraft

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// Limits of Contents.
const (
	stillTries  = 30                     // attempts to find a moment at which all replicas have applied the same entries
	stillPause  = 100 * time.Millisecond // between attempts; followers of a quiet group lag by CommitTimeout
	captureWait = 5 * time.Second
	quietLooks  = 25 // attempts in a row without a change, after which different indexes are taken as final: see sameMoment
)

// captureAhead returns how far ahead of a busy group's index its replicas are asked to take a snapshot, by the number
// of the attempt. A group with a few writes per second reaches that index in time. In a group with thousands, all
// replicas are asked before one has passed it.
func captureAhead(attempt int) uint64 { return min(uint64(8)<<(3*min(attempt, 4)), 4096) }

// Content is the content of a replica at an index.
type Content struct {
	ReplicaStatus
	Hash []byte // SHA-256 of all the group's rows at index Applied; nil if State is not ReplicaRunning or Err is set
}

// capture requests a snapshot of a replica's state at exactly one index.
type capture struct {
	index uint64
	got   chan *pebble.Snapshot // capacity 1
}

// Contents hashes the rows of every local replica of a group, at the same applied index if possible. This works if the
// group is quiet for a moment, or if each replica takes a snapshot as it passes an index slightly ahead. Contents reads
// all rows of the group once per replica. It lists replicas in other processes without a hash. Errors: NotFound (the
// group has no replica here), Unavailable (the host was closed in the meantime), DriveFailed, ctx's.
func (h *Host) Contents(ctx context.Context, id topology.GroupID) ([]Content, error) {
	return h.ContentsAt(ctx, id, 0)
}

// ContentsAt is Contents at an index that the group reaches within seconds, so that replicas on several nodes can be
// compared; 0: now. If not all local replicas pass the index in time, each Content contains the index at which it was
// taken.
func (h *Host) ContentsAt(ctx context.Context, id topology.GroupID, at uint64) ([]Content, error) {
	for {
		out, err := h.contentsAt(ctx, id, at)
		// A replica that stops, for example because it has moved, ends the attempt. The next one leaves it out.
		if !errs.Is(err, errs.Unavailable) || ctx.Err() != nil || h.closed.Load() {
			return out, err
		}
	}
}

func (h *Host) contentsAt(ctx context.Context, id topology.GroupID, at uint64) ([]Content, error) {
	g := h.group(id, false)
	if g == nil {
		return nil, errs.Newf(errs.NotFound, "multiraft.contents", "", "group %d is not here", id)
	}
	var out []Content
	for _, s := range h.groupStatus(id).Replicas {
		out = append(out, Content{ReplicaStatus: s})
	}
	replicas := slices.DeleteFunc(g.replicas(), func(r *replica) bool { return r.isCut.Load() || r.markerPoint().Index == 0 })
	// The drives' states must not be closed while their snapshots are open.
	entered := replicas[:0:0]
	for _, r := range replicas {
		if r.ds.users.Enter() {
			defer r.ds.users.Leave()
			entered = append(entered, r)
		}
	}
	// A replica that is behind on a full drive may reach no later index (space.go), so the others must not wait for it.
	var awaited, held []*replica
	for _, r := range entered {
		behind := slices.ContainsFunc(out, func(c Content) bool { return c.ID == r.id && c.CatchingUp })
		if behind && Space(r.ds.low.Load()) != SpaceEnough {
			held = append(held, r)
		} else {
			awaited = append(awaited, r)
		}
	}
	var snaps []*pebble.Snapshot
	if at != 0 {
		snaps = passing(ctx, awaited, at)
	}
	if snaps == nil {
		var err error
		if snaps, err = sameMoment(ctx, awaited); err != nil {
			return nil, err
		}
	}
	for _, r := range held {
		snaps = append(snaps, r.ds.db().NewSnapshot())
	}
	defer closeSnapshots(snaps)
	for i, r := range slices.Concat(awaited, held) {
		for j := range out {
			if out[j].ID == r.id {
				out[j].hash(ctx, r, snaps[i])
			}
		}
	}
	return out, ctx.Err()
}

func closeSnapshots(snaps []*pebble.Snapshot) {
	for _, s := range snaps {
		if s != nil {
			_ = s.Close()
		}
	}
}

func (h *Host) groupStatus(id topology.GroupID) GroupStatus {
	for _, s := range h.Status() {
		if s.Group == id {
			return s
		}
	}
	return GroupStatus{}
}

// sameMoment takes a snapshot of each replica's state, at the same index if possible. In a quiet group, the indexes may
// differ forever although the rows are the same: a replica that got its state from a snapshot counts the no-ops and
// barriers up to the sender's marker, which the others' state machines never see.
func sameMoment(ctx context.Context, replicas []*replica) ([]*pebble.Snapshot, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	for _, r := range replicas { // stopping a replica waits for this function
		defer context.AfterFunc(r.ctx, func() { cancel(errGone("multiraft.contents", r.id)) })()
	}
	var before []uint64
	quiet := 0
	for try := 0; ; try++ {
		snaps := make([]*pebble.Snapshot, len(replicas))
		indexes := make([]uint64, len(replicas))
		for i, r := range replicas {
			snaps[i] = r.ds.db().NewSnapshot()
			p, err := readApplied(snaps[i], r.g.id)
			if err != nil {
				closeSnapshots(snaps)
				return nil, errs.Wrap(errs.DriveFailed, "multiraft.contents", string(r.id), err)
			}
			indexes[i] = p.Index
		}
		still := len(slices.Compact(slices.Clone(indexes))) <= 1
		if quiet++; !slices.Equal(indexes, before) {
			before, quiet = indexes, 0
		}
		if ctx.Err() == nil && (still || quiet >= quietLooks || try >= stillTries) {
			return snaps, nil
		}
		closeSnapshots(snaps)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if try%3 == 2 && quiet < 2 {
			if snaps := passing(ctx, replicas, slices.Max(indexes)+captureAhead(try/3)); snaps != nil {
				return snaps, nil
			}
		}
		retry.Sleep(ctx, stillPause)
	}
}

// passing makes each replica take a snapshot as it passes an index. It returns nil if not all replicas did so in time,
// because the group went quiet before, or if another caller is doing the same.
func passing(ctx context.Context, replicas []*replica, index uint64) []*pebble.Snapshot {
	asked := make([]*capture, 0, len(replicas))
	for _, r := range replicas {
		c := &capture{index: index, got: make(chan *pebble.Snapshot, 1)}
		if !r.capture.CompareAndSwap(nil, c) {
			break
		}
		asked = append(asked, c)
	}
	timeout := time.NewTimer(captureWait)
	defer timeout.Stop()
	snaps := make([]*pebble.Snapshot, len(replicas))
	all := len(asked) == len(replicas)
	for i := 0; all && i < len(asked); i++ {
		select {
		case snaps[i] = <-asked[i].got:
		case <-timeout.C:
			all = false
		case <-ctx.Done():
			all = false
		}
	}
	if all {
		return snaps
	}
	for i, c := range asked {
		if !replicas[i].capture.CompareAndSwap(c, nil) && snaps[i] == nil {
			snaps[i] = <-c.got // it is being taken right now
		}
	}
	closeSnapshots(snaps)
	return nil
}

// applyTo applies logs like ApplyBatch, but pauses to take the snapshot that c requests. A captured state contains all
// entries up to c.index and none after it.
func (r *replica) applyTo(c *capture, logs []*raft.Log, out []any) error {
	n := 0
	for n < len(logs) && logs[n].Index <= c.index {
		n++
	}
	if err := r.applyBatch(logs[:n], out[:n]); err != nil {
		return err
	}
	// The entry at the index itself may be one that no state machine sees (a no-op or a barrier). Then the first entry
	// after it shows that the index has been passed.
	if (r.appliedPoint.Index == c.index || n < len(logs)) && r.capture.CompareAndSwap(c, nil) {
		c.got <- r.ds.db().NewSnapshot()
	}
	return r.applyBatch(logs[n:], out[n:])
}

// hash sets the hash of the replica's rows in a snapshot, and the index.
func (c *Content) hash(ctx context.Context, r *replica, snap *pebble.Snapshot) {
	p, err := readApplied(snap, r.g.id)
	if err == nil {
		c.Applied = p.Index
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(r.ctx, cancel)() // stopping the replica waits for this function
		c.Hash, err = hashRows(ctx, r.sm, snap)
	}
	if r.isCut.Load() {
		c.Hash, c.Err = nil, errGone("multiraft.contents", r.id)
		return
	}
	if err != nil {
		c.Err = errs.Wrap(errs.Corrupt, "multiraft.contents", string(r.id), err)
	}
}

func hashRows(ctx context.Context, sm StateMachine, snap *pebble.Snapshot) ([]byte, error) {
	spans, err := sm.Spans(snap)
	if err != nil {
		return nil, err
	}
	h := sha256.New()
	for _, s := range spans {
		if err := hashSpan(ctx, h, snap, s); err != nil {
			return nil, err
		}
	}
	return h.Sum(nil), nil
}

// hashSpan adds the rows of a span to h, each with its lengths, so that different contents never give the same input.
func hashSpan(ctx context.Context, h hash.Hash, snap *pebble.Snapshot, s topology.KeySpan) (err error) {
	it, err := snap.NewIter(&pebble.IterOptions{LowerBound: s.Start, UpperBound: s.End})
	if err != nil {
		return err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	var head [16]byte
	for ok, n := it.First(), 0; ok; ok, n = it.Next(), n+1 {
		if n%1024 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		v, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		binary.BigEndian.PutUint64(head[:8], uint64(len(it.Key())))
		binary.BigEndian.PutUint64(head[8:], uint64(len(v)))
		h.Write(head[:])
		h.Write(it.Key())
		h.Write(v)
	}
	return it.Error()
}
