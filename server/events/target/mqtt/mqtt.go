// Package mqtt delivers events to a topic of an MQTT 5 broker with quality of service 1.
//
// A message counts as delivered when the broker's PUBACK says so, even without subscribers: that is
// how MQTT works, and the broker may store the message elsewhere. To let events wait for a
// subscriber, set NeedSubscribers.
//
// A call of Send publishes each message after the PUBACK of the previous one. Concurrent calls share a
// connection, which keeps no session: only the caller repeats messages that
// were not acknowledged.
package mqtt

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"cairn/server/events/target"
	"cairn/server/netutil/dialtls"
	"cairn/storage/base/retry"
)

// Config contains the broker's address and the destination of messages.
type Config struct {
	Address         string          // host:port
	User            string          // may be empty
	Password        string          // may be empty; never part of an error
	TLS             *dialtls.Config // nil: TCP without TLS
	Topic           string          // without wildcards
	NeedSubscribers bool            // a message counts as not delivered if the broker reports no subscribers
	Timeout         time.Duration   // for connecting, and for each message to be acknowledged; 10 s if 0
}

const (
	defaultTimeout = 10 * time.Second
	topicMax       = 65535   // bytes of strings in MQTT
	keepAlive      = 30      // seconds
	packetMax      = 1 << 16 // bytes of a packet from the broker, which sends nothing but acknowledgements
	headMax        = 64      // bytes of a PUBLISH packet in addition to its strings and payload
)

// Validate reports a problem with the configuration and how to fix it.
func (c Config) Validate() error {
	if _, _, err := target.HostPort(c.Address); err != nil {
		return fmt.Errorf("mqtt: %w", err)
	}
	if c.Topic == "" || len(c.Topic) > topicMax || strings.ContainsAny(c.Topic, "+#\x00") || !utf8.ValidString(c.Topic) {
		return fmt.Errorf("mqtt: %q is no topic to publish to; give UTF-8 of 1 to %d bytes without +, # and NUL", c.Topic, topicMax)
	}
	if len(c.User) > topicMax || len(c.Password) > topicMax || !utf8.ValidString(c.User) || strings.ContainsRune(c.User, 0) {
		return fmt.Errorf("mqtt: user or password cannot be sent; give at most %d bytes, the user in UTF-8 without NUL", topicMax)
	}
	if c.Timeout < 0 {
		return errors.New("mqtt: the timeout is negative; give a positive one, or 0 for 10 s")
	}
	if c.TLS != nil {
		return c.TLS.Validate()
	}
	return nil
}

// Open returns a target. The broker need not be reachable: the target connects when it is used, and again after every
// failure.
func Open(c Config) (target.Target, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.Timeout == 0 {
		c.Timeout = defaultTimeout
	}
	b := &broker{config: c, turn: target.NewLock()}
	if c.TLS != nil {
		var err error
		if b.tls, err = c.TLS.Client(); err != nil {
			return nil, fmt.Errorf("mqtt: %w", err)
		}
	}
	return b, nil
}

type broker struct {
	config Config
	tls    *tls.Config  // nil: TCP without TLS
	turn   *target.Lock // protects the fields below
	link   *link        // nil if there is no connection
}

func (b *broker) Send(ctx context.Context, batch []target.Message) (acked int, err error) {
	for _, m := range batch {
		if err := b.send(ctx, m); err != nil {
			if errors.As(err, new(*target.Rejected)) || errors.As(err, new(*target.AmbiguousError)) {
				return acked, err
			}
			return acked, fmt.Errorf("mqtt: %s: %w", b.config.Address, err)
		}
		acked++
	}
	return acked, nil
}

// RequestSize implements target.RequestTarget.
func (b *broker) RequestSize() int { return 1 }

func (b *broker) send(ctx context.Context, m target.Message) error {
	ctx, cancel := context.WithTimeout(ctx, b.config.Timeout)
	defer cancel()
	l, err := b.connect(ctx)
	if err != nil {
		return err
	}
	defer l.release()
	answered, err := l.publish(ctx, b.config, m)
	if !answered {
		l.retire()
	}
	return err
}

// connect returns the shared connection, which the caller must release. It replaces one that has failed.
func (b *broker) connect(ctx context.Context) (*link, error) {
	if err := b.turn.Acquire(ctx); err != nil {
		return nil, err
	}
	defer b.turn.Release()
	if b.link != nil {
		if b.link.users.Add(1); !b.link.retired.Load() && !b.link.lost() {
			return b.link, nil
		}
		b.link.retire()
		b.link.release()
	}
	var err error
	if b.link, err = dial(ctx, b.config, b.tls); err == nil {
		b.link.users.Add(1)
	}
	return b.link, err
}

// Check opens a new connection. It verifies that the broker is reachable, accepts the login and offers the required
// features. Only sending an event shows whether cairn is allowed to publish to the topic, and whether the topic has
// subscribers.
func (b *broker) Check(ctx context.Context) error {
	if err := b.turn.Acquire(ctx); err != nil {
		return err
	}
	b.turn.Release()
	ctx, cancel := context.WithTimeout(ctx, b.config.Timeout)
	defer cancel()
	l, err := dial(ctx, b.config, b.tls)
	if err != nil {
		return fmt.Errorf("mqtt: %s: %w; see that the broker runs and speaks MQTT 5, and that address, user and password are right", b.config.Address, err)
	}
	l.end()
	return nil
}

func (b *broker) Close() error {
	b.turn.Close()
	defer b.turn.Release()
	if b.link != nil {
		b.link.end()
		b.link = nil
	}
	return nil
}

// link is a connection that the broker has accepted.
type link struct {
	raw       net.Conn // closing it ends any call that hangs
	client    *paho.Client
	packetMax uint32          // bytes that the broker accepts; 0: it sets no limit
	alive     context.Context // ends with the connection; its cause is the reason. The client does not wake all callers that wait for a response then

	users   atomic.Int32
	retired atomic.Bool
}

// retire makes the last user close the connection, so that one rejected message does not abort the others.
func (l *link) retire() { l.retired.Store(true) }

func (l *link) release() {
	if l.users.Add(-1) == 0 && l.retired.Load() {
		l.raw.Close()
	}
}

// disconnected is the reason with which the broker ended a connection.
type disconnected struct{ code byte }

func (d disconnected) Error() string {
	return fmt.Sprintf("the broker ended the connection: %s (reason code 0x%02x)", (&packets.Disconnect{ReasonCode: d.code}).Reason(), d.code)
}

func dial(ctx context.Context, c Config, secure *tls.Config) (*link, error) {
	raw, err := dialtls.Dialer(secure)(ctx, "tcp", c.Address)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	alive, lost := context.WithCancelCause(context.Background())
	client := paho.NewClient(paho.ClientConfig{
		Conn: packets.NewThreadSafeConn(&bounded{Conn: raw}), PacketTimeout: c.Timeout,
		OnClientError:      func(err error) { lost(fmt.Errorf("the connection is lost: %w", err)) },
		OnServerDisconnect: func(d *paho.Disconnect) { lost(disconnected{d.ReasonCode}) },
	})
	receive, packet := uint16(1), uint32(packetMax)
	ack, err := client.Connect(ctx, &paho.Connect{
		KeepAlive:    keepAlive,
		CleanStart:   true,
		UsernameFlag: c.User != "",
		Username:     c.User,
		PasswordFlag: c.Password != "",
		Password:     []byte(c.Password),
		Properties:   &paho.ConnectProperties{ReceiveMaximum: &receive, MaximumPacketSize: &packet, RequestProblemInfo: true},
	})
	if err != nil {
		lost(err)
		raw.Close()
		if ack != nil {
			return nil, fmt.Errorf("the broker does not accept the connection: %s (reason code 0x%02x)", (&packets.Connack{ReasonCode: ack.ReasonCode}).Reason(), ack.ReasonCode)
		}
		return nil, errors.Join(err, ctx.Err())
	}
	l := &link{raw: raw, client: client, alive: alive}
	if p := ack.Properties; p != nil {
		if p.MaximumPacketSize != nil {
			l.packetMax = *p.MaximumPacketSize
		}
		if p.MaximumQoS != nil && *p.MaximumQoS < 1 {
			l.end()
			return nil, errors.New("the broker offers no quality of service 1: it acknowledges nothing; allow it there")
		}
	}
	return l, nil
}

// bounded rejects packets that are longer than the limit that cairn has sent to the broker. The client would allocate
// any length that a packet claims to have.
type bounded struct {
	net.Conn
	inside bool // within a packet's header, after its first byte
	length int  // according to the header so far
	shift  int
	left   int // bytes of the packet after its header
}

func (b *bounded) Read(p []byte) (int, error) {
	n, err := b.Conn.Read(p)
	for rest := p[:n]; len(rest) > 0; {
		if skip := min(b.left, len(rest)); skip > 0 {
			b.left -= skip
			rest = rest[skip:]
			continue
		}
		if !b.header(rest[0]) {
			return 0, fmt.Errorf("the broker sends a packet of more than %d bytes, or does not speak MQTT", packetMax)
		}
		rest = rest[1:]
	}
	return n, err
}

// header processes the next byte of a header, and rejects a length that is too large.
func (b *bounded) header(c byte) bool {
	if !b.inside {
		b.inside, b.length, b.shift = true, 0, 0
		return true
	}
	b.length |= int(c&0x7f) << b.shift
	b.shift += 7
	if b.length > packetMax || b.shift > 28 {
		return false
	}
	if c&0x80 == 0 {
		b.inside, b.left = false, b.length
	}
	return true
}

// lost reports whether the connection has ended in the meantime.
func (l *link) lost() bool {
	select {
	case <-l.client.Done():
		return true
	default:
		return l.alive.Err() != nil
	}
}

// end closes the connection in an orderly way if this is possible immediately.
func (l *link) end() {
	_ = l.raw.SetWriteDeadline(time.Now().Add(time.Second)) // nothing is in progress, so it does not matter whether this arrives
	_ = l.client.Disconnect(&paho.Disconnect{ReasonCode: packets.DisconnectNormalDisconnection})
	l.raw.Close()
}

// publish sends a message. It reports whether the connection is still usable, and returns the reason if the message was
// not delivered.
func (l *link) publish(ctx context.Context, c Config, m target.Message) (answered bool, err error) {
	p := publish(c, m)
	if size := packetSize(p); l.packetMax != 0 && size > int64(l.packetMax) {
		return true, &target.Rejected{Err: fmt.Errorf("mqtt: %s: the packet has %d bytes, the broker takes %d", c.Address, size, l.packetMax)}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.alive, func() { cancel(context.Cause(l.alive)) })()
	stop := context.AfterFunc(ctx, func() { l.raw.Close() }) // writing ignores ctx
	defer func() { answered = stop() && answered }()         // ctx may be about to close the connection that the next message would use
	response, err := l.client.Publish(ctx, p)
	if response == nil {
		retry.Sleep(ctx, time.Second) // the client wakes its callers before it reports why the connection has ended
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		err = fmt.Errorf("not acknowledged: %w", err)
		if d, ok := errors.AsType[disconnected](err); ok {
			err = judged(c, d.code, err)
		}
		return false, err
	}
	switch code := response.ReasonCode; {
	case code == packets.PubackNoMatchingSubscribers && c.NeedSubscribers:
		return true, fmt.Errorf("no client subscribes to topic %q: subscribe with a session that outlives connections", c.Topic)
	case code < 0x80:
		return true, nil
	default:
		reason := (&packets.Disconnect{ReasonCode: code}).Reason() // this type knows more codes than a PUBACK should have, but brokers send them
		return false, judged(c, code, fmt.Errorf("topic %q: the broker does not take the message: %s (reason code 0x%02x)", c.Topic, reason, code))
	}
}

// judged returns the meaning of a reason code, from a PUBACK or a DISCONNECT, for the message. All other codes refer to
// cairn's access, to the connection, or to a temporary state.
func judged(c Config, code byte, err error) error {
	switch code {
	case packets.DisconnectPacketTooLarge, packets.DisconnectPayloadFormatInvalid:
		return &target.Rejected{Err: fmt.Errorf("mqtt: %s: %w", c.Address, err)}
	case packets.DisconnectUnspecifiedError, packets.DisconnectMalformedPacket, packets.DisconnectProtocolError, packets.DisconnectImplementationSpecificError:
		// The last code is used by Mosquitto for a message that is too large (in 2.0.0; later versions have a specific code),
		// and by RabbitMQ while a queue is full.
		return &target.AmbiguousError{Err: fmt.Errorf("mqtt: %s: %w", c.Address, err)}
	}
	return err
}

func publish(c Config, m target.Message) *paho.Publish {
	utf8 := byte(1)
	return &paho.Publish{
		QoS:     1,
		Topic:   c.Topic,
		Payload: m.Body,
		Properties: &paho.PublishProperties{
			ContentType:   m.ContentType(),
			PayloadFormat: &utf8,
			User: paho.UserProperties{
				{Key: "id", Value: m.ID},
				{Key: "bucket", Value: m.Bucket},
				{Key: "event", Value: m.Event},
				{Key: "time", Value: m.Time.UTC().Format(time.RFC3339Nano)},
			},
		},
	}
}

// packetSize returns a size that is at least that of the packet on the network, and at most headMax larger.
func packetSize(p *paho.Publish) int64 {
	size := headMax + len(p.Topic) + len(p.Payload) + len(p.Properties.ContentType)
	for _, u := range p.Properties.User {
		size += len(u.Key) + len(u.Value)
	}
	return int64(size)
}
