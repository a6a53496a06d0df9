package targettest

import (
	"net"
	"sync"
	"testing"
)

// Proxy is a proxy between a target and its broker. It simulates a broker that fails, hangs and returns. Its address
// stays the same.
type Proxy struct {
	ln      net.Listener
	backend string

	mu     sync.Mutex
	change *sync.Cond // signals a change of any of these fields
	cut    bool
	hung   bool
	left   int // bytes to the broker until the proxy cuts the connection; below 0: no limit
	asked  int // connections and bytes from the target after the last change of state
	conns  map[net.Conn]bool
	wg     sync.WaitGroup
}

// NewProxy starts a proxy, which runs until the test ends. To sets its destination.
func NewProxy(t testing.TB) *Proxy {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{ln: ln, left: -1, conns: map[net.Conn]bool{}}
	p.change = sync.NewCond(&p.mu)
	p.wg.Add(1)
	go p.accept()
	t.Cleanup(func() {
		ln.Close()
		p.Cut()
		p.wg.Wait()
	})
	return p
}

// To sets the broker's own address. It must be called before the first connection.
func (p *Proxy) To(backend string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.backend = backend
}

// Addr returns the host:port that the target dials.
func (p *Proxy) Addr() string { return p.ln.Addr().String() }

// NetAddr returns Addr for brokers that send their address to clients.
func (p *Proxy) NetAddr() net.Addr { return p.ln.Addr() }

// Cut closes all connections, and every new one immediately, until Back is called.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cutLocked()
}

func (p *Proxy) cutLocked() {
	p.cut, p.left, p.asked = true, -1, 0
	for c := range p.conns {
		c.Close()
	}
	p.change.Broadcast()
}

// CutAfter forwards n more bytes to the broker and then cuts the connections.
func (p *Proxy) CutAfter(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.left = n
}

// Hang accepts connections and bytes, but discards the bytes in both directions, until Back is called.
func (p *Proxy) Hang() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hung, p.asked = true, 0
	p.change.Broadcast()
}

// WaitForRequest waits until the target has connected or sent something after the call of Hang.
func (p *Proxy) WaitForRequest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.asked == 0 && !p.cut {
		p.change.Wait()
	}
}

// Back ends the effects of Cut, CutAfter and Hang. It closes connections that hung, and their data never arrives.
func (p *Proxy) Back() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cutLocked()
	p.cut, p.hung = false, false
}

func (p *Proxy) accept() {
	defer p.wg.Done()
	for {
		c, err := p.ln.Accept()
		if err != nil {
			return
		}
		p.wg.Add(1)
		go p.serve(c)
	}
}

func (p *Proxy) serve(c net.Conn) {
	defer p.wg.Done()
	p.mu.Lock()
	backend := p.backend
	if p.cut {
		p.mu.Unlock()
		c.Close()
		return
	}
	p.conns[c] = true
	p.asked++ // in some protocols, the broker sends first
	p.change.Broadcast()
	p.mu.Unlock()
	b, err := net.Dial("tcp", backend)
	if err != nil {
		p.drop(c)
		return
	}
	p.mu.Lock()
	p.conns[b] = true
	if !p.conns[c] || p.cut {
		b.Close()
	}
	p.mu.Unlock()
	p.wg.Go(func() {
		p.pump(c, b, true)
	})
	p.pump(b, c, false)
}

func (p *Proxy) drop(conns ...net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range conns {
		c.Close()
		delete(p.conns, c)
	}
}

func (p *Proxy) pump(from, to net.Conn, towards bool) {
	defer p.drop(from, to)
	buf := make([]byte, 16<<10)
	for {
		n, err := from.Read(buf)
		if n > 0 {
			allowed, ok := p.pass(n, towards, from)
			if _, werr := to.Write(buf[:allowed]); werr != nil || !ok {
				if !ok {
					p.Cut()
				}
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// pass returns how many of n bytes to forward, and whether more may follow.
func (p *Proxy) pass(n int, towards bool, c net.Conn) (int, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if towards {
		p.asked += n
		p.change.Broadcast()
	}
	if p.hung || p.cut || !p.conns[c] {
		return 0, true // lost: a connection that hung is closed together with its data
	}
	if !towards || p.left < 0 {
		return n, true
	}
	if n < p.left {
		p.left -= n
		return n, true
	}
	return p.left, false
}
