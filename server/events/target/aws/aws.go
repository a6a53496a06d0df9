// Package aws delivers events to an SQS queue, an SNS topic or a Lambda function, at AWS or at
// another service with these APIs.
//
// A message counts as delivered when the service's response says so. For FIFO queues and topics,
// the group is a hash of bucket and key, so that order is kept where it matters, and the
// deduplication ID is that of the message. A function is invoked asynchronously: by then, the
// service has queued the event.
//
// Nothing is repeated here, because the caller decides when to try again.
package aws

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/smithy-go"

	"cairn/server/events/target"
	"cairn/server/netutil/dialtls"
)

// Service is an AWS service that accepts events.
type Service string

// The services.
const (
	SQS    Service = "sqs"
	SNS    Service = "sns"
	Lambda Service = "lambda"
)

// Config contains the service's address and the destination of events.
type Config struct {
	Service  Service
	Region   string // such as eu-central-1; part of signatures, even for services other than AWS
	Endpoint string // http:// or https:// and a host; if empty, the host of the queue's URL, or otherwise AWS's endpoint of the region
	// Resource is the URL of a queue, the ARN of a topic, or the name or ARN of a function. Names that end in .fifo are
	// FIFO.
	Resource        string
	AccessKeyID     string
	SecretAccessKey string         // never part of an error
	SessionToken    string         // of temporary credentials; usually empty
	TLS             dialtls.Config // for endpoints with https
	Timeout         time.Duration  // for each request; 10 s if 0
}

const (
	defaultTimeout = 10 * time.Second
	answerMax      = 1 << 20   // bytes of a response that are read
	smallMax       = 256 << 10 // bytes that each of these services accepts, unless a queue has a lower limit
	connectionsMax = target.ConcurrencyMax
	idMax          = 128 // bytes of IDs for FIFO queues and topics
)

// Validate reports a problem with the configuration and how to fix it.
func (c Config) Validate() error {
	switch c.Service {
	case SQS:
		if u, err := url.Parse(c.Resource); err != nil || !web(u) || strings.Trim(u.Path, "/") == "" {
			return fmt.Errorf("aws: %q is no URL of a queue; give one, as https://sqs.eu-central-1.amazonaws.com/123456789012/events", c.Resource)
		}
	case SNS:
		if !strings.HasPrefix(c.Resource, "arn:") || strings.Count(c.Resource, ":") != 5 {
			return fmt.Errorf("aws: %q is no ARN of a topic; give one, as arn:aws:sns:eu-central-1:123456789012:events", c.Resource)
		}
	case Lambda:
		if c.Resource == "" || strings.ContainsAny(c.Resource, "/?# ") {
			return fmt.Errorf("aws: %q is no function; give a name, as events, or an ARN", c.Resource)
		}
	default:
		return fmt.Errorf("aws: the service %q is unknown; give %s, %s or %s", c.Service, SQS, SNS, Lambda)
	}
	if c.Region == "" {
		return errors.New("aws: no region; give one, as eu-central-1")
	}
	if u, err := url.Parse(c.Endpoint); c.Endpoint != "" && (err != nil || !web(u)) {
		return fmt.Errorf("aws: the endpoint %q is no URL; give one, as https://sqs.example.com, or none for AWS's own", c.Endpoint)
	}
	if c.AccessKeyID == "" || c.SecretAccessKey == "" {
		return errors.New("aws: no credentials; give an access key id and its secret")
	}
	if c.Timeout < 0 {
		return errors.New("aws: the timeout is negative; give a positive one, or 0 for 10 s")
	}
	return c.TLS.Validate()
}

func web(u *url.URL) bool {
	return (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil
}

func (c Config) fifo() bool { return strings.HasSuffix(c.Resource, ".fifo") }

// service contains the differences between the three services.
type service interface {
	// send delivers as many messages, starting with the first, as one request can contain. It returns how many were
	// acknowledged.
	send(ctx context.Context, batch []target.Message) (acked int, err error)
	check(ctx context.Context) error
	// limit returns the maximum size of a message, in bytes.
	limit(ctx context.Context) int
}

// Open returns a target. The service need not be reachable: the target connects when it is used, and again after every
// failure.
func Open(c Config) (target.Target, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.Timeout == 0 {
		c.Timeout = defaultTimeout
	}
	secure, err := c.TLS.Client()
	if err != nil {
		return nil, fmt.Errorf("aws: %w", err)
	}
	transport := &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           (&net.Dialer{Timeout: c.Timeout}).DialContext,
		TLSClientConfig:       secure,
		TLSHandshakeTimeout:   c.Timeout,
		ForceAttemptHTTP2:     true,
		MaxIdleConnsPerHost:   connectionsMax,
		MaxConnsPerHost:       connectionsMax,
		IdleConnTimeout:       time.Minute,
		ResponseHeaderTimeout: c.Timeout,
	}
	r := &remote{config: c, transport: transport}
	client := &http.Client{
		Transport:     bounded{transport},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	keys := credentials.NewStaticCredentialsProvider(c.AccessKeyID, c.SecretAccessKey, c.SessionToken)
	var endpoint *string
	if c.Endpoint != "" {
		endpoint = &c.Endpoint
	}
	switch c.Service {
	case SQS:
		r.service = newQueue(c, client, keys, endpoint)
	case SNS:
		r.service = newTopic(c, client, keys, endpoint)
	default:
		r.service = newFunction(c, client, keys, endpoint)
	}
	return r, nil
}

// bounded truncates responses that are longer than any valid one.
type bounded struct{ next http.RoundTripper }

func (b bounded) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := b.next.RoundTrip(r)
	if err == nil {
		response.Body = struct {
			io.Reader
			io.Closer
		}{io.LimitReader(response.Body, answerMax), response.Body}
	}
	return response, err
}

type remote struct {
	config    Config
	transport *http.Transport
	service   service
	closed    atomic.Bool
}

func (r *remote) Send(ctx context.Context, batch []target.Message) (acked int, err error) {
	for acked < len(batch) {
		n, err := r.once(ctx, batch[acked:])
		acked += n
		if err == nil {
			continue
		}
		return acked, r.judged(ctx, batch[acked], r.fault(err))
	}
	return acked, nil
}

// RequestSize implements target.RequestTarget.
func (r *remote) RequestSize() int {
	if r.config.Service == SQS {
		return batchMax
	}
	return 1
}

// final reports whether an error code always refers to the message itself.
func final(code string) bool {
	switch code {
	case "InvalidMessageContents", "RequestTooLargeException", "InvalidRequestContentException", "SerializedRequestEntityTooLargeException":
		return true
	}
	return false
}

// unclear reports whether an error code is used for messages that are too large, but also for many other errors.
func unclear(code string) bool {
	switch code {
	case "BatchRequestTooLong", "MessageTooLong", "InvalidParameter", "InvalidParameterValue", "InvalidParameterValueException", "ParameterValueInvalid", "ValidationException":
		return true
	}
	return false
}

// judged returns the meaning of an error for the message.
func (r *remote) judged(ctx context.Context, m target.Message, err error) error {
	switch code := codeOf(err); {
	case final(code):
		return &target.Rejected{Err: err}
	case !unclear(code):
		r.transport.CloseIdleConnections() // the name may now lead to another server
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, r.config.Timeout)
	defer cancel()
	if most := r.service.limit(ctx); len(m.Body) > most {
		return &target.Rejected{Err: fmt.Errorf("the message has %d bytes, and %d are taken: %w", len(m.Body), most, err)}
	}
	return &target.AmbiguousError{Err: err}
}

// codeOf returns the error code of a response, or "" if it has none.
func codeOf(err error) string {
	var api smithy.APIError
	if !errors.As(err, &api) {
		return ""
	}
	code := api.ErrorCode()
	return code[strings.LastIndexByte(code, '.')+1:] // SQS sometimes adds a prefix
}

func (r *remote) once(ctx context.Context, batch []target.Message) (acked int, err error) {
	if r.closed.Load() {
		return 0, target.ErrClosed
	}
	ctx, cancel := context.WithTimeout(ctx, r.config.Timeout)
	defer cancel()
	return r.service.send(ctx, batch)
}

func (r *remote) fault(err error) error {
	return fmt.Errorf("%s: %s: %w", r.config.Service, r.config.Resource, err)
}

func (r *remote) Check(ctx context.Context) error {
	if r.closed.Load() {
		return r.fault(target.ErrClosed)
	}
	ctx, cancel := context.WithTimeout(ctx, r.config.Timeout)
	defer cancel()
	if err := r.service.check(ctx); err != nil {
		if code := codeOf(err); r.config.Service != Lambda && (strings.HasPrefix(code, "AccessDenied") || code == "AuthorizationError") {
			return fmt.Errorf("%w: %w", target.ErrCheckDenied, r.fault(err))
		}
		return fmt.Errorf("%w; check the endpoint, region and credentials, and that it exists and cairn is allowed to use it", r.fault(err))
	}
	return nil
}

func (r *remote) Close() error {
	r.closed.Store(true)
	r.transport.CloseIdleConnections()
	return nil
}

// group returns a value that is the same for the same bucket and key.
func group(m target.Message) string {
	sum := sha256.Sum256([]byte(m.Bucket + "\x00" + m.Key)) // bucket names contain no NUL
	return hex.EncodeToString(sum[:16])
}

// deduplication returns the ID of this delivery of the message, in the characters that FIFO allows.
func deduplication(m target.Message) string {
	id := m.DeduplicationID()
	alphabet := "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789!\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~"
	if id != "" && len(id) <= idMax && strings.Trim(id, alphabet) == "" {
		return id
	}
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:])
}

// content returns a body for queues and topics. They reject two characters that JSON may contain. content replaces
// these with JSON's escapes.
func content(m target.Message) *string {
	return awssdk.String(strings.NewReplacer("\ufffe", `\ufffe`, "\uffff", `\uffff`).Replace(string(m.Body)))
}

func text(p *string) string { return awssdk.ToString(p) }
