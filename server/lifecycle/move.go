package lifecycle

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	rules "cairn/s3api/rules/lifecycle"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
	"cairn/storage/chunkio/compress"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/chunkio/rewrite"
	"cairn/storage/placement"
)

// move is a version that must be moved to another class or tier.
type move struct {
	scan       *scan
	key        storage.Key
	seq        storage.Seq
	write      storage.WriteID
	size       int64
	noncurrent bool
	newer      int // number of newer noncurrent versions when it was found: the range counts them again
	action     rules.Action

	bucket *bucket // state at the time when it was found
	back   bool    // the transition was interrupted: see interrupt

	part  int   // parts up to this number have been moved
	bytes int64 // written so far
}

// route contains the moves that are paused together. It includes the bucket, because a range can reject the moves of
// one bucket, as when its event queue is full.
type route struct {
	bucket storage.BucketID
	class  storage.StorageClass
}

func (m *move) route() route { return route{m.scan.bucket, m.action.Class} }

// block prevents attempts for every single version of a route after a copy could not be stored.
type block struct {
	until time.Time
	inRow int
	why   error
}

// isBlocked reports whether the moves of a route must wait.
func (w *Worker) isBlocked(r route) bool {
	b := w.blocked[r]
	return b != nil && time.Now().Before(b.until)
}

// awaitsWindow reports whether a move waits because drives rest. One that has begun or failed does not.
func (w *Worker) awaitsWindow(m *move) bool {
	return !w.mayWake && m.part == 0 && w.blocked[m.route()] == nil && w.cfg.Cluster.MoveWaits(m.action.Class)
}

// outcome is the result of a move, or of one step of it.
type outcome int

const (
	moved   outcome = iota // it has the new class or tier
	partly                 // there are more parts
	skipped                // it is no longer due, or has changed: a later round checks it
	failed                 // see the error
)

// result describes a step of a move that has ended.
type result struct {
	move    *move
	outcome outcome
	err     error
	took    time.Duration
}

// stepTime is how long a step begins further moves.
const stepTime = time.Second

// moveSome continues the first moves of the queue, as many at a time as the window allows. None is in flight when it
// returns.
func (w *Worker) moveSome(ctx context.Context) (done int64, err error) {
	held := w.cfg.Expiry.MayExpire(ctx) // a move can lower the protection, or make an object an archive
	began, results := time.Now(), make(chan *result, movesMax)
	var unfinished []*move
	ending, logged, working := false, false, map[route]bool{}
	for {
		for len(w.queue) > 0 && w.window.fits(w.queue[0]) && !ending && time.Since(began) < stepTime && ctx.Err() == nil {
			m := w.queue[0]
			w.queue = w.queue[1:]
			if b := w.admit(m, held); b != nil {
				w.window.begin(m)
				go func() {
					start := time.Now()
					o, err := w.move(ctx, b, m)
					results <- &result{m, o, err, time.Since(start)}
				}()
			}
		}
		if w.window.moves == 0 {
			for r := range working { // in whatever order its moves have ended
				delete(w.blocked, r)
			}
			w.queue = slices.Insert(w.queue, 0, unfinished...)
			return done, ctx.Err()
		}
		r := <-results
		w.window.end(r)
		// Further moves wait for unfinished ones, so that only a few multipart versions have parts in two classes. After a
		// failure, they wait until those in flight have shown whether the route works.
		ending = ending || r.outcome == partly || (r.outcome == failed && !unreadable(r.err))
		if !r.move.back && (r.outcome == moved || r.outcome == partly) {
			working[r.move.route()] = true
		}
		if r.outcome == partly || ctx.Err() != nil {
			unfinished = append(unfinished, r.move)
		}
		if ctx.Err() != nil {
			continue
		}
		done += w.record(ctx, r)
		if m := r.move; r.outcome == failed && !m.back && !logged { // an outage can make millions of versions unreadable
			logged = true
			w.cfg.Logger.Warn("failed to move object to another storage class, will retry",
				"bucket", m.bucket.Name, "key", string(m.key), "seq", m.seq, "class", m.action.Class, "err", r.err)
		}
	}
}

// admit returns the bucket of a move that may continue now. Otherwise, it records why not, and returns nil. held is the
// result of Config.MayExpire.
func (w *Worker) admit(m *move, held error) *bucket {
	b := w.buckets[m.scan.bucket]
	var why error
	switch {
	case m.back:
		return m.bucket
	case b == nil: // it no longer has rules
		w.interrupt(m)
	case held != nil && m.part == 0:
		why = held
	case w.isBlocked(m.route()):
		why = w.blocked[m.route()].why
	case w.awaitsWindow(m):
		w.status.postponed(m)
		if !slices.Contains(w.postponed, m.action.Class) {
			w.postponed = append(w.postponed, m.action.Class)
		}
	default:
		return b
	}
	if why != nil {
		w.status.waits(m.scan, b, m.action, why)
		w.moving.failed = true
	}
	return nil
}

// record handles a result, and returns the number of actions that it completes.
func (w *Worker) record(ctx context.Context, r *result) (done int64) {
	m := r.move
	if m.back {
		w.wentBack(ctx, m, r.outcome, r.err)
		return 0
	}
	switch b := w.buckets[m.scan.bucket]; r.outcome {
	case moved:
		w.status.settled(m)
		w.status.did(b, m.action, m.bytes)
		return 1
	case partly: // it stays in the queue
	case skipped:
		w.status.settled(m)
		w.moving.failed = true // checked again later
		w.interrupt(m)
	default:
		w.failed(ctx, b, m, r.err)
	}
	return 0
}

// unreadable reports whether a move has failed because of the version's own data.
func unreadable(err error) bool {
	_, ok := errors.AsType[*rewrite.SourceError](err)
	return ok
}

// failed records that a move failed. The move remains due.
func (w *Worker) failed(ctx context.Context, b *bucket, m *move, err error) {
	w.moving.failed = true
	w.status.waits(m.scan, b, m.action, err)
	worker.Fail(ctx, err)
	if unreadable(err) {
		return // every round begins with the same versions, so a pause would keep the others from ever being tried
	}
	switch errs.KindOf(err) {
	case errs.Unavailable, errs.DriveFull, errs.DriveFailed, errs.Busy, errs.Timeout, errs.StaleEpoch:
		if w.isBlocked(m.route()) {
			return // moves that fail together lengthen the pause only once
		}
		x := w.blocked[m.route()]
		if x == nil {
			x = &block{}
			w.blocked[m.route()] = x
		}
		x.inRow++
		x.why, x.until = err, time.Now().Add(retry.Delay(w.cfg.BackoffMin, w.cfg.BackoffMax, x.inRow))
	}
}

// move moves a version. Of a multipart version, it moves one part, and after the last part the version itself. The read
// is registered before the metadata is read, like a client's (design rule 17).
func (w *Worker) move(ctx context.Context, b *bucket, m *move) (outcome, error) {
	pin := w.cfg.Pins.Begin()
	defer pin.Release()
	if !w.cfg.Cluster.InSession() {
		return failed, errs.New(errs.Unavailable, "lifecycle.move", b.Name, "this node is cut off from the cluster")
	}
	row, err := w.cfg.Meta.Version(ctx, b.ID, m.key, m.seq)
	if err != nil {
		return failed, err
	}
	if row == nil || storage.WriteID(row.WriteId) != m.write {
		if m.back {
			return moved, nil
		}
		return skipped, nil
	}
	if rangestate.Remote(row) { // a later scan finds it with its data
		return skipped, nil
	}
	if m.back {
		m.action.Class = classOf(row.GetAttributes().GetStorageClass())
	} else if !w.stillDue(b, m, row) {
		return skipped, nil
	}
	pin.Hold(m.write)
	c := &copying{w: w, bucket: b, move: m, wrap: pin.Writer, encryption: row.GetAttributes().GetEncryption()}
	owner := storage.Owner{Bucket: b.ID, Key: m.key, Write: m.write}
	op := &metapb.RewriteDataOp{
		Bucket: uint64(b.ID), Key: []byte(m.key), VersionSeq: uint64(m.seq), WriteId: row.WriteId,
		ConfigGeneration: b.Generation, TagsHash: rangestate.TagsHash(row.GetAttributes().GetTags()),
	}
	if op.Tier = m.tier(row.GetTiering()); op.Tier == nil {
		op.StorageClass = string(m.action.Class)
		op.Judged = &metapb.Judged{ModifiedMs: row.ModifiedMs, NoncurrentMs: row.NoncurrentMs, Size: row.Size}
		if m.noncurrent {
			op.Judged.NewerNoncurrent = b.rules.Keeps(m.action)
		}
	}
	if op.Tier == nil && w.cfg.Remote != nil { // the tiers of INTELLIGENT_TIERING stay on the drives
		if c.remote, err = w.cfg.Remote.IsRemote(ctx, m.action.Class); err != nil {
			return failed, err
		}
	}
	if c.remote {
		defer w.cfg.Remote.Notice(b.ID)
	}
	if row.GetData().GetUploadSeq() == 0 {
		return c.rewrite(ctx, owner, op, row.GetData(), row.Size)
	}
	var parts []*metapb.PartRow
	if !c.remote {
		parts, err = w.cfg.Meta.Parts(ctx, b.ID, m.key, row, m.part, partsPage)
	}
	if errs.Is(err, errs.NotFound) {
		return skipped, nil
	}
	if err != nil {
		return failed, err
	}
	if len(parts) == 0 && m.back {
		return moved, nil
	}
	if len(parts) == 0 {
		op.Data, op.Generation = row.Data, row.Data.Generation
		return c.propose(ctx, op)
	}
	return c.parts(ctx, parts, row.Data.UploadSeq)
}

// tier returns the change of tier that the move requests for a version whose state in INTELLIGENT_TIERING is t. nil:
// the move is a transition.
func (m *move) tier(t *metapb.Tiering) *metapb.ChangeTier {
	if m.action.What != rules.Retier {
		return nil
	}
	return &metapb.ChangeTier{To: m.action.Tier(), IfAccessedMs: t.GetAccessedMs()}
}

// partsPage is how many parts are read in one step. Parts that need no copy are skipped immediately.
const partsPage = 16

// stillDue repeats the decision with the current row. If the version has become current or noncurrent in the meantime,
// the next round handles it.
func (w *Worker) stillDue(b *bucket, m *move, row *metapb.ObjectRow) bool {
	if row.DeleteMarker || (row.NoncurrentMs != 0) != m.noncurrent {
		return false
	}
	now := w.cfg.Clock.Time().UnixMilli()
	o := factsOf(b, m.key, row, !m.noncurrent, now)
	w.makeYoung(&o)
	o.Newer = m.newer
	a := b.rules.Decide(&o, now)
	return a.What == m.action.What && a.Class == m.action.Class
}

// copying is one step of a move. Its reads are registered.
type copying struct {
	w      *Worker
	bucket *bucket
	move   *move
	wrap   func(io.Writer) io.Writer // ends a read that was aborted

	encryption *metapb.Encryption // of the version
	remote     bool               // the new class belongs in a repository, so the data is not copied here
}

// parts copies the first part that is stored elsewhere.
func (c *copying) parts(ctx context.Context, parts []*metapb.PartRow, upload uint64) (outcome, error) {
	for _, p := range parts {
		if rewrite.SizeOf(p.GetData()) == p.Size && c.liesRight(p.GetData()) {
			c.move.part = int(p.Number)
			continue
		}
		owner := storage.Owner{Bucket: c.bucket.ID, Key: c.move.key, Write: storage.WriteID(p.WriteId)}
		op := &metapb.RewriteDataOp{
			Bucket: uint64(c.bucket.ID), Key: []byte(c.move.key), UploadSeq: upload, Part: p.Number, WriteId: p.WriteId,
			ConfigGeneration: c.bucket.Generation, Tier: c.move.tier(nil),
		}
		if c.move.back {
			op.ConfigGeneration = 0
		}
		if o, err := c.rewrite(ctx, owner, op, p.GetData(), p.Size); o != moved {
			return o, err
		}
		c.move.part = int(p.Number)
		break
	}
	return partly, nil
}

// rewrite copies data into the class, unless it is already in the right place, and proposes the command with it. The
// data must have exactly size bytes.
func (c *copying) rewrite(ctx context.Context, owner storage.Owner, op *metapb.RewriteDataOp, data *metapb.Data, size uint64) (outcome, error) {
	if got := rewrite.SizeOf(data); got != size {
		return failed, errs.Newf(errs.Corrupt, "lifecycle.move", string(c.move.key), "the row names %d of %d bytes", got, size)
	}
	right := c.remote || c.liesRight(data)
	j := &rewrite.Job{Owner: owner, Class: c.move.action.Class, Data: data, Op: op, Moves: func(*metapb.ChunkRef) bool { return !right }, Wrap: c.wrap}
	if !right && c.codedAnew(data) {
		at := crypt.KeyBinding{Owner: owner, Part: op.Part, Size: int64(size)}
		held := &objects.Held{Bucket: c.bucket.ID, BucketName: c.bucket.Name, Encryption: c.encryption, Data: data, Binding: at}
		if plane, err := c.w.cfg.Keys.Opened(ctx, held); err == nil {
			j.From, j.To = plane, plane
		} else if ctx.Err() != nil {
			return failed, err
		}
	}
	copied, ok, err := c.w.rewriter.Do(ctx, j)
	c.move.bytes += copied
	switch {
	case err != nil:
		return failed, err
	case !ok:
		return skipped, nil
	}
	return moved, nil
}

// codedAnew reports whether encrypted data is compressed in its new location and not in the current one, or vice versa.
func (c *copying) codedAnew(data *metapb.Data) bool {
	if data.GetSeal() == nil || len(data.GetChunks()) == 0 {
		return false
	}
	pg, ok := c.w.cfg.Cluster.Topology().PGs[storage.PGID(data.Chunks[0].Pg)]
	return ok && compress.Compresses(pg.Class) != compress.Compresses(c.move.action.Class)
}

// propose proposes a command that copies nothing.
func (c *copying) propose(ctx context.Context, op *metapb.RewriteDataOp) (outcome, error) {
	switch err := c.w.cfg.Meta.Rewrite(ctx, op); {
	case errs.Is(err, errs.Conflict):
		return skipped, nil
	case err != nil:
		return failed, err
	}
	return moved, nil
}

// liesRight reports whether data is in placement groups of the class, or would be stored again where it is now. The
// latter applies to bytes in the row itself, and to chunks if the class has no groups of its own and uses those of
// STANDARD.
func (c *copying) liesRight(data *metapb.Data) bool {
	t := c.w.cfg.Cluster.Topology()
	target := placement.SameTarget(c.move.action.Class)
	in := func(class storage.StorageClass) bool {
		return !slices.ContainsFunc(data.GetChunks(), func(ref *metapb.ChunkRef) bool {
			pg, ok := t.PGs[storage.PGID(ref.Pg)]
			return !ok || placement.SameTarget(pg.Class) != class
		})
	}
	if in(target) {
		return true
	}
	for _, pg := range t.PGs {
		if placement.SameTarget(pg.Class) == target {
			return false
		}
	}
	return placement.MayUseStandard(t.Protection, target) && in(storage.Standard)
}
