package metaclient

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// A gateway never removes chunks itself. A range turns the chunks of a command that it rejects into garbage, so the
// gateway proposes them in a command whose condition is never met. That works in every format.
//
// If an earlier command has named the chunks, the new one gets its ID and issue time. The range runs only one command
// with an ID (design rule 10): either the write is committed and nothing is freed, or the chunks are freed and the
// write can no longer be committed. If the range has forgotten the outcome, it frees nothing.

const (
	discardChunksMax    = 32768           // in the queue; further ones are left to the scrub
	discardRangesMax    = 16              // ranges that get commands at the same time
	discardsPerRangeMax = 32              // commands in progress
	discardTimeout      = 5 * time.Second // for the commands of a range in one step
)

// discard is a request to free chunks. It is immutable.
type discard struct {
	owner    storage.Owner
	chunks   []*metapb.ChunkRef
	id       []byte // of the command
	issuedMS int64  // 0: no attempt of the command has reached a log
	put      bool   // the outcome may be in the object's row, where only PutObject looks for it
}

func (d *discard) command() *metapb.RangeCommand {
	data, size := &metapb.Data{}, uint64(0)
	for _, ref := range d.chunks {
		data.Chunks, size = append(data.Chunks, ref.AsStored()), size+ref.Length
	}
	bucket, key, write := uint64(d.owner.Bucket), []byte(d.owner.Key), d.owner.Write[:]
	cmd := &metapb.RangeCommand{Id: d.id, IssuedMs: d.issuedMS}
	if d.put {
		cmd.Op = &metapb.RangeCommand_PutObject{PutObject: &metapb.PutObjectOp{
			Bucket: bucket, Key: key, Row: &metapb.ObjectRow{Format: 1, WriteId: write, Size: size, Data: data},
			Conditions: &metapb.Conditions{IfMatch: []string{"*"}, IfNoneMatch: []string{"*"}},
		}}
	} else {
		cmd.Op = &metapb.RangeCommand_RewriteData{RewriteData: &metapb.RewriteDataOp{
			Bucket: bucket, Key: key, WriteId: write, Data: data, VersionSeq: math.MaxInt64, Generation: math.MaxUint64,
		}}
	}
	return cmd
}

// discardQueue is lost in a crash. The scrub then finds its chunks as orphans.
type discardQueue struct {
	mu      sync.Mutex
	waiting []*discard
	chunks  int // in waiting, and in the current step
	dropped int // chunks left to the scrub since the last step
}

func (q *discardQueue) add(d *discard) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.chunks+len(d.chunks) > discardChunksMax {
		q.dropped += len(d.chunks)
		return
	}
	q.waiting, q.chunks = append(q.waiting, d), q.chunks+len(d.chunks)
}

// TakesChunks reports whether commands take over staged chunks, which their writers would otherwise discard.
func (c *Client) TakesChunks() bool { return c.cfg.Staged != nil }

// Discard queues chunks for their removal. No command may have named them, or ever do so. It does not block.
func (c *Client) Discard(owner storage.Owner, chunks []*metapb.ChunkRef) {
	for some := range slices.Chunk(chunks, storage.ObjectChunksMax) {
		id := c.NewWriteID()
		c.discards.add(&discard{owner: owner, chunks: some, id: id[:]})
	}
}

// cancel queues the new chunks of a command that has ended with err, unless its range has decided about them.
func (c *Client) cancel(cmd *metapb.RangeCommand, res *metapb.RangeResult, err error, owner storage.Owner, chunks []*metapb.ChunkRef) {
	if len(chunks) == 0 || err == nil || res.Freed {
		return
	}
	kind := errs.KindOf(err)
	if kind != errs.OutcomeUnknown && kind != errs.Unavailable && decided(err) {
		return
	}
	// These two mean that no attempt was applied, and another PutObject would be rejected for the same reason.
	put := cmd.GetPutObject() != nil && !(kind == errs.DriveFull && cmd.IssuedMs == 0) && kind != errs.TooLate
	c.discards.add(&discard{owner: owner, chunks: chunks, id: cmd.Id, issuedMS: cmd.IssuedMs, put: put})
}

// Discarder is the worker that turns the chunks of failed writes into garbage.
type Discarder struct {
	Client *Client
	Logger *slog.Logger
}

// Name returns the name of the worker.
func (Discarder) Name() string { return "discard" }

// Left returns the number of queued chunks.
func (w Discarder) Left() (int64, bool) {
	q := &w.Client.discards
	q.mu.Lock()
	defer q.mu.Unlock()
	return int64(q.chunks), true
}

// Step proposes the queued commands. Those that get no decision stay in the queue.
func (w Discarder) Step(ctx context.Context) (done int64, more bool, err error) {
	c, q := w.Client, &w.Client.discards
	q.mu.Lock()
	waiting, dropped := q.waiting, q.dropped
	q.waiting, q.dropped = nil, 0
	q.mu.Unlock()
	if dropped > 0 {
		w.Logger.Warn("chunks of failed writes left to the scrub", "chunks", dropped)
	}
	byRange := map[topology.GroupID][]*discard{}
	for _, d := range waiting {
		g, _ := c.GroupOf(d.owner.Bucket, d.owner.Key) // the proposal reports the error
		byRange[g] = append(byRange[g], d)
	}
	var ranges errgroup.Group
	var chunks atomic.Int64
	ranges.SetLimit(discardRangesMax)
	for _, discards := range byRange {
		ranges.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, discardTimeout)
			defer cancel()
			var commands errgroup.Group
			commands.SetLimit(discardsPerRangeMax)
			for _, d := range discards {
				commands.Go(func() error {
					err := c.proposeDiscard(ctx, d)
					if err == nil {
						chunks.Add(int64(len(d.chunks)))
					}
					return err
				})
			}
			return commands.Wait()
		})
	}
	err = ranges.Wait()
	return chunks.Load(), false, err
}

// proposeDiscard makes one attempt. After an error, d is in the queue again.
func (c *Client) proposeDiscard(ctx context.Context, d *discard) (err error) {
	var res *metapb.RangeResult
	if err = ctx.Err(); err == nil {
		res, err = c.run(ctx, func() (topology.GroupID, error) { return c.GroupOf(d.owner.Bucket, d.owner.Key) }, d.command())
	}
	q, kind := &c.discards, errs.Kind(res.GetKind())
	q.mu.Lock()
	defer q.mu.Unlock()
	if err != nil && !res.GetFreed() && (res.GetTimeMs() == 0 || kind == errs.Unavailable || kind == errs.WrongRange) {
		q.waiting = append(q.waiting, d)
		return err
	}
	if q.chunks -= len(d.chunks); err != nil && !res.Freed {
		q.dropped += len(d.chunks)
	}
	return nil
}
