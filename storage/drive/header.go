package drive

import (
	"context"
	"fmt"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/extent"
)

// Header implements storage.ShardStore. It returns the header that precedes the shard's bytes in the extent. If the
// header is damaged, the drive remembers the shard as damaged, so that an append repairs it.
func (d *Drive) Header(ctx context.Context, id storage.ShardID) (storage.ShardHeader, error) {
	if err := d.awaitWake(ctx); err != nil {
		return storage.ShardHeader{}, err
	}
	if err := d.enter(); err != nil {
		return storage.ShardHeader{}, err
	}
	defer d.gate.Leave()
	s := d.scratch.Get().(*scratch)
	defer d.scratch.Put(s)
	s.key = appendShardKey(s.key[:0], &id)
	h, err := d.headerOnce(s, &id)
	for tries := 0; err == errMoved && tries < 10; tries++ {
		h, err = d.headerOnce(s, &id)
	}
	return h, err
}

func (d *Drive) headerOnce(s *scratch, id *storage.ShardID) (h storage.ShardHeader, err error) {
	at, ok, err := d.index.location(s.key)
	if err != nil {
		return h, d.readFailed("drive.header", err)
	}
	if !ok {
		return h, d.notFound("drive.header", id)
	}
	e, err := d.extents.acquire(at.extent)
	if err != nil || e == nil {
		return h, d.unreadable(s, id, at, err)
	}
	defer d.extents.release(e)
	b := make([]byte, at.header)
	if n, err := e.file.ReadAt(b, int64(at.off)); err != nil && n < len(b) {
		return h, d.unreadable(s, id, at, err)
	}
	f, err := extent.ParseHeader(b, e.salt, int64(at.off))
	switch {
	case err != nil:
		return h, d.damaged(s, id, at, err)
	case f.Type != extent.Shard || !f.Known:
		return h, errs.Newf(errs.NotImplemented, "drive.header", id.String(), "written by a later release")
	case f.Shard.ID != *id:
		return h, d.damaged(s, id, at, fmt.Errorf("the frame is of %v", f.Shard.ID))
	}
	err = d.show(&f)
	return f.Shard, err
}

// Names encrypts the keys of objects. Frames contain these keys so that a drive can be read without metadata.
// *vfsx.Names implements it.
type Names interface {
	Hide(chunk [16]byte, name []byte) (bool, error)
	Show(chunk [16]byte, name []byte) error
}

// hide encrypts the owner's key in the header of a frame, if the drive encrypts names.
func (d *Drive) hide(header []byte, h *storage.ShardHeader) error {
	if d.cfg.Names == nil {
		return nil
	}
	hidden, err := d.cfg.Names.Hide(h.ID.Chunk, extent.KeyIn(header))
	if hidden {
		extent.MarkHidden(header)
	}
	return errs.Wrap(errs.Unavailable, "drive.append", d.dir, err)
}

// shardOf returns the shard header from a frame header that this process created and encrypted.
func (d *Drive) shardOf(header []byte) (storage.ShardHeader, error) {
	f := extent.Header{Shard: extent.ShardOf(header), Hidden: extent.IsHidden(header)}
	err := d.show(&f)
	return f.Shard, err
}

// show decrypts the owner's key in the header of a frame that was read.
func (d *Drive) show(f *extent.Header) error {
	if !f.Hidden {
		return nil
	}
	if d.cfg.Names == nil {
		return errs.New(errs.Unavailable, "drive.header", d.dir, "the names on the drive are encrypted, and their key is missing")
	}
	name := []byte(f.Shard.Owner.Key)
	err := d.cfg.Names.Show(f.Shard.ID.Chunk, name)
	f.Shard.Owner.Key = storage.Key(name)
	return errs.Wrap(errs.Unavailable, "drive.header", d.dir, err)
}
