package repository

import (
	"context"
	"crypto/rand"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"cairn/s3api/client"
	"cairn/server/replication/site"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

// The faults of a single file. Their texts continue a sentence about it.
var (
	ErrMissing  = errors.New("is missing at the provider")
	ErrDamaged  = errors.New("is damaged at the provider")
	ErrArchived = errors.New("is archived at the provider, and cannot be read until its retrieval is complete")
	// ErrNotRetrieved is followed by the provider's reason.
	ErrNotRetrieved = errors.New("is archived at the provider, which has refused its retrieval")
)

// IsFileFault reports whether an error concerns one file, and not the provider as a whole.
func IsFileFault(err error) bool {
	return errors.Is(err, ErrMissing) || errors.Is(err, ErrDamaged) || errors.Is(err, ErrArchived) || errors.Is(err, ErrNotRetrieved)
}

// providerError marks a failed request.
type providerError struct {
	why     string
	refused bool // the provider works, and has rejected this request
}

func (e providerError) Error() string { return e.why }

// ErrNoBucket is the provider's own word that it has none of the files.
var ErrNoBucket error = providerError{why: "the bucket does not exist: check its name, or create it"}

// isRefusal reports whether the provider has rejected a request for good, so that other requests may still work.
func isRefusal(err error) bool {
	e, failed := errors.AsType[providerError](err)
	return failed && e.refused
}

// IsProviderFault reports whether the provider has caused an error. An archived file is no fault.
func IsProviderFault(err error) bool {
	_, failed := errors.AsType[providerError](err)
	return failed || errors.Is(err, ErrMissing) || errors.Is(err, ErrDamaged)
}

const responseBytesMax = 16 << 20 // of a listing

// Location is a bucket at a site, or a part of one.
type Location struct {
	Site   string `json:"site"`
	Bucket string `json:"bucket"`
	Prefix string `json:"prefix,omitempty"` // empty, or ends with a slash
}

// ParseLocation reads SITE/BUCKET or SITE/BUCKET/PREFIX. Error: InvalidArgument.
func ParseLocation(text string) (Location, error) {
	const bucketLetters, prefixBytesMax = "abcdefghijklmnopqrstuvwxyz0123456789.-", 512
	name, rest, _ := strings.Cut(strings.TrimRight(text, "/"), "/")
	bucket, prefix, _ := strings.Cut(rest, "/")
	if !site.ValidName(name) || len(bucket) < 3 || len(bucket) > 63 || strings.Trim(bucket, bucketLetters) != "" {
		return Location{}, errs.Newf(errs.InvalidArgument, "repository", "",
			"%q is not a bucket at a site: specify SITE/BUCKET or SITE/BUCKET/PREFIX, with a name from 'cairn site list'", errs.Clip(text))
	}
	if prefix == "" {
		return Location{Site: name, Bucket: bucket}, nil
	}
	for folder := range strings.SplitSeq(prefix, "/") {
		unprintable := strings.ContainsFunc(folder, func(r rune) bool { return r < ' ' || r > '~' })
		if folder == "" || folder == "." || folder == ".." || unprintable || len(prefix) > prefixBytesMax {
			return Location{}, errs.Newf(errs.InvalidArgument, "repository", "",
				"the prefix %q is invalid: use up to %d ASCII characters, and no empty folders, . or ..", errs.Clip(prefix), prefixBytesMax)
		}
	}
	return Location{Site: name, Bucket: bucket, Prefix: prefix + "/"}, nil
}

// String is the inverse of ParseLocation.
func (l Location) String() string {
	return strings.TrimSuffix(l.Site+"/"+l.Bucket+"/"+l.Prefix, "/")
}

// Requests counts what a provider bills, besides storage.
type Requests struct {
	Reads         int64 `json:"reads"`
	Writes        int64 `json:"writes"` // PUT, LIST and DELETE
	Retrievals    int64 `json:"retrievals"`
	SentBytes     int64 `json:"sent_bytes"`
	ReceivedBytes int64 `json:"received_bytes"`
}

// Add adds other counts.
func (r *Requests) Add(o Requests) {
	r.Reads += o.Reads
	r.Writes += o.Writes
	r.Retrievals += o.Retrievals
	r.SentBytes += o.SentBytes
	r.ReceivedBytes += o.ReceivedBytes
}

// Meter counts Requests. The zero value is ready to use, and it is safe for concurrent use.
type Meter struct{ reads, writes, retrievals, sent, received atomic.Int64 }

// Take returns the counts since its last call.
func (m *Meter) Take() Requests {
	return Requests{m.reads.Swap(0), m.writes.Swap(0), m.retrievals.Swap(0), m.sent.Swap(0), m.received.Swap(0)}
}

// Bucket sends the requests for a Location. All fields are required.
type Bucket struct {
	Location Location
	Link     func(context.Context) (*site.Link, error) // is called for each request, so that new credentials apply at once
	Meter    *Meter
}

// fileFault returns the error for one of the faults of a file.
func (b *Bucket) fileFault(name string, fault error) error {
	return errs.Wrap(errs.Unavailable, "repository", "", fmt.Errorf("the file %s/%s %w", b.Location, name, fault))
}

// fault returns the error for a failed request about a file, or nil.
func (b *Bucket) fault(ctx context.Context, name string, err error) error {
	var why string
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case client.HasCode(err, "NoSuchKey"):
		return b.fileFault(name, ErrMissing)
	case client.HasStatus(err, http.StatusRequestedRangeNotSatisfiable):
		return b.fileFault(name, ErrDamaged)
	case client.HasCode(err, "InvalidObjectState"):
		return b.fileFault(name, ErrArchived)
	case client.HasCode(err, "NoSuchBucket"):
		return errs.Wrap(errs.Unavailable, "repository", b.Location.String(), ErrNoBucket)
	case client.HasCode(err, "AccessDenied"):
		// Providers also deny requests because of caps and locks, which only their own words tell apart.
		why = withoutPeriod(err.Error()) + ". If the key lacks a permission, allow it to list, read, write, delete and restore objects there"
	case client.HasStatus(err, http.StatusInsufficientStorage):
		why = "the provider is full: give the bucket more space, and delete none of its files yourself (" + err.Error() + ")"
	default:
		why = site.Explain(err)
	}
	return errs.Wrap(errs.Unavailable, "repository", b.Location.String(), providerError{why: withoutPeriod(why), refused: isRejected(err)})
}

// withoutPeriod prepares a provider's message for a text that continues after it.
func withoutPeriod(text string) string { return strings.TrimRight(text, ". \n") }

// isRejected reports whether err is the response of a provider that works, and does not allow or know the request.
func isRejected(err error) bool {
	response := client.AsError(err)
	return response != nil && !response.Temporary()
}

// outage is fault for a request that the provider is free to reject.
func (b *Bucket) outage(ctx context.Context, err error) error {
	if isRejected(err) {
		return nil
	}
	return b.fault(ctx, "", err)
}

func (b *Bucket) request(method, name string) *client.Request {
	return &client.Request{Method: method, Bucket: b.Location.Bucket, Key: b.Location.Prefix + name, Idempotent: true}
}

func (b *Bucket) settingRequest(method, setting, document string) *client.Request {
	return &client.Request{Method: method, Bucket: b.Location.Bucket, Query: setting + "=", Body: []byte(document), Idempotent: true}
}

// head returns the header of a file, or nil if the provider rejects the request. Such a response has no reason.
func (b *Bucket) head(ctx context.Context, name string) (http.Header, error) {
	link, err := b.Link(ctx)
	if err != nil {
		return nil, b.fault(ctx, name, err)
	}
	b.Meter.reads.Add(1)
	resp, err := link.OpenUnlimited(ctx, b.request(http.MethodHead, name))
	if err != nil {
		return nil, b.outage(ctx, err)
	}
	return resp.Header, resp.Body.Close()
}

// do sends a request that no client waits for.
func (b *Bucket) do(ctx context.Context, r *client.Request) (http.Header, []byte, error) {
	link, err := b.Link(ctx)
	if err != nil {
		return nil, nil, err
	}
	b.Meter.writes.Add(1)
	b.Meter.sent.Add(int64(len(r.Body)))
	return link.WithPatience(client.LongPatience).Do(ctx, r, responseBytesMax)
}

// put writes a file. The provider compares it with its MD5. It outlasts a short loss of the connection, after which a round
// could not even record its progress.
func (b *Bucket) put(ctx context.Context, name string, data, md5 []byte) error {
	_, err := b.putForHeader(ctx, name, data, md5)
	return err
}

// putAndAskExpiry is put, and also returns the provider's announcement that one of its rules will delete the file, or "".
func (b *Bucket) putAndAskExpiry(ctx context.Context, name string, data, md5 []byte) (expiry string, err error) {
	header, err := b.putForHeader(ctx, name, data, md5)
	if expiry = announcedExpiry(header); expiry == "" {
		return "", err
	}
	rules, err := b.rules(ctx)
	return rules.confirm(expiry), err
}

func (b *Bucket) putForHeader(ctx context.Context, name string, data, md5 []byte) (http.Header, error) {
	const outageMax, pause = 20 * time.Second, 2 * time.Second
	r := b.request(http.MethodPut, name)
	r.Body, r.MD5, r.OnlyMD5 = data, md5, true
	header, _, err := b.do(ctx, r)
	isLost := func() bool { return err != nil && client.AsError(err) == nil && !errs.Is(err, errs.InvalidState) } // and not stopped
	for lost := time.Now(); isLost() && time.Since(lost) < outageMax && retry.Sleep(ctx, pause); {
		header, _, err = b.do(ctx, r)
	}
	return header, b.fault(ctx, name, err)
}

func (b *Bucket) remove(ctx context.Context, name string) error {
	_, _, err := b.do(ctx, b.request(http.MethodDelete, name))
	if client.HasCode(err, "NoSuchKey") {
		return nil
	}
	return b.fault(ctx, name, err)
}

// Probe writes a new file, reads it from other, and deletes it. So readErr is nil only if both are the same place.
func (b *Bucket) Probe(ctx context.Context, other *Bucket) (writeErr, readErr error) {
	name := "probe-" + rand.Text()
	writeErr = b.put(ctx, name, []byte(name), nil)
	_, readErr = other.get(ctx, name, int64(len(name)))
	if writeErr == nil {
		_ = b.remove(ctx, name) // a file that stays is ignored
	}
	return writeErr, readErr
}

// open returns n bytes of a file from off on, or fewer if it ends earlier.
func (b *Bucket) open(ctx context.Context, name string, off, n int64) (io.ReadCloser, error) {
	resp, err := b.openRange(ctx, name, off, n)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

func (b *Bucket) openRange(ctx context.Context, name string, off, n int64) (*http.Response, error) {
	link, err := b.Link(ctx)
	if err != nil {
		return nil, b.fault(ctx, name, err)
	}
	r := b.request(http.MethodGet, name)
	r.Header = http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", off, off+n-1)}}
	b.Meter.reads.Add(1)
	resp, err := link.OpenUnlimited(ctx, r)
	if err != nil {
		return nil, b.fault(ctx, name, err)
	}
	b.Meter.received.Add(max(0, resp.ContentLength))
	return resp, nil
}

// get reads a file, but not more than bytesMax.
func (b *Bucket) get(ctx context.Context, name string, bytesMax int64) ([]byte, error) {
	body, err := b.openOrRetrieve(ctx, name, 0, bytesMax)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, bytesMax))
	return data, b.fault(ctx, name, err)
}

// list yields the files in a folder, with their names in it.
func (b *Bucket) list(ctx context.Context, folder string) iter.Seq2[client.Entry, error] {
	prefix := b.Location.Prefix + folder
	get := func(query string, out *client.ListResult) error {
		_, body, err := b.do(ctx, &client.Request{Method: http.MethodGet, Bucket: b.Location.Bucket, Query: query})
		if err != nil {
			return err
		}
		return xml.Unmarshal(body, out)
	}
	return func(yield func(client.Entry, error) bool) {
		for entry, err := range client.List(client.ListQuery{Prefix: prefix}, get) {
			entry.Key = strings.TrimPrefix(entry.Key, prefix)
			if !yield(entry, b.fault(ctx, folder, err)) {
				return
			}
		}
	}
}

// Now asks the provider for its time. The result is zero if the response has none.
func (b *Bucket) Now(ctx context.Context) (time.Time, error) {
	link, err := b.Link(ctx)
	if err != nil {
		return time.Time{}, err
	}
	b.Meter.writes.Add(1)
	query := client.ListQuery{Prefix: b.Location.Prefix, MaxKeys: 1}.Encode()
	resp, err := link.OpenUnlimited(ctx, &client.Request{Method: http.MethodGet, Bucket: b.Location.Bucket, Query: query})
	if err != nil {
		return time.Time{}, b.fault(ctx, "", err)
	}
	now, _ := http.ParseTime(resp.Header.Get("Date"))
	return now, resp.Body.Close()
}

// Ensure creates the bucket if it does not exist, with versioning where the provider can. It changes no existing bucket.
func (b *Bucket) Ensure(ctx context.Context) error {
	query := client.ListQuery{Prefix: b.Location.Prefix, MaxKeys: 1}.Encode()
	_, _, err := b.do(ctx, &client.Request{Method: http.MethodGet, Bucket: b.Location.Bucket, Query: query})
	if !client.HasCode(err, "NoSuchBucket") {
		return b.fault(ctx, "", err)
	}
	link, linkErr := b.Link(ctx)
	if linkErr != nil {
		return linkErr
	}
	create := &client.Request{Method: http.MethodPut, Bucket: b.Location.Bucket, Idempotent: true}
	if region := link.Site.Region; region != site.DefaultRegion {
		create.Body = []byte("<CreateBucketConfiguration><LocationConstraint>" + region + "</LocationConstraint></CreateBucketConfiguration>")
	}
	_, _, err = b.do(ctx, create)
	owned := client.HasCode(err, "BucketAlreadyOwnedByYou")
	switch {
	case err == nil, owned && client.AsError(err).Repeated:
		return b.keepOldVersions(ctx)
	case owned: // another store was faster
		return nil
	}
	why := fmt.Errorf("%w. cairn could not create it, because %s", ErrNoBucket, withoutPeriod(err.Error())) // many keys may not
	return errs.Wrap(errs.Unavailable, "repository", b.Location.String(), why)
}
