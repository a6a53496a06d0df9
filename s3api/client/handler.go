package client

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
)

// RecordedBytesMax limits a response that a Recorder keeps in memory. The largest listing has about 4 MiB.
const RecordedBytesMax = 16 << 20

// Recorder receives the response of a handler in this process. The zero value keeps its body in memory.
type Recorder struct {
	// Sink, if not nil, returns where the body goes. Read the headers there: they are valid only until the request ends.
	Sink   func(status int, h http.Header) io.Writer
	Status int // 0: the handler has written nothing
	Body   bytes.Buffer
	Err    error // of the first write that failed

	header http.Header
	out    io.Writer
}

// Reset prepares for another response, and keeps the memory of the body.
func (r *Recorder) Reset() {
	r.Status, r.Err, r.header = 0, nil, nil
	r.Body.Reset()
}

// Header implements http.ResponseWriter.
func (r *Recorder) Header() http.Header {
	if r.header == nil {
		r.header = http.Header{}
	}
	return r.header
}

// WriteHeader implements http.ResponseWriter.
func (r *Recorder) WriteHeader(status int) {
	if r.Status != 0 {
		return
	}
	if r.Status, r.out = status, &r.Body; r.Sink != nil {
		r.out = r.Sink(status, r.Header())
	}
}

func (r *Recorder) Write(p []byte) (int, error) {
	r.WriteHeader(http.StatusOK)
	if b, buffered := r.out.(*bytes.Buffer); buffered && b.Len()+len(p) > RecordedBytesMax {
		r.Status = http.StatusBadGateway // so that the first part is not taken for the whole
		return 0, bytes.ErrTooLarge
	}
	n, err := r.out.Write(p)
	r.Err = cmp.Or(r.Err, err)
	return n, err
}

// Record returns the response that serve writes, with a copy of its headers under their canonical names.
func Record(serve func(http.ResponseWriter)) (status int, header http.Header, body *bytes.Buffer) {
	header = http.Header{}
	r := &Recorder{}
	r.Sink = func(_ int, h http.Header) io.Writer {
		for name, values := range h {
			for _, v := range values {
				header.Add(name, v)
			}
		}
		return &r.Body
	}
	serve(r)
	r.WriteHeader(http.StatusOK)
	return r.Status, header, &r.Body
}

// HandlerTransport passes requests to a handler in this process. Responses may have up to RecordedBytesMax.
func HandlerTransport(h http.Handler) Transport {
	return func(req *http.Request) (*http.Response, error) {
		req.RequestURI, req.ProtoMajor, req.ProtoMinor = req.URL.RequestURI(), 1, 1
		if req.Body == nil {
			req.Body = http.NoBody
		}
		status, header, body := Record(func(w http.ResponseWriter) { h.ServeHTTP(w, req) })
		return &http.Response{StatusCode: status, Header: header, Body: io.NopCloser(body)}, nil
	}
}
