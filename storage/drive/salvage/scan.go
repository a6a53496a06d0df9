package salvage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/extent"
	"cairn/storage/drive/vfsx"
)

// Filter selects the objects to salvage. The zero value selects all.
type Filter struct {
	Bucket  storage.BucketID // 0: all
	Prefix  string           // of the keys
	SinceMS int64            // with data that was stored at this time or later, Unix ms
}

func (f *Filter) takes(h *storage.ShardHeader) bool {
	named := (f.Bucket == 0 || f.Bucket == h.Owner.Bucket) && strings.HasPrefix(string(h.Owner.Key), f.Prefix)
	return named && h.ID.Chunk.BirthMS() >= f.SinceMS
}

// Progress is the progress of a scan.
type Progress struct {
	Extents, Of int
	Shards      int64 // shards selected so far
}

// Scan reads the frames of the drives in dirs, which may be drives of a running server. If the frames hide the keys of
// objects, fsys must be a vfsx.Encrypted with these drives. If keys is nil, Scan does not look into the data of objects, so
// the Kind of a write from before 0.7.0 is only an estimate.
func Scan(ctx context.Context, fsys vfsx.FS, dirs []string, want Filter, keys Keys, progress func(Progress)) (*Found, error) {
	files, err := listExtents(fsys, dirs)
	if err != nil {
		return nil, err
	}
	takes := want.takes
	if want.SinceMS > 0 { // an object can also have older data, so the first pass only selects the keys
		names := map[objectName]bool{}
		_, err := scanExtents(ctx, fsys, files, progress, func(h *storage.ShardHeader) bool {
			if want.takes(h) {
				names[nameOf(h.Owner)] = true
			}
			return false
		})
		if err != nil {
			return nil, err
		}
		takes = func(h *storage.ShardHeader) bool { return names[nameOf(h.Owner)] }
	}
	s, err := scanExtents(ctx, fsys, files, progress, takes)
	if err != nil {
		return nil, err
	}
	for _, writes := range s.writes() {
		s.out.Objects = append(s.out.Objects, s.out.assemble(ctx, writes, keys)...)
	}
	s.out.Objects = slices.DeleteFunc(s.out.Objects, func(o Object) bool { return !o.storedSince(want.SinceMS) })
	slices.SortStableFunc(s.out.Objects, func(a, b Object) int {
		return cmp.Or(cmp.Compare(a.Owner.Bucket, b.Owner.Bucket), cmp.Compare(a.Owner.Key, b.Owner.Key))
	})
	return s.out, ctx.Err()
}

// extentFile is an extent of a drive.
type extentFile struct {
	path  string
	names *vfsx.Names // nil if the drive hides no names
}

func listExtents(fsys vfsx.FS, dirs []string) (files []extentFile, err error) {
	encrypted, _ := fsys.(*vfsx.Encrypted)
	for _, dir := range dirs {
		at := filepath.Join(dir, "extents")
		list, err := fsys.List(at)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, errs.New(errs.InvalidArgument, "salvage", dir, "it has no extents: name the directories of the drives")
		}
		if err != nil {
			return nil, err
		}
		for _, name := range list {
			if _, ok := extent.ParseName(name); !ok {
				continue
			}
			file := extentFile{path: filepath.Join(at, name)}
			if encrypted != nil {
				file.names = encrypted.Names(dir)
			}
			files = append(files, file)
		}
	}
	return files, nil
}

// scanExtents collects the shards for which takes returns true.
func scanExtents(
	ctx context.Context, fsys vfsx.FS, files []extentFile, progress func(Progress), takes func(*storage.ShardHeader) bool,
) (*scan, error) {
	s := &scan{
		takes: takes, out: &Found{fs: fsys},
		chunks: map[chunkKey]*Chunk{}, owners: map[chunkKey]storage.Owner{}, removed: map[storage.ChunkRemoval]bool{},
	}
	for i, file := range files {
		s.names = file.names
		if err := s.extent(ctx, file.path); err != nil {
			return nil, errs.Wrap(errs.KindOf(err), "salvage", file.path, err)
		}
		if progress != nil {
			progress(Progress{Extents: i + 1, Of: len(files), Shards: s.shards})
		}
	}
	return s, nil
}

type objectName struct {
	bucket storage.BucketID
	key    storage.Key
}

func nameOf(o storage.Owner) objectName { return objectName{o.Bucket, o.Key} }

type chunkKey struct {
	pg storage.PGID
	id storage.ChunkID
}

type scan struct {
	takes   func(*storage.ShardHeader) bool
	out     *Found
	names   *vfsx.Names // of the drive that is being read; nil if it hides no names
	shards  int64
	chunks  map[chunkKey]*Chunk
	owners  map[chunkKey]storage.Owner
	removed map[storage.ChunkRemoval]bool
}

// readOnly adapts a file for a Scanner.
type readOnly struct{ vfs.File }

// SeekData uses the file's own SeekData, if there is one. Otherwise it reports no holes, and the Scanner skips zeros as
// it reads them.
func (r readOnly) SeekData(off int64) (int64, error) {
	if s, ok := r.File.(extent.Source); ok {
		return s.SeekData(off)
	}
	return off, nil
}

func (s *scan) extent(ctx context.Context, path string) error {
	f, err := s.out.fs.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // a running server has compacted the extent
	}
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	head, err := extent.ReadFileHeader(f, info.Size())
	if errors.Is(err, extent.ErrDamaged) && info.Size() <= extent.FileHeaderBytes {
		return nil // a crash interrupted its creation
	}
	if errors.Is(err, extent.ErrDamaged) {
		head.Salt, err = extent.FindSalt(readOnly{f}, info.Size())
	}
	if errors.Is(err, extent.ErrVersion) {
		return err
	}
	if err != nil {
		s.damaged(path, 0, info.Size())
		return nil
	}
	frames := extent.NewScanner(readOnly{f}, head.Salt, extent.FileHeaderBytes, info.Size())
	for {
		fr, err := frames.Next()
		if errors.Is(err, io.EOF) {
			return ctx.Err()
		}
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
		if fr.Damage != nil { // even a last frame may have been acknowledged, as in a copy of the file that was interrupted
			s.damaged(path, fr.Off, fr.Bytes)
			continue
		}
		if err := s.frame(f, path, &fr); err != nil {
			return err
		}
	}
}

func (s *scan) damaged(path string, off, length int64) {
	s.out.Damaged = append(s.out.Damaged, Damage{Path: path, Off: off, Bytes: length})
}

// show decrypts the key of an object that a frame hides.
func (s *scan) show(path string, h *extent.Header) error {
	if !h.Hidden {
		return nil
	}
	name := []byte(h.Shard.Owner.Key)
	err := errors.New("their key is missing")
	if s.names != nil {
		err = s.names.Show(h.Shard.ID.Chunk, name)
	}
	h.Shard.Owner.Key = storage.Key(name)
	return errs.Wrap(errs.InvalidArgument, "the names of objects there are encrypted", path, err)
}

func (s *scan) frame(f io.ReaderAt, path string, fr *extent.Frame) error {
	h := &fr.Header
	at := fr.Off + int64(h.Bytes)
	if err := s.show(path, h); err != nil {
		return err
	}
	switch {
	case !h.Known:
	case h.Type == extent.Tombstones:
		p := make([]byte, h.PayloadLen)
		if _, err := f.ReadAt(p, at); err != nil || extent.Verify(h.Sums, 0, p) >= 0 {
			s.damaged(path, fr.Off, fr.Bytes)
			return nil
		}
		list, err := extent.ParseTombstones(p)
		for _, t := range list {
			s.removed[t.ChunkRemoval] = true
		}
		return err
	case h.Type == extent.Shard && s.takes(&h.Shard):
		id := h.Shard.ID
		k := chunkKey{id.PG, id.Chunk}
		c := s.chunks[k]
		if c == nil {
			c = &Chunk{ID: id.Chunk, Layout: h.Shard.Layout}
			s.chunks[k], s.owners[k] = c, h.Shard.Owner
		}
		if s.owners[k] != h.Shard.Owner {
			s.damaged(path, fr.Off, fr.Bytes)
			return nil
		}
		c.Layout.Length = max(c.Layout.Length, h.Shard.Layout.Length)
		shard := frame{path: path, off: at, bytes: h.PayloadLen, stripe: id.Stripe, index: id.Index, sums: bytes.Clone(h.Sums)}
		c.frames = append(c.frames, shard)
		s.shards++
	}
	return nil
}

// writes returns the writes of each key, without the chunks that a drive was told to remove.
func (s *scan) writes() map[objectName][]*Write {
	byOwner, byName := map[storage.Owner]*Write{}, map[objectName][]*Write{}
	for k, c := range s.chunks {
		if s.removed[storage.ChunkRemoval{PG: k.pg, Chunk: k.id}] {
			continue
		}
		if c.Layout.Length == 0 { // unknown when the frame was written: use all stripes that exist
			last := slices.MaxFunc(c.frames, func(a, b frame) int { return cmp.Compare(a.stripe, b.stripe) })
			stripeBytes := int64(c.Layout.StripeBytes)
			c.Layout.Length = int64(last.stripe)*stripeBytes + min(int64(last.bytes)*int64(c.Layout.Scheme.K), stripeBytes)
		}
		o := s.owners[k]
		if byOwner[o] == nil {
			byOwner[o] = &Write{Owner: o}
			byName[nameOf(o)] = append(byName[nameOf(o)], byOwner[o])
		}
		byOwner[o].Chunks = append(byOwner[o].Chunks, *c)
	}
	for _, w := range byOwner {
		slices.SortFunc(w.Chunks, func(a, b Chunk) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	}
	return byName
}
