// Package target defines event targets. Each kind of broker has its own package below this one,
// with its client library. None of them knows buckets, rules or retries.
//
// # Requirements
//
// Events of one key are delivered in order, each at least once. So the caller keeps the events that
// were not acknowledged, and sends them again from the first of these on. A target never reorders
// events, never acknowledges one that the broker has not accepted, and holds nothing after Send has
// returned.
package target

import (
	"context"
	"errors"
	"net"
	"time"
)

// Message is an event for a target. It is read-only.
type Message struct {
	// ID is the same whenever the same event is sent again, and unique to it, so that receivers can recognize repetitions.
	// Brokers that drop repetitions get DeduplicationID instead.
	ID     string
	Bucket string
	Key    string // of the object, unchanged: any bytes. Brokers with partitions choose them by bucket and key
	Event  string // S3's name without the s3: prefix, such as ObjectCreated:Put
	Time   time.Time
	Body   []byte // JSON, UTF-8
	Type   string // of the body, such as application/cloudevents+json; empty: application/json
	Replay string // names the replay that sends it again, in letters and digits; empty: it is not a replay
}

// Types of bodies, without the character set, which is always UTF-8.
const (
	JSON       = "application/json"
	CloudEvent = "application/cloudevents+json"
)

// ContentType returns the type of the body for the header or field that protocols have for it.
func (m *Message) ContentType() string {
	if m.Type == "" || m.Type == JSON {
		return JSON // this type implies UTF-8
	}
	return m.Type + "; charset=utf-8"
}

// DeduplicationID returns the ID of this delivery for brokers that drop duplicates. Repetitions of a message have the
// same ID, but a replay has a different one. Otherwise, the broker would acknowledge a replay and then drop it.
func (m *Message) DeduplicationID() string {
	if m.Replay == "" {
		return m.ID
	}
	return m.ID + "." + m.Replay
}

// Target is an open destination. Send and Check may be called concurrently. Close is called once, after all other
// calls.
type Target interface {
	// Send delivers messages in order. It returns how many of them, starting with the first, the destination has
	// acknowledged, which means that it has stored them as permanently as it stores anything. If these are not all
	// messages, the error is the reason for the next one. It is a *Rejected if the destination will never accept that
	// message, an *AmbiguousError if the response leaves that open, and a *Later if the destination names the time for the
	// next attempt. Only the audit trail, which has no dead letters, gives up a message because of the kind of its error.
	//
	// Send returns soon after ctx ends. It uses no memory that grows while the destination is unavailable. After a
	// rejection that is not permanent, it does not keep the connection, because a new one may lead to a server that can
	// now accept messages.
	Send(ctx context.Context, batch []Message) (acked int, err error)
	// Check reports whether the target would accept messages now: the destination is reachable, accepts the credentials,
	// and has the queue, topic or table. It delivers nothing. The error contains instructions. It wraps ErrCheckDenied if
	// the check lacks a permission that Send does not need.
	Check(ctx context.Context) error
	// Close closes all connections. It waits only for calls in progress.
	Close() error
}

// ErrCheckDenied reports that Check has reached the destination, but may not examine it.
var ErrCheckDenied = errors.New("the check is not permitted")

// Unreachable reports whether err is a failure to connect, which no message can have caused.
func Unreachable(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// SlowTarget is an optional interface of a Target whose destination may take long to respond. A caller that gives up
// sooner would send the messages again, and they would arrive twice.
type SlowTarget interface {
	// SendTimeout returns how long a call of Send may take before its context ends.
	SendTimeout() time.Duration
}

// SendTimeout returns how long a call of to.Send may take, if the limit for other targets is usual.
func SendTimeout(to Target, usual time.Duration) time.Duration {
	if p, ok := to.(SlowTarget); ok {
		return max(usual, p.SendTimeout())
	}
	return usual
}
