package s3api

import (
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/wire/s3err"
)

// authenticateV2 authenticates a URL presigned with Signature Version 2, which boto3 and aws-cli 1 still create by
// default for endpoints that are not AWS's. Version 2 signs only some parameters, so cairn accepts it only for
// operations on a single object.
func (q *request) authenticateV2(sr *sigv4.Request, p *sigv4.PresignedV2) error {
	q.auditInfo.sigV2 = true
	switch q.op.name {
	case "GetObject", "HeadObject", "PutObject", "DeleteObject", "UploadPart", "CreateMultipartUpload", "CompleteMultipartUpload", "AbortMultipartUpload", "ListParts":
	default:
		return s3err.New(s3err.InvalidRequest, "The authorization mechanism you have provided is not supported for this operation. Please use AWS4-HMAC-SHA256.")
	}
	if err := q.identify(claim{accessKey: p.AccessKey, token: q.token(), service: "s3", presigned: true}, func(secret string) *sigv4.Error {
		return p.Check(sr, q.h.bucketOfHost(q.r.Host), secret, q.h.cfg.Now())
	}); err != nil {
		return err
	}
	q.seed, q.payload, q.sha256 = sigv4.Seed{}, sigv4.PayloadUnsigned, sigv4.UnsignedPayload
	if err := q.checkDoubled(); err != nil {
		return err
	}
	if err := q.hoist(); err != nil {
		return err
	}
	q.known(q.acct)
	return nil
}
