// Package redis appends events to a Redis stream.
//
// Messages are sent in transactions of many XADDs, so the stream contains either all messages of a
// transaction, in order, or none. An entry has the fields id, bucket, key, event, time and body.
// Redis keeps duplicates, and readers can recognize them by their ID. The server's configuration
// (appendfsync, replicas) determines the durability of acknowledged messages.
//
// If a call fails, or its context ends before the server has responded, it closes the client's
// connections, and the next call creates new ones: after a failover, the old primary continues to
// respond as a replica, and the name or load balancer now leads elsewhere. If there are several
// addresses, each is tried until one accepts the write.
package redis

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	redigo "github.com/gomodule/redigo/redis"

	"cairn/server/events/target"
	"cairn/server/netutil/dialtls"
)

// Config contains the servers' addresses and the destination of events.
type Config struct {
	Addresses []string // HOST:PORT of the server, or of several servers of which one is the primary
	DB        int      // default 0
	Stream    string   // key of the stream; the first message creates it
	MaxLen    int64    // approximate number of entries that the stream keeps, removing the oldest first; default 0: all

	User, Password string // of an ACL; with the password alone the user is "default"

	TLS     *dialtls.Config // default: none
	Window  int             // messages in a transaction, 1 to 1000; default 100
	Timeout time.Duration   // of connecting, and of each transaction; default 10 s
}

const (
	windowMax   = 1000
	windowBytes = 4 << 20 // a transaction gets no further messages beyond this size
)

// Validate reports a problem with the configuration.
func (c *Config) Validate() error {
	for _, a := range c.Addresses {
		if _, _, err := target.HostPort(a); err != nil {
			return fmt.Errorf("redis: %w", err)
		}
	}
	switch {
	case len(c.Addresses) == 0:
		return errors.New("redis: give the server's address as HOST:PORT")
	case c.Stream == "":
		return errors.New("redis: name the stream's key")
	case c.DB < 0:
		return errors.New("redis: the database's number is negative")
	case c.MaxLen < 0:
		return errors.New("redis: the stream's length is negative")
	case c.User != "" && c.Password == "":
		return errors.New("redis: there is a user without a password")
	case c.Window < 0 || c.Window > windowMax:
		return fmt.Errorf("redis: a transaction has 1 to %d messages", windowMax)
	case c.Timeout < 0:
		return errors.New("redis: the timeout is negative")
	case c.TLS != nil:
		return c.TLS.Validate()
	}
	return nil
}

type appender struct {
	conf Config
	tls  *tls.Config // nil: none

	mu   sync.Mutex
	idle []*conn // connections to the address at, at most idleMax
	at   int     // index of the current address
	end  bool
}

// conn is a connection that is used by one call at a time.
type conn struct {
	redigo.Conn
	to   int       // index of its address
	used time.Time // time of the last use
}

const (
	idleMax = 16
	fresh   = 5 * time.Second // a connection that was idle for longer is tested before it is used
)

// Open returns the target. It does not connect yet.
func Open(c Config) (target.Target, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.Window == 0 {
		c.Window = 100
	}
	if c.Timeout == 0 {
		c.Timeout = 10 * time.Second
	}
	a := &appender{conf: c}
	if c.TLS != nil {
		var err error
		if a.tls, err = c.TLS.Client(); err != nil {
			return nil, fmt.Errorf("redis: %w", err)
		}
	}
	return a, nil
}

// get returns an idle connection, or a new one, and the index of its address.
func (a *appender) get(ctx context.Context) (c *conn, to int, err error) {
	a.mu.Lock()
	to = a.at
	switch n := len(a.idle); {
	case a.end:
		err = errClosed
	case n > 0:
		c, a.idle = a.idle[n-1], a.idle[:n-1]
	}
	a.mu.Unlock()
	if c != nil && time.Since(c.used) > fresh {
		if _, err := redigo.DoContext(c, ctx, "PING"); err != nil {
			c.Close()
			c = nil
		}
	}
	if c == nil && err == nil {
		c, err = a.dial(ctx, to)
	}
	return c, to, err
}

var errClosed = errors.New("redis: closed")

func (a *appender) dial(ctx context.Context, to int) (*conn, error) {
	ctx, cancel := context.WithTimeout(ctx, a.conf.Timeout/time.Duration(len(a.conf.Addresses)))
	defer cancel()
	c, err := redigo.DialContext(ctx, "tcp", a.conf.Addresses[to],
		redigo.DialContextFunc(dialtls.Dialer(a.tls)), redigo.DialUsername(a.conf.User), redigo.DialPassword(a.conf.Password), redigo.DialDatabase(a.conf.DB))
	if err != nil {
		return nil, err
	}
	// For administrators who list the server's clients. Not every user is allowed to do this.
	if _, err := redigo.DoContext(c, ctx, "CLIENT", "SETNAME", "cairn"); err != nil && c.Err() != nil {
		c.Close()
		return nil, err
	}
	return &conn{Conn: c, to: to}, nil
}

// put keeps a connection for the next call.
func (a *appender) put(c *conn) {
	c.used = time.Now()
	a.mu.Lock()
	keep := !a.end && c.to == a.at && len(a.idle) < idleMax
	if keep {
		a.idle = append(a.idle, c)
	}
	a.mu.Unlock()
	if !keep {
		c.Close()
	}
}

// leave closes the idle connections and switches to the next address, unless another call has already done so.
func (a *appender) leave(to int) {
	a.mu.Lock()
	var idle []*conn
	if a.at == to {
		idle, a.idle, a.at = a.idle, nil, (to+1)%len(a.conf.Addresses)
	}
	a.mu.Unlock()
	for _, c := range idle {
		c.Close()
	}
}

// do runs one exchange with the first server that completes it. It aborts the exchange when ctx ends.
func (a *appender) do(ctx context.Context, exchange func(*conn) error) error {
	limited, cancel := context.WithTimeout(ctx, a.conf.Timeout)
	defer cancel()
	var all []error
	for range a.conf.Addresses {
		c, to, err := a.get(limited)
		if err == nil {
			stop := context.AfterFunc(limited, func() { c.Close() }) // this ends the wait for a response
			err = exchange(c)
			if !stop() && err == nil { // it succeeded anyway, but the connection is closed
				return nil
			}
			if err == nil {
				a.put(c)
				return nil
			}
			c.Close()
		}
		if err == errClosed {
			return err
		}
		a.leave(to)
		if ended := context.Cause(ctx); ended != nil {
			return ended
		}
		if limited.Err() != nil {
			err = fmt.Errorf("no response in %s: %w", a.conf.Timeout, err)
		}
		all = append(all, a.explain(a.conf.Addresses[to], err))
		if limited.Err() != nil {
			break // the next call starts with the next address
		}
	}
	return errors.Join(all...)
}

func (a *appender) Send(ctx context.Context, batch []target.Message) (int, error) {
	acked := 0
	for acked < len(batch) {
		part := batch[acked : acked+chunk(batch[acked:], a.conf.Window)]
		if err := a.do(ctx, func(c *conn) error { return a.transact(c, part) }); err != nil {
			return acked, err
		}
		acked += len(part)
	}
	return acked, nil
}

// chunk returns the number of messages in the next transaction.
func chunk(batch []target.Message, limit int) int {
	n, size := 0, 0
	for n < min(len(batch), limit) {
		size += len(batch[n].Body)
		if n > 0 && size > windowBytes {
			break
		}
		n++
	}
	return n
}

func (a *appender) transact(c *conn, part []target.Message) error {
	if err := c.Send("MULTI"); err != nil {
		return err
	}
	for _, m := range part {
		args := redigo.Args{a.conf.Stream}
		if a.conf.MaxLen > 0 {
			args = args.Add("MAXLEN", "~", a.conf.MaxLen)
		}
		args = args.Add("*", "id", m.ID, "bucket", m.Bucket, "key", m.Key, "event", m.Event, "time", m.Time.UTC().Format(time.RFC3339Nano), "body", m.Body)
		if err := c.Send("XADD", args...); err != nil {
			return err
		}
	}
	done, err := redigo.Values(c.Do("EXEC")) // the first error, which is the reason why the transaction was aborted
	for _, reply := range done {
		if failed, ok := reply.(redigo.Error); ok {
			return failed
		}
	}
	return err
}

func (a *appender) explain(address string, err error) error {
	hint := ""
	for prefix, what := range map[string]string{
		"WRONGTYPE": "the key is something else than a stream: remove it or name another: ",
		"NOAUTH":    "give a password: ",
		"WRONGPASS": "check user and password: ",
		"NOPERM":    "allow cairn MULTI, EXEC and XADD on the key: ",
		"READONLY":  "this is a replica: give the primary's address, or all of them: ",
		"OOM":       "the server's memory is full: raise maxmemory or give the stream a length: ",
		"MOVED":     "the key belongs to another node of a cluster: give that one's address: ",
	} {
		if said := redigo.Error(""); errors.As(err, &said) && strings.HasPrefix(string(said), prefix) {
			hint = what
		}
	}
	return fmt.Errorf("redis: %s: %s%w", address, hint, err)
}

// Check queries the type of the key and whether writing is possible. For the latter, it tries to add an entry with the
// ID 0-0, which no stream accepts. A server reports that (ERR ...) only after all errors that would prevent a write
// (READONLY, NOPERM, OOM and so on).
func (a *appender) Check(ctx context.Context) error {
	return a.do(ctx, func(c *conn) error {
		if _, err := c.Do("PING"); err != nil {
			return checkDenied(err)
		}
		kind, err := redigo.String(c.Do("TYPE", a.conf.Stream))
		if err != nil {
			return checkDenied(err)
		}
		if kind != "stream" && kind != "none" {
			return fmt.Errorf("the key %q is a %s and no stream: remove it or name another", a.conf.Stream, kind)
		}
		_, err = c.Do("XADD", a.conf.Stream, "0-0", "id", "")
		if said := redigo.Error(""); errors.As(err, &said) && strings.HasPrefix(string(said), "ERR ") {
			return nil
		}
		return err
	})
}

// checkDenied marks the error of a command that only Check needs, if a permission is missing.
func checkDenied(err error) error {
	if said, ok := errors.AsType[redigo.Error](err); ok && strings.HasPrefix(string(said), "NOPERM") {
		return fmt.Errorf("%w: %w", target.ErrCheckDenied, err)
	}
	return err
}

func (a *appender) Close() error {
	a.mu.Lock()
	idle := a.idle
	a.idle, a.end = nil, true
	a.mu.Unlock()
	for _, c := range idle {
		c.Close()
	}
	return nil
}
