// Package chunkio is the data path. It divides bodies into chunks and stripes, encodes them, and
// stores their shards durably on the drives of a placement group. It reads them back and verifies
// them, from the drives that are available.
//
// # Writing
//
// A Write reads the body directly into pooled stripe buffers. Encoding adds the parity after the
// data, and slices of the buffer go to the drives. At most windowStripes stripes of a write are in
// progress. A stripe is settled when its stored shards satisfy the quorum rule (package placement)
// and the others have responded or had QuorumGrace to do so. ChunkRef.missing names the shards that
// are not stored by then. Failed shards that the quorum needs are sent again. If a stripe still
// cannot reach its quorum, the chunk ends before it, and the rest continues in a new chunk.
//
// The drives sync a long chunk only once (sync.go). Its settled stripes are then merely written, and
// their buffers are free. At its end, each drive confirms that it has all its shards durably, or
// they count as missing. If the quorum needs them and they cannot be rebuilt, the write fails.
// Concurrent small writes share a placement group for a moment, and so its syncs (sharedgroup.go).
//
// Until its commit, a chunk belongs to a Staging. UploadRepair gives it the shards that it missed in
// an outage, and Staging.Close discards it if the write fails.
//
// # Reading
//
// A Read requests only the columns of the data shards that contain the requested bytes: all of the
// first stripe together, and then one shard after the other, or an entire stripe if some of its
// data must be computed. Lost, late and corrupt shards are computed from the same columns of the
// parity. Only verified data is passed on. A client's read of entire stripes also computes data
// shards if parity shards are nearer: in this process, in this zone, or behind a quicker link.
//
// # Deadlines
//
// One rule covers networks and drives: a request is late, and later fails, when neither its link nor
// its drive has made progress for a while (see wait). A late read is replaced. One that is only slow
// may be hedged, within a budget, and the loser is canceled. While slow links hold the memory,
// requests wait for it in turn, which stops the reading of clients' bodies.
//
// # Slow clients
//
// A client holds buffers only for bytes that move. The data of a slow client is collected in memory
// that grows with it. Slow bodies together may use three quarters of the memory for large stripes,
// as far as that leaves room to encode one.
// A write that finds none continues in small stripes, and tries again after 2 MiB. It collects these
// outside the budget and encodes them in a reserve, so clients that stall cannot stop it. Data that
// a client does not accept is dropped, and read again when it does. The fuller the memory is, the
// smaller are the buffers that are still available. So small requests always find some.
//
// # Slow drives
//
// A drive that hangs holds the buffers of its appends. What it holds after the end of their writes
// is its lag. A drive with lag is avoided and gets no grace. Above lagMax, it gets nothing more, and
// the excess counts against a separate budget. So it can use only its share of the memory for writes.
// Likewise, a drive with overdue reads is not asked first.
//
// # Hard disks
//
// A seek or sync of a hard disk takes as long as several MiB. So a write to hard disks collects the
// stripes of a run (storage.RunBytes) and sends them in one burst, while earlier bursts are being
// stored. These stripes use separate memory. No write waits for it, so clients that stall there
// cost others only speed. As on other drives, a stripe keeps its buffer until it is settled, and
// can move to another group. Reads announce their runs, and rebuilds work run by run.
//
// A disk may have stopped. So the disks of a group are woken together before any deadline starts.
//
// # Full drives
//
// New chunks go to the emptier one of two random placement groups, and never to one that needs a
// full drive for its quorum. The last space above a drive's reserve is for repair and data
// movement, not for clients. If there is no space, a write is rejected immediately.
//
// # Order of reads
//
// A large read sends one data shard after the other, with as many requests in progress as there are
// data drives. Reading whole stripes ahead for 16 clients would take 48 MiB, which leaves the
// processor's cache before it is sent. Only the first stripe is complete before the first byte is
// sent, so that most data that cannot be read causes an error response instead of a broken one.
//
// A drive that fails or is late is avoided for 1 s, then for 2 s, and up to 8 s, until it responds.
// So a node that swallows all packets causes an extra request now and then.
package chunkio

import (
	"context"
	"io"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/codec/erasure"
	"cairn/storage/drive/vfsx"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Limits of one operation.
const (
	windowStripes = 3  // stripes of a write that hold buffers, apart from those for bursts
	aheadStripes  = 2  // stripes that a read starts ahead if it reads entire stripes
	movesMax      = 4  // consecutive changes of the placement group after which a write prefers to wait
	reportsMax    = 16 // concurrent calls of OnBadShard; further bad shards are not reported
	quorumPoll    = 50 * time.Millisecond
	shunFor       = 1 * time.Second // how long a drive that failed is avoided if there are alternatives; doubles each time
	shunMax       = 8 * time.Second // it fails again without a successful response in between, up to this limit
)

// Config is the configuration of a Plane. Store and Topology are required. Zero values of the other fields are replaced
// by defaults.
type Config struct {
	// Store returns the store of a drive, or nil if it is unreachable. It is called often and must be fast.
	Store func(storage.DriveID) storage.ShardStore
	// Topology returns the newest snapshot, which is never nil. It is called often and must be fast.
	Topology func() *topology.Topology
	// Renew updates Topology to the newest version. It is called when a chunk is in a placement group that Topology does
	// not contain. It may take seconds. nil means that Topology is always up to date.
	Renew func(context.Context) error
	// Local reports whether a drive is in this process, so that it is read first. nil: all drives are equal. Distance
	// takes precedence.
	Local func(storage.DriveID) bool
	// Distance returns how far away a drive is: 0 in this process, 1 in another process of this zone, 2 in another zone.
	// Reads use the nearest suitable drive. It is called often and must be fast.
	Distance func(storage.DriveID) int
	// Backlog returns the bytes that wait for links that are slow, but make progress. nil: there are no links.
	Backlog func() int64
	// Spaces returns the known space of the drives, which must not change after it was returned. Writes prefer drives with
	// free space. If Spaces or its result is nil, nothing is known. It is called often and must be fast.
	Spaces func() *placement.Spaces

	// BufferBytesMax is the memory for writes and reads of clients, one half for each; 0 means 256 MiB. In addition,
	// background work has a quarter of it, hanging drives a half, and the reserve for small stripes a sixteenth.
	BufferBytesMax   int64
	HardDiskBytesMax int64         // additional memory for writes to hard disks; rebuilding them has another sixth of it
	BufferWait       time.Duration // how long to wait for buffers before returning Busy; 0 means 5 s
	HedgeAfter       time.Duration // how long a read waits for a shard before it reads others; 0 means 300 ms
	ShardTimeout     time.Duration // a shard without progress for this long counts as failed; 0 means 5 s
	QuorumGrace      time.Duration // how long a write waits for late shards; 0 means 200 ms
	QuorumWait       time.Duration // how long a write without a quorum waits for drives, or for the record of their outage; 0 means 3 s

	// Arena provides the large buffers while it has space; nil: they are in the heap.
	Arena *vfsx.Arena

	// Discard receives chunks that no command has named, or ever will. It must not block. nil: they become orphans.
	Discard func(storage.Owner, []*metapb.ChunkRef)

	// Offsite is Read for chunks in a repository. nil: there are none.
	Offsite func(ctx context.Context, dst io.Writer, refs []*metapb.ChunkRef, off, n int64) error

	// OnBadShard is called in a separate goroutine for shards that are corrupt, or missing without a known reason. It may
	// block. While reportsMax calls are running, further shards are not reported: the next read or scrub finds them again.
	OnBadShard func(BadShard)
	Rand       func() uint64 // for IDs and the choice of groups; nil means math/rand/v2
	Logger     *slog.Logger  // nil disables logging
}

// BadShard is a corrupt or missing shard that a read found.
type BadShard struct {
	Owner  storage.Owner
	Ref    *metapb.ChunkRef
	Stripe int
	Index  int
	Drive  storage.DriveID
	Err    error // Corrupt or NotFound
}

// Plane is the data path of one process. All methods are safe for concurrent use. It has no goroutines while no
// operation is in progress.
type Plane struct {
	cfg         Config
	codecs      erasure.Codecs
	buffers     *buffers
	lagMax      int64
	hedges      hedgeBudget
	latest      atomic.Pointer[view]
	preparing   sync.Mutex // held while a view is built
	weighing    sync.Mutex // guards weigh; calls only try to lock it and never wait
	rewrites    rewritePacer
	left        atomic.Int64 // bytes that clients may still store on all drives together; valid if view.weighed is not nil
	drives      sync.Map     // storage.DriveID -> *drive
	reporting   chan struct{}
	unexplained atomic.Uint64 // see noteUnexplained
	staged      stagedChunks

	slowShares *semaphore.Weighted // bytes of the large stripes that slow bodies may collect

	began        time.Time
	burstWriters atomic.Int64 // writes that share the memory for bursts
	smallWriters atomic.Int64 // writes of clients in progress whose chunks are copied: see sharedGroup
}

// New returns a Plane.
func New(cfg Config) *Plane {
	setDefault(&cfg.BufferBytesMax, 256<<20)
	setDefault(&cfg.BufferWait, 5*time.Second)
	setDefault(&cfg.HedgeAfter, 300*time.Millisecond)
	setDefault(&cfg.ShardTimeout, 5*time.Second)
	setDefault(&cfg.QuorumGrace, 200*time.Millisecond)
	setDefault(&cfg.QuorumWait, 3*time.Second)
	if cfg.Distance == nil {
		cfg.Distance = func(d storage.DriveID) int {
			if cfg.Local == nil || cfg.Local(d) {
				return 0
			}
			return 1
		}
	}
	if cfg.Spaces == nil {
		cfg.Spaces = func() *placement.Spaces { return nil }
	}
	if cfg.Rand == nil {
		cfg.Rand = rand.Uint64
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	buffers := newBuffers(cfg.BufferBytesMax, cfg.BufferWait)
	buffers.backlog, buffers.arena = cfg.Backlog, cfg.Arena
	return &Plane{
		began:     time.Now(),
		cfg:       cfg,
		buffers:   buffers,
		lagMax:    max(cfg.BufferBytesMax/16, 2*storage.StripeBytes),
		reporting: make(chan struct{}, reportsMax),
		staged:    stagedChunks{chunks: map[storage.ChunkID]*stagedChunk{}},

		slowShares: semaphore.NewWeighted(buffers.slowBytesMax()),
	}
}

func setDefault[T int64 | time.Duration](v *T, to T) {
	if *v <= 0 {
		*v = to
	}
}

// BytesInUse returns the size of the buffers that writes and reads hold now, including buffers held by drives that
// hang.
func (p *Plane) BytesInUse() int64 { return p.buffers.inUse() }

// Dense reports whether clients hold so many buffers that only small ones are available to others.
func (p *Plane) Dense() bool { return p.buffers.dense() }

// Trim frees memory that no write or read needed since the last call. Call it about every 30 seconds.
func (p *Plane) Trim() { p.buffers.trim() }

// report reports a bad shard without waiting for the receiver.
func (p *Plane) report(b BadShard) {
	p.cfg.Logger.Warn("found missing or corrupt shard", "chunk", storage.ChunkID(b.Ref.Id).String(), "pg", b.Ref.Pg, "stripe", b.Stripe, "shard", b.Index, "drive", b.Drive.Short(), "err", b.Err)
	if p.cfg.OnBadShard == nil {
		return
	}
	select {
	case p.reporting <- struct{}{}:
		go func() {
			defer func() { <-p.reporting }()
			p.cfg.OnBadShard(b)
		}()
	default:
	}
}

// WriteRequest describes a body to store durably.
type WriteRequest struct {
	Owner storage.Owner
	Class storage.StorageClass
	Size  int64 // exact size
	// Body must return io.EOF after Size bytes. Any other error fails the write and is returned.
	Body    io.Reader
	BirthMS func() int64 // returns the range time as far as known, in Unix ms: the creation time of the chunks
	// Tee, if not nil, receives every byte once, in order. The slice is valid only during the call and must not be
	// changed.
	Tee func([]byte)
	// At is the offset of the body in the object or part. Layers above may use it for encryption.
	At int64
	// OtherChunks is how many chunks the row needs besides those of this write, as far as that is known.
	OtherChunks int
	// Coded means that the body consists of stored bytes of another chunk, which no layer above may compress or encrypt
	// again.
	Coded bool
	// Digest, if not nil, hashes the body. It is settled when Write returns nil. A layer that encrypts or compresses the
	// body passes the original bytes to Digest (Show) and does not pass Digest on.
	Digest Digest
	// Replaces is the placement group of the data that a rewrite in the background will free, or 0.
	Replaces storage.PGID
	// Staging owns the chunks. If it is nil, the returned ones belong to the caller, and others are discarded.
	Staging *Staging
}

// Pacer is a body that reads another body ahead. So it knows the speed of that body better than its reader.
type Pacer interface {
	Slow() bool // reports whether the last bytes arrived slowly
}

// Digest is a hash of a body that may lag behind its input, so that several hashes can be computed together.
type Digest interface {
	// Add appends p, which must not change until Settle or Drop allows it. It returns the total number of bytes added so
	// far.
	Add(p []byte) int64
	// Settle returns when the first n bytes, or all added bytes, are hashed. Their buffers may then be reused.
	Settle(n int64)
	// Drop returns when no added buffer is needed any more. The hash will not be used.
	Drop()
}
