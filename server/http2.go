package server

import (
	"io"
	"net/http"

	"cairn/s3api"
	"cairn/s3api/iam"
	"cairn/s3api/routing"
)

// Flow control of HTTP/2. The window of a connection holds those of all its streams, so an upload that cairn does not
// read now, such as one with a rate limit, never holds back another. limitHTTP2Bodies limits the memory instead.
const (
	http2StreamsMax  = 250
	http2StreamBytes = 8 << 20 // more than TCP usually has in flight for an upload with HTTP/1.1
)

func http2Config() *http.HTTP2Config {
	return &http.HTTP2Config{
		WriteByteTimeout: s3api.DefaultIdleTimeout, MaxConcurrentStreams: http2StreamsMax,
		MaxReceiveBufferPerStream: http2StreamBytes, MaxReceiveBufferPerConnection: http2StreamsMax * http2StreamBytes,
	}
}

// s3Protocols lists the protocols of the S3 address, the preferred one first. Parallel transfers over one TCP
// connection share its window, whatever HTTP/2 allows, so only clients that offer nothing else get HTTP/2.
func s3Protocols() []string { return []string{"http/1.1", "h2"} }

// limitHTTP2Bodies reserves the memory in which a body waits until it is read, which with HTTP/1.1 is the kernel's.
// The sender is not authenticated yet, so each address has the share of an account.
func limitHTTP2Bodies(budget *routing.Budget, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != 2 || r.ContentLength == 0 {
			next.ServeHTTP(w, r)
			return
		}
		size := int64(http2StreamBytes)
		if r.ContentLength > 0 {
			size = min(size, r.ContentLength)
		}
		var memory routing.Lease
		defer memory.Release()
		defer r.Body.Close() // it frees what was not read, even if the client never accepts the response
		if memory.Take(budget, routing.Caller{Account: iam.Network(r.RemoteAddr)}, size) {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/xml")
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, "<Error><Code>SlowDown</Code><Message>Please reduce your request rate. "+
			"The memory for uploads with HTTP/2 is in use: send fewer at a time, or use HTTP/1.1.</Message></Error>") // the client may be gone
	})
}
