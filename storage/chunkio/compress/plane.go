// Package compress is the data plane with compression, between bodies and package chunkio. Chunks
// of archive classes are stored as zstd if that makes them shorter, one chunk at a time. Everything
// else passes unchanged.
//
// # Format
//
// A compressed chunk consists of zstd frames (RFC 8878), each with a checksum, and a seek table.
// Each frame contains the same number of the object's bytes (256 KiB now), and the last one fewer.
// The seek table follows the "zstd seekable format" 0.1.0 (facebook/zstd, contrib/seekable_format)
// and is a frame that decoders skip. So the zstd tool can read a chunk, and a range request reads
// the table and the frames that it needs. All numbers of the table are little endian:
//
//	4  magic 0x184D2A5E of a skippable frame
//	4  bytes that follow
//	   of each frame: 4 bytes stored, 4 bytes of the object
//	4  number of frames
//	1  flags, 0: no checksums here, since the frames have theirs
//	4  magic 0x8F92EAB1
//
// ChunkRef.compression names the format, ChunkRef.raw_length the bytes of the object, and
// ChunkRef.frame_bytes those of a frame. ChunkRef.length, which determines the layout of shards,
// counts stored bytes. Data is compressed before it is encrypted (Over). Shards and drives do not
// know about compression: repair, scrub and data movement treat such a chunk like any other.
//
// # Writing
//
// A body is divided into pieces, each of which becomes a chunk. The length of a chunk must be known
// before its first stripe is written, so a piece is first compressed in memory. If that saves too
// little, it is stored as it came. At the beginning of a body, and after such a piece, a cheap
// estimate comes first: frames that look like noise are passed on without an attempt (noise.go).
// Each frame is decoded and compared before it is stored, because acknowledged data must be readable.
//
// # Memory
//
// Writes that compress and reads that decode have separate budgets. They hold nothing while they
// wait for memory, so they cannot wait for each other. A read that waits too long returns Busy. A
// write that finds no memory soon stores the data uncompressed, and a piece that cannot grow ends
// early. So slow clients cost compression, not availability.
//
// # Why archives only
//
// Other classes are read without a restore, and their readers would pay for the compression. A
// chunk is compressed only if that makes it at least a twentieth shorter. Pieces have 16 MiB, and
// more in bodies over 1 GiB, so that a row never names more than 128 chunks. Versions that moved to
// an archive class before it was compressed stay as they are. Frames on drives have fields for a
// compression. They stay empty, because a shard is a piece of a compressed stream and not a stream
// of its own.
package compress

import (
	"cmp"
	"context"
	"io"
	"runtime"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/semaphore"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/chunkio"
	"cairn/storage/placement"
)

const (
	frameBytes    = 256 << 10 // object bytes per frame; a slow client uses four times as much memory
	pieceBytesMin = 16 << 20  // object bytes compressed together; for bodies above 64 times that size, a 64th of the body, up to storage.ChunkBytesMax
	piecesWanted  = 64
	chunksSpare   = 16 // reserve out of a row's storage.ObjectChunksMax, for chunks that end early because their placement group lost its quorum
	triesMax      = 2  // attempts to write a piece as one chunk
	savedMin      = 256
	budgetMin     = 8 << 20 // more than one write or read needs
)

const (
	// ParallelMax is the maximum number of frames that are encoded at the same time, and of frames that are decoded.
	ParallelMax = 4
	// EncoderBytes is the memory for the tables of one encoder.
	EncoderBytes = 7 << 20
)

// Chunks is the data plane below this one: chunkio.Plane.
type Chunks interface {
	Read(ctx context.Context, dst io.Writer, owner storage.Owner, refs []*metapb.ChunkRef, off, n int64) error
	Write(ctx context.Context, req chunkio.WriteRequest) ([]*metapb.ChunkRef, error)
	Rebuild(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error
}

// Config is the configuration of a Plane. Chunks is required.
type Config struct {
	Chunks        Chunks
	WriteBytesMax int64         // memory for all writes that compress; at least 8 MiB; 0 means 24 MiB
	ReadBytesMax  int64         // the same for reads of compressed chunks
	Encoders      int           // maximum number of frames that are encoded at the same time; 0 means ParallelMax
	Wait          time.Duration // how long reads wait for memory before they return Busy; 0 means 5 s. Writes wait a fifth of that
	// Backlog is that of chunkio.Config. While there is one, reads wait on for their turn. It may be nil.
	Backlog func() int64
}

// Plane reads and writes bodies. All methods are safe for concurrent use. A Plane has no goroutines.
type Plane struct {
	chunks  Chunks
	writing *semaphore.Weighted // bytes
	reading *semaphore.Weighted
	moving  *semaphore.Weighted // for background reads, because clients that receive slowly can hold the other budget
	wait    time.Duration
	backlog func() int64
	pieces  int64      // pieceBytesMin
	aheads  *sync.Pool // *[aheadBytes]byte

	enc *zstd.Encoder // both are used only for single frames, which may be processed concurrently
	dec *zstd.Decoder
}

// New returns a Plane.
func New(cfg Config) (*Plane, error) {
	n := min(runtime.GOMAXPROCS(0), ParallelMax)
	encoders := min(n, cmp.Or(cfg.Encoders, n))
	enc, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBetterCompression), zstd.WithWindowSize(frameBytes),
		zstd.WithEncoderConcurrency(encoders), zstd.WithEncoderCRC(true))
	if err != nil {
		return nil, errs.Wrap(errs.Other, "compress", "encoder", err)
	}
	dec, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(n), zstd.WithDecoderMaxMemory(metapb.FrameBytesMax), zstd.WithDecoderMaxWindow(metapb.FrameBytesMax), zstd.WithDecodeAllCapLimit(true))
	if err != nil {
		return nil, errs.Wrap(errs.Other, "compress", "decoder", err)
	}
	budget := func(n int64) *semaphore.Weighted { return semaphore.NewWeighted(max(cmp.Or(n, 24<<20), budgetMin)) }
	return &Plane{
		chunks: cfg.Chunks, enc: enc, dec: dec, pieces: pieceBytesMin, backlog: cfg.Backlog,
		writing: budget(cfg.WriteBytesMax), reading: budget(cfg.ReadBytesMax), moving: budget(budgetMin), wait: cmp.Or(cfg.Wait, 5*time.Second),
		aheads: &sync.Pool{New: func() any { return new([aheadBytes]byte) }},
	}, nil
}

// Over returns the same plane with another data plane below it, for example one that encrypts.
func (p *Plane) Over(below Chunks) *Plane {
	over := *p
	over.chunks = below
	return &over
}

// Compresses reports whether chunks of a class are compressed if that saves enough. This applies to classes that can be
// read only after a restore.
func Compresses(class storage.StorageClass) bool {
	t, _ := placement.TargetOf(class)
	return t.Cold
}

// Rebuild calls Rebuild of chunkio.Plane.
func (p *Plane) Rebuild(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	return p.chunks.Rebuild(ctx, owner, ref, indexes)
}

// acquire waits for n bytes of a budget. After wait, it returns Busy, unless slow links hold the memory of reads,
// which cannot do without it. The number of requests limits the number of waiting calls.
func (p *Plane) acquire(ctx context.Context, from *semaphore.Weighted, n int64, wait time.Duration) error {
	if from.TryAcquire(n) {
		return nil
	}
	ctx, cancel := retry.WithProgress(ctx, wait, func() time.Duration {
		if from != p.writing && p.backlog != nil && p.backlog() > 0 {
			return wait
		}
		return 0
	})
	defer cancel()
	if err := from.Acquire(ctx, n); err != nil {
		return &errs.Error{Kind: errs.Busy, Op: "compress", Detail: "all memory for compression is in use", Err: context.Cause(ctx)}
	}
	return nil
}

// decode decodes a frame that must contain n bytes. mem must have at least that length. The result uses mem. decode
// returns Corrupt if the frame does not contain n bytes.
func (p *Plane) decode(frame, mem []byte, n int) ([]byte, error) {
	var h zstd.Header
	if err := h.Decode(frame); err != nil {
		return nil, errs.Wrap(errs.Corrupt, "compress.decode", "", err)
	}
	if h.Skippable || !h.HasCheckSum {
		return nil, errs.New(errs.Corrupt, "compress.decode", "", "a frame without data or without a checksum")
	}
	raw, err := p.dec.DecodeAll(frame, mem[:0:n])
	if err != nil {
		return nil, errs.Wrap(errs.Corrupt, "compress.decode", "", err)
	}
	if len(raw) != n {
		return nil, errs.Newf(errs.Corrupt, "compress.decode", "", "a frame holds %d bytes and not %d", len(raw), n)
	}
	return raw, nil
}
