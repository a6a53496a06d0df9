package shardrpc

import (
	"bytes"
	"runtime"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/storagetest"
)

// rawFrame is a message that gRPC sends and receives unchanged.
type rawFrame struct{ bytes []byte }

func (f *rawFrame) MarshalFrame() (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(f.bytes)}, nil
}

func (f *rawFrame) UnmarshalFrame(data mem.BufferSlice) error {
	f.bytes = data.Materialize()
	return nil
}

// appendFrame returns a batch as 0.6.0 sends it. Append i has the number i and the contents of shard(i, sizes[i]).
func appendFrame(t testing.TB, drive storage.DriveID, sizes ...int) []byte {
	var batch nodepb.ShardAppendBatch
	var payloads []byte
	for i, size := range sizes {
		h, p := shard(uint64(i), size)
		payloads = append(payloads, p...)
		batch.Appends = append(batch.Appends, &nodepb.ShardAppend{
			Number: uint64(i), Drive: drive[:], Header: toHeader(&h), PayloadBytes: uint32(size), PayloadCrc: checksum(p),
		})
	}
	head, err := batch.MarshalVT()
	testkit.Must(t, err)
	frame := slices.Concat(make([]byte, prefixBytes), head, payloads)
	putPrefix(frame, len(head))
	return frame
}

func TestPreviousReleaseCanAppendAndReadOverGRPC(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFaulty(t, ServerConfig{}, Config{})
		drive, sizes := f.drives[1], []int{1000, 300_000, 2000}
		frame := appendFrame(t, drive.ID, sizes...)
		frame[len(frame)-1] ^= 1 // damages the last payload
		stream, err := f.conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, "/cairn.node.ShardData/Append")
		testkit.Must(t, err)
		testkit.Must(t, stream.SendMsg(&rawFrame{frame}))
		results := map[uint64]error{}
		for len(results) < len(sizes) {
			var acks nodepb.ShardAcks
			testkit.Must(t, stream.RecvMsg(&acks))
			for _, ack := range acks.Acks {
				results[ack.Number] = fromError(ack.Error)
			}
		}
		if results[0] != nil || results[1] != nil || !errs.Is(results[2], errs.Unavailable) || len(drive.Shards()) != 2 {
			t.Fatalf("got %v and %d shards, want only the damaged append to fail", results, len(drive.Shards()))
		}

		h, want := shard(1, sizes[1])
		var reply rawFrame
		request := &nodepb.ShardReadRequest{Drive: drive.ID[:], Id: toID(h.ID), Bytes: uint32(len(want))}
		testkit.Must(t, f.conn.Invoke(t.Context(), "/cairn.node.ShardData/Read", request, &reply))
		raw, err := readHead(mem.BufferSlice{mem.SliceBuffer(reply.bytes)}.Reader())
		testkit.Must(t, err)
		var head nodepb.ShardReadHead
		testkit.Must(t, head.UnmarshalVT(raw))
		got := reply.bytes[prefixBytes+len(raw):]
		if !bytes.Equal(got, want) || int(head.PayloadBytes) != len(want) || head.PayloadCrc != checksum(want) {
			t.Errorf("the read returned %d bytes with the head %v, want the shard with its length and checksum", len(got), &head)
		}
		f.idle(t)
	})
}

// TestReadAnswersCount checks that a read counts against the server's limits until the transport has released or
// discarded its response.
func TestReadAnswersCount(t *testing.T) {
	d := storagetest.NewDrive(1)
	s := NewServer(ServerConfig{
		Drives:   func(storage.DriveID) storage.ShardStore { return d },
		BytesMax: 300 << 10,
	})
	h, p := shard(1, 100<<10)
	if err := d.Append(t.Context(), h, p, nil); err != nil {
		t.Fatal(err)
	}
	read := func(chunk storage.ShardID) (*readAnswer, error) {
		a, err := s.read(t.Context(), &nodepb.ShardReadRequest{Drive: d.ID[:], Id: toID(chunk), Bytes: 100 << 10})
		answer, _ := a.(*readAnswer)
		return answer, err
	}
	want := func(wantCalls int) {
		t.Helper()
		if calls, n := s.all.inside(); calls != wantCalls || n != int64(wantCalls)*100<<10 {
			t.Fatalf("%d calls with %d bytes, want %d", calls, n, wantCalls)
		}
	}
	if _, err := read(storage.ShardID{PG: 9}); !errs.Is(err, errs.NotFound) {
		t.Fatal(err)
	}
	want(0)
	var frames []mem.BufferSlice
	for range 3 {
		a, err := read(h.ID)
		if err != nil {
			t.Fatal(err)
		}
		frame, err := a.MarshalFrame()
		if err != nil {
			t.Fatal(err)
		}
		frames = append(frames, frame)
	}
	want(3)
	if _, err := read(h.ID); !errs.Is(err, errs.Busy) {
		t.Fatalf("a fourth answer: %v", err)
	}
	frames[0].Free()
	want(2)
	frames[1].Free()
	want(1)
	clear(frames) // a connection broke
	for range 1000 {
		runtime.GC()
		if calls, _ := s.all.inside(); calls == 0 {
			break
		}
		time.Sleep(time.Millisecond)
	}
	want(0)
}

// FuzzArrivals checks that the server does not panic and releases all limits, whatever it receives.
func FuzzArrivals(f *testing.F) {
	d := storagetest.NewDrive(1)
	s := NewServer(ServerConfig{Drives: func(storage.DriveID) storage.ShardStore { return d }})
	frame := appendFrame(f, d.ID, 1, 5000, 40_000)
	f.Add(frame, false)
	f.Add(frame[:len(frame)-1], true)
	f.Add(frame[:20], true)
	f.Add([]byte{}, false)
	f.Fuzz(func(t *testing.T, frame []byte, fix bool) {
		if n := len(frame) - prefixBytes; fix && n >= 0 {
			putPrefix(frame, min(n, int(frame[0])|int(frame[1])<<8))
		}
		a := &arrivals{of: newAppends(s, nil)}
		if a.UnmarshalFrame(mem.BufferSlice{mem.SliceBuffer(frame)}) == nil {
			for i := range a.list {
				a.list[i].drop(s)
			}
		}
		if calls, n := s.all.inside(); calls != 0 || n != 0 {
			t.Fatalf("%d calls and %d bytes are kept", calls, n)
		}
	})
}
