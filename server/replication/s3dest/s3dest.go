// Package s3dest replicates to AWS S3 and other S3 stores, which assign their own version IDs and dates. They get the
// latest state of each key.
//
// An entry of a queue only says that a key may differ. The sender reads the destination's copy, then the key's rows,
// writes what differs, and starts again until nothing does. So entries may be repeated, late or out of order. Each copy
// carries a mark, the ID of its version in user metadata, which shows whether it is older or newer than a row.
//
// A node sends a key from one goroutine at a time. Against other nodes, such as a former leader, writes are conditional
// on the copy that was read, where the store supports that.
package s3dest

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/client"
	"cairn/server/replication/replicate"
	"cairn/server/replication/site"
)

const (
	keyConcurrency   = 8       // of one batch or page
	documentBytesMax = 8 << 20 // a page of 1,000 encoded keys has up to half of this
)

// Features that a store may reject. The names are stored in site.Site.Rejects.
const (
	featureTags       = "tags"
	featureRedirects  = "website-redirects"
	featureChecksums  = "sha256-checksums"
	featureETags      = "md5-etags"
	featureMultipart  = "multipart-uploads"
	featurePathKeys   = "path-like-keys"
	featureIfPut      = "conditional-put"
	featureIfComplete = "conditional-multipart"
	featureIfDelete   = "conditional-delete"
	featureLocks      = "object-lock"
	featureEncryption = "encryption"
	featureClass      = "storage-class:" // followed by the name of the class
)

// bucket is a bucket of an S3 store.
type bucket struct {
	link    *site.Link
	name    string
	rejects []string // read-only

	allowUnencrypted bool  // see site.Site
	guard            Guard // may be nil
	// scratch means that only the probe's own objects are written, of which a second version does no harm.
	scratch bool
}

// Open returns a bucket of an S3 store as a destination.
func Open(link *site.Link, name string) replicate.Destination {
	return &bucket{link: link, name: name, rejects: link.Site.Rejects, allowUnencrypted: link.Site.AllowUnencrypted}
}

func (b *bucket) supports(feature string) bool { return !slices.Contains(b.rejects, feature) }

// Test implements replicate.Destination. It writes nothing, so a missing permission to write shows only in the results
// of changes.
func (b *bucket) Test(ctx context.Context, src *replicate.Source, _ []*metapb.ReplicationRule) (*sitepb.BucketState, error) {
	if b.link.Site.Untested {
		return nil, fmt.Errorf("the features of the site were not tested: register it again with --replace and --bucket %s", b.name)
	}
	now, err := b.checkReachable(ctx)
	if err != nil {
		return nil, err
	}
	state := &sitepb.BucketState{}
	if !now.IsZero() {
		state.TimeMs = now.UnixMilli()
	}
	if src.ObjectLock && b.supports(featureLocks) {
		lock, err := b.lockConfig(ctx)
		if err != nil {
			return nil, err
		}
		state.ObjectLock = lock.ObjectLockEnabled == "Enabled"
	}
	return state, nil
}

// checkReachable checks that the bucket can be listed. It returns the store's time, or zero if the store does not
// report it.
func (b *bucket) checkReachable(ctx context.Context) (time.Time, error) {
	var listing struct {
		XMLName xml.Name `xml:"ListBucketResult"`
	}
	header, err := b.doXML(ctx, &site.Request{Method: http.MethodGet, Query: "list-type=2&max-keys=1&encoding-type=url"}, &listing)
	return dateOf(header), err
}

// lockConfig is the object lock configuration of a bucket.
type lockConfig struct {
	ObjectLockEnabled string
	DefaultMode       string `xml:"Rule>DefaultRetention>Mode"`
}

func (b *bucket) lockConfig(ctx context.Context) (lock lockConfig, err error) {
	_, err = b.doXML(ctx, &site.Request{Method: http.MethodGet, Query: "object-lock="}, &lock)
	if e := client.AsError(err); e != nil && e.Code == "ObjectLockConfigurationNotFoundError" {
		err = nil
	}
	return lock, err
}

// linkError is an error that concerns the connection to the store, and not one request.
type linkError struct{ error }

func (e linkError) Unwrap() error { return e.error }

// do sends a request to the bucket.
func (b *bucket) do(ctx context.Context, r *site.Request) (http.Header, []byte, error) {
	r.Bucket = b.name
	r.Idempotent = r.Idempotent || b.scratch
	header, body, err := b.link.Do(ctx, r, documentBytesMax)
	if own := (*client.StreamError)(nil); err != nil && client.AsError(err) == nil && !errors.As(err, &own) {
		err = linkError{err}
	}
	return header, body, err
}

// doXML sends a request and decodes the response into out.
func (b *bucket) doXML(ctx context.Context, r *site.Request, out any) (http.Header, error) {
	header, body, err := b.do(ctx, r)
	if err != nil {
		return nil, err
	}
	if err := xml.Unmarshal(body, out); err != nil {
		return nil, fmt.Errorf("the site's response is not an S3 document: check its endpoint (%w)", err)
	}
	return header, nil
}

// statusOf returns the status of the store's error response in err, or 0.
func statusOf(err error) int {
	if e := client.AsError(err); e != nil {
		return e.Status
	}
	return 0
}

// isTemporary reports whether the store has responded with an error that usually ends by itself.
func isTemporary(err error) bool {
	e := client.AsError(err)
	return e != nil && e.Temporary()
}

// wasRepeated reports whether an earlier attempt of a request may have taken effect in spite of the response in err.
func wasRepeated(err error) bool {
	e := client.AsError(err)
	return e != nil && e.Repeated
}

// isWriteConflict reports whether a write has failed because another one came first.
func isWriteConflict(err error) bool {
	e := client.AsError(err)
	return e != nil && (e.Status == http.StatusPreconditionFailed ||
		slices.Contains([]string{"ConditionalRequestConflict", "NoSuchKey", "NoSuchVersion", "NoSuchUpload"}, e.Code))
}
