// Package provider makes a cairn store behave like the S3 API of another provider. It is the one place for what these do
// differently.
//
// A Server stands in front of the S3 handler of a real store, or of a reverse proxy to one. It has no goroutines and no
// listener, so it works in simulated time too. It keeps each response in memory. It supports neither virtual hosts nor
// bodies with signed chunks.
package provider

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"time"

	"cairn/s3api/auth/sigv4"
)

// HomeRegion is the region of the store behind a Server, and of all buckets that MoveBucket has not named.
const HomeRegion = "us-east-1"

// Refusal is a response of the provider instead of the store. It is an error, unless its status is below 300.
type Refusal struct {
	Status  int
	Code    string
	Message string
	Header  http.Header
	// Applied lets the store carry out the request nevertheless, as if only its response had been lost.
	Applied bool
}

// Server has the state of one account at a provider. It is safe for concurrent use.
type Server struct {
	profile Profile
	keys    sigv4.Keys
	signer  *sigv4.Verifier

	mu       sync.Mutex
	requests int
	fault    func(*http.Request) *Refusal
	blocked  bool
	regions  map[string]string         // by bucket
	locks    map[string]time.Duration  // by bucket
	archived map[string]archivedObject // by "bucket/key"
	written  map[string]time.Time      // by "bucket/key"
	parts    map[string]map[int]int64  // sizes by upload and number

	caps, used    Caps
	retrievals    int
	retrievalTime time.Duration
}

// New returns a server for clients with these keys. The store behind it must accept them without their session token.
func New(profile Profile, keys sigv4.Keys) *Server {
	return &Server{
		profile: profile, keys: keys, signer: sigv4.NewVerifier(), retrievalTime: 12 * time.Hour,
		regions: map[string]string{}, locks: map[string]time.Duration{}, archived: map[string]archivedObject{},
		written: map[string]time.Time{}, parts: map[string]map[int]int64{},
	}
}

// MoveBucket puts a bucket into another region. It then responds only at a host such as s3.REGION.amazonaws.com.
func (s *Server) MoveBucket(bucket, region string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.regions[bucket] = region
}

// BlockPublicAccess denies all anonymous requests, as AWS's block for a whole account does. No setting of a bucket shows it.
func (s *Server) BlockPublicAccess() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.blocked = true
}

// SetFault shows each request to fault first, which may refuse it. It is called concurrently, and may be nil.
func (s *Server) SetFault(fault func(*http.Request) *Refusal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = fault
}

// Requests returns the number of requests so far.
func (s *Server) Requests() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests
}

// Handler returns the provider's S3 API in front of a store.
func (s *Server) Handler(store http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.Serve(w, r, store) })
}

// Serve responds to one request. The store gets an *httptest.ResponseRecorder.
func (s *Server) Serve(w http.ResponseWriter, r *http.Request, store http.Handler) {
	q := &request{Request: r, query: r.URL.Query(), store: store}
	q.bucket, q.key, _ = strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	w.Header().Set("Server", cmp.Or(s.profile.Server, "cairn"))
	w.Header().Set("X-Amz-Request-Id", "0123456789ABCDEF")
	refusal := s.refusal(q)
	if refusal == nil {
		s.respond(w, q, s.forward(q))
		return
	}
	if refusal.Applied {
		s.forward(q)
	}
	_, _ = io.Copy(io.Discard, r.Body) // the client may still be sending
	if refusal.Status == http.StatusServiceUnavailable && s.profile.RetryAfter != "" {
		w.Header().Set("Retry-After", s.profile.RetryAfter)
	}
	maps.Copy(w.Header(), refusal.Header)
	w.WriteHeader(refusal.Status)
	if refusal.Status >= http.StatusMultipleChoices {
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", refusal.Code, html.EscapeString(refusal.Message))
	}
}

// forward passes a request to the store, without what the provider ignores.
func (s *Server) forward(q *request) *httptest.ResponseRecorder {
	r := q.Clone(q.Context())
	if q.writes() {
		for _, name := range s.profile.IgnoredWrites {
			r.Header.Del(name)
		}
	}
	if s.profile.Generations {
		fromGenerations(r)
	}
	if r.Header.Get("Authorization") != "" {
		s.sign(r)
	}
	got := httptest.NewRecorder()
	q.store.ServeHTTP(got, r)
	createsBucket := q.Method == http.MethodPut && q.key == "" && q.URL.RawQuery == ""
	if s.profile.AlwaysVersions && createsBucket && got.Code == http.StatusOK {
		s.sendOwn(q, http.MethodPut, "/"+q.bucket+"?versioning=", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	}
	return got
}

// sendOwn sends the provider's own request to the store behind q.
func (s *Server) sendOwn(q *request, method, target, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(q.Context(), method, target, strings.NewReader(body))
	sum := sha256.Sum256([]byte(body))
	r.Header.Set("X-Amz-Content-Sha256", hex.EncodeToString(sum[:]))
	s.sign(r)
	got := httptest.NewRecorder()
	q.store.ServeHTTP(got, r)
	return got
}

// sign replaces the signature of a request with one that the store accepts.
func (s *Server) sign(r *http.Request) {
	r.Header.Del("X-Amz-Security-Token")
	r.RequestURI = r.URL.RequestURI()
	signed := signable(r)
	signed.BodySHA256 = r.Header.Get("X-Amz-Content-Sha256")
	s.signer.Sign(signed, sigv4.Keys{AccessKey: s.keys.AccessKey, SecretKey: s.keys.SecretKey}, HomeRegion, "s3", time.Now())
}

func signable(r *http.Request) *sigv4.Request {
	return &sigv4.Request{
		Method: r.Method, Path: r.URL.EscapedPath(), Query: r.URL.RawQuery, Header: r.Header, Host: r.Host, ContentLength: r.ContentLength,
	}
}
