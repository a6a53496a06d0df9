package s3api

import (
	"context"
	"errors"
	"slices"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// Failover handles what other sites send about homes and whole stores: *failover.Service.
type Failover interface {
	// Serve handles a call without a bucket, and authorizes it. It returns the encoded response. secret is the secret
	// key with which the call was signed.
	Serve(ctx context.Context, acct objects.Account, secret, call string, message []byte) ([]byte, error)
	// Admit checks the fence of a call on a bucket, and returns the account with which the call acts on it.
	Admit(ctx context.Context, acct objects.Account, bucket, call string, f *sitepb.Fence) (objects.Account, error)
	// Acknowledge returns the fence of the response to such a call. It may change the mark in state, which may be nil.
	Acknowledge(ctx context.Context, acct objects.Account, bucket, call string, f *sitepb.Fence, state *sitepb.BucketState) (*sitepb.Fence, error)
	// CheckCaller returns AccessDenied while the caller's access may have been revoked at another site.
	CheckCaller(ctx context.Context, caller objects.Account) error
}

// checkHold is Failover.CheckCaller for the other APIs at the S3 address. Package objects checks requests to buckets.
func (q *request) checkHold() error {
	if q.h.cfg.Failover == nil {
		return nil
	}
	return q.h.cfg.Failover.CheckCaller(q.r.Context(), q.acct)
}

// admitCall sets the account and the fence of a call on a bucket.
func (q *request) admitCall(name string, call *siteCall) (err error) {
	if call.acct = q.acct; q.h.cfg.Failover == nil {
		return nil
	}
	if call.fence, err = sitepb.FenceOf(call.message); err != nil {
		return malformedCall()
	}
	call.acct, err = q.h.cfg.Failover.Admit(q.r.Context(), q.acct, q.bucket, name, call.fence)
	if e := (*errs.Error)(nil); errors.As(err, &e) && e.Kind == errs.Busy { // the other site's status shows the reason
		return &s3err.Error{Code: s3err.SlowDown, Message: e.Detail, Err: err}
	}
	return err
}

// acknowledge encodes the response to a call on a bucket. The call's fence counts only if the response shows that the
// caller may replicate.
func (q *request) acknowledge(name string, call *siteCall, out siteMessage) ([]byte, error) {
	var state *sitepb.BucketState
	var allowed bool
	stored := func(r *sitepb.Result) bool { return r.GetOutcome() != metapb.ReplicaOutcome_REPLICA_REJECTED }
	switch out := out.(type) {
	case *sitepb.BucketState:
		state, allowed = out, true
	case *sitepb.PutResponse:
		state, allowed = out.State, out.State != nil || slices.ContainsFunc(out.Results, stored)
	case *sitepb.Result:
		allowed = name == sitepb.CallComplete && stored(out)
	}
	if !allowed || call.fence == nil {
		return out.MarshalVT()
	}
	fence, err := q.h.cfg.Failover.Acknowledge(q.r.Context(), q.acct, q.bucket, name, call.fence, state)
	if err != nil {
		return nil, err
	}
	encoded, err := out.MarshalVT()
	if err != nil {
		return nil, err
	}
	return sitepb.WithFence(encoded, fence)
}

// callStore handles the calls of other sites that name no bucket.
func callStore(q *request) (*response, error) {
	name, _ := q.param("replica")
	switch {
	case q.h.cfg.Failover == nil:
		return nil, s3err.New(s3err.NotImplemented, "The replication call "+errs.Clip(name)+" is not implemented.")
	case q.acct.ID == "":
		return nil, s3err.New(s3err.AccessDenied, "")
	}
	route := q.h.routes.siteCall(service, name)
	if route == nil {
		return nil, errs.New(errs.NotImplemented, "failover", "", "this release does not know the call: upgrade the site")
	}
	call, err := q.readSiteCall(route)
	if err != nil {
		return nil, err
	}
	if call.stream != nil || len(call.data) > 0 {
		return nil, malformedCall()
	}
	encoded, err := q.h.cfg.Failover.Serve(q.r.Context(), q.acct, q.secret, name, call.message)
	if err != nil {
		return nil, err
	}
	q.out.B, q.resp.xml, q.resp.other = append(q.out.B[:0], encoded...), true, sitepb.ContentType
	return q.ok(), nil
}
