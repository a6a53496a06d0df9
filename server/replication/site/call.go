package site

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"

	"google.golang.org/protobuf/proto"

	"cairn/proto/sitepb"
)

// Call is a call to a cairn site, see package sitepb.
type Call struct {
	Bucket, Name string
	In, Out      proto.Message
	Data         [][]byte // follows the message
	// Stream writes Size bytes that follow the message instead.
	Stream func(w io.Writer) error
	Size   int64
}

// ErrNoReplication means that a site does not understand cairn's calls.
var ErrNoReplication = errors.New("the site is not a cairn store that supports replication: upgrade it, or register it with --kind s3")

// ErrOtherStore means that the store at a site's endpoint has another ID than at its registration.
var ErrOtherStore = errors.New("the site's endpoint leads to another store than the registered one, so nothing is sent: " +
	"correct the endpoint or, to fill that store, register the site again with --replace")

// Fencer provides and receives the fences of calls. An error fails the call.
type Fencer interface {
	// Before returns the fence of a call that is about to be made.
	Before(ctx context.Context, call string) (*sitepb.Fence, error)
	// After receives the fence of the response, or nil if the site has sent none.
	After(ctx context.Context, theirs *sitepb.Fence) error
}

// Fenced returns a link that shares everything with l, and whose calls have fences.
func (l *Link) Fenced(f Fencer) *Link {
	fenced := *l
	fenced.fencer = f
	return &fenced
}

// encode returns the message of a call with its fence.
func (l *Link) encode(ctx context.Context, c *Call) ([]byte, error) {
	message, err := sitepb.Marshal(c.In)
	if err != nil || l.fencer == nil {
		return message, err
	}
	fence, err := l.fencer.Before(ctx, c.Name)
	if err != nil {
		return nil, err
	}
	return sitepb.WithFence(message, fence)
}

// Call makes a call and decodes the response into c.Out. Every call may be repeated, but only a lost connection causes
// that here. After an error response, the caller's queue or schedule decides, and gets a new fence.
func (l *Link) Call(ctx context.Context, c *Call) error {
	if !controlsAccess(c.Name) {
		if err := l.checkFormat(ctx); err != nil {
			return err
		}
	}
	message, err := l.encode(ctx, c)
	if err != nil {
		return err
	}
	size := 4 + len(message)
	for _, data := range c.Data {
		size += len(data)
	}
	body := append(binary.BigEndian.AppendUint32(make([]byte, 0, size), uint32(len(message))), message...)
	for _, data := range c.Data {
		body = append(body, data...)
	}
	r := &Request{Method: http.MethodPost, Bucket: c.Bucket, Query: "replica=" + c.Name, Body: body, Idempotent: true}
	if c.Stream != nil {
		r.Body, r.Size, r.Stream = nil, int64(len(body))+c.Size, func(w io.Writer) error {
			if _, err := w.Write(body); err != nil {
				return err
			}
			return c.Stream(w)
		}
	}
	header, out, err := l.WithPatience(0).Do(ctx, r, sitepb.BatchBytesMax)
	var e *Error
	switch {
	case errors.As(err, &e) && (e.Status == http.StatusPreconditionFailed || e.Status == http.StatusMethodNotAllowed || e.Code == "MalformedPOSTRequest" || e.Code == "RequestIsNotMultiPartContent"):
		return ErrNoReplication // it takes the request for a form
	case err != nil:
		return err
	case header.Get("Content-Type") != sitepb.ContentType:
		return ErrNoReplication
	}
	fence, err := sitepb.FenceOf(out)
	if err = cmp.Or(err, sitepb.Unmarshal(out, c.Out)); err != nil {
		return fmt.Errorf("malformed response of the site: %w", err)
	}
	if l.fencer == nil {
		return nil
	}
	return l.fencer.After(ctx, fence)
}
