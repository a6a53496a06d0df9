package backup

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"strings"

	"github.com/klauspost/compress/zstd"

	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

const (
	manifestBytesMax = 256 << 20
	pieceBytesMax    = 32 << 20 // earlier releases wrote pieces of 16 MiB
	rowBytesMax      = 64 << 20
)

// Backup is a complete backup that can be read, after Unlock if it is encrypted.
type Backup struct {
	Manifest
	from Location
	key  *seal.Key // nil: the backup is locked, or not encrypted
}

// Open reads the manifest. Errors: NotFound (there is no backup, or it was interrupted), Corrupt, NotImplemented
// (written by a newer version of cairn).
func Open(ctx context.Context, from Location) (*Backup, error) {
	b, err := from.Get(ctx, ManifestName, manifestBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errs.Newf(errs.NotFound, "backup", from.String(), "there is no %s: this is not a backup, or the backup is incomplete. Choose another one", ManifestName)
	}
	if err != nil {
		return nil, err
	}
	m, err := parseManifest(b)
	if err != nil {
		return nil, damaged(from, err)
	}
	return &Backup{Manifest: *m, from: from}, nil
}

func damaged(from Location, err error) error {
	if errs.Is(err, errs.Corrupt) {
		return errs.Newf(errs.Corrupt, "backup", from.String(), "it is damaged (%v): bring the files back as they were written, or choose another backup", err)
	}
	return err
}

// Verify reads all pieces and compares them with the manifest. It needs no key.
func (b *Backup) Verify(ctx context.Context, progress func(Progress)) error {
	p := Progress{Of: b.Bytes}
	for i := range b.Groups {
		if err := b.verifyGroup(ctx, i); err != nil {
			return err
		}
		p.Groups, p.Bytes = i+1, p.Bytes+b.Groups[i].Bytes
		if progress != nil {
			progress(p)
		}
	}
	return nil
}

func (b *Backup) verifyGroup(ctx context.Context, group int) error {
	if !b.isLocked() {
		return b.Rows(ctx, group, func(k, v []byte) error { return nil })
	}
	for _, piece := range b.Groups[group].Pieces {
		if _, err := piece.read(ctx, b.from); err != nil {
			return damaged(b.from, err)
		}
	}
	return nil
}

// Rows calls fn with the rows of a group, which is given by its index in Groups. The rows are valid only within fn. The
// first error from fn ends the call.
func (b *Backup) Rows(ctx context.Context, group int, fn func(key, value []byte) error) error {
	if b.isLocked() {
		return errs.New(errs.InvalidState, "backup", b.from.String(), "the backup is encrypted, and was not unlocked")
	}
	g := &b.Groups[group]
	pieces := &pieceReader{ctx: ctx, from: b.from, key: b.key, left: g.Pieces}
	defer pieces.close()
	in := bufio.NewReaderSize(pieces, 64<<10)
	var buf []byte
	rows := int64(0)
	for ; ; rows++ {
		if _, err := in.Peek(1); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return damaged(b.from, err)
		}
		var at [2]int
		buf = buf[:0]
		for i := range at {
			n, err := binary.ReadUvarint(in)
			if err == nil && n > rowBytesMax {
				err = errs.Newf(errs.Corrupt, "", "", "a row of %d bytes", n)
			}
			if err == nil {
				was := len(buf)
				buf = append(buf, make([]byte, n)...)
				_, err = io.ReadFull(in, buf[was:])
				at[i] = len(buf)
			}
			if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
				err = errs.New(errs.Corrupt, "", "", "it ends within a row")
			}
			if err != nil {
				return damaged(b.from, err)
			}
		}
		if err := fn(buf[:at[0]], buf[at[0]:at[1]]); err != nil {
			return err
		}
	}
	if rows != g.Rows {
		return damaged(b.from, errs.Newf(errs.Corrupt, "", "", "group %d has %d rows, not %d", g.Group, rows, g.Rows))
	}
	return nil
}

// pieceReader reads the rows of a group. It verifies each piece before it returns any part of it.
type pieceReader struct {
	ctx  context.Context
	from Location
	key  *seal.Key // nil: the pieces are not encrypted
	left []Piece
	now  []byte
	zstd *zstd.Decoder
}

func (r *pieceReader) close() {
	if r.zstd != nil {
		r.zstd.Close()
	}
}

// Read implements io.Reader.
func (r *pieceReader) Read(p []byte) (int, error) {
	for len(r.now) == 0 {
		if len(r.left) == 0 {
			return 0, io.EOF
		}
		if err := r.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.now)
	r.now = r.now[n:]
	return n, nil
}

// read returns the file, if it is as it was written.
func (p Piece) read(ctx context.Context, from Location) ([]byte, error) {
	if !isPiece(p.Name) {
		return nil, errs.Newf(errs.Corrupt, "", "", "%q is not the name of a piece", p.Name)
	}
	b, err := from.Get(ctx, p.Name, p.Bytes+1)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errs.Newf(errs.Corrupt, "", "", "%s is missing", p.Name)
	}
	if err != nil {
		return nil, err
	}
	if int64(len(b)) != p.Bytes || sum(b) != p.Sum {
		return nil, errs.Newf(errs.Corrupt, "", "", "%s is not as it was written", p.Name)
	}
	return b, nil
}

func (r *pieceReader) next() error {
	piece := r.left[0]
	r.left = r.left[1:]
	b, err := piece.read(r.ctx, r.from)
	if err != nil {
		return err
	}
	if r.key != nil {
		if b, err = r.key.Open(b, piece.Name); err != nil {
			return errs.Newf(errs.Corrupt, "", "", "%s %v", piece.Name, err)
		}
	}
	if strings.HasSuffix(piece.Name, zstdSuffix) {
		if r.zstd == nil {
			if r.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(pieceBytesMax)); err != nil {
				return err
			}
		}
		if b, err = r.zstd.DecodeAll(b, nil); err != nil {
			return errs.Newf(errs.Corrupt, "", "", "%s: %v", piece.Name, err)
		}
	}
	r.now = b
	return nil
}
