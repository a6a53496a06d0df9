package s3api

import (
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/wire/s3err"
)

// authenticateHeaderV2 authenticates a request with an Authorization header of Signature Version 2. It accepts only
// operations whose selection is covered by the signature of version 2. Otherwise, the signature of one operation would
// be valid for another one, too.
func (q *request) authenticateHeaderV2(sr *sigv4.Request, h *sigv4.HeaderV2) error {
	q.auditInfo.sigV2 = true
	if !sigv4.SignedByV2(q.op.sub) {
		return s3err.New(s3err.InvalidRequest, "The authorization mechanism you have provided is not supported for this operation. Please use AWS4-HMAC-SHA256.")
	}
	if err := q.identify(claim{accessKey: h.AccessKey, token: q.hdr("X-Amz-Security-Token"), service: "s3", at: h.Time}, func(secret string) *sigv4.Error {
		return h.Check(sr, q.h.bucketOfHost(q.r.Host), secret, q.h.cfg.Now())
	}); err != nil {
		return err
	}
	q.seed, q.payload, q.sha256 = sigv4.Seed{}, sigv4.PayloadUnsigned, sigv4.UnsignedPayload
	return q.checkDoubled()
}
