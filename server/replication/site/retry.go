package site

import (
	"context"
	"errors"
	"net/http"
	"time"

	"cairn/storage/retry"
)

const (
	// A site that rejects half of all requests fails one in 4,000 series of this length. They wait for up to 1.5 seconds.
	retryAttemptsMax = 12
	lostResponsesMax = 3 // of those, without a response
)

// Retry repeats a request for a moment while it gets a temporary error, or no response.
func Retry(ctx context.Context, request func() error) error {
	lost := 0
	return retry.Do(ctx, retry.Backoff{Min: 4 * time.Millisecond, Max: 250 * time.Millisecond}, func(attempt int) (bool, error) {
		err := request()
		var e *Error
		if !errors.As(err, &e) {
			lost++
		}
		return err != nil && (e == nil || e.Temporary()) && attempt < retryAttemptsMax && lost < lostResponsesMax, err
	})
}

// DoWithRetry is like Do, but repeats the request as the function Retry does.
func (l *Link) DoWithRetry(ctx context.Context, r *Request, bytesMax int64) (header http.Header, body []byte, err error) {
	err = Retry(ctx, func() (err error) {
		header, body, err = l.Do(ctx, r, bytesMax)
		return err
	})
	return header, body, err
}
