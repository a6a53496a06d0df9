package s3api

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strings"

	"cairn/s3api/auth/policy"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/objects"
	"cairn/s3api/wire/query"
)

// asksQuery reports whether a request uses AWS's query protocol. Requests to IAM and STS are POST / without a bucket,
// which has no meaning at S3. Calls of other sites are not among them.
func (q *request) asksQuery(s scope) bool {
	return s == service && q.r.Method == http.MethodPost && q.h.cfg.Query != nil && !strings.HasPrefix(q.query, "replica=")
}

// serveQuery handles such a request. Its signature covers the body, so the body is read first. It is small, must arrive
// within IdleTimeout, and counts for no account until the signature is verified.
func (q *request) serveQuery() (*response, error) {
	if err := q.joinUnread(); err != nil {
		return nil, err
	}
	q.payload = sigv4.PayloadUnsigned
	form, err := q.readBody(true)
	if err != nil {
		return nil, err
	}
	call, err := q.h.cfg.Query.Find(q.query, form)
	if err != nil {
		return nil, err
	}
	if q.auditInfo.moment != 0 {
		q.auditAction(call.Action(), paramsOf(call.Form))
	} else if q.isTraced() {
		q.auditAction(call.Action(), nil)
	}
	token := call.Form.Get("X-Amz-Security-Token")
	if call.AccessKey, call.Who, err = q.authenticateService(call.Service(), form, token); err != nil {
		return nil, err
	}
	if err := q.joinAccount(); err != nil {
		return nil, err
	}
	if err := q.reserveCall(call.Action()); err != nil {
		return nil, err
	}
	call.Context, call.RequestID, call.SourceIP, call.Secure = q.r.Context(), q.id, q.acct.Request.SourceIP, q.r.TLS != nil
	call.Here, call.Secret = IsSignedHere(q.r.Context()), q.secret
	call.UserAgent, call.Region, call.Time = strings.Clone(q.hdr("User-Agent")), q.h.cfg.Region, q.h.cfg.Now()
	status, answer, refused := q.h.cfg.Query.Respond(call)
	q.auditRefusal(query.CodeOf(refused), refused)
	if status == http.StatusForbidden {
		q.noteRefusal(call.Action(), refused)
	}
	q.resp.xml, q.resp.query = true, true
	q.out.B = answer
	q.set("x-amzn-RequestId", q.id)
	return q.withStatus(status), nil
}

// refuseQuery is fail for such a request.
func (q *request) refuseQuery(err error) {
	if q.body != nil && q.body.failed != nil {
		err = q.body.failed
	}
	status, answer := q.h.cfg.Query.Refuse(q.id, err)
	q.auditRefusal(query.CodeOf(err), err)
	if status == http.StatusForbidden {
		q.noteRefusal("", err)
	}
	q.set("Content-Type", "text/xml")
	q.set("x-amzn-RequestId", q.id)
	q.writeHeader(status, int64(len(answer)))
	q.write(answer)
}

// authenticateService verifies the signature of a request to a service other than S3. The signature covers the entire
// body. Without a signature, the request is anonymous, and who is nil.
func (q *request) authenticateService(service string, sent []byte, token string) (accessKey string, who *policy.Identity, err error) {
	sum := sha256.Sum256(sent)
	sr := sigv4.Request{Method: q.r.Method, Path: q.path, Query: q.query, Header: q.r.Header, Host: q.r.Host, ContentLength: q.r.ContentLength,
		BodySHA256: hex.EncodeToString(sum[:])}
	a, claimed, refusal := sigv4.Parse(&sr)
	switch {
	case refusal != nil:
		return "", nil, signatureError(refusal)
	case !claimed:
		q.known(objects.Account{})
		return "", nil, nil // the handler rejects requests that need a signature
	}
	if refusal := a.CheckTime(q.h.cfg.Now()); refusal != nil {
		return "", nil, signatureError(refusal)
	}
	region := q.h.regionFor(a.Region)
	if a.Region == DefaultRegion { // IAM is in this region at AWS, regardless of the client's region
		region = DefaultRegion
	}
	if refusal := a.CheckScope(region, service); refusal != nil {
		return "", nil, signatureError(refusal)
	}
	if own := q.hdr("X-Amz-Security-Token"); own != "" {
		token = own
	}
	if err := q.identify(claim{accessKey: a.AccessKey, token: token, service: a.Service, at: a.Time, presigned: a.Presigned}, func(secret string) (refusal *sigv4.Error) {
		_, refusal = q.h.verifier.Check(&sr, &a, secret)
		return refusal
	}); err != nil {
		return "", nil, err
	}
	q.proven(&a)
	if err := q.checkHold(); err != nil {
		return "", nil, err
	}
	return strings.Clone(a.AccessKey), q.h.cfg.Credentials.IdentityOf(q.acct), nil
}
