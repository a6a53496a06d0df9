package repository

import (
	"context"
	"errors"
	"io"
	"math"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/codec/widegcm"
)

const (
	readSegments = 4 // are received and decrypted at a time
	readBytes    = readSegments * sealedBytes
	// attemptsMax limits the responses in a row that break off before they have brought a segment.
	attemptsMax = 3

	// ReadCostBytes is the memory of a read in progress, beyond a segment: its connection with the first receive buffer of
	// the kernel, and its share of the large buffers.
	ReadCostBytes = 256<<10 + 2*readBytes/readsPerLargeBuffer
	// The other reads receive one segment at a time, and decrypt it in place.
	readsPerLargeBuffer = 8
	readWait            = 5 * time.Second
)

// ErrAbsent means that a row names data that never reached the repository.
var ErrAbsent = errors.New("the data is not in the bucket from which this store was restored: run 'cairn verify'")

// DamagedPackError is an ErrDamaged that names its pack.
type DamagedPackError struct {
	Pack FileID
	err  error
}

func (e *DamagedPackError) Error() string { return e.err.Error() }
func (e *DamagedPackError) Unwrap() error { return e.err }

// Reader reads chunks in any repository. The zero value is ready to use, and it is safe for concurrent use.
type Reader struct {
	Wide *widegcm.Guard // decrypts large reads; nil: the standard library does

	reads, largeReads *semaphore.Weighted // nil: unlimited
	large, small      sync.Pool           // of *[2 * readBytes]byte and *[sealedBytes]byte
}

// Limit bounds the calls of Read in progress. Further ones wait, and then fail with Busy. Call it before the first read.
func (rd *Reader) Limit(reads int64) {
	rd.reads, rd.largeReads = semaphore.NewWeighted(reads), semaphore.NewWeighted(max(1, reads/readsPerLargeBuffer))
}

// admit waits for the turn of a read.
func (rd *Reader) admit(ctx context.Context) (release func(), err error) {
	if rd.reads == nil {
		return func() {}, nil
	}
	waiting, cancel := context.WithTimeoutCause(ctx, readWait,
		errs.New(errs.Busy, "repository", "", "the node has no memory for a further read from a bucket elsewhere: try again later"))
	defer cancel()
	if rd.reads.Acquire(waiting, 1) != nil {
		return nil, context.Cause(waiting)
	}
	return func() { rd.reads.Release(1) }, nil
}

// buffers returns room for sealed segments, and for their contents.
func (rd *Reader) buffers() (sealed, contents []byte, release func()) {
	if rd.largeReads != nil && !rd.largeReads.TryAcquire(1) {
		buf, ok := rd.small.Get().(*[sealedBytes]byte)
		if !ok {
			buf = new([sealedBytes]byte)
		}
		return buf[:], buf[:], func() { rd.small.Put(buf) }
	}
	buf, ok := rd.large.Get().(*[2 * readBytes]byte)
	if !ok {
		buf = new([2 * readBytes]byte)
	}
	return buf[:readBytes], buf[readBytes:], func() {
		rd.large.Put(buf)
		if rd.largeReads != nil {
			rd.largeReads.Release(1)
		}
	}
}

// Read is chunkio.Plane.Read for chunks in r. Every byte is authenticated before dst gets it. Errors of dst are returned
// as they are.
func (rd *Reader) Read(ctx context.Context, r *Repository, dst io.Writer, refs []*metapb.ChunkRef, off, n int64) error {
	release, err := rd.admit(ctx)
	if err != nil {
		return err
	}
	defer release()
	cache, _ := ctx.Value(cacheKey{}).(*Cache)
	for _, ref := range refs {
		if len(ref.Extents) == 0 {
			return errs.Wrap(errs.Corrupt, "repository", "", ErrAbsent)
		}
		for _, e := range ref.Extents {
			if n == 0 {
				return nil
			}
			if off >= int64(e.Length) {
				off -= int64(e.Length)
				continue
			}
			if len(e.Pack) != len(FileID{}) {
				return errs.New(errs.Corrupt, "repository", "", "the reference to a pack is malformed")
			}
			pack, from, take := FileID(e.Pack), int64(e.Offset)+off, min(n, int64(e.Length)-off)
			if contents := cache.get(ctx, rd, r, pack, e); contents != nil {
				if _, err := dst.Write(contents[off : off+take]); err != nil {
					return err
				}
			} else if err := rd.readPack(ctx, r, dst, pack, from, from+take); err != nil {
				return err
			}
			off, n = 0, n-take
		}
	}
	if n > 0 {
		return errs.New(errs.Corrupt, "repository", "", "the extents of a chunk are shorter than the chunk")
	}
	return nil
}

// wholePack as the end of a range means the end of the file.
const wholePack = math.MaxInt32

// Verify reads a whole pack. It starts no retrieval.
func (rd *Reader) Verify(ctx context.Context, r *Repository, pack FileID) error {
	read := packRead{r: r, open: r.open, dst: io.Discard, pack: pack, end: wholePack}
	return rd.run(ctx, &read)
}

// readPack writes the contents of a pack from at to end to dst.
func (rd *Reader) readPack(ctx context.Context, r *Repository, dst io.Writer, pack FileID, at, end int64) error {
	read := packRead{r: r, open: r.openOrRetrieve, dst: dst, pack: pack, at: at, end: end}
	return rd.run(ctx, &read)
}

// packRead is the progress of the read of a range.
type packRead struct {
	r       *Repository
	open    func(ctx context.Context, name string, off, n int64) (io.ReadCloser, error)
	dst     io.Writer
	pack    FileID
	cipher  packCipher
	at, end int64 // in the contents
}

// run continues a response that breaks off: a provider may drop the connection while a slow client pauses.
func (rd *Reader) run(ctx context.Context, read *packRead) error {
	var wide *widegcm.Guard
	if read.end-read.at >= readBytes { // which is worth its preparation
		wide = rd.Wide
	}
	read.cipher = read.r.Key.packCipher(read.pack, wide)
	sealed, contents, release := rd.buffers()
	defer release()
	for attempts := 1; ; attempts++ {
		before := read.at
		brokeOff, err := read.attempt(ctx, sealed, contents)
		if read.at > before {
			attempts = 0
		}
		if errors.Is(err, ErrDamaged) {
			return &DamagedPackError{read.pack, err}
		}
		if !brokeOff || attempts == attemptsMax || ctx.Err() != nil {
			return err
		}
	}
}

func (p *packRead) attempt(ctx context.Context, sealed, contents []byte) (brokeOff bool, err error) {
	name := packName(p.pack)
	segment, last := p.at/segmentBytes, (min(p.end, PackBytes)-1)/segmentBytes
	body, err := p.open(ctx, name, segment*sealedBytes, (last-segment+1)*sealedBytes)
	if err != nil {
		return false, err
	}
	defer body.Close()
	for ; p.at < p.end; segment += int64(len(sealed) / sealedBytes) {
		n, err := readUpTo(body, sealed)
		if err != nil {
			return true, p.r.fault(ctx, name, err)
		}
		if n == 0 && p.end == wholePack && p.at > 0 {
			return false, nil
		}
		opened, authentic := p.cipher.open(contents[:0], sealed[:n], segment)
		start := segment * segmentBytes
		have := min(start+int64(len(opened)), p.end)
		if n == 0 || !authentic || have <= p.at {
			return false, p.r.fileFault(name, ErrDamaged)
		}
		if _, err := p.dst.Write(opened[p.at-start : have-start]); err != nil {
			return false, err
		}
		p.at = have
	}
	return false, nil
}

// readUpTo fills buf, unless r ends before. Unlike io.ReadFull, it tells the end of a response from a broken connection.
func readUpTo(r io.Reader, buf []byte) (n int, err error) {
	for n < len(buf) && err == nil {
		var more int
		more, err = r.Read(buf[n:])
		n += more
	}
	if err == io.EOF {
		return n, nil
	}
	return n, err
}

// PacksOf returns the packs that chunks are in, without consecutive repetitions.
func PacksOf(refs []*metapb.ChunkRef) (packs []FileID) {
	for _, ref := range refs {
		for _, e := range ref.Extents {
			if len(e.Pack) == len(FileID{}) && (len(packs) == 0 || packs[len(packs)-1] != FileID(e.Pack)) {
				packs = append(packs, FileID(e.Pack))
			}
		}
	}
	return packs
}
