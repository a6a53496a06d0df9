package rpc

import (
	"io"
	"net"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"cairn/proto/nodepb"
)

// refuseStreams serves one connection, and rejects each stream as unprocessed once it has a message.
func refuseStreams(lis net.Listener, opened *atomic.Int64) {
	conn, err := lis.Accept()
	if err != nil {
		return
	}
	defer conn.Close()
	if _, err := io.CopyN(io.Discard, conn, int64(len(http2.ClientPreface))); err != nil {
		return
	}
	framer := http2.NewFramer(conn, conn)
	for err = framer.WriteSettings(); err == nil; {
		var frame http2.Frame
		switch frame, err = framer.ReadFrame(); frame.(type) {
		case *http2.HeadersFrame:
			opened.Add(1)
		case *http2.DataFrame:
			err = framer.WriteRSTStream(frame.Header().StreamID, http2.ErrCodeRefusedStream)
		}
	}
}

func TestBidirectionalStreamFailsInsteadOfBeingReplayed(t *testing.T) {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer lis.Close()
	var opened atomic.Int64
	go refuseStreams(lis, &opened)

	cc, err := grpc.NewClient("passthrough:///"+lis.Addr().String(), append(DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		t.Fatal(err)
	}
	defer cc.Close()
	stream, err := nodepb.NewRaftClient(cc).Beats(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.Send(&nodepb.RaftBeats{}); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); !IsTransport(err) || opened.Load() != 1 {
		t.Errorf("want a transport error after one attempt, got %v after %d", err, opened.Load())
	}
}
