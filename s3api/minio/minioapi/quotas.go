package minioapi

import (
	"cmp"
	"context"
	"net/http"
	"strconv"

	"cairn/storage/base/errs"
)

// Quotas reads and changes the quotas of buckets in bytes; 0: none. It checks no permissions.
type Quotas interface {
	BucketSize(ctx context.Context, bucket string) (int64, error)
	SetBucketSize(ctx context.Context, bucket string, bytes int64) error
}

// bucketQuota is MinIO's document. Quota is the older name of Size. MinIO stores Rate and Requests without any effect.
type bucketQuota struct {
	Quota    int64  `json:"quota"`
	Size     int64  `json:"size"`
	Rate     int64  `json:"rate"`
	Requests int64  `json:"requests"`
	Type     string `json:"quotatype,omitempty"`
}

const hardQuota = "hard"

func getQuota(c *Call) (any, error) {
	bucket := c.param("bucket")
	if err := c.authorizeForOwner(c.h.cfg.Owner, resource{arn: storeARN}, "cairn:GetLimits"); err != nil {
		return nil, err
	}
	size, err := c.h.cfg.Quotas.BucketSize(c.ctx, bucket)
	if size == 0 || err != nil {
		return bucketQuota{}, bucketError(err)
	}
	return bucketQuota{Quota: size, Size: size, Type: hardQuota}, nil
}

func setQuota(c *Call) (any, error) {
	bucket := c.param("bucket")
	if err := c.authorizeForOwner(c.h.cfg.Owner, resource{arn: storeARN}, "cairn:ChangeLimits"); err != nil {
		return nil, err
	}
	var q bucketQuota
	if err := decode(c.Body, &q); err != nil {
		return nil, err
	}
	size := cmp.Or(q.Size, q.Quota)
	c.auditParam("size", strconv.FormatInt(size, 10))
	switch {
	case size < 0 || size > 0 && q.Type != hardQuota:
		return nil, badRequest("A quota needs a positive size and the type hard")
	case q.Rate != 0 || q.Requests != 0:
		return nil, badRequest("This call sets no rate limits: see 'cairn limits set --help'")
	}
	return nil, bucketError(c.h.cfg.Quotas.SetBucketSize(c.ctx, bucket, size))
}

func bucketError(err error) error {
	if errs.Is(err, errs.NoSuchBucket) {
		return &Error{http.StatusNotFound, "NoSuchBucket", "The specified bucket does not exist"}
	}
	return err
}
