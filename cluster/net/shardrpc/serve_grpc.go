package shardrpc

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"io"
	"runtime"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	"cairn/proto/nodepb"
)

// This file serves payloads over gRPC. Client never sends them, but a node of 0.6.0 does until its lane is open. The file
// can go when a rolling upgrade from that release is no longer supported.
//
// Appends arrive on a stream, and each read is a call. A batch of appends and the response to a read are frames:
//
//	4 bytes  length of the head, little endian
//	4 bytes  CRC32C of the head
//	head     nodepb.ShardAppendBatch or nodepb.ShardReadHead, with the CRC32C of each payload
//	         the payloads, one behind the other, in the order of the head
const (
	prefixBytes  = 8
	headBytesMax = 1 << 20
)

// Names of the services that are not generated, because their messages are frames.
const (
	dataService = "cairn.node.ShardData"
	readMethod  = "/" + dataService + "/Read"
)

func registerPayloadCalls(r grpc.ServiceRegistrar, s *Server) {
	r.RegisterService(&grpc.ServiceDesc{
		ServiceName: dataService,
		HandlerType: (*any)(nil),
		Methods:     []grpc.MethodDesc{{MethodName: "Read", Handler: handleRead}},
		Streams: []grpc.StreamDesc{{StreamName: "Append", ServerStreams: true, ClientStreams: true,
			Handler: func(srv any, stream grpc.ServerStream) error { return newAppends(srv.(*Server), stream).serve() }}},
		Metadata: "proto/nodepb/shard.proto",
	}, s)
}

// castagnoli returns the table for CRC32C. The computation uses the processor's instruction.
func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

func checksum(p []byte) uint32 { return crc32.Checksum(p, castagnoli()) }

// putPrefix writes the prefix of a head, which must already be in frame after it.
func putPrefix(frame []byte, head int) {
	binary.LittleEndian.PutUint32(frame, uint32(head))
	binary.LittleEndian.PutUint32(frame[4:], checksum(frame[prefixBytes:prefixBytes+head]))
}

// readHead reads the prefix and the head of a frame.
func readHead(r *mem.Reader) ([]byte, error) {
	var prefix [prefixBytes]byte
	if _, err := io.ReadFull(r, prefix[:]); err != nil {
		return nil, malformed("a frame without a head")
	}
	n := int(binary.LittleEndian.Uint32(prefix[:]))
	if n > headBytesMax || n > r.Remaining() {
		return nil, malformed("a head that is too long")
	}
	head := make([]byte, n)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, malformed("a head cut short")
	}
	if checksum(head) != binary.LittleEndian.Uint32(prefix[4:]) {
		return nil, damaged("a message")
	}
	return head, nil
}

// readPayload fills p from the frame and reports whether it matches the checksum.
func readPayload(r *mem.Reader, p []byte, sum uint32) (sound bool, err error) {
	table, crc := castagnoli(), uint32(0)
	for rest := p; len(rest) > 0; {
		n, err := r.Read(rest)
		if err != nil {
			return false, malformed("a payload cut short")
		}
		crc = crc32.Update(crc, table, rest[:n])
		rest = rest[n:]
	}
	return crc == sum, nil
}

// MarshalFrame is required by rpc.Payload. The server never sends this message.
func (f *arrivals) MarshalFrame() (mem.BufferSlice, error) {
	return nil, malformed("a request instead of a response")
}

// UnmarshalFrame copies the payloads for which there is enough capacity. An error of the frame ends the stream.
func (f *arrivals) UnmarshalFrame(data mem.BufferSlice) (err error) {
	reader := data.Reader()
	defer reader.Close()
	head, err := readHead(reader)
	if err != nil {
		return err
	}
	return f.take(head, framePayloads{reader})
}

type framePayloads struct{ *mem.Reader }

func (f framePayloads) has(n int) bool                          { return n <= f.Remaining() }
func (f framePayloads) skip(n int) error                        { _, err := f.Discard(n); return err }
func (f framePayloads) fill(p []byte, sum uint32) (bool, error) { return readPayload(f.Reader, p, sum) }

func handleRead(srv any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
	req := new(nodepb.ShardReadRequest)
	if err := decode(req); err != nil {
		return nil, err
	}
	h := func(ctx context.Context, req any) (any, error) {
		return srv.(*Server).read(ctx, req.(*nodepb.ShardReadRequest))
	}
	if intercept == nil {
		return h(ctx, req)
	}
	return intercept(ctx, req, &grpc.UnaryServerInfo{Server: srv, FullMethod: readMethod}, h)
}

func (s *Server) read(ctx context.Context, req *nodepb.ShardReadRequest) (any, error) {
	buf, leave, err := s.load(ctx, req, false)
	if err != nil {
		return nil, err
	}
	return newReadAnswer(buf, newReadBuffer(&s.pool, leave)), nil
}

// readAnswer is the response to a read on the server side.
type readAnswer struct {
	head    []byte // including its prefix
	payload mem.Buffer
}

func newReadAnswer(payload *[]byte, pool mem.BufferPool) *readAnswer {
	m := nodepb.ShardReadHead{PayloadBytes: uint32(len(*payload)), PayloadCrc: checksum(*payload)}
	head := make([]byte, prefixBytes+m.SizeVT())
	_, _ = m.MarshalToSizedBufferVT(head[prefixBytes:]) // the buffer has sufficient size
	putPrefix(head, len(head)-prefixBytes)
	return &readAnswer{head, mem.NewBuffer(payload, pool)}
}

// MarshalFrame passes the bytes to the transport.
func (a *readAnswer) MarshalFrame() (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(a.head), a.payload}, nil
}

// UnmarshalFrame is required by rpc.Payload. The server never receives this message.
func (a *readAnswer) UnmarshalFrame(mem.BufferSlice) error {
	return malformed("a request instead of a response")
}

// readBuffer returns the buffer of a response to the pool after the transport has written it. Until then, the buffer
// counts against the limits, so that a slow peer cannot make the server hold more memory.
type readBuffer struct {
	pool    *pool
	leave   func()
	cleanup runtime.Cleanup
}

// newReadBuffer returns a readBuffer that calls leave exactly once. If a connection breaks, the transport silently
// discards data that it has not written. In this case, the garbage collector frees the memory, and the limits are
// released at that time.
func newReadBuffer(p *pool, leave func()) *readBuffer {
	b := &readBuffer{pool: p, leave: leave}
	b.cleanup = runtime.AddCleanup(b, func(leave func()) { leave() }, leave)
	return b
}

// Get implements mem.BufferPool. It is never called.
func (b *readBuffer) Get(n int) *[]byte { return b.pool.Get(n) }

// Put is called by the transport, once.
func (b *readBuffer) Put(buf *[]byte) {
	b.cleanup.Stop()
	b.pool.Put(buf)
	b.leave()
	runtime.KeepAlive(b)
}
