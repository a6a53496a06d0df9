package admin

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"

	"cairn/cluster/net/rpc"
)

// A node has several addresses, and users sometimes confuse them. The responses then name the correct one.

// adminAddressAdvice is the advice for a client that has reached another service.
const adminAddressAdvice = "Use the server's --admin-listen address, which has port 9001 by default"

// isS3Request reports whether a request was meant for the S3 API: it is signed, or names an SDK.
func isS3Request(r *http.Request) bool {
	return strings.HasPrefix(r.Header.Get("Authorization"), "AWS") || r.Header.Get("X-Amz-Date") != "" || r.Header.Get("X-Amz-Content-Sha256") != "" ||
		strings.Contains(r.URL.RawQuery, "X-Amz-Signature=")
}

func rejectS3Request(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(http.StatusBadRequest)
	io.WriteString(w, `<?xml version="1.0" encoding="UTF-8"?>
<Error><Code>InvalidRequest</Code><Message>This is the admin address of a cairn server. S3 has port 9000, unless --listen says otherwise.</Message></Error>
`)
}

// unknownRoute is the response of a server to a route that it does not have.
const unknownRoute = "404 page not found"

// describeOtherService describes the server that responded if it was not the admin API. Otherwise, it returns "".
func describeOtherService(base string, resp *http.Response, text []byte) string {
	switch {
	case resp.Header.Get(rpc.AddressHeader) == "cluster":
		return fmt.Sprintf("%s is the cluster address, which serves only other nodes. %s", base, adminAddressAdvice)
	case resp.Header.Get(rpc.AddressHeader) == "console":
		return fmt.Sprintf("%s is the address of the web console. %s", base, adminAddressAdvice)
	case strings.HasPrefix(resp.Header.Get("Content-Type"), "application/xml"):
		return fmt.Sprintf("%s is the S3 address. %s", base, adminAddressAdvice)
	case strings.Contains(string(text), "HTTP request to an HTTPS server"):
		return fmt.Sprintf("%s expects TLS, so use https://. It may also be the S3 address. %s", base, adminAddressAdvice)
	case strings.TrimSpace(string(text)) == unknownRoute:
		return fmt.Sprintf("%s does not know this request. It is not the admin API, or it runs an earlier version of cairn", base)
	case strings.HasPrefix(resp.Header.Get("Content-Type"), "text/html"):
		return fmt.Sprintf("%s responded with a web page (%s). It is not the admin API, or a proxy cannot reach the server", base, resp.Status)
	}
	return ""
}

// MarkConsole lets a command that connects to the console h by mistake recognize it.
func MarkConsole(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/") || strings.HasPrefix(r.URL.Path, "/health/") {
			w.Header().Set(rpc.AddressHeader, "console")
		}
		h.ServeHTTP(w, r)
	})
}

// AddressError reports that an address is malformed or does not belong to an admin API.
type AddressError struct{ Text string }

func (e *AddressError) Error() string { return e.Text }

// NoResponseError reports that a server has accepted the connection, and closed it without a response.
type NoResponseError struct {
	base    string
	changes bool // the request can have an effect
}

func (e *NoResponseError) Error() string {
	if e.changes {
		return fmt.Sprintf("%s closed the connection without a response. If the command makes a change, that may be partly or completely done. Run 'cairn status' to check the server and its address", e.base)
	}
	return fmt.Sprintf("%s closed the connection without a response. The server has just stopped, or this is not the admin API. %s", e.base, adminAddressAdvice)
}

// explainTransportError explains an error after which there is no usable response.
func explainTransportError(base, method string, err error) error {
	text := err.Error()
	switch {
	case strings.Contains(text, "server gave HTTP response to HTTPS client"):
		return &AddressError{fmt.Sprintf("%s does not use TLS. Use http:// instead of https://", base)}
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), strings.Contains(text, "connection reset"):
		return &NoResponseError{base: base, changes: method != http.MethodGet}
	case strings.Contains(text, "malformed HTTP"):
		return &AddressError{fmt.Sprintf("the service at %s is not the admin API. %s", base, adminAddressAdvice)}
	case strings.Contains(text, "x509:"), strings.Contains(text, "tls: "):
		return &AddressError{fmt.Sprintf("the service at %s has an unknown certificate (%v). Name its authority with --admin-ca, or with --ca in a context. It may also be the cluster address. %s", base, err, adminAddressAdvice)}
	}
	return err
}

// StartupHandler is the admin API of a process from its start. Until Open is called, the process is still opening its
// store, which may take minutes. The zero value is ready for use.
type StartupHandler struct {
	api        atomic.Pointer[http.Handler]
	recovery   atomic.Pointer[http.Handler]
	waitReason atomic.Pointer[string]
	newNode    atomic.Pointer[NewNode]
}

// SetWaitReason sets the reason for which the start is waiting. Responses include it.
func (s *StartupHandler) SetWaitReason(why string) { s.waitReason.Store(&why) }

// SetNewNode makes responses say that this node belongs to no cluster. Nil ends that.
func (s *StartupHandler) SetNewNode(n *NewNode) { s.newNode.Store(n) }

// AcceptRecovery passes the requests for Recover to h, until Open is called.
func (s *StartupHandler) AcceptRecovery(h http.Handler) { s.recovery.Store(&h) }

// Open passes all further requests to h.
func (s *StartupHandler) Open(h http.Handler) { s.api.Store(&h) }

// ServeHTTP implements http.Handler.
func (s *StartupHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h := s.api.Load(); h != nil {
		(*h).ServeHTTP(w, r)
		return
	}
	if h := s.recovery.Load(); h != nil && r.Method+" "+r.URL.Path == Recover.pattern {
		(*h).ServeHTTP(w, r)
		return
	}
	if r.URL.Path == "/health/live" {
		io.WriteString(w, "live\n")
		return
	}
	if n := s.newNode.Load(); n != nil {
		w.Header().Set(newNodeHeader, n.encode())
	}
	if why := s.waitReason.Load(); why != nil && *why != "" {
		http.Error(w, "not ready: "+*why, http.StatusServiceUnavailable)
		return
	}
	http.Error(w, "not ready: the server is starting, it is opening its drives or waiting for the cluster to admit it; its log shows the progress", http.StatusServiceUnavailable)
}
