package shardrpc

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"cairn/cluster/net/rpc"
	"cairn/storage"
	"cairn/storage/topology"
)

// sink is a drive without a disk.
type sink struct{ storage.ShardStore }

func (sink) Append(_ context.Context, _ storage.ShardHeader, _ []byte, done func()) error {
	done()
	return nil
}

func (sink) AppendAsync(_ storage.ShardHeader, _ []byte, done func(error)) { done(nil) }

func (sink) ReadAt(_ context.Context, _ storage.ShardID, _ int, p []byte) error { return nil }

// overTCP returns a drive that is accessed over lanes, either encrypted as between nodes with TLS, or not.
func overTCP(b *testing.B, secrets []byte) storage.ShardStore {
	server := NewServer(ServerConfig{Drives: func(storage.DriveID) storage.ShardStore { return sink{} }})
	lanes, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	go func() {
		for {
			conn, err := lanes.Accept()
			if err != nil {
				return
			}
			if l, err := rpc.NewLane(conn, secrets, false); err == nil {
				go server.Lanes().Serve(l)
			}
		}
	}()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	s := grpc.NewServer(rpc.ServerOptions()...)
	Register(s, server)
	go func() { _ = s.Serve(lis) }()
	conn, err := grpc.NewClient(lis.Addr().String(), append(rpc.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		b.Fatal(err)
	}
	c := NewClient(Config{
		Conn: func(topology.NodeID) (grpc.ClientConnInterface, error) { return conn, nil },
		Lane: func(_ context.Context, _ topology.NodeID, service string, _ func() bool) (*rpc.Lane, error) {
			conn, err := net.Dial("tcp", lanes.Addr().String())
			if err != nil {
				return nil, err
			}
			l, err := rpc.NewLane(conn, secrets, true)
			if err == nil {
				err = l.Write([]byte(service))
			}
			return l, err
		},
	})
	openLanes(b, c, "n")
	b.Cleanup(func() { c.Close(); conn.Close(); s.Stop(); lanes.Close() })
	return c.Store("n", storage.DriveID{1})
}

// cpu returns the processor time used so far, on both sides together.
func cpu() int64 {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return u.Utime.Nano() + u.Stime.Nano()
}

func measure(b *testing.B, size int, secrets []byte, f func(s storage.ShardStore)) {
	s := overTCP(b, secrets)
	f(s)
	b.SetBytes(int64(size))
	b.ReportAllocs()
	b.ResetTimer()
	before := cpu()
	var left atomic.Int64
	left.Store(int64(b.N))
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			for left.Add(-1) >= 0 {
				f(s)
			}
		})
	}
	wg.Wait()
	b.ReportMetric(float64(cpu()-before)/1000/float64(b.N), "cpu-us/op")
}

// sealed returns secrets as between nodes with TLS.
func sealed() []byte { return bytes.Repeat([]byte{1}, 64) }

func BenchmarkAppend(b *testing.B)       { benchmarkAppend(b, nil) }
func BenchmarkAppendSealed(b *testing.B) { benchmarkAppend(b, sealed()) }

func benchmarkAppend(b *testing.B, secrets []byte) {
	for _, size := range []int{4 << 10, 64 << 10, 350 << 10} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			payload := make([]byte, size)
			h, _ := shard(1, 1)
			measure(b, size, secrets, func(s storage.ShardStore) {
				if err := s.Append(context.Background(), h, payload, nil); err != nil {
					b.Error(err)
				}
			})
		})
	}
}

func BenchmarkRead(b *testing.B)       { benchmarkRead(b, nil) }
func BenchmarkReadSealed(b *testing.B) { benchmarkRead(b, sealed()) }

func benchmarkRead(b *testing.B, secrets []byte) {
	for _, size := range []int{4 << 10, 64 << 10, 350 << 10} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			bufs := sync.Pool{New: func() any { p := make([]byte, size); return &p }}
			h, _ := shard(1, 1)
			measure(b, size, secrets, func(s storage.ShardStore) {
				p := bufs.Get().(*[]byte)
				if err := s.ReadAt(context.Background(), h.ID, 0, *p); err != nil {
					b.Error(err)
				}
				bufs.Put(p)
			})
		})
	}
}
