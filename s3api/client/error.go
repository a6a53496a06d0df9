package client

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
)

const errorBytesMax = 64 << 10

// Error is an error response.
type Error struct {
	Status  int `xml:"-"`
	Code    string
	Message string
	Detail  string      // cairn's explanation
	Region  string      // that the server expects, if it says so
	Header  http.Header `xml:"-"`
	Body    []byte      `xml:"-"`
	Text    string      `xml:"-"` // if set, Error returns it instead of the wording for replication and import
}

// ParseError returns the error in a response with a status of 300 or above.
func ParseError(status int, header http.Header, body []byte) *Error {
	e := &Error{Status: status, Header: header, Body: body}
	_ = xml.Unmarshal(body, e) // proxies and responses to HEAD have no such document
	e.Region = cmp.Or(e.Region, header.Get("X-Amz-Bucket-Region"))
	return e
}

func (e *Error) Error() string {
	text := fmt.Sprintf("the site responded with %d %s", e.Status, cmp.Or(e.Code, http.StatusText(e.Status)))
	if why := cmp.Or(e.Detail, e.Message); why != "" {
		text += ": " + why
	}
	return cmp.Or(e.Text, text)
}

// Temporary reports whether an error response usually ends by itself.
func (e *Error) Temporary() bool {
	return e.Status >= http.StatusInternalServerError && e.Status != http.StatusNotImplemented ||
		e.Status == http.StatusTooManyRequests || e.Status == http.StatusRequestTimeout
}

// Overloaded reports whether the server is too busy or too full for any request of this kind.
func (e *Error) Overloaded() bool {
	return e.Code == "SlowDown" || e.Status == http.StatusTooManyRequests || e.Status == http.StatusInsufficientStorage
}

// AsError returns the error response in err, or nil.
func AsError(err error) *Error {
	e, _ := errors.AsType[*Error](err)
	return e
}

// HasCode reports whether err is a response with one of these codes.
func HasCode(err error, codes ...string) bool {
	e := AsError(err)
	return e != nil && slices.Contains(codes, e.Code)
}

// HasStatus reports whether err is a response with one of these statuses.
func HasStatus(err error, statuses ...int) bool {
	e := AsError(err)
	return e != nil && slices.Contains(statuses, e.Status)
}

// StreamError wraps an error of Request.Stream that the connection did not cause.
type StreamError struct{ Err error }

func (e *StreamError) Error() string { return e.Err.Error() }
func (e *StreamError) Unwrap() error { return e.Err }
