package rpc

import (
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"cairn/cluster/net/pki"
	"cairn/proto/nodepb"
)

func benchPair(b *testing.B, secure bool, e *echo) *Client {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	var ida, idb func() *pki.Identity
	if secure {
		ca, err := pki.NewCA(storeID, time.Now())
		if err != nil {
			b.Fatal(err)
		}
		a, err := ca.NewNode("a", pki.SealKey{}, time.Now())
		if err != nil {
			b.Fatal(err)
		}
		z, err := ca.NewNode("b", pki.SealKey{}, time.Now())
		if err != nil {
			b.Fatal(err)
		}
		ida, idb = func() *pki.Identity { return a }, func() *pki.Identity { return z }
	}
	s := NewServer(ServerConfig{Self: "b", StoreID: sameStore, Identity: idb})
	e.register(s)
	done := make(chan error, 1)
	go func() { done <- s.Serve(lis) }()
	c := NewClient(ClientConfig{Self: "a", StoreID: sameStore, Identity: ida, Addresses: addresses(lis.Addr().String())})
	b.Cleanup(func() { c.Close(); s.Stop(b.Context()); <-done })
	return c
}

func cpu() time.Duration {
	var ru syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &ru)
	return time.Duration(ru.Utime.Nano() + ru.Stime.Nano())
}

func BenchmarkUnary(b *testing.B) {
	for _, secure := range []bool{false, true} {
		b.Run(fmt.Sprintf("tls=%v", secure), func(b *testing.B) {
			c := benchPair(b, secure, answering())
			cc, err := c.Conn("b", Meta)
			if err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			start := cpu()
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if _, err := call(b.Context(), cc, &nodepb.Error{Subject: "x"}); err != nil {
						b.Error(err)
					}
				}
			})
			b.ReportMetric(float64((cpu()-start).Microseconds())/float64(b.N), "cpu-us/op")
		})
	}
}
