package rpc

import (
	"fmt"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memnet"
	"cairn/test/testkit/wait"
)

func TestLanesFillALinkButNotItsQueue(t *testing.T) {
	const rate, seconds = 250_000, 15
	for _, tc := range []struct {
		lanes   int
		latency time.Duration
	}{{1, time.Millisecond}, {3, time.Millisecond}} {
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				sim := netsim.New(1)
				defer sim.Close()
				if err := sim.Set(netsim.Rules{Rules: []netsim.Rule{{Bandwidth: rate, Latency: netsim.Duration(tc.latency)}}}); err != nil {
					t.Fatal(err)
				}
				network := memnet.New(sim)
				listener, err := network.Host(netsim.Place{Node: "b"}).Listen("b:1")
				if err != nil {
					t.Fatal(err)
				}
				defer listener.Close()
				var running sync.WaitGroup
				defer running.Wait()
				var received atomic.Int64
				var queues []SendQueue
				for range tc.lanes {
					conn, err := network.Host(netsim.Place{Node: "a"}).Dial(t.Context(), "b:1")
					if err != nil {
						t.Fatal(err)
					}
					far, _ := listener.Accept()
					lane, _ := NewLane(conn, nil, true)
					defer lane.Close()
					queues = append(queues, conn.(SendQueue))
					running.Go(func() { _ = lane.Write([]byte("head"), make([]byte, 2*seconds*rate)); _ = lane.Flush() })
					running.Go(func() {
						defer far.Close()
						for err := error(nil); err == nil; received.Add(1000) {
							_, err = io.CopyN(io.Discard, far, 1000)
						}
					})
				}
				time.Sleep(3 * time.Second)
				inFlight := 0 // at most
				for range 10 * (seconds - 3) {
					time.Sleep(time.Second / 10)
					sum := 0
					for _, q := range queues {
						sum += q.Unacknowledged()
					}
					inFlight = max(inFlight, sum)
				}
				if delay := time.Duration(inFlight)*time.Second/rate - 2*tc.latency; delay > 600*time.Millisecond {
					t.Errorf("other connections wait for %v, want about %v", delay, windowSpan)
				}
				if got := received.Load(); got < seconds*rate*9/10 {
					t.Errorf("%d bytes arrived, want about %d", got, seconds*rate)
				}
			})
		})
	}
}

func TestBothEndsOfASocketShowTheirQueue(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux shows the queue")
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	dialled, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer dialled.Close()
	accepted, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	for _, conn := range []net.Conn{resetWatcher{Conn: dialled, co: &conn{c: &Client{}}}, &countedConn{Conn: accepted}} {
		go conn.Write(make([]byte, 16<<20)) // the other end reads nothing
		wait.Until(t, time.Minute, "bytes in the queue", func() bool { return sendQueueOf(conn).Unacknowledged() > 0 })
	}
	_ = accepted.Close() // with unread data, so it resets the connection
	wait.Until(t, time.Minute, "an empty queue", func() bool { return sendQueueOf(dialled).Unacknowledged() == 0 })
}
