package conns

import (
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

// tcpPair returns the ends of a real connection whose server uses m.
func tcpPair(t *testing.T, m *Memory) (client *net.TCPConn, server *conn) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer inner.Close()
	dialed, err := net.Dial("tcp", inner.Addr().String())
	testkit.Must(t, err)
	accepted, err := Limit(inner, 1, "test", slog.New(slog.DiscardHandler)).Within(m).Accept()
	testkit.Must(t, err)
	t.Cleanup(func() {
		dialed.Close()
		accepted.Close()
	})
	return dialed.(*net.TCPConn), accepted.(*conn)
}

func TestKernelQueuesLittleForAClientThatDoesNotRead(t *testing.T) {
	client, server := tcpPair(t, NewMemory(16<<10, 0))
	testkit.Must(t, client.SetReadBuffer(32<<10))
	testkit.Must(t, server.SetWriteDeadline(time.Now().Add(100*time.Millisecond)))
	if n, _ := server.Write(make([]byte, 4<<20)); n > 384<<10 {
		t.Errorf("the kernel has taken %d KiB, want at most 384", n>>10)
	}
}

func TestReceiveBuffersGrowOnlyWithinTheirBudget(t *testing.T) {
	const budget = 2 << 20
	m := NewMemory(16<<10, budget)
	client, server := tcpPair(t, m)
	go func() {
		client.Write(make([]byte, 16<<20))
		client.Close()
	}()
	if n, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, server, make([]byte, 1<<20)); n != 16<<20 {
		t.Fatalf("received %d bytes: %v", n, err)
	}
	server.memory.chargeGrowth()
	if size := receiveBufferBytes(server.Conn); size > receiveBytesMin+budget/4 {
		t.Errorf("the receive buffer has %d KiB, want at most a quarter of the budget more than at first", size>>10)
	}
	server.Close()
	if left := m.growth.Load(); left != 0 {
		t.Errorf("%d bytes are counted after the end of the connection", left)
	}
}

func TestUnfinishedLongHeadsDisplaceTheOldest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := make(script, 1)
		l := Limit(s, 100, "test", slog.New(slog.DiscardHandler)).Within(NewMemory(16<<10, 0))
		send := func(n int) peer {
			p := connect(t, s, l, "192.0.2.1")
			go p.client.Write(make([]byte, n))
			_, err := io.ReadFull(p.server, make([]byte, n))
			testkit.Must(t, err)
			return p
		}
		short, complete := send(shortHeadBytes), send(60_000)
		l.Busy(complete.server, true)
		oldest, second := send(60_000), send(60_000)
		for range longHeadsMax - 1 {
			send(60_000)
		}
		if oldest.open() || !second.open() || !short.open() || !complete.open() {
			t.Error("want only the oldest unfinished long head to be disconnected")
		}
	})
}

func TestBurstOfConnectionsDoesNotEndARunningDownload(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := make(script, 1)
		l := Limit(s, 2, "test", slog.New(slog.DiscardHandler)).Within(NewMemory(16<<10, 0))
		download := connect(t, s, l, "192.0.2.1")
		l.Busy(download.server, true)
		for range 100 {
			rejected := connect(t, s, l, "192.0.2.1")
			l.Busy(rejected.server, true)
			time.AfterFunc(500*time.Millisecond, func() { rejected.server.Close() }) // as net/http does after a 503
		}
		time.Sleep(time.Second)
		if !download.open() {
			t.Error("the download was ended for clients that only had to be rejected")
		}
	})
}

// download returns a dialed connection that has received 16 MiB, and a function that receives as much again.
func download(t *testing.T, m *Memory) (c *dialedConn, again func()) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer l.Close()
	dialed, err := m.Dialer((&net.Dialer{}).DialContext)(t.Context(), "tcp", l.Addr().String())
	testkit.Must(t, err)
	sender, err := l.Accept()
	testkit.Must(t, err)
	t.Cleanup(func() {
		dialed.Close()
		sender.Close()
	})
	data := make([]byte, 16<<20)
	again = func() {
		go sender.Write(make([]byte, len(data)))
		_, err := io.ReadFull(dialed, data)
		testkit.Must(t, err)
	}
	again()
	c = dialed.(*dialedConn)
	if noticed := c.memory.fixed || c.memory.growth.Load() > 0; !noticed && receiveBufferBytes(c.Conn) > receiveBytesMin {
		t.Error("the receive buffer has grown without being counted")
	}
	return c, again
}

func TestDialedConnectionsShareTheBudgetOfReceiveBuffers(t *testing.T) {
	const budget, count = 1 << 20, 8
	m, sum := NewMemory(16<<10, budget), 0
	var all []*dialedConn
	for range count {
		c, _ := download(t, m)
		c.memory.chargeGrowth()
		all, sum = append(all, c), sum+receiveBufferBytes(c.Conn)
	}
	if sum > count*receiveBytesMin+budget {
		t.Errorf("the receive buffers have %d KiB, want at most the budget more than at first", sum>>10)
	}
	for _, c := range all {
		c.Close()
	}
	if left := m.growth.Load(); left != 0 {
		t.Errorf("%d bytes are counted after the end of the connections", left)
	}
}

func TestDialedConnectionGrowsAgainAfterABurst(t *testing.T) {
	const budget = 1 << 30
	m := NewMemory(16<<10, budget)
	m.growth.Add(budget)
	c, again := download(t, m)
	if !c.memory.fixed || !lockReceiveBuffer(c.Conn, true) {
		t.Skip("this kernel does not grow receive buffers, or cannot resume that")
	}
	m.growth.Add(-budget)
	if again(); c.memory.fixed {
		t.Error("the receive buffer stays small although the budget is free")
	}
}
