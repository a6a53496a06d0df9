package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"cairn/storage/base/errs"
)

// Download is an operation that responds with bytes. A trailer contains the result as escaped JSON. Without it, the
// bytes are incomplete.
type Download[Req, Result any] operation[Req]

const errorTrailer = "X-Cairn-Error"

// Handle returns the handler that serves the operation with fn, which must call ready before it writes the first byte.
func (d Download[Req, Result]) Handle(fn func(ctx context.Context, in Req, w io.Writer, ready func()) (Result, error)) Handler {
	form := "complete if the trailer `" + d.result + "` is present"
	return operation[Req](d).handler(form, func(ctx context.Context, w http.ResponseWriter, in Req) error {
		begun := false
		result, err := fn(ctx, in, deadlineWriter{w}, func() {
			begun = true
			w.Header().Set("Content-Type", d.contentType)
			w.Header().Set("Trailer", d.result+", "+errorTrailer)
		})
		var text []byte
		if err == nil {
			text, err = json.Marshal(result)
		}
		switch {
		case err == nil:
			w.Header().Set(d.result, url.QueryEscape(string(text)))
		case begun:
			w.Header().Set(errorTrailer, url.QueryEscape(errs.Message(err)))
		default:
			d.errors.refuse(w, err)
		}
		return nil
	})
}

// Call sends a request and copies the response to w. If it returns an error, the data written to w is incomplete.
func (d Download[Req, Result]) Call(ctx context.Context, c *Client, in Req, w io.Writer) (result Result, err error) {
	resp, err := operation[Req](d).send(ctx, c, in)
	if err != nil {
		return result, err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(w, resp.Body); err != nil {
		return result, fmt.Errorf("response from %s: %w", c.Base, err)
	}
	if text := resp.Trailer.Get(errorTrailer); text != "" {
		plain, _ := url.QueryUnescape(text)
		return result, &RefusedError{Status: resp.StatusCode, Text: cmp.Or(plain, text)}
	}
	if text, err := url.QueryUnescape(resp.Trailer.Get(d.result)); err != nil || json.Unmarshal([]byte(text), &result) != nil {
		return result, errs.New(errs.Unavailable, "", c.Base, "the response ended early")
	}
	return result, nil
}
