package site

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/sitepb"
	"cairn/s3api/client"
	"cairn/storage/topology"
)

const (
	// DefaultRegion is tried first if the operator names no region. A site in another region says so.
	DefaultRegion = "us-east-1"
	// testTimeout limits each request of a test.
	testTimeout   = 20 * time.Second
	helloBytesMax = 64 << 10
	clockSkewMax  = rangestate.AheadMaxMS * time.Millisecond
)

// TestResult is the result of a successful test of a site.
type TestResult struct {
	Store     string // ID of a cairn store; empty for others
	Region    string // that the site accepts
	Ahead     time.Duration
	RoundTrip time.Duration
}

// Test checks that a site is reachable, accepts its keys, is another store than own, and has about the same time. It
// changes nothing. A site of kind S3 is asked about a bucket, if there is one. Explain turns an error into advice.
func (r *Registry) Test(ctx context.Context, s Site, own, bucket string) (TestResult, error) {
	t, err := r.contact(ctx, s, bucket)
	switch {
	case err != nil:
		return t, err
	case t.Store == own:
		return t, errors.New("the endpoint leads to this same store: specify the S3 address of the other store")
	case t.Ahead.Abs() > clockSkewMax:
		return t, fmt.Errorf("the clocks of the two sites differ by %s, and at most 10 minutes are allowed: correct the wrong one", t.Ahead.Abs().Round(time.Second))
	}
	return t, nil
}

func (r *Registry) contact(ctx context.Context, s Site, bucket string) (TestResult, error) {
	l, err := r.TemporaryLink(s)
	if err != nil {
		return TestResult{}, err
	}
	defer l.Close()
	var t TestResult
	if l = l.WithPatience(client.LongPatience); s.Kind == S3 {
		err = l.testS3(ctx, bucket, &t)
	} else {
		err = l.testCairn(ctx, &t)
	}
	l.AdoptRegion(bucket, "")
	t.Region = l.Site.Region
	return t, err
}

// doTimed sends a request without a body, and records how long it took.
func (l *Link) doTimed(ctx context.Context, r *Request, t *TestResult) (http.Header, []byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, testTimeout, fmt.Errorf("the site is unreachable: it did not respond within %s. Check its endpoint and the network", testTimeout))
	defer cancel()
	began := time.Now()
	header, body, err := l.Do(ctx, r, testBytesMax)
	t.RoundTrip = time.Since(began)
	if e := (*Error)(nil); errors.As(err, &e) && e.Status == http.StatusBadRequest && e.Code == "" && l.client.Endpoint.Scheme == "http" {
		err = fmt.Errorf("the site may require TLS at this address: use https:// (%w)", err)
	}
	return header, body, err
}

// testBytesMax leaves room for a list of 10,000 buckets, which is the default limit of an account at AWS.
const testBytesMax = 4 << 20

const helloQuery = "max-buckets=1&replica=" + sitepb.CallHello

var errNotCairn = errors.New("the endpoint is not the S3 address of a cairn store: correct it, or register another S3 store with --kind s3")

func (l *Link) testCairn(ctx context.Context, t *TestResult) error {
	header, body, err := l.doTimed(ctx, &Request{Method: http.MethodGet, Query: helloQuery}, t)
	e, responded := err.(*Error) // not one that timed has explained
	if responded {
		header = e.Header
	}
	// Without the call, a store lists its buckets, or denies that.
	listed := err == nil && header.Get("Content-Type") != sitepb.ContentType || responded && e.Code == "AccessDenied"
	var hello sitepb.Hello
	switch {
	case listed && strings.HasPrefix(header.Get("Server"), "cairn"):
		return ErrTooOld
	case listed:
		return errNotCairn
	case responded && causeOfResponse(e) == "":
		return fmt.Errorf("%w (%v)", errNotCairn, e)
	case err != nil:
		return err
	case hello.UnmarshalVT(body) != nil || hello.Store == "":
		return errNotCairn
	}
	t.Store, t.Ahead = hello.Store, time.UnixMilli(hello.ClockMs).Sub(l.client.Now())+t.RoundTrip/2
	if hello.Format < uint32(topology.FormatOldest) {
		return ErrTooOld
	}
	return nil
}

func (l *Link) testS3(ctx context.Context, bucket string, t *TestResult) error {
	r := &Request{Method: http.MethodGet, Bucket: bucket} // Cloudflare R2 rejects max-buckets
	if bucket != "" {
		r.Query = "list-type=2&max-keys=1"
	}
	header, _, err := l.doTimed(ctx, r, t)
	if e := client.AsError(err); bucket == "" && e != nil && e.Code == "AccessDenied" { // a key may be limited to its bucket
		header, err = e.Header, nil
	}
	if err != nil {
		return err
	}
	if date, err := http.ParseTime(header.Get("Date")); err == nil {
		t.Ahead = date.Sub(l.client.Now()).Truncate(time.Second)
	}
	// A cairn store can be registered as a plain one, but this store must not be its own destination.
	if strings.HasPrefix(header.Get("Server"), "cairn") {
		t.Store = l.StoreID(ctx)
	}
	return nil
}

// StoreID returns the ID of the cairn store at the link, or "" if there is another store or none.
func (l *Link) StoreID(ctx context.Context) string {
	var hello TestResult
	_ = l.testCairn(ctx, &hello) // other stores reject the call, and an older cairn still has an ID
	return hello.Store
}
