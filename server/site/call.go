package site

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"

	"cairn/proto/sitepb"
)

// Message is a message of package sitepb.
type Message interface {
	MarshalVT() ([]byte, error)
	UnmarshalVT([]byte) error
}

// Call is a call to a cairn site, see package sitepb.
type Call struct {
	Bucket, Name string
	In, Out      Message
	Data         [][]byte // follows the message
	// Stream writes Size bytes that follow the message instead.
	Stream func(w io.Writer) error
	Size   int64
}

// ErrNoReplication means that a site does not understand cairn's calls.
var ErrNoReplication = errors.New("the site is not a cairn store that supports replication: upgrade it, or register it with --kind s3")

// Call makes a call once and decodes the response into c.Out.
func (l *Link) Call(ctx context.Context, c *Call) error {
	message, err := c.In.MarshalVT()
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
	r := &Request{Method: http.MethodPost, Bucket: c.Bucket, Query: "replica=" + c.Name, Body: body}
	if c.Stream != nil {
		r.Body, r.Size, r.Stream = nil, int64(len(body))+c.Size, func(w io.Writer) error {
			if _, err := w.Write(body); err != nil {
				return err
			}
			return c.Stream(w)
		}
	}
	header, out, err := l.Do(ctx, r, sitepb.BatchBytesMax)
	var e *Error
	switch {
	case errors.As(err, &e) && (e.Status == http.StatusPreconditionFailed || e.Status == http.StatusMethodNotAllowed || e.Code == "MalformedPOSTRequest" || e.Code == "RequestIsNotMultiPartContent"):
		return ErrNoReplication // it takes the request for a form
	case err != nil:
		return err
	case header.Get("Content-Type") != sitepb.ContentType:
		return ErrNoReplication
	}
	if err := c.Out.UnmarshalVT(out); err != nil {
		return fmt.Errorf("malformed response of the site: %w", err)
	}
	return nil
}
