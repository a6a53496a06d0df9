package rpc

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
)

// MessageBytesMax is the maximum size of one message in either direction.
const MessageBytesMax = 16 << 20

// KeepAlive returns the TCP settings of connections between nodes. Only idle lanes need these probes. On all other
// connections, the server's pings come first.
func KeepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: time.Minute, Interval: 10 * time.Second}
}

// ServerOptions returns the codec, the limits and the translation of errors that every server needs to understand its
// peers. Server uses them; tests with other listeners may use them, too.
func ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ForceServerCodecV2(Codec{}),
		grpc.MaxRecvMsgSize(MessageBytesMax),
		grpc.MaxSendMsgSize(MessageBytesMax),
		grpc.SharedWriteBuffer(true),
		grpc.ChainUnaryInterceptor(serverUnaryErrors),
		grpc.ChainStreamInterceptor(serverStreamErrors),
	}
}

// DialOptions returns the same for the calling side.
func DialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithDefaultCallOptions(
			grpc.ForceCodecV2(Codec{}),
			grpc.MaxCallRecvMsgSize(MessageBytesMax),
			grpc.MaxCallSendMsgSize(MessageBytesMax),
		),
		grpc.WithSharedWriteBuffer(true),
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
		grpc.WithChainUnaryInterceptor(clientUnaryErrors),
		grpc.WithChainStreamInterceptor(clientStreamErrors, disableStreamReplay),
	}
}

// disableStreamReplay turns off the transparent retry, which WithDisableRetry leaves on, for streams on which the
// caller keeps sending. gRPC would hold the stream's mutex while it reconnects, and so block the other direction. The
// callers reopen their streams themselves.
func disableStreamReplay(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := open(ctx, desc, cc, method, opts...)
	if err == nil && desc.ClientStreams {
		s.Context() // documented to disable all later retries
	}
	return s, err
}
