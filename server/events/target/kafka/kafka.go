// Package kafka produces events to a topic.
//
// A record's key is BUCKET/KEY, so the events of a key are in one partition. It counts as delivered
// when all in-sync replicas have it. The header cairn-id contains the message's ID. The producer is
// idempotent: retries of the client library cause no duplicates. Many records are in progress at
// the same time, but never two of one key.
//
// If a call ends before the broker has responded for all of its records, it abandons the client
// with everything in it, and the next call creates a new one. So nothing is sent after a call has
// ended, except for data that is already in the network.
package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"cairn/server/events/target"
	"cairn/server/netutil/dialtls"
)

// Config contains the brokers' addresses and the destination of events.
type Config struct {
	Brokers []string // HOST:PORT; any of them provides the addresses of the others
	Topic   string   // must exist, because it is not created

	SASL           string // PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512; default: none
	User, Password string // with SASL

	TLS             *dialtls.Config // default: none
	MaxMessageBytes int             // should match the topic's max.message.bytes, at least 1024; default 1000012
	Window          int             // records in progress in a call, 1 to 10000; default 1000
	Timeout         time.Duration   // of one Send or Check, unless its context ends earlier; default 10 s
}

const (
	windowMax      = 10000
	messageBytes   = 1000012
	messageMinimum = 1024
	messageMaximum = 100 << 20
)

// Validate reports a problem with the configuration.
func (c *Config) Validate() error {
	if len(c.Brokers) == 0 {
		return errors.New("kafka: name at least one broker as HOST:PORT")
	}
	for _, b := range c.Brokers {
		if _, _, err := target.HostPort(b); err != nil {
			return fmt.Errorf("kafka: %w", err)
		}
	}
	if !topicName(c.Topic) {
		return errors.New("kafka: give the topic as 1 to 249 letters, digits, dots, underscores and hyphens")
	}
	switch c.SASL {
	case "":
		if c.User != "" || c.Password != "" {
			return errors.New("kafka: a user or password is set: specify the SASL mechanism (PLAIN, SCRAM-SHA-256, SCRAM-SHA-512)")
		}
	case "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512":
		if c.User == "" || c.Password == "" {
			return errors.New("kafka: SASL needs a user and a password")
		}
	default:
		return errors.New("kafka: the SASL mechanism is PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")
	}
	switch {
	case c.MaxMessageBytes != 0 && (c.MaxMessageBytes < messageMinimum || c.MaxMessageBytes > messageMaximum):
		return fmt.Errorf("kafka: the largest message is %d to %d bytes", messageMinimum, messageMaximum)
	case c.Window < 0 || c.Window > windowMax:
		return fmt.Errorf("kafka: the window is 1 to %d records", windowMax)
	case c.Timeout < 0:
		return errors.New("kafka: the timeout is negative")
	case c.TLS != nil:
		return c.TLS.Validate()
	}
	return nil
}

func topicName(s string) bool {
	if s == "" || s == "." || s == ".." || len(s) > 249 {
		return false
	}
	for _, r := range s {
		if (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("._-", r) {
			return false
		}
	}
	return true
}

type producer struct {
	conf Config
	opts []kgo.Opt
	tls  *tls.Config // nil: none

	mu     sync.Mutex
	client *client // nil: there is none now
	end    bool
}

// client keeps track of its connections, so that it can immediately end everything that waits for them. The library
// would wait for responses until its own timeouts.
type client struct {
	*kgo.Client
	cancel context.CancelFunc // cancels everything that the library does
	dial   func(ctx context.Context, network, address string) (net.Conn, error)

	once  sync.Once
	mu    sync.Mutex
	conns map[*conn]bool // nil: the client has ended
	fault error          // why the last attempt to connect failed; nil: it succeeded
}

type conn struct {
	net.Conn
	of *client
}

func (c *conn) Close() error {
	c.of.mu.Lock()
	delete(c.of.conns, c)
	c.of.mu.Unlock()
	return c.Conn.Close()
}

func (c *client) connect(ctx context.Context, network, address string) (net.Conn, error) {
	dialed, err := c.dial(ctx, network, address)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fault = err
	if err != nil {
		return nil, err
	}
	if c.conns == nil {
		dialed.Close()
		return nil, net.ErrClosed
	}
	own := &conn{dialed, c}
	c.conns[own] = true
	return own, nil
}

// silence returns the reason why there is no response, if it is known.
func (c *client) silence() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fault != nil {
		return c.fault
	}
	return errors.New("the broker has not responded")
}

// over ends the client and everything that waits for it. It can be called more than once.
func (c *client) over() {
	c.mu.Lock()
	for own := range c.conns {
		own.Conn.Close()
	}
	c.conns = nil
	c.mu.Unlock()
	c.cancel()
	c.once.Do(c.Close)
}

// Open returns the target. It does not connect yet.
func Open(c Config) (target.Target, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.MaxMessageBytes == 0 {
		c.MaxMessageBytes = messageBytes
	}
	if c.Window == 0 {
		c.Window = 1000
	}
	if c.Timeout == 0 {
		c.Timeout = 10 * time.Second
	}
	opts := []kgo.Opt{
		kgo.ClientID("cairn"),
		kgo.SeedBrokers(c.Brokers...),
		kgo.DefaultProduceTopic(c.Topic),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)), // as in Kafka's own clients
		kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), // Azure Event Hubs rejects Snappy, the library's default
		kgo.ProducerBatchMaxBytes(int32(c.MaxMessageBytes)),
		kgo.BrokerMaxWriteBytes(max(100<<20, 2*int32(c.MaxMessageBytes))),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }), // within a call; the sender has its own back-off between calls
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.DisableClientMetrics(),
	}
	auth := scram.Auth{User: c.User, Pass: c.Password}
	var mechanism sasl.Mechanism
	switch c.SASL {
	case "PLAIN":
		mechanism = plain.Auth{User: c.User, Pass: c.Password}.AsMechanism()
	case "SCRAM-SHA-256":
		mechanism = auth.AsSha256Mechanism()
	case "SCRAM-SHA-512":
		mechanism = auth.AsSha512Mechanism()
	}
	if mechanism != nil {
		opts = append(opts, kgo.SASL(mechanism))
	}
	if err := kgo.ValidateOpts(opts...); err != nil {
		return nil, fmt.Errorf("kafka: %w", err)
	}
	p := &producer{conf: c, opts: opts}
	if c.TLS != nil {
		var err error
		if p.tls, err = c.TLS.Client(); err != nil {
			return nil, fmt.Errorf("kafka: %w", err)
		}
	}
	return p, nil
}

func (p *producer) get() (*client, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.end {
		return nil, errors.New("kafka: closed")
	}
	if p.client != nil {
		return p.client, nil
	}
	plain := &net.Dialer{Timeout: p.conf.Timeout}
	c := &client{conns: map[*conn]bool{}, dial: plain.DialContext}
	if p.tls != nil {
		c.dial = (&tls.Dialer{NetDialer: plain, Config: p.tls}).DialContext
	}
	var ctx context.Context
	ctx, c.cancel = context.WithCancel(context.Background())
	var err error
	if c.Client, err = kgo.NewClient(append(slices.Clone(p.opts), kgo.Dialer(c.connect), kgo.WithContext(ctx))...); err != nil {
		c.cancel()
		return nil, fmt.Errorf("kafka: %w", err)
	}
	p.client = c
	return c, nil
}

// abandon ends a client on which something is still waiting. Calls that share the client fail, and their callers repeat
// them.
func (p *producer) abandon(c *client) {
	p.mu.Lock()
	if p.client == c {
		p.client = nil
	}
	p.mu.Unlock()
	c.over()
}

func (p *producer) Send(ctx context.Context, batch []target.Message) (int, error) {
	if ended := context.Cause(ctx); ended != nil || len(batch) == 0 {
		return 0, ended
	}
	cl, err := p.get()
	if err != nil {
		return 0, err
	}
	limited, cancel := context.WithTimeout(ctx, p.conf.Timeout)
	defer cancel()
	acked := 0
	for acked < len(batch) {
		n, err := p.window(limited, cl, batch[acked:acked+target.Window(batch[acked:], p.conf.Window)])
		acked += n
		if err == nil {
			continue
		}
		if !errors.As(err, new(*target.Rejected)) && !errors.As(err, new(*target.AmbiguousError)) {
			p.abandon(cl) // the client remembers some errors, such as that of a producer ID, for its lifetime
		}
		if ended := context.Cause(ctx); ended != nil {
			err = ended
		} else if limited.Err() != nil {
			err = fmt.Errorf("not acknowledged within %v: %w", p.conf.Timeout, err)
		}
		return acked, err
	}
	return acked, nil
}

// window produces messages with different keys. All records of a batch succeed or fail together. A record that makes a
// batch too large may fit alone, so each rejected record is tried alone before it counts as rejected.
func (p *producer) window(ctx context.Context, cl *client, batch []target.Message) (int, error) {
	results := p.produce(ctx, cl, batch)
	batch = p.restamp(ctx, cl, batch, results)
	for i, err := range results {
		if ofRecord(err) && len(batch) > 1 {
			err = p.produce(ctx, cl, batch[i:i+1])[0]
		}
		switch {
		case ofRecord(err):
			return i, &target.Rejected{Err: fmt.Errorf("kafka: %w", err)}
		case unclear(err):
			return i, &target.AmbiguousError{Err: fmt.Errorf("kafka: %w", err)}
		case err != nil:
			return i, p.explain(err)
		}
	}
	return len(batch), nil
}

// restamp produces records again whose timestamp the topic rejects because they were queued for too long. It uses the
// time of sending instead, because an event's body contains the event's own time. It stores the outcomes in results and
// returns the batch as it was sent.
func (p *producer) restamp(ctx context.Context, cl *client, batch []target.Message, results []error) []target.Message {
	var late []target.Message
	var places []int
	for i, err := range results {
		if errors.Is(err, kerr.InvalidTimestamp) {
			late, places = append(late, batch[i]), append(places, i)
			late[len(late)-1].Time = time.Now()
		}
	}
	if len(late) == 0 {
		return batch
	}
	batch = slices.Clone(batch)
	for i, err := range p.produce(ctx, cl, late) {
		batch[places[i]], results[places[i]] = late[i], err
	}
	return batch
}

// ofRecord reports whether an error refers to the contents of a batch. All other errors of a produce request refer to
// the topic, to cairn's access, to the state of the cluster, or to the producer, which the library corrects.
func ofRecord(err error) bool {
	return errors.Is(err, kerr.MessageTooLarge) || errors.Is(err, kerr.RecordListTooLarge) || errors.Is(err, kerr.InvalidRecord) || errors.Is(err, kerr.InvalidTimestamp)
}

// unclear reports whether an error may refer to either: a policy of the broker, a checksum, or an unexpected error.
func unclear(err error) bool {
	return errors.Is(err, kerr.PolicyViolation) || errors.Is(err, kerr.CorruptMessage) || errors.Is(err, kerr.UnknownServerError) || errors.Is(err, kerr.InvalidRequest)
}

// produce returns the result of each message. It returns when all are done, or soon after ctx has ended.
func (p *producer) produce(ctx context.Context, cl *client, batch []target.Message) []error {
	type outcome struct {
		i   int
		err error
	}
	outcomes := make(chan outcome, len(batch)) // never blocks the client, even if the results are no longer read
	for i, m := range batch {
		r := &kgo.Record{
			Key:       []byte(m.Bucket + "/" + m.Key),
			Value:     m.Body,
			Timestamp: m.Time,
			Headers: []kgo.RecordHeader{
				{Key: "cairn-id", Value: []byte(m.ID)}, {Key: "cairn-event", Value: []byte(m.Event)}, {Key: "content-type", Value: []byte(m.ContentType())},
			},
		}
		cl.Produce(ctx, r, func(_ *kgo.Record, err error) { outcomes <- outcome{i, err} })
	}
	results := make([]error, len(batch))
	answered := make([]bool, len(batch))
	for range batch {
		select {
		case o := <-outcomes:
			if o.err != nil && ctx.Err() != nil {
				o.err = cl.silence() // the library reports only a timeout
			}
			results[o.i], answered[o.i] = o.err, true
			continue
		case <-ctx.Done():
		}
		silence := cl.silence()
		p.abandon(cl)
		for i := range results {
			if !answered[i] {
				results[i] = silence
			}
		}
		break
	}
	return results
}

func (p *producer) explain(err error) error {
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return fmt.Errorf("kafka: topic %q does not exist, or cairn is not allowed to describe it: create it, or allow cairn to describe and write it: %w", p.conf.Topic, err)
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return fmt.Errorf("kafka: allow us to describe and write topic %q: %w", p.conf.Topic, err)
	case errors.Is(err, kerr.SaslAuthenticationFailed):
		return fmt.Errorf("kafka: check user and password: %w", err)
	}
	return fmt.Errorf("kafka: %w", err)
}

// Check queries the topic and the leaders of its partitions.
func (p *producer) Check(ctx context.Context) error {
	cl, err := p.get()
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, p.conf.Timeout)
	defer cancel()
	req := kmsg.NewPtrMetadataRequest()
	asked := kmsg.NewMetadataRequestTopic()
	asked.Topic = kmsg.StringPtr(p.conf.Topic)
	req.Topics = append(req.Topics, asked)
	stop := context.AfterFunc(limited, func() { p.abandon(cl) })
	resp, err := req.RequestWith(limited, cl)
	if !stop() {
		p.abandon(cl) // the function may not have run yet: a new call must not get the client that it closes
	}
	if ended := context.Cause(ctx); ended != nil {
		return ended
	}
	if err != nil {
		return p.explain(err)
	}
	if len(resp.Topics) != 1 {
		return p.explain(kerr.UnknownTopicOrPartition)
	}
	topic := resp.Topics[0]
	if err := kerr.ErrorForCode(topic.ErrorCode); err != nil {
		return p.explain(err)
	}
	for _, part := range topic.Partitions {
		if part.Leader < 0 {
			return fmt.Errorf("kafka: partition %d of topic %q has no leader: start its brokers", part.Partition, p.conf.Topic)
		}
	}
	return nil
}

func (p *producer) Close() error {
	p.mu.Lock()
	cl := p.client
	p.client, p.end = nil, true
	p.mu.Unlock()
	if cl != nil {
		cl.over()
	}
	return nil
}
