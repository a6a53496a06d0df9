package repository

import (
	"bytes"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// readersPerPack is how many chunks of a pack are read at the same time. Small chunks wait for seeks and other nodes.
const readersPerPack = 4

// Source reads the stored bytes of chunks, on drives or in a repository: chunkio.Plane.
type Source interface {
	Read(ctx context.Context, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error
}

// Pace is called with the time that reading and encrypting a pack has taken, and may delay its upload.
type Pace func(ctx context.Context, worked time.Duration)

// Uploader has what all Packers of a node share. It is safe for concurrent use.
type Uploader struct {
	from  Source
	pace  Pace // may be nil
	slots chan struct{}
	files *sync.Pool // *[fileBytesMax]byte
}

// NewUploader returns an Uploader that keeps up to parallel packs in memory.
func NewUploader(from Source, parallel int) *Uploader {
	files := &sync.Pool{New: func() any { return new([fileBytesMax]byte) }}
	return &Uploader{from: from, slots: make(chan struct{}, max(1, parallel)), files: files}
}

// With returns an Uploader with another source and a pace, which shares the memory of u.
func (u *Uploader) With(source Source, pace Pace) *Uploader {
	return &Uploader{from: source, pace: pace, slots: u.slots, files: u.files}
}

// Copy is the data of a version or part on its way into a repository.
type Copy struct {
	// Offsite is its new Data.offsite, with the IDs of the original chunks. It is valid if Packer.Upload has
	// succeeded and Err is nil, or if IsDone says so.
	Offsite []*metapb.ChunkRef

	owner   storage.Owner
	err     atomic.Pointer[error]
	pending atomic.Int64 // extents whose packs are not uploaded yet
}

// IsDone reports whether Offsite is valid already, while Packer.Upload runs or after it has failed.
func (c *Copy) IsDone() bool { return c.pending.Load() == 0 && c.Err() == nil }

// Err returns why the original could not be read.
func (c *Copy) Err() error {
	if err := c.err.Load(); err != nil {
		return *err
	}
	return nil
}

// Packer divides data into packs, and uploads them. It holds only references until then. One goroutine may use it.
type Packer struct {
	Repository *Repository
	Uploader   *Uploader
	Writer     Writer
	OnlyCopy   bool              // the packs will replace their originals, so each one must prove that it is safe
	Archive    bool              // they are not read back even so, because a download would cost more than years of their storage
	Uploaded   func(bytes int64) // is called concurrently after each pack; may be nil

	packs []*plannedPack
	open  *plannedPack // takes further small data
}

type plannedPack struct {
	id     FileID
	size   int64 // of the contents
	ranges []plannedRange
}

// plannedRange is n bytes of a chunk from off on, which go to position at of a pack.
type plannedRange struct {
	copy       *Copy
	ref        *metapb.ChunkRef
	off, n, at int64
	filled     bool // by a span
}

// Add plans the copy of data, which must have chunks. Data that fits into a pack is never divided, and larger data shares
// no pack. So a pack that is mostly dead can be replaced without touching others.
func (p *Packer) Add(owner storage.Owner, data *metapb.Data) *Copy {
	var size int64
	for _, ref := range data.Refs() {
		size += int64(ref.Length)
	}
	capacity, pack := int64(PackBytes), p.open
	if size > PackBytes {
		count := (size + PackBytes - 1) / PackBytes
		capacity, pack = (size+count-1)/count, p.newPack()
	} else if pack == nil || pack.size+size > PackBytes {
		p.open = p.newPack()
		pack = p.open
	}
	c := &Copy{owner: owner}
	for _, ref := range data.Refs() {
		offsite := Absent(p.Repository.Key.ID, ref)
		for off := int64(0); off < int64(ref.Length); {
			if pack.size == capacity {
				pack = p.newPack()
			}
			n := min(int64(ref.Length)-off, capacity-pack.size)
			offsite.Extents = append(offsite.Extents, &metapb.PackExtent{Pack: pack.id[:], Offset: uint32(pack.size), Length: uint32(n)})
			pack.ranges = append(pack.ranges, plannedRange{copy: c, ref: ref.AsStored(), off: off, n: n, at: pack.size})
			c.pending.Add(1)
			pack.size += n
			off += n
		}
		c.Offsite = append(c.Offsite, offsite)
	}
	return c
}

// Absent returns the reference to a chunk that a repository does not have.
func Absent(repository ID, chunk *metapb.ChunkRef) *metapb.ChunkRef {
	ref := &metapb.ChunkRef{Id: chunk.Id, Length: chunk.Length, Repository: uint64(repository)}
	ref.Means(chunk)
	return ref
}

func (p *Packer) newPack() *plannedPack {
	pack := &plannedPack{id: p.Writer.NewFileID()}
	p.packs = append(p.packs, pack)
	return pack
}

// Upload writes the packs of all calls of Add since the last Upload. An original that cannot be read fails only its Copy.
func (p *Packer) Upload(ctx context.Context) error {
	packs := p.packs
	p.packs, p.open = nil, nil
	group, running := errgroup.WithContext(ctx)
	for _, pack := range packs {
		select {
		case p.Uploader.slots <- struct{}{}:
		case <-running.Done():
			return errors.Join(group.Wait(), context.Cause(ctx))
		}
		group.Go(func() error {
			defer func() { <-p.Uploader.slots }()
			return p.upload(running, pack)
		})
	}
	return group.Wait()
}

func (p *Packer) upload(ctx context.Context, pack *plannedPack) error {
	memory := p.Uploader.files.Get().(*[fileBytesMax]byte)
	file, began := memory[:FileBytes(pack.size)], time.Now()
	if useful := p.fill(ctx, pack, file); !useful || ctx.Err() != nil {
		p.Uploader.files.Put(memory)
		return context.Cause(ctx)
	}
	p.Repository.Key.packCipher(pack.id, nil).seal(file)
	sum := md5.Sum(file)
	if pace := p.Uploader.pace; pace != nil {
		pace(ctx, time.Since(began))
	}
	expiry, err := p.Repository.putAndAskExpiry(ctx, packName(pack.id), file, sum[:])
	if err == nil && p.OnlyCopy {
		err = p.checkOnlyCopy(ctx, packName(pack.id), file, expiry)
	}
	if err != nil {
		return err // the transport may still be reading the memory
	}
	p.Uploader.files.Put(memory)
	for _, r := range pack.ranges {
		r.copy.pending.Add(-1)
	}
	if p.Uploaded != nil {
		p.Uploaded(pack.size)
	}
	return nil
}

// fill reads the contents of a pack into its file, and reports whether any original was readable.
func (p *Packer) fill(ctx context.Context, pack *plannedPack, file []byte) bool {
	spans := pack.spans()
	readEach(ctx, len(spans), func(i int) { spans[i].read(ctx, p.Uploader.from, file) })
	var useful atomic.Bool
	readEach(ctx, len(pack.ranges), func(i int) {
		if r := &pack.ranges[i]; r.filled || p.readRange(ctx, r, file) {
			useful.Store(true)
		}
	})
	return useful.Load()
}

// readEach calls read with the numbers below n, for readersPerPack at a time, until ctx ends.
func readEach(ctx context.Context, n int, read func(i int)) {
	var next atomic.Int64
	var readers sync.WaitGroup
	for range min(readersPerPack, n) {
		readers.Go(func() {
			for i := int(next.Add(1) - 1); i < n && ctx.Err() == nil; i = int(next.Add(1) - 1) {
				read(i)
			}
		})
	}
	readers.Wait()
}

func (p *Packer) readRange(ctx context.Context, r *plannedRange, file []byte) (ok bool) {
	w := &contentWriter{file: file, at: r.at, end: r.at + r.n}
	err := r.copy.Err()
	if err == nil || errors.Is(err, ErrArchived) { // each read starts a retrieval, so that one wait is enough for all packs
		err = p.Uploader.from.Read(ctx, w, r.copy.owner, []*metapb.ChunkRef{r.ref}, r.off, r.n)
	}
	if err == nil && w.at == w.end {
		return r.copy.Err() == nil
	}
	if err == nil {
		err = io.ErrUnexpectedEOF
	}
	r.copy.err.CompareAndSwap(nil, &err)
	// The memory may still have data of another pack, and so of another repository.
	for zeros := make([]byte, min(w.end-w.at, segmentBytes)); w.at < w.end; {
		_, _ = w.Write(zeros[:min(w.end-w.at, segmentBytes)]) // they fit
	}
	return false
}

// checkOnlyCopy fails if the provider has announced that it will delete a new file, or returns other bytes for it.
func (p *Packer) checkOnlyCopy(ctx context.Context, name string, want []byte, expiry string) error {
	switch {
	case expiry != "":
		_ = p.Repository.remove(ctx, name) // otherwise, the rule or a pruning does
		return p.Repository.ErrExpires(expiry)
	case p.Archive:
		return nil
	}
	return p.Repository.compare(ctx, name, want)
}

// ErrExpires returns the error for data that stays on the drives because of the provider's announcement.
func (b *Bucket) ErrExpires(announcement string) error {
	why := fmt.Sprintf("a lifecycle rule of the provider would delete the only copy of the data (%s): remove that rule",
		errs.Clip(announcement))
	return errs.Wrap(errs.Unavailable, "repository", b.Location.String(), providerError{why: why})
}

// compare reads a file back. If the provider has archived it at once, its check of the MD5 is the only proof.
func (b *Bucket) compare(ctx context.Context, name string, want []byte) error {
	body, err := b.open(ctx, name, 0, int64(len(want))+1)
	if errors.Is(err, ErrArchived) {
		return nil
	}
	if err != nil {
		return err
	}
	defer body.Close()
	buf := make([]byte, min(len(want)+1, readBytes))
	for {
		n, err := body.Read(buf)
		var same bool
		want, same = bytes.CutPrefix(want, buf[:n])
		switch {
		case !same || (errors.Is(err, io.EOF) && len(want) > 0):
			return b.fileFault(name, ErrDamaged)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return b.fault(ctx, name, err)
		}
	}
}
