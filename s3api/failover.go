package s3api

import (
	"context"

	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/s3api/s3err"
)

// Failover handles what other sites send about homes and whole stores: *failover.Service.
type Failover interface {
	// Serve handles a call without a bucket, and authorizes it. It returns the encoded response.
	Serve(ctx context.Context, acct objects.Account, call string, message []byte) ([]byte, error)
	// Vouch returns the account with which a call acts on a bucket.
	Vouch(ctx context.Context, acct objects.Account, bucket string) (objects.Account, error)
}

// callStore handles the calls of other sites that name no bucket.
func callStore(q *request) (*response, error) {
	name, _ := q.param("replica")
	switch {
	case q.h.cfg.Failover == nil:
		return nil, s3err.New(s3err.NotImplemented, "The replication call "+clip(name)+" is not implemented.")
	case q.acct.ID == "":
		return nil, s3err.New(s3err.AccessDenied, "")
	}
	call, err := q.readSiteCall()
	if err != nil {
		return nil, err
	}
	if call.stream != nil || len(call.data) > 0 {
		return nil, malformedCall()
	}
	encoded, err := q.h.cfg.Failover.Serve(q.r.Context(), q.acct, name, call.message)
	if err != nil {
		return nil, err
	}
	q.out.B, q.resp.xml, q.resp.other = append(q.out.B[:0], encoded...), true, sitepb.ContentType
	return q.ok(), nil
}
