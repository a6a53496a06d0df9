// Package rewrite stores the data of versions and parts again: in the placement groups of another
// storage class, or in those of the same class according to its present plan. Lifecycle rules or
// the growth of the store decide about that, and the work is done here.
//
// The source is removed only after every shard of the copy has been read back, by the command that
// puts the copy in its place. That command is conditional: a version that was changed or deleted in
// the meantime stays as it is, and the copy becomes garbage. So all of this can be repeated, and
// interrupted at any time. What a crash leaves of a copy that no command has named yet is found as
// orphans.
//
// Encrypted data moves as it is stored, without its key: chunks are divided between segments
// (package crypt), so whole segments can be put into other chunks. A key is needed only to change
// the compression or to encrypt plain data. The Job then provides the planes.
package rewrite

import (
	"bytes"
	"context"
	"crypto/sha256"
	"hash"
	"io"
	"slices"
	"sync"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/topology"
)

// Plane is the data plane as used by this package: compress.Plane.
type Plane interface {
	// Read writes n bytes of the chunks, starting at off, to dst, and verifies each of them.
	Read(ctx context.Context, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error
	// Write stores a body durably and returns its chunks. Some shards may be missing.
	Write(ctx context.Context, req chunkio.WriteRequest) ([]*metapb.ChunkRef, error)
	// Rebuild computes the shards with the given indexes from the others, appends them where they do not exist yet, reads
	// them back and compares them.
	Rebuild(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error
}

// ShardReader is chunkio.Plane.
type ShardReader interface {
	// ReadAllShards writes the stored bytes of a chunk to dst. It fails unless every shard is on its drive, and the parity
	// matches the data.
	ReadAllShards(ctx context.Context, dst io.Writer, ref *metapb.ChunkRef) error
}

// Rewriter rewrites data. All fields but Shards are required. It is safe for concurrent use.
type Rewriter struct {
	Plane Plane
	// Shards verifies a copy in one pass. If it is nil or fails, Plane does so in several, and repairs what it can.
	Shards ShardReader
	// Propose proposes the command RewriteData. It returns Conflict if the data was changed or deleted since it was read.
	// It must take over the new chunks, as metaclient.Client.Do does: all others are discarded.
	Propose func(ctx context.Context, op *metapb.RewriteDataOp) error
	BirthMS func() int64 // range time as far as known: the creation time of new chunks
	// Topology returns the newest topology. Positions may be assigned to other drives while a copy is being written.
	Topology func() *topology.Topology
}

// Job describes the rewrite of one version or part.
type Job struct {
	Owner storage.Owner
	Class storage.StorageClass // the copy is stored in the placement groups of this class
	Data  *metapb.Data         // as it was read
	// Moves reports whether a chunk must be copied. The other chunks stay where they are. Off-site data comes to
	// the drives as a whole if any of its chunks moves.
	Moves func(*metapb.ChunkRef) bool
	// Op identifies the version or part, and contains any other changes. Do sets the generation, the data, and the kept
	// and released chunks.
	Op *metapb.RewriteDataOp
	// Wrap, if not nil, wraps the writer that receives the data. It ends the read if the read is aborted.
	Wrap func(io.Writer) io.Writer
	// From reads and To writes the contents of chunks that are encrypted or will be encrypted. If they are nil, the stored
	// bytes are copied without a key.
	From, To Plane
	// Seal is the encrypted data key of a copy that To encrypts with a new key, and Inline the new inline data of the row.
	// If Seal is nil, both stay unchanged.
	Seal   *metapb.Seal
	Inline []byte

	staging chunkio.Staging // owns the copies during Do
}

// SourceError means that the old chunks could not be read. It says nothing about the class of the copy.
type SourceError struct{ Err error }

func (e *SourceError) Error() string { return e.Err.Error() }
func (e *SourceError) Unwrap() error { return e.Err }

// Do copies the chunks that must move and proposes the command. ok is false without an error if the data was changed or
// deleted in the meantime. Then there is nothing to do, or the changed data needs another job. Do also returns the
// number of copied bytes, even if the copy cannot be used.
func (w *Rewriter) Do(ctx context.Context, j *Job) (copied int64, ok bool, err error) {
	defer j.staging.Close()
	op, old := j.Op, j.Data.GetChunks()
	var all []written
	op.Generation, op.Data = j.Data.GetGeneration(), &metapb.Data{Inline: j.Data.GetInline(), Seal: j.Data.GetSeal()}
	if j.Seal != nil {
		op.Data.Seal, op.Data.Inline = j.Seal, j.Inline
	}
	moves := j.Moves
	if offsite := j.Data.GetOffsite(); slices.ContainsFunc(offsite, moves) {
		old, moves = offsite, func(*metapb.ChunkRef) bool { return true }
	} else {
		op.Data.Offsite = offsite
	}
	var at int64 // offset of old[i] in the object or part
	for i := 0; i < len(old); {
		n := i
		for n < len(old) && moves(old[n]) && (n == i || j.To != nil || together(old[n-1], old[n])) {
			n++
		}
		if n == i {
			op.Data.Chunks, op.Kept = append(op.Data.Chunks, old[i]), append(op.Kept, old[i].Id)
			at += int64(old[i].ObjectBytes())
			i++
			continue
		}
		since := w.Topology()
		fresh, size, err := w.copy(ctx, j, old[i:n], at)
		all = append(all, written{fresh, since})
		op.Data.Chunks = append(op.Data.Chunks, fresh...)
		if !old[i].IsOffsite() { // the pruning of a repository finds its unused packs
			op.Release = append(op.Release, old[i:n]...)
		}
		copied, at = copied+size, at+size
		if err == nil && len(op.Data.Chunks)+len(old)-n > storage.ObjectChunksMax {
			err = errs.New(errs.Unavailable, "rewrite", string(j.Owner.Key), "placement groups lost their quorum too often")
		}
		if err != nil {
			if errs.Is(err, errs.Gone) { // deleted since it was read
				return copied, false, nil
			}
			return copied, false, err
		}
		i = n
	}
	if err := w.proveMoved(ctx, j.Owner, all); err != nil {
		return copied, false, err
	}
	err = w.Propose(ctx, op)
	if errs.Is(err, errs.Conflict) {
		return copied, false, nil
	}
	return copied, err == nil, err
}

// written contains chunks of a copy, and a topology from before they were written.
type written struct {
	refs  []*metapb.ChunkRef
	since *topology.Topology
}

// proveMoved completes and verifies again the chunks with positions that were assigned to other drives in the meantime.
// The rebuild of such a drive does not know chunks that no row refers to, and a large copy takes hours.
func (w *Rewriter) proveMoved(ctx context.Context, owner storage.Owner, all []written) error {
	for i := 0; i < len(all); i++ {
		now := w.Topology()
		if all[i].since == now {
			continue
		}
		for _, ref := range all[i].refs {
			was := all[i].since.PGs[storage.PGID(ref.Pg)]
			changed, err := chunkio.KeepDurable(ctx, w.Plane, owner, ref, &was, now)
			if err == nil && changed {
				err = w.complete(ctx, owner, ref)
			}
			if err != nil {
				return err
			}
		}
		all[i].since, i = now, -1 // this may also have taken a long time, so check all chunks again
	}
	return nil
}

// SizeOf returns the number of object bytes in data.
func SizeOf(data *metapb.Data) uint64 {
	n := data.InlineBytes()
	for _, ref := range data.Refs() {
		n += ref.ObjectBytes()
	}
	return n
}

// together reports whether two consecutive chunks can be copied together. This is always the case for unencrypted
// chunks. Encrypted chunks must be consecutive parts of one stream.
func together(a, b *metapb.ChunkRef) bool {
	if !a.Encrypted() && !b.Encrypted() {
		return true
	}
	return a.Stream == b.Stream && a.StreamAt == b.StreamAt && a.Length%metapb.SegmentBytes == 0 && uint64(b.Segment) == uint64(a.Segment)+a.Length/metapb.SegmentBytes &&
		a.Compression == metapb.Compression_COMPRESSION_NONE && b.Compression == metapb.Compression_COMPRESSION_NONE
}

// pass is one copy operation: from reads the chunks old, and to writes their data.
type pass struct {
	from, to Plane
	old      []*metapb.ChunkRef
	size     int64 // in the units of from and to
	at       int64
	stored   bool // copies stored bytes, without compression and encryption fields in the references
}

// copy rewrites the data of chunks that begin at offset at of the object, and verifies the copy: every shard is on its
// drive, and the data that is read back matches the original. If it returns an error, it also returns the chunks that
// were written, if any. size is the number of object bytes.
func (w *Rewriter) copy(ctx context.Context, j *Job, old []*metapb.ChunkRef, at int64) (fresh []*metapb.ChunkRef, size int64, err error) {
	size = int64(SizeOf(&metapb.Data{Chunks: old}))
	p := &pass{from: w.Plane, to: w.Plane, old: old, size: size, at: at}
	if j.From != nil {
		p.from = j.From
	}
	switch {
	case j.To != nil:
		p.to = j.To
	case old[0].Encrypted():
		p.stored, p.size, p.old = true, 0, nil
		for _, ref := range old {
			p.old, p.size = append(p.old, ref.AsStored()), p.size+int64(ref.Length)
		}
	}
	for try := 0; ; try++ {
		if fresh, err = w.copyOnce(ctx, j, p); p.stored {
			mean(fresh, old[0])
		}
		if err != nil || !p.stored || old[0].Compression == metapb.Compression_COMPRESSION_NONE || len(fresh) == 1 {
			return fresh, size, err
		}
		// A frame must not be split between chunks. The staging discards the unused ones.
		if try == triesMax {
			return nil, size, errs.New(errs.Unavailable, "rewrite", string(j.Owner.Key), "placement groups lost their quorum too often")
		}
	}
}

// mean sets the compression and encryption fields of copies of stored bytes. first is the first of the old chunks.
func mean(fresh []*metapb.ChunkRef, first *metapb.ChunkRef) {
	segment := first.Segment
	for _, ref := range fresh {
		ref.Means(first)
		ref.Segment = segment
		segment += uint32(ref.Length / metapb.SegmentBytes)
	}
}

// triesMax is the number of additional attempts to write a chunk that must not be split.
const triesMax = 2

// copyOnce makes one attempt of copy. If p.stored is set, the references lack the compression and encryption fields.
func (w *Rewriter) copyOnce(ctx context.Context, j *Job, p *pass) (fresh []*metapb.ChunkRef, err error) {
	sum, back := sha256.New(), sha256.New()
	if fresh, err = w.write(ctx, j, p, sum); err != nil {
		return nil, err
	}
	if err := w.readBack(ctx, j, p, fresh, back); err != nil {
		return fresh, err
	}
	if !bytes.Equal(sum.Sum(nil), back.Sum(nil)) {
		return fresh, errs.New(errs.Corrupt, "rewrite", string(j.Owner.Key), "the copy reads back differently")
	}
	return fresh, nil
}

// readBack verifies every shard of a copy, and hashes its data.
func (w *Rewriter) readBack(ctx context.Context, j *Job, p *pass, fresh []*metapb.ChunkRef, sum hash.Hash) error {
	// The stored bytes are the data, unless the plane has encrypted or compressed them.
	hashed := j.To == nil && !slices.ContainsFunc(fresh, func(ref *metapb.ChunkRef) bool { return !ref.SameMeaning(&metapb.ChunkRef{}) })
	for _, ref := range fresh {
		if err := chunkio.RebuildMissing(ctx, w.Plane, j.Owner, ref); err != nil {
			return err
		}
		dst := io.Discard
		if hashed {
			dst = sum
		}
		if w.Shards != nil && w.Shards.ReadAllShards(ctx, dst, ref) == nil {
			continue
		}
		hashed = false
		if err := w.complete(ctx, j.Owner, ref); err != nil {
			return err
		}
	}
	if hashed {
		return nil
	}
	sum.Reset()
	return p.to.Read(ctx, sum, j.Owner, fresh, 0, p.size)
}

// write streams the data of the old chunks into new ones.
func (w *Rewriter) write(ctx context.Context, j *Job, p *pass, sum hash.Hash) ([]*metapb.ChunkRef, error) {
	ctx, cancel := context.WithCancel(ctx)
	r, to := io.Pipe()
	var dst io.Writer = to
	if j.Wrap != nil {
		dst = j.Wrap(to)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		err := p.from.Read(ctx, dst, j.Owner, p.old, 0, p.size)
		if err != nil {
			err = &SourceError{err} // Write returns it, unless it has failed before
		}
		to.CloseWithError(err)
	})
	fresh, err := p.to.Write(ctx, chunkio.WriteRequest{
		Owner: j.Owner, Class: j.Class, Size: p.size, Body: r, BirthMS: w.BirthMS, At: p.at, Coded: p.stored,
		Tee: func(p []byte) { sum.Write(p) }, Staging: &j.staging, Replaces: storage.PGID(p.old[0].Pg),
	})
	cancel()
	r.CloseWithError(context.Canceled)
	wg.Wait()
	return fresh, err
}

// complete rebuilds the missing shards of a chunk. Then it recomputes all parity and compares it with the shards on the
// drives, which also reads every data shard. So it verifies every shard.
func (w *Rewriter) complete(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef) error {
	if err := chunkio.RebuildMissing(ctx, w.Plane, owner, ref); err != nil {
		return err
	}
	var parity []int
	for i := range int(ref.M) {
		parity = append(parity, int(ref.K)+i)
	}
	return w.Plane.Rebuild(ctx, owner, ref, parity)
}
