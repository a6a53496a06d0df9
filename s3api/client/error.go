package client

import (
	"cmp"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"
)

const errorBytesMax = 64 << 10

// Error is an error response.
type Error struct {
	Status  int `xml:"-"`
	Code    string
	Message string
	Detail  string      // cairn's explanation
	Cause   string      // cairn's: s3err.CauseHistory, or empty
	Region  string      // that the server expects, if it says so
	Header  http.Header `xml:"-"`
	Body    []byte      `xml:"-"`
	Text    string      `xml:"-"` // if set, Error returns it instead of the wording for replication and import
	// Repeated means that an earlier attempt of the request may have taken effect. This response then does not prove that
	// a write has failed: a conflict may be one with that attempt.
	Repeated bool `xml:"-"`
}

// ParseError returns the error in a response with a status of 300 or above.
func ParseError(status int, header http.Header, body []byte) *Error {
	e := &Error{Status: status, Header: header, Body: body}
	var admin struct{ Region string }
	if xml.Unmarshal(body, e) != nil { // proxies and responses to HEAD have no such document
		_ = json.Unmarshal(body, &admin) // MinIO's admin API responds with JSON
	}
	e.Region = cmp.Or(e.Region, admin.Region, header.Get("X-Amz-Bucket-Region"))
	return e
}

func (e *Error) Error() string { return e.From("the site") }

// From is Error with another name for the server.
func (e *Error) From(server string) string {
	return cmp.Or(e.Text, server+" responded with "+e.Response())
}

// Response returns the status, the code and the explanation.
func (e *Error) Response() string {
	text := fmt.Sprintf("%d %s", e.Status, cmp.Or(e.Code, http.StatusText(e.Status)))
	if why := cmp.Or(e.Detail, e.Message); why != "" {
		text += ": " + why
	}
	return text
}

// Temporary reports whether an error response usually ends by itself.
func (e *Error) Temporary() bool {
	serverFault := e.Status >= http.StatusInternalServerError && e.Status != http.StatusNotImplemented
	return serverFault || e.throttled() || e.timedOut()
}

// Overloaded reports whether the server is too busy or too full for any request of this kind.
func (e *Error) Overloaded() bool { return e.throttled() || e.Status == http.StatusInsufficientStorage }

// throttled reports whether the server has turned a request away because it gets too many. Wasabi says so with a 403.
func (e *Error) throttled() bool {
	return e.Status == http.StatusTooManyRequests || e.Code == "SlowDown" || e.Code == "RequestRateLimitExceeded"
}

// timedOut reports whether the server has stopped waiting for the rest of a request. AWS says so with a 400.
func (e *Error) timedOut() bool {
	return e.Status == http.StatusRequestTimeout || (e.Status == http.StatusBadRequest && e.Code == "RequestTimeout")
}

// retryAfter returns how long the server wants no repetition, or 0.
func (e *Error) retryAfter() time.Duration {
	text := e.Header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(text, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	until, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(e.Header.Get("Date")) // the server's clock may differ
	if err != nil {
		now = time.Now()
	}
	return max(until.Sub(now), 0)
}

// OtherRegion returns the region of a bucket that has another endpoint, or "". A caller gets such an error only if the
// client does not know the endpoints of that provider.
func (e *Error) OtherRegion() string {
	if e.Status == http.StatusMovedPermanently || e.Status == http.StatusTemporaryRedirect {
		return e.Region
	}
	return ""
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
