package repair

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/hex"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/compress"
	"cairn/storage/chunkio/crypt"
)

// RelinkKeys provides the keys of encrypted objects.
type RelinkKeys interface {
	// SalvageKeys returns a function that returns, by name, the keys that decrypt the recovery copies of data keys on the
	// drives.
	SalvageKeys() (func(crypt.RecoveryKeyName) [][32]byte, error)
	// Open decrypts the data key in a row. An error means that the key is not available, at least not now.
	Open(ctx context.Context, w *WrittenRow, at crypt.KeyBinding) (*crypt.Key, error)
	// Seal returns the entry for a row's data key, encrypted as for SSE-S3.
	Seal(ctx context.Context, key *crypt.Key, at crypt.KeyBinding) (*metapb.Seal, error)
}

// assembly assembles the data of one write from the chunks that the drives contain.
//
// The frames prove that the chunks belong to this write. The bytes of the chunks show their meaning and position: an
// encrypted stream begins with its key, and each segment can be decrypted only in its position; a compressed chunk ends
// with a table. For unencrypted data in several chunks, only the MD5 of the entire data, which is the ETag, proves the
// order.
type assembly struct {
	cfg    *RelinkConfig
	owner  storage.Owner
	w      *WrittenRow
	pieces []piece      // in order of creation
	keys   []*crypt.Key // keys[i] is the key of group i+1. The first one is the row's, if it has one; nil if it is not available
	tries  int
}

// piece is one possible interpretation of a chunk.
type piece struct {
	ref   *metapb.ChunkRef
	at    int64 // its offset in the data; -1 if its bytes do not show it
	group int   // pieces that may be in one row together have the same group: 0 for unencrypted data, otherwise one group per data key
}

// Limits of the search for the order of unencrypted chunks. If the chunk IDs contain the order, as in current versions,
// or if the write was copied in one operation, one attempt is enough.
const (
	assemblyTries = 24 // each attempt reads all data
	assemblySteps = 20_000
)

// assemble finds the chunks that make up the data of a write. It uses the chunks in found, and those in left, which the
// row contains and which are not lost. It returns nil if these chunks are incomplete or do not prove the result.
func assemble(ctx context.Context, cfg *RelinkConfig, salvageKeys func(crypt.RecoveryKeyName) [][32]byte, owner storage.Owner, w *WrittenRow, left, found []*metapb.ChunkRef) (*metapb.Data, error) {
	a := &assembly{cfg: cfg, owner: owner, w: w}
	if w.Data.GetSeal() != nil {
		a.keys = []*crypt.Key{nil}
	}
	at := int64(0)
	for _, ref := range w.Data.GetChunks() {
		if slices.Contains(left, ref) {
			a.pieces = append(a.pieces, piece{ref, at, len(a.keys)})
		}
		at += int64(ref.ObjectBytes())
	}
	if err := a.look(ctx, salvageKeys, found); err != nil {
		return nil, err
	}
	slices.SortStableFunc(a.pieces, func(x, y piece) int { return bytes.Compare(x.ref.Id, y.ref.Id) })
	first := min(1, len(a.keys)) // encrypted data must stay encrypted
	for group := first; group <= len(a.keys); group++ {
		chunks, err := a.tile(ctx, group, 0, nil, new(int))
		if err != nil || chunks == nil {
			if err != nil {
				return nil, err
			}
			continue
		}
		seal, err := a.seal(ctx, group)
		if err != nil || seal == nil && group > 0 {
			return nil, err
		}
		return &metapb.Data{Chunks: chunks, Seal: seal}, nil
	}
	return nil, nil
}

func (a *assembly) place() crypt.KeyBinding {
	return crypt.KeyBinding{Owner: a.owner, Part: a.w.Row.Part, Size: int64(a.w.Size)}
}

// seal returns the entry for the data key of a group. It returns nil if the row cannot have such a key.
func (a *assembly) seal(ctx context.Context, group int) (*metapb.Seal, error) {
	switch mode := a.w.Encryption.GetMode(); {
	case group == 0:
		return nil, nil
	case group == 1 && a.w.Data.GetSeal() != nil:
		return a.w.Data.Seal, nil
	case mode != metapb.Encryption_NONE && mode != metapb.Encryption_SSE_S3:
		return nil, nil // only the original key is encrypted as the owner requested
	}
	return a.cfg.Keys.Seal(ctx, a.keys[group-1], a.place())
}

// groupOf returns the group of the data that is encrypted with a key.
func (a *assembly) groupOf(key *crypt.Key) int {
	i := slices.IndexFunc(a.keys, key.Is)
	if i < 0 {
		i, a.keys = len(a.keys), append(a.keys, key)
	}
	return i + 1
}

// look determines the possible interpretations of the chunks.
func (a *assembly) look(ctx context.Context, salvageKeys func(crypt.RecoveryKeyName) [][32]byte, found []*metapb.ChunkRef) (err error) {
	open := crypt.NewSalvage(a.owner, salvageKeys)
	if a.w.Data.GetSeal() != nil {
		if key, err := a.cfg.Keys.Open(ctx, a.w, a.place()); err == nil {
			a.keys[0] = key
			open.Offer(key)
		} else if ctx.Err() != nil {
			return err
		}
	}
	found = slices.SortedFunc(slices.Values(found), func(x, y *metapb.ChunkRef) int { return bytes.Compare(x.Id, y.Id) })
	heads := make([][]byte, len(found))
	for i, ref := range found {
		if heads[i], err = a.read(ctx, ref, 0, int64(min(ref.Length, metapb.SegmentBytes))); err != nil {
			return err
		}
		open.Learn(heads[i])
	}
	for i, ref := range found {
		if heads[i] == nil {
			continue
		}
		where, err := open.Where(heads[i], ref.Length)
		if err != nil || where.Stream != 0 && where.Key == nil {
			a.likeLost(ref, &where)
			continue
		}
		if err := a.add(ctx, ref, &where); err != nil {
			return err
		}
	}
	return nil
}

// add adds the possible interpretations of a chunk: as original bytes of the object, or as compressed data.
func (a *assembly) add(ctx context.Context, ref *metapb.ChunkRef, where *crypt.Where) error {
	plain := proto.CloneOf(ref)
	where.Means(plain)
	p := piece{plain, -1, 0}
	read := func(off, n int64) ([]byte, error) { return a.read(ctx, plain, off, n) }
	if where.Stream != 0 {
		p.at, p.group = where.At(), a.groupOf(where.Key)
		read = func(off, n int64) ([]byte, error) {
			return a.bytes(ctx, a.cfg.Crypt.With(where.Key, nil), plain, off, n)
		}
	}
	if !plain.WellSealed() {
		return nil
	}
	a.pieces = append(a.pieces, p)
	if where.Segment > 0 { // a compressed chunk is always a separate stream
		return nil
	}
	raw, frame, err := compress.Found(int64(plain.CodedBytes()), func(off, n int64) ([]byte, error) {
		b, err := read(off, n)
		if err == nil && int64(len(b)) < n {
			b = make([]byte, n) // the bytes cannot be read, so treat them as no table
		}
		return b, err
	})
	if err != nil || raw == 0 {
		return err
	}
	p.ref = proto.CloneOf(plain)
	p.ref.Compression, p.ref.RawLength, p.ref.FrameBytes = metapb.Compression_ZSTD_SEEKABLE, uint64(raw), uint32(frame)
	if p.ref.WellCompressed() {
		a.pieces = append(a.pieces, p)
	}
	return nil
}

// likeLost adds a chunk that only its client can decrypt. It interprets it as each chunk of the row that was stored
// with the same length and position. If the interpretation is wrong, the client cannot decrypt the chunk there.
func (a *assembly) likeLost(ref *metapb.ChunkRef, where *crypt.Where) {
	var all, hinted []piece
	at := int64(0)
	for _, o := range a.w.Data.Refs() {
		begins := o.Segment == 0 && o.Stream == where.Stream && o.StreamAt == where.StreamAt
		if o.Encrypted() && o.Length == ref.Length && (begins || where.Stream == 0 && o.Segment > 0) {
			as := proto.CloneOf(ref)
			as.Means(o)
			all = append(all, piece{as, at, 1})
			if id := storage.ChunkID(ref.Id); id.MayBeAt(at) || id.MayBeAt(int64(o.StreamAt)+int64(o.Segment)*metapb.SegmentBytes) { // copied alone, or together with the chunks before it
				hinted = append(hinted, piece{as, at, 1})
			}
		}
		at += int64(o.ObjectBytes())
	}
	if len(hinted) > 0 {
		all = hinted
	}
	a.pieces = append(a.pieces, all...)
}

// read reads stored bytes of a chunk. It returns nil if the chunk was removed or too few shards are left.
func (a *assembly) read(ctx context.Context, ref *metapb.ChunkRef, off, n int64) ([]byte, error) {
	return a.bytes(ctx, a.cfg.Bodies, ref.AsStored(), off, n)
}

// reader is a data plane.
type reader interface {
	Read(ctx context.Context, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error
}

func (a *assembly) bytes(ctx context.Context, from reader, ref *metapb.ChunkRef, off, n int64) ([]byte, error) {
	var b bytes.Buffer
	err := from.Read(ctx, &b, a.owner, []*metapb.ChunkRef{ref}, off, n)
	if unreadable(err) {
		return nil, nil
	}
	return b.Bytes(), err
}

// unreadable reports whether an error of a read means that a retry is pointless.
func unreadable(err error) bool { return errs.Is(err, errs.Corrupt) || errs.Is(err, errs.Gone) }

// tile finds chunks of a group that contain all of the data from offset at, after the chosen ones. It returns nil if
// there are none.
func (a *assembly) tile(ctx context.Context, group int, at int64, chosen []piece, steps *int) ([]*metapb.ChunkRef, error) {
	if at == int64(a.w.Size) {
		return a.prove(ctx, chosen)
	}
	if *steps++; *steps > assemblySteps || len(chosen) == storage.ObjectChunksMax || a.tries >= assemblyTries {
		return nil, nil
	}
	for _, p := range a.next(group, at, chosen) {
		refs, err := a.tile(ctx, group, at+int64(p.ref.ObjectBytes()), append(chosen, p), steps)
		if err != nil || refs != nil {
			return refs, err
		}
	}
	return nil, nil
}

// next returns the pieces that may be at an offset, most likely first: pieces whose bytes show this offset, then those
// whose IDs contain it, then those that were written next.
func (a *assembly) next(group int, at int64, chosen []piece) (out []piece) {
	last := []byte(nil)
	if len(chosen) > 0 {
		last = chosen[len(chosen)-1].ref.Id
	}
	rank := func(p *piece) int {
		id := storage.ChunkID(p.ref.Id)
		switch {
		case p.at == at:
			return 0
		case id.MayBeAt(at) || at == 0 && !id.MayBeWithin(int64(a.w.Size)):
			return 1
		case bytes.Compare(p.ref.Id, last) > 0:
			return 2
		}
		return 3
	}
	for _, p := range a.pieces {
		used := slices.ContainsFunc(chosen, func(c piece) bool { return bytes.Equal(c.ref.Id, p.ref.Id) })
		if p.group == group && !used && (p.at == at || p.at < 0) && p.ref.ObjectBytes() <= a.w.Size-uint64(at) {
			out = append(out, p)
		}
	}
	slices.SortStableFunc(out, func(x, y piece) int { return rank(&x) - rank(&y) })
	return out
}

// prove returns the chunks if they are certainly the data.
func (a *assembly) prove(ctx context.Context, chosen []piece) (refs []*metapb.ChunkRef, err error) {
	proven := len(chosen) == 1 // it has as many bytes as the write
	for _, p := range chosen {
		refs = append(refs, p.ref)
	}
	if proven || !slices.ContainsFunc(chosen, func(p piece) bool { return p.at < 0 }) {
		return refs, nil
	}
	want, err := hex.DecodeString(a.w.ETag)
	if err != nil || len(want) != md5.Size {
		return nil, nil
	}
	a.tries++
	sum := md5.New()
	if err := a.cfg.Bodies.Read(ctx, sum, a.owner, refs, 0, int64(a.w.Size)); err != nil {
		if unreadable(err) {
			return nil, nil
		}
		return nil, err
	}
	if !bytes.Equal(sum.Sum(nil), want) {
		return nil, nil
	}
	return refs, nil
}
