package admin

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"

	"cairn/cluster/rpc"
)

// A node has three addresses, and users sometimes confuse them. The responses then name the correct one.

// adminAddress explains where the admin API listens.
const adminAddress = "the admin API has an address of its own: the server's --admin-listen, port 9001 unless it was set"

// meansS3 reports whether a request was meant for the S3 API: it is signed, or names an SDK.
func meansS3(r *http.Request) bool {
	return strings.HasPrefix(r.Header.Get("Authorization"), "AWS") || r.Header.Get("X-Amz-Date") != "" || r.Header.Get("X-Amz-Content-Sha256") != "" ||
		strings.Contains(r.URL.RawQuery, "X-Amz-Signature=")
}

func answerS3(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/xml")
	w.Header().Set(rpc.AddressHeader, "admin")
	w.WriteHeader(http.StatusBadRequest)
	io.WriteString(w, `<?xml version="1.0" encoding="UTF-8"?>
<Error><Code>InvalidRequest</Code><Message>This is the admin address of a cairn server. S3 has port 9000, unless --listen says otherwise.</Message></Error>
`)
}

// otherAddress describes the server that responded if it was not the admin API. Otherwise, it returns "".
func otherAddress(resp *http.Response, text []byte) string {
	switch {
	case resp.Header.Get(rpc.AddressHeader) == "cluster":
		return "that is the cluster address, where only other nodes are served; " + adminAddress
	case strings.HasPrefix(resp.Header.Get("Content-Type"), "application/xml"):
		return "that is the S3 address; " + adminAddress
	case strings.Contains(string(text), "HTTP request to an HTTPS server"):
		return "TLS is spoken there, as the S3 address may do; " + adminAddress + ". If it is behind a proxy with TLS, use https://"
	}
	return ""
}

// AddressError reports that an address is malformed or does not belong to an admin API.
type AddressError struct{ Text string }

func (e *AddressError) Error() string { return e.Text }

// otherEnd explains an error after which there is no usable response.
func otherEnd(err error) error {
	text := err.Error()
	switch {
	case strings.Contains(text, "server gave HTTP response to HTTPS client"):
		return &AddressError{"plain HTTP is spoken there: begin with http://"}
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), strings.Contains(text, "malformed HTTP"), strings.Contains(text, "connection reset"):
		return &AddressError{"the service at that address is not the admin API; " + adminAddress}
	case strings.Contains(text, "x509:"), strings.Contains(text, "tls: "):
		return &AddressError{fmt.Sprintf("the service at that address has an unknown certificate (%v). This may be the cluster address; %s, and plain HTTP", err, adminAddress)}
	}
	return err
}

// Face is the admin API of a process from its start. Until Open is called, the process is still opening its store,
// which may take minutes. The zero value is ready for use.
type Face struct {
	api   atomic.Pointer[http.Handler]
	waits atomic.Pointer[string]
}

// Waiting sets the reason for which the start is waiting. f includes it in its responses.
func (f *Face) Waiting(why string) { f.waits.Store(&why) }

// Open passes all further requests to h.
func (f *Face) Open(h http.Handler) { f.api.Store(&h) }

// ServeHTTP implements http.Handler.
func (f *Face) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h := f.api.Load(); h != nil {
		(*h).ServeHTTP(w, r)
		return
	}
	if r.URL.Path == "/health/live" {
		io.WriteString(w, "live\n")
		return
	}
	if why := f.waits.Load(); why != nil {
		http.Error(w, "not ready: "+*why, http.StatusServiceUnavailable)
		return
	}
	http.Error(w, "not ready: the server is starting, it is opening its drives or waiting for the cluster to admit it; its log shows the progress", http.StatusServiceUnavailable)
}
