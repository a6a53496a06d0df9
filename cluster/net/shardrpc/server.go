package shardrpc

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// ServerConfig is the configuration of a Server. Drives is required. Zero values are replaced by the defaults given
// here.
type ServerConfig struct {
	// Drives returns a drive of this node, or nil if the node has no drive with this ID. It is called for every request
	// and must be fast.
	Drives func(storage.DriveID) storage.ShardStore
	// Draining is closed when the node begins to stop. This has the same effect as Close. It may be nil.
	Draining <-chan struct{}
	// Arena provides the buffers of large appends while it has space; nil: they are in the heap.
	Arena *vfsx.Arena
	// ReservedBytes is the part of BytesMax that the reads of one drive leave to others, in case that drive hangs.
	ReservedBytes int64

	BytesMax      int64         // total bytes of appends and reads in progress, including responses that are not written yet; 0 means 256 MiB
	DriveBytesMax int64         // per drive; 0 means 64 MiB
	DriveCallsMax int           // per drive; 0 means 1024
	AppendTimeout time.Duration // maximum duration of an append; 0 means 10 s
}

// Server provides access to the drives of this node. All methods are safe for concurrent use.
type Server struct {
	cfg     ServerConfig
	pool    pool
	all     gate
	drives  sync.Map // storage.DriveID -> *gate
	closing chan struct{}
	close   sync.Once

	plainSends sync.Map // the *gate of a drive -> its *gate for openPlain

	nodepb.UnimplementedShardsServer
}

// NewServer returns a Server.
func NewServer(cfg ServerConfig) *Server {
	setDefault(&cfg.BytesMax, 256<<20)
	setDefault(&cfg.DriveBytesMax, 64<<20)
	setDefault(&cfg.DriveCallsMax, 1024)
	setDefault(&cfg.AppendTimeout, 10*time.Second)
	return &Server{cfg: cfg, all: gate{callsMax: 1 << 20, bytesMax: cfg.BytesMax}, closing: make(chan struct{})}
}

func setDefault[T int | int64 | time.Duration](v *T, to T) {
	if *v <= 0 {
		*v = to
	}
}

// Register registers the calls of s for the Clients of other nodes.
func Register(r grpc.ServiceRegistrar, s *Server) {
	nodepb.RegisterShardsServer(r, s)
}

// Close ends the streams of appends, which otherwise last as long as their nodes run. Appends in progress are finished
// if that takes no longer than stopWait. Later appends are rejected. Call Close before the graceful stop of the gRPC
// server. It does not wait.
func (s *Server) Close() { s.close.Do(func() { close(s.closing) }) }

const stopWait = time.Second

// drive returns a drive and its gate.
func (s *Server) drive(raw []byte) (storage.ShardStore, *gate, error) {
	id, err := fromDrive(raw)
	if err != nil {
		return nil, nil, err
	}
	store := s.cfg.Drives(id)
	if store == nil {
		return nil, nil, errs.New(errs.DriveFailed, "shardrpc", id.Short(), "the drive is not in this node now")
	}
	g, ok := s.drives.Load(id)
	if !ok {
		g, _ = s.drives.LoadOrStore(id, &gate{callsMax: s.cfg.DriveCallsMax, bytesMax: s.cfg.DriveBytesMax})
	}
	return store, g.(*gate), nil
}

// admit reserves n bytes of the limits, or returns Busy.
func (s *Server) admit(g *gate, n int64) (leave func(), err error) {
	if !g.try(n) {
		return nil, busy()
	}
	if !s.all.try(n) {
		g.leave(n)
		return nil, busy()
	}
	return func() { s.all.leave(n); g.leave(n) }, nil
}

// admitRead is admit for reads: see ServerConfig.ReservedBytes.
func (s *Server) admitRead(g *gate, n int64) (leave func(), err error) {
	if calls, bytes := g.inside(); calls > 0 && bytes+n > s.cfg.BytesMax-s.cfg.ReservedBytes {
		return nil, busy()
	}
	return s.admit(g, n)
}

// admitBehind is admit for background work. Since background work may wait for clients on the drive, it can use only
// half of the drive's limits.
func (s *Server) admitBehind(g *gate, n int64) (leave func(), err error) {
	if calls, bytes := g.inside(); calls > 0 && (2*calls >= g.callsMax || 2*(bytes+n) > g.bytesMax) {
		return nil, busy()
	}
	return s.admit(g, n)
}

// load reads the requested data. When the response is written, the caller must return the buffer to the pool and call
// leave. If unverified is true, the data may be corrupt.
func (s *Server) load(ctx context.Context, req *nodepb.ShardReadRequest, unverified bool) (buf *[]byte, leave func(), err error) {
	id, err := fromID(req.Id)
	if err != nil {
		return nil, nil, err
	}
	if req.Bytes > readBytesMax || req.Offset > 1<<40 {
		return nil, nil, malformed("a read that is too long")
	}
	store, g, err := s.drive(req.Drive)
	if err != nil {
		return nil, nil, err
	}
	admit := s.admitRead
	if req.Behind {
		store, admit = store.Behind(), s.admitBehind
	}
	if leave, err = admit(g, int64(req.Bytes)); err != nil {
		return nil, nil, err
	}
	buf = s.pool.Get(int(req.Bytes))
	ctx = storage.WithReadAhead(ctx, int(req.Ahead))
	if u, ok := store.(storage.UnverifiedReader); ok && unverified {
		err = u.ReadUnverified(ctx, id, int(req.Offset), *buf)
	} else {
		err = store.ReadAt(ctx, id, int(req.Offset), *buf)
	}
	if err != nil {
		s.pool.Put(buf)
		leave()
		return nil, nil, err
	}
	return buf, leave, nil
}

// call returns the drive for a call without a payload, and limits the number of such calls.
func (s *Server) call(drive []byte) (store storage.ShardStore, leave func(), err error) {
	store, g, err := s.drive(drive)
	if err == nil {
		leave, err = s.admit(g, 0)
	}
	return store, leave, err
}

// Remove calls ShardStore.Remove for another node.
func (s *Server) Remove(ctx context.Context, req *nodepb.ShardRemoveRequest) (*nodepb.ShardRemoveResponse, error) {
	if len(req.Chunks) > removalsMax {
		return nil, malformed("too many chunks")
	}
	chunks := make([]storage.ChunkRemoval, len(req.Chunks))
	for i, c := range req.Chunks {
		if len(c.Chunk) != len(storage.ChunkID{}) {
			return nil, malformed("a chunk's id")
		}
		chunks[i] = storage.ChunkRemoval{PG: storage.PGID(c.Pg), Chunk: storage.ChunkID(c.Chunk)}
	}
	store, leave, err := s.call(req.Drive)
	if err != nil {
		return nil, err
	}
	defer leave()
	if err := store.Remove(ctx, chunks); err != nil {
		return nil, err
	}
	return &nodepb.ShardRemoveResponse{}, nil
}

// SetEpochs calls ShardStore.SetEpochs for another node.
func (s *Server) SetEpochs(ctx context.Context, req *nodepb.ShardEpochsRequest) (*nodepb.ShardEpochsResponse, error) {
	if len(req.Epochs) > epochsMax {
		return nil, malformed("too many epochs")
	}
	store, leave, err := s.call(req.Drive)
	if err != nil {
		return nil, err
	}
	defer leave()
	epochs := make(map[storage.PGID]storage.Epoch, len(req.Epochs))
	for _, e := range req.Epochs {
		epochs[storage.PGID(e.Pg)] = storage.Epoch(e.Epoch)
	}
	if err := store.SetEpochs(ctx, epochs); err != nil {
		return nil, err
	}
	return &nodepb.ShardEpochsResponse{}, nil
}

// Header calls ShardStore.Header for another node.
func (s *Server) Header(ctx context.Context, req *nodepb.ShardHeaderRequest) (*nodepb.ShardHeaderResponse, error) {
	id, err := fromID(req.Id)
	if err != nil {
		return nil, err
	}
	store, leave, err := s.call(req.Drive)
	if err != nil {
		return nil, err
	}
	defer leave()
	if req.Behind {
		store = store.Behind()
	}
	h, err := store.Header(ctx, id)
	if err != nil {
		return nil, err
	}
	return &nodepb.ShardHeaderResponse{Header: toHeader(&h)}, nil
}

// Sizes calls ShardStore.Sizes for another node.
func (s *Server) Sizes(ctx context.Context, req *nodepb.ShardSizesRequest) (*nodepb.ShardSizesResponse, error) {
	store, leave, err := s.call(req.Drive)
	if err != nil {
		return nil, err
	}
	defer leave()
	sizes, err := store.Sizes(ctx)
	if err != nil {
		return nil, err
	}
	res := &nodepb.ShardSizesResponse{}
	for pg, bytes := range sizes {
		res.Pgs, res.Bytes = append(res.Pgs, uint32(pg)), append(res.Bytes, uint64(bytes))
	}
	return res, nil
}

// List calls ShardStore.List for another node. It sends pages as the caller accepts them.
func (s *Server) List(req *nodepb.ShardListRequest, stream grpc.ServerStreamingServer[nodepb.ShardListPage]) error {
	var from storage.ChunkID
	if len(req.From) != len(from) {
		return malformed("a chunk's id")
	}
	store, leave, err := s.call(req.Drive)
	if err != nil {
		return err
	}
	defer leave()
	page := &nodepb.ShardListPage{}
	var sendErr error
	err = store.List(stream.Context(), storage.PGID(req.Pg), storage.ChunkID(req.From), func(i storage.ShardInfo) bool {
		page.Chunks = append(page.Chunks, i.ID.Chunk[:]...)
		page.Stripes = append(page.Stripes, uint32(i.ID.Stripe))
		page.Indexes = append(page.Indexes, uint32(i.ID.Index))
		page.Sizes = append(page.Sizes, uint32(i.Bytes))
		if len(page.Sizes) < listPage {
			return true
		}
		sendErr = stream.Send(page)
		page.Chunks, page.Stripes, page.Indexes, page.Sizes = page.Chunks[:0], page.Stripes[:0], page.Indexes[:0], page.Sizes[:0]
		return sendErr == nil
	})
	if err == nil {
		err = sendErr
	}
	if err == nil && len(page.Sizes) > 0 {
		err = stream.Send(page)
	}
	return err
}
