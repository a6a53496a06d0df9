package s3api

import (
	"context"
	"net/http"
	"sync"

	"cairn/s3api/auth/sigv4"
	"cairn/storage"
)

// runSubrequest carries out one part of a request that stands for many, as a request of its own by the same caller. So
// each subrequest has the checks, the authorization and the audit record of its operation. r contains the subrequest's
// headers and its body, which must already be verified. It only reads q, so subrequests can run concurrently.
func (q *request) runSubrequest(op *operation, key storage.Key, r *http.Request, do func(*request) error) error {
	p := q.h.requests.Get().(*request)
	p.begin(q.h, discardResponse{}, r)
	p.release() // q has the place
	defer p.finish()
	p.op, p.bucket, p.key, p.isSubrequest = op, q.bucket, key, true
	p.path, p.params = "/"+q.bucket+"/"+sigv4.EscapePath(string(key)), append(p.params, q.params...)
	p.payload, p.sha256 = sigv4.PayloadUnsigned, q.sha256
	p.auditInfo.accessKey, p.auditInfo.auth, p.auditInfo.sigV2 = q.auditInfo.accessKey, q.auditInfo.auth, q.auditInfo.sigV2
	p.known(q.acct)
	err := p.admit()
	if err == nil {
		err = p.admitUser()
	}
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

// newSubrequest returns the HTTP request for a subrequest, without a body. It has the headers that describe the caller.
func (q *request) newSubrequest(ctx context.Context, method string) *http.Request {
	r := &http.Request{Method: method, Header: http.Header{}, Body: http.NoBody, Proto: q.r.Proto, Host: q.r.Host, RemoteAddr: q.r.RemoteAddr, TLS: q.r.TLS}
	for _, name := range [...]string{"Authorization", "User-Agent", "Referer", "X-Amz-Expected-Bucket-Owner"} {
		if v := q.hdr(name); v != "" {
			r.Header.Set(name, v)
		}
	}
	return r.WithContext(ctx)
}

// discardResponse discards the response to a subrequest.
type discardResponse struct{}

func (discardResponse) Header() http.Header         { return http.Header{} }
func (discardResponse) Write(p []byte) (int, error) { return len(p), nil }
func (discardResponse) WriteHeader(int)             {}

// subrequestsMax limits the subrequests of one request that run at the same time.
const subrequestsMax = 16

// subrequestGroup runs functions concurrently for one request, until one of them fails.
type subrequestGroup struct {
	slots    chan struct{}
	running  sync.WaitGroup
	mu       sync.Mutex
	err      error // the first one
	panicked any
}

func newSubrequestGroup() *subrequestGroup {
	return &subrequestGroup{slots: make(chan struct{}, subrequestsMax)}
}

// start waits for a slot and starts do. It returns false instead if a subrequest has failed.
func (s *subrequestGroup) start(do func() error) bool {
	s.slots <- struct{}{}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil || s.panicked != nil {
		<-s.slots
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
			<-s.slots
		}()
		err = do()
	})
	return true
}

// wait waits for all subrequests and returns the first error. It repeats the panic of a subrequest in the request's
// goroutine, where net/http expects it: see auditResponse.
func (s *subrequestGroup) wait() error {
	s.running.Wait()
	if s.panicked != nil {
		panic(s.panicked)
	}
	return s.err
}
