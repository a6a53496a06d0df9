package s3api

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/base64"
	"io"
	"net/http"
	"net/url"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/sigv4"
)

// Local makes requests about buckets within the process, so that settings from other sources pass the same checks as
// those of clients. It is safe for concurrent use.
type Local struct {
	h    *handler
	keys sigv4.Keys // only this handler accepts them
}

// NewLocal returns a Local that acts as an account. It ignores cfg.Accounts. If b is nil, it only checks requests that
// create a bucket or put a setting, as if the bucket existed without settings.
func NewLocal(cfg Config, b Backend, acct objects.Account) (*Local, error) {
	keys := sigv4.Keys{AccessKey: "local", SecretKey: rand.Text()}
	cfg.Accounts = func(string) (string, objects.Account, bool) { return keys.SecretKey, acct, true }
	if b == nil {
		b = dryRunBackend{}
	}
	h, err := New(cfg, b)
	if err != nil {
		return nil, err
	}
	return &Local{h.(*handler), keys}, nil
}

// Do makes a request and returns the response. query is encoded, and header has canonical names.
func (l *Local) Do(ctx context.Context, method, bucket, query string, header map[string][]string, body []byte) (status int, response []byte) {
	u := &url.URL{Path: "/" + bucket, RawQuery: query}
	r := &http.Request{Method: method, URL: u, RequestURI: u.RequestURI(), Host: "localhost", Header: http.Header{}, ProtoMajor: 1, ProtoMinor: 1,
		Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body))}
	for name, values := range header {
		r.Header[name] = values
	}
	if sum := md5.Sum(body); len(body) > 0 {
		r.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum[:]))
	}
	l.h.verifier.Sign(&sigv4.Request{Method: method, Path: u.EscapedPath(), Query: query, Header: r.Header, Host: r.Host, ContentLength: r.ContentLength}, l.keys, l.h.cfg.Region, "s3", l.h.cfg.Now())
	w := &localResponse{header: http.Header{}}
	l.h.ServeHTTP(w, r.WithContext(SignedHere(ctx)))
	return w.status, w.Bytes()
}

type localResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

// Header implements http.ResponseWriter.
func (w *localResponse) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *localResponse) WriteHeader(status int) { w.status = status }

// dryRunBackend accepts the creation and the settings of buckets, and stores nothing. It has no other methods of
// Backend.
type dryRunBackend struct{ Backend }

func (dryRunBackend) HeadBucket(_ context.Context, acct objects.Account, name string) (objects.Bucket, error) {
	return objects.Bucket{Name: name, Owner: acct.ID}, nil
}

func (dryRunBackend) CreateBucket(context.Context, objects.Account, string, objects.BucketOptions) error {
	return nil
}

func (dryRunBackend) PutBucketVersioning(context.Context, objects.Account, string, bool) error {
	return nil
}

func (dryRunBackend) PutBucketLock(context.Context, objects.Account, string, objects.LockConfig) error {
	return nil
}

func (dryRunBackend) PutBucketLifecycle(context.Context, objects.Account, string, *metapb.LifecycleConfig) error {
	return nil
}

func (dryRunBackend) PutBucketNotification(context.Context, objects.Account, string, *metapb.NotificationConfig) error {
	return nil
}

func (dryRunBackend) PutBucketTags(context.Context, objects.Account, string, []*metapb.KV) error {
	return nil
}

func (dryRunBackend) PutBucketPublicAccessBlock(context.Context, objects.Account, string, *objects.PublicAccessBlock) error {
	return nil
}

func (dryRunBackend) PutBucketOwnershipControls(context.Context, objects.Account, string, string) error {
	return nil
}

func (dryRunBackend) PutBucketACL(context.Context, objects.Account, string, *objects.ACLInput) error {
	return nil
}

func (dryRunBackend) PutBucketSetting(context.Context, objects.Account, string, string, []byte) error {
	return nil
}
