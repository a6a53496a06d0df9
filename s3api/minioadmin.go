package s3api

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/minio/minioapi"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// isMinIORequest reports whether a request is for MinIO's admin API or metrics. Without the mode, such a path may be a
// key in the bucket minio, so it counts only with credentials that no client of S3 sends: for no region, or a bearer
// token.
func (q *request) isMinIORequest() bool {
	if q.bucket != minioBucket || q.h.bucketOfHost(q.r.Host) != "" || !adminPath(string(q.key)) && !metricsPath(string(q.key)) {
		return false
	}
	auth := q.hdr("Authorization")
	return q.h.cfg.MinIO != nil || strings.Contains(auth, "//s3/aws4_request") || strings.HasPrefix(auth, "Bearer ")
}

func adminPath(path string) bool {
	return strings.HasPrefix(path, "admin/") || strings.HasPrefix(path, "kms/")
}

func metricsPath(path string) bool {
	return strings.HasPrefix(path, "v2/metrics") || strings.HasPrefix(path, "metrics/v3") || path == "prometheus/metrics"
}

// minioHint explains NoSuchBucket to a client that probably expects one of MinIO's own paths; "" for all others.
func (q *request) minioHint() string {
	if path := string(q.key); q.h.cfg.MinIO != nil || q.bucket != minioBucket || !strings.HasPrefix(path, "health/") && !adminPath(path) && !metricsPath(path) {
		return ""
	}
	return "This server is cairn. It serves MinIO's health checks and admin calls only with --compat minio."
}

// serveMinIO handles such a request. The advice for calls that are not implemented needs no authentication.
func (q *request) serveMinIO() (*response, error) {
	path, m := string(q.key), q.h.cfg.MinIO
	q.bucket, q.key = "", ""
	if metricsPath(path) {
		return nil, s3err.New(s3err.NoSuchKey, "This server is cairn. Its metrics have other names, and are at /metrics of the admin address (--admin-listen).")
	}
	if m != nil && strings.HasPrefix(path, "admin/v4/") { // clients repeat a call with v3 only after this status
		reply, err := json.Marshal(minioapi.Error{Code: "XMinioAdminVersionMismatch", Message: "This server supports only version 3 of the admin API: use /minio/admin/v3/."})
		q.resp.xml, q.resp.json, q.out.B = true, true, reply
		return q.withStatus(http.StatusUpgradeRequired), err
	}
	var call *minioapi.Call
	if m != nil && m.Admin != nil {
		call = m.Admin.Find(q.r.Method, path)
	}
	if call == nil {
		return nil, s3err.New(s3err.NotImplemented, minioapi.UnsupportedHint(path, m != nil))
	}
	q.auditAction(call.Action(), nil)
	if err := q.readCall(call); err != nil {
		return nil, err
	}
	if err := q.reserveCall(call.Action()); err != nil {
		return nil, err
	}
	status, reply, err := call.Respond(q.r.Context())
	if warning := call.Warning(); warning != "" && err == nil {
		q.set(minioapi.WarningHeader, warning)
	}
	params := paramList{}
	for name, value := range call.Params() {
		params = append(params, param{name, value})
	}
	q.auditInfo.params = params.sorted()
	if refused, ok := errors.AsType[*minioapi.Error](err); ok {
		if q.auditRefusal(refused.Code, refused); refused.Status == http.StatusForbidden {
			q.noteRefusal(call.Action(), refused)
		}
		status = refused.Status
		reply, err = json.Marshal(refused)
	}
	q.resp.xml, q.resp.json, q.out.B = len(reply) > 0, true, reply
	return q.withStatus(status), err
}

// readCall authenticates a call and reads its parameters and body. The signature must cover all of them.
func (q *request) readCall(call *minioapi.Call) (err error) {
	if err := q.authenticate(); err != nil {
		return err
	}
	if q.signedHeaders == "" || q.auditInfo.auth != ByHeader || q.payload != sigv4.PayloadHash {
		return s3err.New(s3err.AccessDenied, "Admin calls need an Authorization header of Signature Version 4 that covers the SHA-256 of the body.")
	}
	if err := q.joinAccount(); err != nil {
		return err
	}
	if err := q.checkHold(); err != nil {
		return err
	}
	if call.Query, err = url.ParseQuery(q.query); err != nil {
		return s3err.New(s3err.InvalidURI, "")
	}
	for name, values := range call.Query {
		if len(values) > 1 && q.mayChange() { // see checkDoubled
			return badValue(name, values[1], "The query parameter "+errs.Clip(name)+" is given twice.")
		}
	}
	call.Caller, call.Secret, call.Keys = q.h.cfg.Credentials.IdentityOf(q.acct), q.secret, q
	if empty := sha256.Sum256(nil); q.r.ContentLength < 0 && q.sha256 == hex.EncodeToString(empty[:]) {
		return nil // mc sends an empty body without its length
	}
	call.Body, err = q.readBody(false)
	return err
}
