//go:build brokers

package redis_test

import (
	"net"
	"strings"
	"testing"
	"time"

	redigo "github.com/gomodule/redigo/redis"

	"cairn/server/events/target/redis"
	"cairn/test/testkit/brokers"
	"cairn/test/testkit/targettest"
)

// pair is a primary and its replica, which can switch roles.
type pair struct {
	addresses [2]string
	clients   [2]redigo.Conn
}

func connect(t *testing.T, address string) redigo.Conn {
	t.Helper()
	c, err := redigo.DialContext(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func startPair(t *testing.T) *pair {
	p := &pair{}
	for i := range p.addresses {
		p.addresses[i] = brokers.StartRedis(t).Address
		p.clients[i] = connect(t, p.addresses[i])
	}
	p.follow(t, 0)
	return p
}

// lead makes the replica the primary, like a failover without data loss. Connections are kept.
func (p *pair) lead(t *testing.T, i int) {
	t.Helper()
	old := p.clients[1-i] // WAIT covers earlier writes on the same connection
	if _, err := old.Do("SET", "last", i); err != nil {
		return // it is already the replica
	}
	if n, err := redigo.Int(old.Do("WAIT", 1, 60_000)); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	p.follow(t, i)
}

// follow makes one server the primary and the other one its replica, and waits until replication has begun.
func (p *pair) follow(t *testing.T, i int) {
	t.Helper()
	primary, replica := p.clients[i], p.clients[1-i]
	host, port, err := net.SplitHostPort(p.addresses[i])
	if err != nil {
		t.Fatal(err)
	}
	if _, err := primary.Do("REPLICAOF", "NO", "ONE"); err != nil {
		t.Fatal(err)
	}
	if _, err := replica.Do("REPLICAOF", host, port); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		info, err := redigo.String(replica.Do("INFO", "replication"))
		if err == nil && strings.Contains(info, "master_link_status:up") {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(info, err)
		}
	}
}

// TestFailover: events are delivered to the new primary, whether it has the same address or another one of several.
func TestFailover(t *testing.T) {
	p := startPair(t)
	proxy := targettest.NewProxy(t)
	proxy.To(p.addresses[0])
	for name, addresses := range map[string][]string{"one name": {proxy.Addr()}, "two addresses": {p.addresses[0], p.addresses[1]}} {
		p.lead(t, 0)
		proxy.To(p.addresses[0])
		tgt := closing(t, redis.Config{Addresses: addresses, Stream: name})
		if n, err := tgt.Send(t.Context(), some(3)); n != 3 || err != nil {
			t.Fatal(name, n, err)
		}
		p.lead(t, 1)
		proxy.To(p.addresses[1]) // new connections only
		n, err := tgt.Send(t.Context(), some(2))
		if n == 0 { // the first call may fail, and so detect the change
			if !strings.Contains(err.Error(), "primary") {
				t.Errorf("%s: %v does not say what is wrong", name, err)
			}
			n, err = tgt.Send(t.Context(), some(2))
		}
		if n != 2 || err != nil {
			t.Fatalf("%s: after the failover: %d, %v", name, n, err)
		}
		if err := tgt.Check(t.Context()); err != nil {
			t.Error(name, err)
		}
		if n, err := redigo.Int(p.clients[1].Do("XLEN", name)); n != 5 || err != nil {
			t.Errorf("%s: the new primary has %d events, %v", name, n, err)
		}
	}
	replica := closing(t, redis.Config{Addresses: p.addresses[:1], Stream: "s"})
	if err := replica.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "replica") {
		t.Errorf("a replica passes the check: %v", err)
	}
}

// TestServer tests responses of Redis itself that the tests' other server only imitates.
func TestServer(t *testing.T) {
	srv := brokers.StartRedis(t)
	cl := connect(t, srv.Address)
	tgt := closing(t, redis.Config{Addresses: []string{srv.Address}, Stream: "s"})
	if err := tgt.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n, err := redigo.Int(cl.Do("EXISTS", "s")); n != 0 || err != nil {
		t.Errorf("the check made the stream: %d, %v", n, err)
	}
	if _, err := cl.Do("CONFIG", "SET", "maxmemory", "1"); err != nil {
		t.Fatal(err)
	}
	n, err := tgt.Send(t.Context(), some(3))
	if n != 0 || err == nil || !strings.Contains(err.Error(), "raise maxmemory") {
		t.Error(n, err)
	}
	if err := tgt.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "raise maxmemory") {
		t.Error(err)
	}
	if _, err := cl.Do("CONFIG", "SET", "maxmemory", "0"); err != nil {
		t.Fatal(err)
	}
	if n, err := tgt.Send(t.Context(), some(3)); n != 3 || err != nil {
		t.Error(n, err)
	}
}
