package conns

import (
	"context"
	"net"
	"sync"
)

// Dial is the function with which an http.Transport opens connections.
type Dial = func(ctx context.Context, network, addr string) (net.Conn, error)

// Dialer returns a Dial whose connections use m, like those of a Listener. m may be nil.
func (m *Memory) Dialer(dial Dial) Dial {
	if m == nil {
		return dial
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		memory := m.open(c)
		memory.dialed = true
		return &dialedConn{Conn: c, memory: memory}, nil
	}
}

type dialedConn struct {
	net.Conn
	memory *connMemory
	once   sync.Once
}

func (c *dialedConn) Read(p []byte) (int, error) { return c.memory.read(p, false) }

func (c *dialedConn) Close() error {
	c.once.Do(c.memory.close)
	return c.Conn.Close()
}
