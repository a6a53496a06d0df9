package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/server/migration/settings"
)

// reachedFor is how long a listing of a bucket proves that failures concern only their objects.
const reachedFor = time.Second

// traits is what responses about a bucket have shown. They say nothing about other buckets of the same store.
type traits struct {
	unversioned atomic.Bool // it has no versions, and lists only its objects
	untagged    atomic.Bool // its objects cannot have tags

	reaching *semaphore.Weighted // guards reached
	reached  time.Time           // when confirmReachable has last listed it
}

func (src *source) traitsOf(bucket string) *traits {
	known, ok := src.traits.Load(bucket)
	if !ok {
		known, _ = src.traits.LoadOrStore(bucket, &traits{reaching: semaphore.NewWeighted(1)})
	}
	return known.(*traits)
}

// confirmReachable is checkReachable, but the failures of many objects share one request.
func (src *source) confirmReachable(ctx context.Context, bucket string) error {
	t := src.traitsOf(bucket)
	if err := t.reaching.Acquire(ctx, 1); err != nil {
		return err
	}
	defer t.reaching.Release(1)
	if time.Since(t.reached) < reachedFor {
		return nil
	}
	if err := src.checkReachable(ctx, bucket); err != nil {
		return err
	}
	t.reached = time.Now()
	return nil
}

// inaccessibleError means that the old store works, but does not let the import read one bucket completely.
type inaccessibleError struct {
	bucket, why string
	cause       error
}

func (e *inaccessibleError) Error() string {
	return fmt.Sprintf("the bucket %q cannot be imported, because %s", e.bucket, e.why)
}

func (e *inaccessibleError) Unwrap() error { return e.cause }

// whyInaccessible returns the reason of an inaccessibleError, or "".
func whyInaccessible(err error) string {
	if e, ok := errors.AsType[*inaccessibleError](err); ok {
		return e.why
	}
	return ""
}

// aboutBucket turns the error of a request for a whole bucket into an inaccessibleError, if other buckets may work.
func aboutBucket(bucket string, err error) error {
	e := client.AsError(err)
	redirected := client.HasStatus(err, http.StatusMovedPermanently, http.StatusTemporaryRedirect)
	switch {
	case e == nil || whyInaccessible(err) != "":
		return err
	case redirected, client.HasCode(err, "AuthorizationHeaderMalformed", "IllegalLocationConstraintException"):
		why := fmt.Sprintf("it is in another region (%s): import it separately, with the --endpoint and --region of that region",
			cmp.Or(e.Region, "the old store does not name it"))
		return sourceError{&inaccessibleError{bucket, why, err}}
	case client.HasCode(err, "AccessDenied", "AllAccessDisabled"):
		return sourceError{&inaccessibleError{bucket, explain(err), err}}
	}
	return err
}

// checkAccessible checks that the import can list a bucket with all its versions.
func (src *source) checkAccessible(ctx context.Context, bucket string) error {
	_, err := src.list(ctx, query{bucket: bucket, max: 1, recheck: true})
	if err == nil {
		_, err = src.versioning(ctx, bucket)
	}
	return aboutBucket(bucket, err)
}

// accessibleBuckets returns the buckets that pass checkAccessible. A new import fails if one hides its versions: nothing
// that the operator could repair would let it finish.
func (src *source) accessibleBuckets(ctx context.Context, names []string, isNew bool) (accessible []string, err error) {
	for _, name := range names {
		switch err := src.checkAccessible(ctx, name); {
		case err == nil:
			accessible = append(accessible, name)
		case isNew && errors.Is(err, client.ErrNoVersions):
			return nil, err
		case whyInaccessible(err) == "" && !bucketGone(err):
			return nil, err
		}
	}
	return accessible, nil
}

// checkUnversioned checks that a bucket has no versions, after the request for them has returned doc or was rejected.
// Otherwise, its objects would pass for null versions, and the others for deleted.
func (src *source) checkUnversioned(ctx context.Context, bucket string, doc *client.ListResult, rejection error) error {
	state, err := src.versioning(ctx, bucket)
	if err != nil {
		return err
	}
	listed, _ := doc.Page(client.ListQuery{}) // a malformed document has no entries
	showsVersions := slices.ContainsFunc(listed.Entries, func(e client.Entry) bool { return !e.Latest && !e.Folder })
	if state == metapb.Versioning_VERSIONING_NEVER && !showsVersions && src.product != settings.MinIO {
		return nil
	}
	const why = "it may have versions, and the old store does not list them as S3 does: " +
		"copy it with another tool, and select the other buckets with --bucket"
	return sourceError{&inaccessibleError{bucket, why, errors.Join(client.ErrNoVersions, rejection)}}
}
