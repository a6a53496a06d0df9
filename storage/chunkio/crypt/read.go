package crypt

import (
	"context"
	"crypto/cipher"
	"io"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
)

// widenFrom is the number of bytes from which a read saves more time with package widegcm than it needs to set it up.
const widenFrom = 64 << 10

// Read decrypts refs and writes n bytes of the content, starting at off, to dst, in order. The slices passed to dst are
// valid only during the call. Every byte is verified: after an error, the data in dst is correct, but incomplete.
//
// Errors: those of chunkio.Plane.Read; also Corrupt for a segment that does not belong there or was encrypted with
// another key.
func (p *Plane) Read(ctx context.Context, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error {
	var total int64
	for _, ref := range refs {
		if !ref.Encrypted() || !ref.WellSealed() {
			return errs.New(errs.Corrupt, "crypt.read", string(owner.Key), "a chunk is not encrypted, or cut inside a segment")
		}
		total += int64(ref.CodedBytes())
	}
	if off < 0 || n < 0 || off > total-n {
		return errs.Newf(errs.InvalidRange, "crypt.read", string(owner.Key), "bytes %d to %d of %d", off, off+n, total)
	}
	if n == 0 {
		return nil
	}
	aead := p.key.aead
	if n >= widenFrom {
		aead = p.crypt.Wide.Widen(aead, p.key.raw[:])
	}
	source, cached := readFunc(p.crypt.chunks.Read), p.crypt.cacheServes(ctx, refs, total)
	if cached {
		source = p.crypt.readThroughCache
	} else if n <= storage.StripeBytes {
		_, err := p.read(ctx, source, aead, dst, owner, refs, off, n)
		return err
	}
	// A segment's tag detects more than the checksums of the drives. They are needed only to find out which shard is
	// corrupt, so that other shards replace it. The repeated read uses only the drives and the standard library.
	o, err := p.read(chunkio.Authenticating(ctx), source, aead, dst, owner, refs, off, n)
	if !o.rejected {
		return err
	}
	if cached {
		p.crypt.Cache.forget(refs)
	}
	_, err = p.read(chunkio.Repeating(ctx), p.crypt.chunks.Read, p.key.aead, dst, owner, refs, off+n-o.left, o.left)
	return err
}

// readFunc reads stored bytes like Chunks.Read.
type readFunc func(ctx context.Context, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error

// read is Read for a valid range that is not empty. It also returns how far it got.
func (p *Plane) read(ctx context.Context, source readFunc, aead cipher.AEAD, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef,
	off, n int64,
) (*opening, error) {
	for off >= int64(refs[0].CodedBytes()) {
		off -= int64(refs[0].CodedBytes())
		refs = refs[1:]
	}
	first := (off + int64(refs[0].SpareHere())) / opened
	o := &opening{plane: p, aead: aead, dst: dst, refs: refs, segment: first, skip: off, left: n}
	if first > 0 {
		o.skip += int64(refs[0].SpareHere()) - first*opened
	}
	defer o.giveBack()
	if err := source(ctx, o, owner, refs, first*stored, storedUpTo(refs, off+n)-first*stored); err != nil {
		return o, err
	}
	if o.left > 0 {
		return o, errs.New(errs.Corrupt, "crypt.read", string(owner.Key), "too few bytes came of a chunk")
	}
	return o, nil
}

// storedUpTo returns the end of the segment that contains the byte before end, as an offset in the stored data of refs.
func storedUpTo(refs []*metapb.ChunkRef, end int64) (at int64) {
	for _, ref := range refs {
		if coded := int64(ref.CodedBytes()); end > coded {
			at, end = at+int64(ref.Length), end-coded
			continue
		}
		return at + min(int64(ref.Length), (end+int64(ref.SpareHere())+opened-1)/opened*stored)
	}
	return at
}

// opening receives stored bytes and writes the requested part of their contents to dst.
type opening struct {
	plane   *Plane
	aead    cipher.AEAD // of the plane's key
	dst     io.Writer
	refs    []*metapb.ChunkRef // the first one contains the next segment
	segment int64              // index of the next segment in that chunk
	skip    int64              // leading bytes of its contents that were not requested
	left    int64              // requested bytes that remain
	id      segmentID
	part    []byte  // a segment that has arrived only partly
	out     *[]byte // from the pool, during decryption

	rejected bool // a segment was not authentic
}

func (o *opening) giveBack() {
	o.plane.crypt.buffers.put(o.out)
	o.out = nil
}

// Write receives stored bytes. It returns errors of dst unchanged.
func (o *opening) Write(p []byte) (int, error) {
	if len(p) > 2*narrowBytes { // dst is fast, and gets the data in as few calls as it arrives in
		o.giveBack()
		o.out = o.plane.crypt.buffers.getOut()
		defer o.giveBack()
	}
	for rest := p; len(rest) > 0; {
		n, err := o.take(rest)
		if err != nil {
			return 0, err
		}
		rest = rest[n:]
	}
	return len(p), nil
}

// take decrypts the segments at the start of p, as many as fit into the buffer, writes them to dst together, and
// returns the number of bytes used from p. If the rest of p is an incomplete segment, take keeps it.
func (o *opening) take(p []byte) (took int, err error) {
	var ready []byte
	for took < len(p) {
		length, err := o.length()
		if err != nil {
			return 0, err
		}
		src := p[took:]
		if len(o.part) > 0 || len(src) < length {
			more := min(length-len(o.part), len(src))
			if o.part == nil {
				o.part = make([]byte, 0, length)
			}
			o.part = append(o.part, src[:more]...)
			took += more
			if len(o.part) < length {
				break
			}
			src = o.part
		} else {
			took += length
		}
		if o.out == nil {
			o.out = o.plane.crypt.buffers.getNarrow()
		}
		if ready, err = o.open(ready, src[:length]); err != nil {
			return 0, err
		}
		o.part = o.part[:0]
		if len(ready)+opened > len(*o.out) {
			break
		}
	}
	if o.skip > 0 && len(ready) > 0 {
		ready, o.skip = ready[o.skip:], 0
	}
	ready = ready[:min(int64(len(ready)), o.left)]
	if len(ready) == 0 {
		return took, nil
	}
	n, err := o.dst.Write(ready)
	if err == nil && n < len(ready) {
		err = io.ErrShortWrite
	}
	o.left -= int64(len(ready))
	return took, err
}

// length returns the stored length of the next segment.
func (o *opening) length() (int, error) {
	for len(o.refs) > 0 {
		if rest := int64(o.refs[0].Length) - o.segment*stored; rest > 0 {
			return int(min(rest, stored)), nil
		}
		o.refs, o.segment = o.refs[1:], 0
	}
	return 0, errs.New(errs.Corrupt, "crypt.read", "", "more bytes than segments")
}

// open appends the contents of the next segment to ready, which is a part of out.
func (o *opening) open(ready, segment []byte) ([]byte, error) {
	ref := o.refs[0]
	o.id.set(ref.Stream, ref.StreamAt, ref.Segment+uint32(o.segment))
	if o.segment == 0 {
		segment = segment[ref.SpareHere():]
	}
	end := len(ready)
	if _, err := o.aead.Open((*o.out)[end:end], o.id.nonce[:], segment, o.id.at[:]); err != nil {
		o.rejected = true
		return nil, errs.Newf(errs.Corrupt, "crypt.read", "chunk "+storage.ChunkID(ref.Id).String(), "segment %d was altered, or belongs elsewhere", o.segment)
	}
	o.segment++
	return (*o.out)[:end+len(segment)-tag], nil
}
