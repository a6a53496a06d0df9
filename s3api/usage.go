package s3api

import (
	"net/http"

	"cairn/s3api/wire/s3err"
)

// Usage counts requests for the owners of buckets: *usage.Service. in and out are as in Metrics.
type Usage interface {
	Count(owner, bucket string, write bool, in, out int64)
}

// countUsage counts a request that has ended. The owner is not charged for denied requests, which any stranger can
// send, nor for failures of the store, nor for replication.
func (q *request) countUsage() {
	seen := &q.auditInfo.seen
	if seen.AllowedBucket == "" || q.status == 0 || q.status == http.StatusForbidden || q.status >= http.StatusInternalServerError {
		return
	}
	if e := q.auditInfo.refused; e != nil && e.Code == s3err.XMinioAdminBucketQuotaExceeded { // QuotaExceeded, but with 400
		return
	}
	if q.op.name != opReplicate && !q.isSubrequest {
		write := q.r.Method != http.MethodGet && q.r.Method != http.MethodHead
		q.h.cfg.Usage.Count(seen.AllowedOwner, seen.AllowedBucket, write, q.bytesIn, q.bytesOut)
	}
}
