package s3api

import (
	"context"
	"net/http"
	"sync"

	"cairn/s3api/sigv4"
	"cairn/storage"
)

// inner carries out one step of a request that stands for many, as a request of its own by the same caller. So each
// step has the checks, the authorization and the audit record of its operation. r contains the step's headers and its
// body, which must already be verified. inner only reads q, so steps can run concurrently.
func (q *request) inner(op *operation, key storage.Key, r *http.Request, do func(*request) error) error {
	p := q.h.requests.Get().(*request)
	p.begin(q.h, nowhere{}, r)
	p.release() // q has the place
	defer p.finish()
	p.op, p.bucket, p.key, p.step = op, q.bucket, key, true
	p.path, p.params = "/"+q.bucket+"/"+sigv4.EscapePath(string(key)), append(p.params, q.params...)
	p.payload, p.sha256 = sigv4.PayloadUnsigned, q.sha256
	p.auditInfo.accessKey, p.auditInfo.auth, p.auditInfo.sigV2 = q.auditInfo.accessKey, q.auditInfo.auth, q.auditInfo.sigV2
	p.known(q.acct)
	err := p.admit()
	if err == nil {
		err = do(p)
	}
	status := http.StatusOK
	if err != nil {
		_, status = p.refuse(err)
	}
	p.writeHeader(status, 0)
	return err
}

// innerRequest returns the HTTP request for a step, without a body. It has the headers that describe the caller.
func (q *request) innerRequest(ctx context.Context, method string) *http.Request {
	r := &http.Request{Method: method, Header: http.Header{}, Body: http.NoBody, Proto: q.r.Proto, Host: q.r.Host, RemoteAddr: q.r.RemoteAddr, TLS: q.r.TLS}
	for _, name := range [...]string{"Authorization", "User-Agent", "Referer", "X-Amz-Expected-Bucket-Owner"} {
		if v := q.hdr(name); v != "" {
			r.Header.Set(name, v)
		}
	}
	return r.WithContext(ctx)
}

// nowhere discards the response to a step.
type nowhere struct{}

func (nowhere) Header() http.Header         { return http.Header{} }
func (nowhere) Write(p []byte) (int, error) { return len(p), nil }
func (nowhere) WriteHeader(int)             {}

// stepsMax limits the steps of one request that run at the same time.
const stepsMax = 16

// steps runs functions concurrently for one request, until one of them fails.
type steps struct {
	places   chan struct{}
	running  sync.WaitGroup
	mu       sync.Mutex
	err      error // the first one
	panicked any
}

func newSteps() *steps { return &steps{places: make(chan struct{}, stepsMax)} }

// start waits for a place and starts do. It returns false instead if a step has failed.
func (s *steps) start(do func() error) bool {
	s.places <- struct{}{}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil || s.panicked != nil {
		<-s.places
		return false
	}
	s.running.Go(func() {
		var err error
		defer func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if v := recover(); v != nil {
				s.panicked = v
			}
			if s.err == nil {
				s.err = err
			}
			<-s.places
		}()
		err = do()
	})
	return true
}

// wait waits for all steps and returns the first error. It repeats the panic of a step in the request's goroutine,
// where net/http expects it: see auditResponse.
func (s *steps) wait() error {
	s.running.Wait()
	if s.panicked != nil {
		panic(s.panicked)
	}
	return s.err
}
