package drive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/extent"
)

const fileHeaderBytes = extent.FileHeaderBytes

// kind is the type of a request to the writer.
type kind uint8

const (
	kindAppend  kind = iota // a shard
	kindMove                // copy the frame of a live shard from another extent, if the frame is still the current one
	kindRemove              // record chunks as removed
	kindRelease             // forget the shards of chunks
	kindKeep                // tombstones copied from another extent
	kindEpochs              // raise epochs, or (keep) write them again
	kindJob                 // run a function between two batches
	kindSync                // sync the deferred appends of the chunk in id
)

// request is one call to the writer. It belongs to the writer from when it is queued until it is answered. The caller
// may leave earlier.
type request struct {
	kind   kind
	state  atomic.Int32 // waiting, answered or left
	answer chan struct{}
	err    error
	done   func()      // tells the owner of payload that the drive no longer needs it; nil after the call
	then   func(error) // for AppendAsync: called with the result; no caller waits

	// For appends and moves.
	id      storage.ShardID
	epoch   storage.Epoch
	inRun   bool   // see partOfRun
	header  []byte // header of the frame; the writer calls Seal
	payload []byte
	replace location // the frame that may be replaced; zero: none
	found   location // set with errExists: the location of another frame of the shard
	at      location // set by the writer: the location of the new frame

	background bool // an append that may use a part of the reserve
	deferred   bool // an append that may be answered before its sync

	removals   []storage.ChunkRemoval
	tombstones []extent.Tombstone
	epochs     []extent.Epoch
	keep       bool
	job        func() error
}

// States of a request.
const (
	waiting  int32 = iota
	answered       // by the writer
	left           // by the caller, which no longer uses the request
)

// errExists is the writer's response to an append of a shard that already has a frame.
var errExists = errors.New("drive: the shard exists")

func (d *Drive) newRequest(k kind) *request {
	r := d.requests.Get().(*request)
	r.kind = k
	return r
}

// free returns a request to the pool, with its buffer and channel.
func (d *Drive) free(r *request) {
	*r = request{answer: r.answer, header: r.header[:0]}
	d.requests.Put(r)
}

// bufferDone calls done, but only once.
func (r *request) bufferDone() {
	if r.done != nil {
		r.done()
		r.done = nil
	}
	r.payload = nil
}

// finish is the writer's last access to a request. With errExists, the buffer stays with the caller, which compares the
// data and may call again.
func (d *Drive) finish(r *request, err error) {
	if r.then != nil {
		d.finishAsync(r, err)
		return
	}
	if err != errExists {
		r.bufferDone()
	}
	r.err = err
	if r.state.CompareAndSwap(waiting, answered) {
		r.answer <- struct{}{}
		return
	}
	r.bufferDone()
	d.free(r)
}

// call queues r and waits for its result. If ok is false, the call ended before there was a result, err contains the
// reason, and the caller must not use r again.
func (d *Drive) call(ctx context.Context, r *request) (ok bool, err error) {
	r.state.Store(waiting)
	select {
	case d.queue <- r:
	case <-ctx.Done():
		r.bufferDone()
		return false, d.ctxError(ctx)
	case <-d.failed:
		r.bufferDone()
		return false, d.Failed()
	}
	select {
	case <-r.answer:
		return true, r.err
	case <-ctx.Done():
		err = d.ctxError(ctx)
	case <-d.failed:
		err = d.Failed()
	}
	if r.state.CompareAndSwap(waiting, left) {
		return false, err
	}
	<-r.answer
	return true, r.err
}

func (d *Drive) ctxError(ctx context.Context) error {
	return &errs.Error{Kind: errs.Timeout, Op: "drive", Subject: d.dir, Err: ctx.Err()}
}

// do is like call, for a request whose only result is an error.
func (d *Drive) do(ctx context.Context, r *request) error {
	ok, err := d.call(ctx, r)
	if ok {
		d.free(r)
	}
	return err
}

// Append implements storage.ShardStore. While the queue is full, it waits until ctx ends. If the epoch is not exactly
// the one last set by SetEpochs, Append returns StaleEpoch, even if the epoch is newer: the drive learns epochs only
// from SetEpochs, and the client retries after the drive was updated.
func (d *Drive) Append(ctx context.Context, h storage.ShardHeader, payload []byte, done func()) error {
	d.counters.calls.Add(1)
	return d.append(ctx, h, payload, done, false)
}

func (d *Drive) append(ctx context.Context, h storage.ShardHeader, payload []byte, done func(), background bool) error {
	err := d.enter()
	if err == nil {
		defer d.gate.Leave()
		err = checkShard(&h, payload)
	}
	if err != nil {
		if done != nil {
			done()
		}
		return err
	}
	r := d.newRequest(kindAppend)
	r.id, r.epoch, r.done, r.payload = h.ID, h.Epoch, done, payload
	r.inRun, r.background = d.partOfRun(&h), background
	r.deferred = h.Deferred && (!background || !d.HasClients()) // the turn of background work must include its sync
	r.header = extent.AppendShard(r.header[:0], &h, payload)
	if err := d.hide(r.header, &h); err != nil {
		r.bufferDone()
		d.free(r)
		return err
	}
	ok, err := d.call(ctx, r)
	for tries := 0; ok && err == errExists; tries++ {
		// This is rare: a retry or a repair.
		if ok, err = d.appendExisting(ctx, r, &h, tries); !ok {
			return err
		}
	}
	if ok {
		r.bufferDone()
		d.free(r)
	}
	return err
}

// AppendAsync implements storage.ShardStore. It computes the checksums in the calling goroutine, because the payload
// is in the cache of that processor. If the drive fails while its writer hangs, done is not called, as with any drive
// that hangs.
func (d *Drive) AppendAsync(h storage.ShardHeader, payload []byte, done func(error)) {
	d.counters.calls.Add(1)
	if err := d.enter(); err != nil {
		done(err)
		return
	}
	if err := checkShard(&h, payload); err != nil {
		d.gate.Leave()
		done(err)
		return
	}
	r := d.newRequest(kindAppend)
	r.id, r.epoch, r.payload, r.then = h.ID, h.Epoch, payload, done
	r.inRun, r.deferred = d.partOfRun(&h), h.Deferred
	r.header = extent.AppendShard(r.header[:0], &h, payload)
	if err := d.hide(r.header, &h); err != nil {
		d.finishAsync(r, err)
		return
	}
	select {
	case d.queue <- r:
	default:
		d.finishAsync(r, errs.New(errs.Busy, "drive.append", d.dir, "too many calls wait for the drive"))
	}
}

// finishAsync ends a call of AppendAsync. If the shard already has a frame, which is rare, it continues in a new
// goroutine, as Append does.
func (d *Drive) finishAsync(r *request, err error) {
	then := r.then
	if err == errExists {
		payload := r.payload
		h, shown := d.shardOf(r.header)
		go func() {
			if shown == nil {
				shown = d.append(context.Background(), h, payload, nil, false)
			}
			then(shown)
		}()
	}
	d.free(r)
	d.gate.Leave()
	if err != errExists {
		then(err)
	}
}

// appendExisting compares the existing frame of the shard with the data to append, and replaces the frame if it is
// damaged. Its results are those of call.
func (d *Drive) appendExisting(ctx context.Context, r *request, h *storage.ShardHeader, tries int) (ok bool, err error) {
	same, sound, err := d.compare(r, h)
	switch {
	case err != nil:
		return true, &errs.Error{Kind: lossKind(err), Op: "drive.append", Subject: h.ID.String(), Detail: "the drive's data of this shard cannot be read now", Err: err}
	case sound && same:
		return true, nil
	case sound:
		return true, errs.New(errs.Conflict, "drive.append", h.ID.String(), "the drive holds other bytes for this shard")
	case tries > 10:
		return true, errs.New(errs.Busy, "drive.append", h.ID.String(), "the shard moves all the time")
	}
	r.replace, r.deferred = r.found, false // otherwise, the damaged frame would pass for the synced one
	return d.call(ctx, r)
}

// compare reads the frame at r.found. It reports whether the frame is intact (sound) and whether its owner and bytes
// are those of r (same). If it returns an error, nothing is known about the frame.
func (d *Drive) compare(r *request, h *storage.ShardHeader) (same, sound bool, err error) {
	if d.bad.has(r.id, r.found.place) {
		return false, false, nil
	}
	e, err := d.extents.acquire(r.found.extent)
	if err != nil || e == nil {
		return false, false, unlessLost(err) // lost or moved: if moved, the attempt to replace it will not find it there
	}
	defer d.extents.release(e)
	buf := make([]byte, r.found.frameBytes())
	if _, err := e.file.ReadAt(buf, int64(r.found.off)); err != nil && !errors.Is(err, io.EOF) {
		return false, false, unlessLost(err)
	}
	was, err := extent.ParseHeader(buf, e.salt, int64(r.found.off))
	if err != nil || was.Bytes != int(r.found.header) || was.Shard.ID != r.id {
		return false, false, nil
	}
	if extent.Verify(was.Sums, 0, buf[was.Bytes:was.Bytes+was.PayloadLen]) >= 0 {
		return false, false, nil
	}
	if err := d.show(&was); err != nil {
		return false, false, err
	}
	return was.Shard.Owner == h.Owner && was.PayloadLen == len(r.payload) && extent.Verify(was.Sums, 0, r.payload) < 0, true, nil
}

// partOfRun reports whether a shard for a hard disk arrives together with others. They may arrive in any order.
func (d *Drive) partOfRun(h *storage.ShardHeader) bool {
	return d.cfg.Rotating && h.Layout.Length > int64(h.Layout.StripeBytes)
}

// unlessLost returns err, or nil if err means that the bytes are lost.
func unlessLost(err error) error {
	if err == nil || lossKind(err) == errs.Corrupt {
		return nil
	}
	return err
}

// checkShard rejects shards that the format cannot represent.
func checkShard(h *storage.ShardHeader, payload []byte) error {
	var detail string
	switch {
	case len(payload) == 0 || len(payload) > extent.PayloadBytesMax:
		detail = fmt.Sprintf("a shard of %d bytes", len(payload))
	case len(h.Owner.Key) > storage.KeyBytesMax:
		detail = fmt.Sprintf("a key of %d bytes", len(h.Owner.Key))
	case h.Layout.StripeBytes < 0 || int64(h.Layout.StripeBytes) > 1<<32-1:
		detail = fmt.Sprintf("stripes of %d bytes", h.Layout.StripeBytes)
	default:
		return nil
	}
	return errs.New(errs.InvalidArgument, "drive.append", h.ID.String(), detail)
}

// removalsMax is the maximum number of chunks in one request.
const removalsMax = 4096

// Remove implements storage.ShardStore.
func (d *Drive) Remove(ctx context.Context, chunks []storage.ChunkRemoval) error {
	if err := d.enter(); err != nil {
		return err
	}
	defer d.gate.Leave()
	for len(chunks) > 0 {
		n := min(len(chunks), removalsMax)
		r := d.newRequest(kindRemove)
		r.removals = append([]storage.ChunkRemoval(nil), chunks[:n]...) // copied, because the caller may return before the writer is done
		if err := d.do(ctx, r); err != nil {
			return err
		}
		chunks = chunks[n:]
	}
	return nil
}

// SetEpochs implements storage.ShardStore.
func (d *Drive) SetEpochs(ctx context.Context, epochs map[storage.PGID]storage.Epoch) error {
	if err := d.enter(); err != nil {
		return err
	}
	defer d.gate.Leave()
	r := d.newRequest(kindEpochs)
	for pg, e := range epochs {
		r.epochs = append(r.epochs, extent.Epoch{PG: pg, Epoch: e})
	}
	return d.do(ctx, r)
}
