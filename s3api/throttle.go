package s3api

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"cairn/s3api/objects"
	"cairn/s3api/rules/limit"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

// RateLimiter enforces rate limits: *ratelimit.Limiter.
type RateLimiter interface {
	Meter(key limit.Key, rate int64) limit.Meter
}

// rejectionPause delays the response to a request that exceeds a limit. Otherwise, a client that repeats requests
// immediately would use as much processor time for rejections as it did without the limit.
const rejectionPause = 200 * time.Millisecond

// throttle is a request's state towards rate limits. A request counts for its user as soon as it is authenticated. It
// counts for a bucket and the bucket's account only when it is authorized, so strangers cannot use up their limits.
type throttle struct {
	enabled                  bool
	hasBucket, hasCopySource bool          // it was counted for them
	rejected                 error         // final, although the store may authorize a request several times
	requests                 []limit.Meter // that have admitted it
	bytes                    []limit.Meter // that its object data counts for
	begun                    bool          // it has paid for some data
	credit                   int64         // bytes that are paid but not transferred
	delayed                  time.Duration
}

// reset returns an empty throttle with the same buffers.
func (t *throttle) reset() throttle { return throttle{requests: t.requests[:0], bytes: t.bytes[:0]} }

// admitUser subjects an authenticated request to rate limits, and counts it for its user.
func (q *request) admitUser() error {
	if q.h.cfg.RateLimiter == nil {
		return nil
	}
	q.throttle.enabled, q.acct.Request.Throttle = true, q
	if q.acct.Identity == nil || q.acct.Identity.RateLimits == nil {
		return nil
	}
	user := q.acct.Identity.RateLimits
	if q.op.sourceAction != "" {
		q.charge(limit.ScopeUser, user.ID, &user.Rates, false)
	}
	q.charge(limit.ScopeUser, user.ID, &user.Rates, q.mayChange())
	return q.throttle.rejected
}

// AdmitBucket implements objects.Throttle.
func (q *request) AdmitBucket(b *objects.Bucket, copySource bool) error {
	counted, write := &q.throttle.hasBucket, q.mayChange()
	if copySource {
		counted, write = &q.throttle.hasCopySource, false
	}
	if !*counted {
		*counted = true
		if b.Limits != nil {
			q.charge(limit.ScopeBucket, b.Name, &b.Limits.Rates, write)
		}
		if b.AccountLimits != nil {
			q.charge(limit.ScopeAccount, b.Owner, &b.AccountLimits.Rates, write)
		}
	}
	return q.throttle.rejected
}

// charge counts the request for one subject, or sets throttle.rejected.
func (q *request) charge(scope limit.Scope, subject string, rates *limit.Rates, write bool) {
	t, ctx := &q.throttle, q.r.Context()
	requests, requestRate, bytes, byteRate := limit.ReadRequests, rates.ReadRequests, limit.ReadBytes, rates.ReadBytes
	if write {
		requests, requestRate, bytes, byteRate = limit.WriteRequests, rates.WriteRequests, limit.WriteBytes, rates.WriteBytes
	}
	if byteRate > 0 {
		t.bytes = append(t.bytes, q.h.cfg.RateLimiter.Meter(limit.Key{Scope: scope, Subject: subject, Kind: bytes}, byteRate))
	}
	if requestRate <= 0 || t.rejected != nil {
		return
	}
	m := q.h.cfg.RateLimiter.Meter(limit.Key{Scope: scope, Subject: subject, Kind: requests}, requestRate)
	var err error
	// Steps of a larger task wait, because no client repeats just one entry of an archive or a ZIP download.
	if q.isSubrequest || q.op.name == opReplicate || IsSignedHere(ctx) {
		err = q.waitFor(ctx, m, 1)
	} else {
		err = m.Allow(ctx)
	}
	if err != nil {
		t.reject(err)
		return
	}
	t.requests = append(t.requests, m)
}

// reject ends the request with the error of a meter. A rejected request uses up no other limit.
func (t *throttle) reject(err error) {
	t.rejected = err
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Kind == errs.Busy {
		t.rejected = errs.Wrap(errs.Busy, "rate limit", "", s3err.Explain(s3err.SlowDown, "", e.Detail))
		for _, m := range t.requests {
			m.Refund()
		}
	}
}

// waitFor takes n tokens. Meanwhile, the request leaves its place at work to others.
func (q *request) waitFor(ctx context.Context, m limit.Meter, n int64) error {
	defer q.move(q.state)
	q.wait()
	delay, err := m.Wait(ctx, n, q.throttle.begun)
	q.throttle.delayed += delay
	return err
}

// awaitCredit waits until some of the remaining bytes of a transfer may pass, and returns how many. The caller
// subtracts what it transfers from throttle.credit.
func (q *request) awaitCredit(remaining int64) (int64, error) {
	t := &q.throttle
	if t.credit > 0 || t.rejected != nil {
		return t.credit, t.rejected
	}
	piece := remaining
	for _, m := range t.bytes {
		piece = min(piece, m.Piece())
	}
	for _, m := range t.bytes {
		if err := q.waitFor(q.r.Context(), m, piece); err != nil {
			t.reject(err)
			return 0, t.rejected
		}
	}
	t.begun, t.credit = true, piece
	return piece, nil
}

// AwaitBytes implements objects.Throttle.
func (q *request) AwaitBytes(n int64) error {
	for n > 0 {
		paid, err := q.awaitCredit(n)
		if err != nil {
			return err
		}
		n, q.throttle.credit = n-paid, 0
	}
	return nil
}

// writeThrottled is write for the data of an object. length is that of the whole response.
func (q *request) writeThrottled(p []byte, length int64) (n int, err error) {
	for err == nil && n < len(p) {
		if q.throttle.credit == 0 && q.throttle.delayed > 0 {
			http.NewResponseController(q.w).Flush() // the client must see progress; the next write reports an error
		}
		var credit int64
		if credit, err = q.awaitCredit(length - q.bytesOut); err != nil {
			break
		}
		var m int
		m, err = q.write(p[n : n+int(min(int64(len(p)-n), credit))])
		n, q.throttle.credit = n+m, credit-int64(m)
	}
	return n, err
}

// pauseRejected waits for rejectionPause if a limit has rejected the request, unless others need its place.
func (q *request) pauseRejected() {
	if q.throttle.rejected != nil && !q.isSubrequest && !q.h.admission.dense() {
		q.wait()
		retry.Sleep(q.r.Context(), rejectionPause)
	}
}

// siteThrottle counts a call of another site when its first version is authorized. Versions are stored concurrently.
// The replication of a whole store needs no authorization, and so is exempt: its writes were limited at the primary.
type siteThrottle struct {
	*request
	buffered int64 // data that was read with the message
	once     sync.Once
	err      error
}

// AdmitBucket implements objects.Throttle.
func (s *siteThrottle) AdmitBucket(b *objects.Bucket, _ bool) error {
	s.once.Do(func() {
		s.body.throttled = true
		if s.err = s.admitUser(); s.err == nil {
			s.err = s.request.AdmitBucket(b, false)
		}
		if s.err == nil {
			s.err = s.AwaitBytes(s.buffered)
		}
	})
	return s.err
}
