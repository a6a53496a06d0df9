// Package nats publishes events to a subject that a JetStream stream captures.
//
// A message counts as delivered when the stream has acknowledged it. Its ID is sent as Nats-Msg-Id,
// so that the stream drops duplicates within its duplicate window (two minutes by default). A
// replayed event has another ID there, and its own in Cairn-Event-Id. Many messages are in progress
// at the same time, but never two of one key.
//
// Between calls, there is no connection that was not needed before. The first call that needs one
// creates it. After a lost connection or a failure, the next call creates a new one, because
// another server may work better.
package nats

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"cairn/server/events/target"
	"cairn/server/netutil/dialtls"
	"cairn/storage/base/textfile"
)

// Config contains the servers' addresses and the destination of messages.
type Config struct {
	Servers []string // HOST:PORT, optionally after nats:// or tls://; any of them may be used
	Subject string   // to publish to; without wildcards
	Stream  string   // the stream that must capture the subject; default: any

	User, Password string
	Token          string
	CredsFile      string // with a JWT and an nkey, read again for every connection
	NKeySeed       string // S...

	TLS     *dialtls.Config // default: none, unless the server or its URL requires it
	Window  int             // messages in progress in a call, 1 to 4096; default 256
	Timeout time.Duration   // of connecting and of each acknowledgement; default 10 s
}

const windowMax = 4096

// Validate reports a problem with the configuration.
func (c *Config) Validate() error {
	if len(c.Servers) == 0 {
		return errors.New("nats: name at least one server as HOST:PORT")
	}
	for _, s := range c.Servers {
		scheme, rest, ok := strings.Cut(s, "://")
		if !ok {
			scheme, rest = "nats", s
		}
		if !strings.Contains(rest[strings.LastIndexByte(rest, ']')+1:], ":") {
			rest += ":4222" // the library's default
		}
		if _, _, err := target.HostPort(rest); err != nil || scheme != "nats" && scheme != "tls" {
			_, _, err = target.HostPort(s)
			return fmt.Errorf("nats: %w; nats:// or tls:// may precede it, user and password are settings of their own", err)
		}
	}
	if c.Subject == "" || strings.ContainsAny(c.Subject, "*> \t\r\n\x00") || strings.HasPrefix(c.Subject, ".") || strings.HasSuffix(c.Subject, ".") ||
		strings.Contains(c.Subject, "..") {
		return errors.New("nats: give the subject as names with dots between, without wildcards or spaces")
	}
	if strings.ContainsAny(c.Stream, ".*> \t\r\n/\\\x00") {
		return errors.New("nats: the stream's name has no dots, wildcards, slashes or spaces")
	}
	ways := 0
	for _, given := range []bool{c.User != "" || c.Password != "", c.Token != "", c.CredsFile != "", c.NKeySeed != ""} {
		if given {
			ways++
		}
	}
	switch {
	case ways > 1:
		return errors.New("nats: give one of user and password, token, credentials file and nkey")
	case c.Password != "" && c.User == "":
		return errors.New("nats: there is a password without a user")
	case c.Window < 0 || c.Window > windowMax:
		return fmt.Errorf("nats: the window is 1 to %d messages", windowMax)
	case c.Timeout < 0:
		return errors.New("nats: the timeout is negative")
	}
	if c.NKeySeed != "" {
		pair, err := nkeys.FromSeed([]byte(c.NKeySeed))
		if err != nil {
			return errors.New("nats: the nkey is not a seed (SU...)")
		}
		pair.Wipe()
	}
	if c.TLS != nil {
		return c.TLS.Validate()
	}
	return nil
}

type publisher struct {
	conf Config
	lock chan struct{} // protects conn; contains one token
	conn *connection   // nil: none yet
	end  bool
}

// connection is one connection to a server. It is never restored: gone is closed when it is lost, and the next call
// creates another one.
type connection struct {
	nc   *natsgo.Conn
	gone chan struct{}
}

// Open returns the target. It does not connect yet.
func Open(c Config) (target.Target, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.Window == 0 {
		c.Window = 256
	}
	if c.Timeout == 0 {
		c.Timeout = 10 * time.Second
	}
	if c.TLS != nil {
		if _, err := c.TLS.Client(); err != nil {
			return nil, fmt.Errorf("nats: %w", err)
		}
	}
	return &publisher{conf: c, lock: make(chan struct{}, 1)}, nil
}

// dialer connects for one call. If the call's context ends before the server has accepted the login, it closes the
// connection.
type dialer struct {
	ctx     context.Context
	timeout time.Duration
	stops   []func() bool
}

func (d *dialer) Dial(network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: d.timeout}).DialContext(d.ctx, network, address)
	if err == nil {
		d.stops = append(d.stops, context.AfterFunc(d.ctx, func() { conn.Close() }))
	}
	return conn, err
}

// connect returns the connection. If there is none, one caller creates it, and the others wait.
func (p *publisher) connect(ctx context.Context) (*connection, error) {
	select {
	case p.lock <- struct{}{}:
		defer func() { <-p.lock }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if p.end {
		return nil, errors.New("nats: closed")
	}
	if p.conn != nil && !p.conn.nc.IsClosed() {
		return p.conn, nil
	}
	c := &connection{gone: make(chan struct{})}
	d := &dialer{ctx: ctx, timeout: p.conf.Timeout}
	opts, err := p.options(d)
	if err != nil {
		return nil, err
	}
	opts = append(opts, natsgo.ClosedHandler(func(*natsgo.Conn) { close(c.gone) }))
	c.nc, err = natsgo.Connect(strings.Join(p.conf.Servers, ","), opts...)
	for _, stop := range d.stops {
		stop()
	}
	if ended := context.Cause(ctx); ended != nil {
		if err == nil {
			c.nc.Close() // it may be the one that was just closed
		}
		return nil, ended
	}
	if err != nil {
		return nil, fmt.Errorf("nats: no server lets us in: %w", err)
	}
	p.conn = c
	return c, nil
}

func (p *publisher) options(d *dialer) ([]natsgo.Option, error) {
	opts := []natsgo.Option{
		natsgo.Name("cairn"),
		natsgo.NoReconnect(),
		natsgo.IgnoreDiscoveredServers(),
		natsgo.Timeout(p.conf.Timeout),
		natsgo.SetCustomDialer(d),
		natsgo.ErrorHandler(func(*natsgo.Conn, *natsgo.Subscription, error) {}), // callers also get these errors as responses, and the library would print them
	}
	if p.conf.TLS != nil {
		tls, err := p.conf.TLS.Client()
		if err != nil {
			return nil, fmt.Errorf("nats: %w", err)
		}
		opts = append(opts, natsgo.Secure(tls))
	}
	switch {
	case p.conf.User != "":
		opts = append(opts, natsgo.UserInfo(p.conf.User, p.conf.Password))
	case p.conf.Token != "":
		opts = append(opts, natsgo.Token(p.conf.Token))
	case p.conf.CredsFile != "":
		creds, err := textfile.Read(p.conf.CredsFile)
		if err == nil && strings.TrimSpace(creds) == "" {
			err = fmt.Errorf("%s: %w", p.conf.CredsFile, textfile.ErrEmpty)
		}
		if err != nil {
			return nil, fmt.Errorf("nats: the credentials: %w", err)
		}
		opts = append(opts, userCredentials([]byte(creds)))
	case p.conf.NKeySeed != "":
		pair, err := nkeys.FromSeed([]byte(p.conf.NKeySeed))
		if err != nil {
			return nil, errors.New("nats: the nkey is not a seed (SU...)")
		}
		public, err := pair.PublicKey()
		if err != nil {
			return nil, errors.New("nats: the nkey is not a user's")
		}
		opts = append(opts, natsgo.Nkey(public, signer(pair)))
	}
	return opts, nil
}

// userCredentials returns the option that logs in with the JWT and the nkey of a credentials file. It replaces the
// library's UserCredentialBytes in order to use signer.
func userCredentials(creds []byte) natsgo.Option {
	token := func() (string, error) {
		return nkeys.ParseDecoratedJWT(creds)
	}
	sign := func(nonce []byte) ([]byte, error) {
		pair, err := nkeys.ParseDecoratedNKey(creds)
		if err != nil {
			return nil, fmt.Errorf("cannot read the nkey of the credentials file: %w", err)
		}
		defer pair.Wipe()
		return signer(pair)(nonce)
	}
	return natsgo.UserJWT(token, sign)
}

// signer returns the function that signs the server's nonce. Servers accept a post-quantum signature only with the
// context for client logins, which the client library omits. Ed25519 has no contexts.
func signer(pair nkeys.KeyPair) natsgo.SignatureHandler {
	if !pair.Algorithm().IsPostQuantum() {
		return pair.Sign
	}
	return func(nonce []byte) ([]byte, error) {
		return pair.SignWithContext(nonce, nkeys.ContextClientAuthNonceV1)
	}
}

func (p *publisher) Send(ctx context.Context, batch []target.Message) (int, error) {
	if len(batch) == 0 {
		return 0, nil
	}
	c, err := p.connect(ctx)
	if err != nil {
		return 0, err
	}
	// Each call has its own publisher. Responses for which it still waits at the end are discarded with it.
	js, err := jetstream.New(c.nc, jetstream.WithPublishAsyncTimeout(p.conf.Timeout), jetstream.WithPublishAsyncMaxPending(p.conf.Window))
	if err != nil {
		return 0, fmt.Errorf("nats: %w", err)
	}
	defer js.CleanupPublisher()
	acked := 0
	for acked < len(batch) {
		if ended := context.Cause(ctx); ended != nil {
			return acked, ended
		}
		n, err := p.window(ctx, c, js, batch[acked:acked+target.Window(batch[acked:], p.conf.Window)])
		acked += n
		if err != nil {
			if !errors.As(err, new(*target.Rejected)) {
				c.nc.Close()
			}
			return acked, err
		}
	}
	return acked, nil
}

// window publishes all messages and then waits for their acknowledgements in order.
func (p *publisher) window(ctx context.Context, c *connection, js jetstream.JetStream, batch []target.Message) (int, error) {
	var futures []jetstream.PubAckFuture
	var failed error
	for _, m := range batch {
		opts := []jetstream.PublishOpt{jetstream.WithMsgID(m.DeduplicationID()), jetstream.WithRetryAttempts(0)}
		if p.conf.Stream != "" {
			opts = append(opts, jetstream.WithExpectStream(p.conf.Stream))
		}
		msg := &natsgo.Msg{Subject: p.conf.Subject, Data: m.Body, Header: natsgo.Header{
			"Content-Type": {m.ContentType()}, "Cairn-Event": {m.Event}, "Cairn-Event-Id": {m.ID},
		}}
		future, err := js.PublishMsgAsync(msg, opts...)
		if err != nil {
			failed = err
			break
		}
		futures = append(futures, future)
	}
	for i, f := range futures {
		select {
		case <-f.Ok():
			continue
		default:
		}
		select {
		case <-f.Ok():
		case err := <-f.Err():
			return i, p.explain(err)
		case <-c.gone:
			return i, p.lost(c)
		case <-ctx.Done():
			return i, context.Cause(ctx)
		}
	}
	return len(futures), p.explain(failed)
}

func (p *publisher) lost(c *connection) error {
	if err := c.nc.LastError(); err != nil {
		return fmt.Errorf("nats: the connection was lost: %w", err)
	}
	return errors.New("nats: the connection was lost")
}

// JetStream's error codes that refer to the message: the message or its headers exceed the stream's limit. All other
// codes refer to the stream, to its free space or to the cluster.
const (
	tooLargeForStream jetstream.ErrorCode = 10054
	headersTooLarge   jetstream.ErrorCode = 10097
)

func (p *publisher) explain(err error) error {
	var api *jetstream.APIError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, natsgo.ErrMaxPayload), errors.As(err, &api) && (api.ErrorCode == tooLargeForStream || api.ErrorCode == headersTooLarge):
		return &target.Rejected{Err: fmt.Errorf("nats: %w", err)}
	case errors.Is(err, jetstream.ErrNoStreamResponse):
		return p.noStream()
	case errors.Is(err, jetstream.ErrAsyncPublishTimeout):
		return fmt.Errorf("nats: no acknowledgement within %v", p.conf.Timeout)
	}
	return fmt.Errorf("nats: %w", err)
}

func (p *publisher) noStream() error {
	return fmt.Errorf("nats: no stream takes messages of subject %q: create one that captures it (nats stream add), or wait until it has a leader", p.conf.Subject)
}

// Check verifies that the stream exists.
func (p *publisher) Check(ctx context.Context) error {
	c, err := p.connect(ctx)
	if err != nil {
		return err
	}
	js, err := jetstream.New(c.nc)
	if err != nil {
		return fmt.Errorf("nats: %w", err)
	}
	limited, cancel := context.WithTimeout(ctx, p.conf.Timeout)
	defer cancel()
	name, err := js.StreamNameBySubject(limited, p.conf.Subject)
	switch ended := context.Cause(ctx); {
	case err != nil && errors.Is(c.nc.LastError(), natsgo.ErrPermissionViolation):
		return fmt.Errorf("nats: %w: %w", target.ErrCheckDenied, c.nc.LastError())
	case ended != nil:
		return ended
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return p.noStream()
	case errors.Is(err, jetstream.ErrJetStreamNotEnabled), errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount), errors.Is(err, natsgo.ErrNoResponders):
		return fmt.Errorf("nats: enable JetStream on the server and for our account: %w", err)
	case err != nil:
		return fmt.Errorf("nats: looking for the stream of subject %q: %w", p.conf.Subject, err)
	case p.conf.Stream != "" && name != p.conf.Stream:
		return fmt.Errorf("nats: subject %q is captured by stream %q and not by %q: change the setting or the stream", p.conf.Subject, name, p.conf.Stream)
	}
	return nil
}

func (p *publisher) Close() error {
	p.lock <- struct{}{}
	defer func() { <-p.lock }()
	p.end = true
	if p.conn != nil {
		p.conn.nc.Close()
		p.conn = nil
	}
	return nil
}
