package s3api

import (
	"context"
	"net"
	"net/http"
	"strings"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// authenticate identifies the caller by the signature in the request's headers or query, and verifies it. A request
// without a signature is anonymous: policies and ACLs decide what it may do. The signature in a form is verified by
// authenticateForm.
func (q *request) authenticate() error {
	sr := sigv4.Request{Method: q.r.Method, Path: q.path, Query: q.query, Header: q.r.Header, Host: q.r.Host, ContentLength: q.r.ContentLength}
	if p, claimed, refusal := sigv4.ParseV2(&sr); refusal != nil {
		return signatureError(refusal)
	} else if claimed {
		return q.authenticateV2(&sr, &p)
	}
	if v2, claimed, refusal := sigv4.ParseHeaderV2(&sr); refusal != nil {
		return signatureError(refusal)
	} else if claimed {
		return q.authenticateHeaderV2(&sr, &v2)
	}
	a, claimed, refusal := sigv4.Parse(&sr)
	if refusal != nil {
		return signatureError(refusal)
	}
	if !claimed {
		if q.token() != "" {
			return s3err.New(s3err.AccessDenied, "")
		}
		q.known(objects.Account{}) // allowed to do only what is allowed to all users
		q.sha256 = q.hdr("X-Amz-Content-Sha256")
		if q.payload, refusal = sigv4.Unsigned(q.sha256); refusal != nil {
			return signatureError(refusal)
		}
		return nil
	}
	if refusal := a.CheckTime(q.h.cfg.Now()); refusal != nil {
		return signatureError(refusal)
	}
	// Clients that do not know the region yet sign these requests for us-east-1.
	if anyRegion := q.op.name == "GetBucketLocation" || q.op.name == "ListBuckets"; !anyRegion || a.Region != DefaultRegion {
		if refusal := a.CheckScope(q.h.regionFor(a.Region), "s3"); refusal != nil {
			return signatureError(refusal)
		}
	}
	var seed sigv4.Seed
	if err := q.identify(claim{accessKey: a.AccessKey, token: q.token(), service: "s3", at: a.Time, presigned: a.Presigned}, func(secret string) (refusal *sigv4.Error) {
		seed, refusal = q.h.verifier.Check(&sr, &a, secret)
		return refusal
	}); err != nil {
		return err
	}
	q.proven(&a)
	q.seed, q.payload, q.sha256, q.signedHeaders = seed, a.Payload, a.ContentSHA256, a.SignedHeaders
	if err := q.checkDoubled(); err != nil || !a.Presigned {
		return err
	}
	if err := q.hoist(); err != nil {
		return err
	}
	q.known(q.acct) // with the headers from the URL
	return nil
}

type signedHere struct{}

// SignedHere marks the requests that this process signs for its users, as the console does. Their dates prove nothing
// about the time.
func SignedHere(ctx context.Context) context.Context {
	return context.WithValue(ctx, signedHere{}, true)
}

// IsSignedHere reports whether a request's context was marked by SignedHere.
func IsSignedHere(ctx context.Context) bool { return ctx.Value(signedHere{}) != nil }

// proven reports the date of a verified signature, if a client has created it now.
func (q *request) proven(a *sigv4.Auth) {
	if q.h.cfg.Proven != nil && !a.Presigned && !IsSignedHere(q.r.Context()) {
		q.h.cfg.Proven(a.Time)
	}
}

// checkDoubled rejects a query parameter that has two values. The signature covers them in the order of the values, not
// in that of the request. So another party could change which of them comes first, and is used, in a request that a
// user has signed.
func (q *request) checkDoubled() error {
	for i := range q.params {
		for j := range i {
			a, b := &q.params[i], &q.params[j]
			if q.op.scope == control && a.name == tagKeysParam { // a list, whose order means nothing
				continue
			}
			if a.value == b.value || a.name != b.name && !(hasPrefixFold(a.name, "x-amz-") && strings.EqualFold(a.name, b.name)) {
				continue
			}
			return s3err.New(s3err.InvalidArgument, "The query parameter "+errs.Clip(a.name)+" is given twice, with different values.",
				s3err.Field{Name: "ArgumentName", Value: errs.Clip(a.name)}, s3err.Field{Name: "ArgumentValue", Value: errs.Clip(a.value)})
		}
	}
	return nil
}

// authenticateForm verifies the signature of the policy in an HTML form.
func (q *request) authenticateForm(fields map[string]string) error {
	p, claimed, refusal := sigv4.ParsePolicy(func(name string) string { return fields[name] })
	if refusal != nil {
		return signatureError(refusal)
	}
	if !claimed {
		q.known(objects.Account{})
		return nil
	}
	q.auditInfo.auth, q.auditInfo.formDate, q.auditInfo.sigV2 = ByForm, p.Timestamp(), p.Timestamp() == ""
	if refusal := p.CheckScope(q.h.regionFor(p.Region())); refusal != nil {
		return signatureError(refusal)
	}
	return q.identify(claim{accessKey: p.AccessKey, token: fields["x-amz-security-token"], service: "s3"}, func(secret string) *sigv4.Error { return q.h.verifier.CheckPolicy(&p, secret) })
}

// claim is what a request states about its signer.
type claim struct {
	accessKey string
	token     string    // of a session, or ""
	service   string    // service for which the request is signed
	at        time.Time // when it was signed; zero: unknown
	presigned bool      // for later use by others
}

// identify is the only lookup of an access key, regardless of how a request names it. The key's owner becomes the
// caller if prove confirms that the request was signed with the key's secret. Accounts from the configuration cost one
// map lookup.
func (q *request) identify(c claim, prove func(secret string) *sigv4.Error) error {
	failures := &q.h.failures
	if q.auditInfo.accessKey = c.accessKey; c.presigned {
		q.auditInfo.auth = ByQuery
	} else if q.auditInfo.auth != ByForm {
		q.auditInfo.auth = ByHeader
	}
	if failures.Refuses(q.r.RemoteAddr, c.accessKey) {
		return s3err.New(s3err.SlowDown, "")
	}
	var holder credentials.Holder
	var err error
	secret, acct, ok := q.h.cfg.Accounts(c.accessKey)
	switch {
	case ok && c.token == "":
		holder.Secret, holder.Account = secret, acct
	case q.h.cfg.Credentials == nil && !ok:
		err = s3err.New(s3err.InvalidAccessKeyId, "", s3err.Field{Name: "AWSAccessKeyId", Value: c.accessKey})
	case q.h.cfg.Credentials == nil || ok:
		err = s3err.New(s3err.InvalidToken, "The access key is none of a session, and has no token (x-amz-security-token).")
	default:
		holder, err = q.h.cfg.Credentials.Find(q.r.Context(), c.accessKey, c.token, q.usedAt(c))
	}
	if err == nil {
		if refusal := prove(holder.Secret); refusal != nil {
			err = signatureError(refusal)
		}
	}
	if err != nil {
		return q.failed(c, err)
	}
	if holder.Used != nil {
		holder.Used(c.service)
	}
	q.secret = holder.Secret
	q.known(holder.Account)
	return nil
}

// usedAt returns the time at which a session must still be valid. It is the client's time, which may be wrong by as
// much as signatures allow.
func (q *request) usedAt(c claim) time.Time {
	now := q.h.cfg.Now()
	if c.presigned || c.at.IsZero() || now.Before(c.at) {
		return now
	}
	return c.at
}

// failed counts errors that clients cause when they guess keys. Clients that do this too often get only SlowDown.
func (q *request) failed(c claim, err error) error {
	switch s3err.From(err).Code {
	case s3err.InvalidAccessKeyId:
		c.accessKey = "" // so that unknown keys count together
	case s3err.InvalidToken, s3err.SignatureDoesNotMatch:
	default:
		return err
	}
	if q.h.failures.Count(q.r.RemoteAddr, c.accessKey) {
		return err
	}
	return s3err.New(s3err.SlowDown, "")
}

// known sets the caller, and describes the request for authorization.
func (q *request) known(acct objects.Account) {
	ip, _, err := net.SplitHostPort(q.r.RemoteAddr)
	if err != nil {
		ip = "" // not every connection has an address
	}
	q.acct = acct
	version, _ := q.param("versionId")
	upload, _ := q.param("uploadId")
	q.acct.Request = objects.Request{
		Action: q.op.actionOf(version), Also: q.alsoAsks(), GrantsTo: q.grantsTo(), SourceAction: q.op.sourceAction, ID: q.id, HostID: q.h.cfg.HostID, SourceIP: ip, AccessKey: q.auditInfo.accessKey,
		Owner: q.hdr("X-Amz-Expected-Bucket-Owner"), SourceOwner: q.hdr("X-Amz-Source-Expected-Bucket-Owner"), VersionID: version, UploadID: upload, Keys: q,
	}
	q.acct.Request.ContinuesUpload = upload != "" && q.continuesUpload()
	q.acct.Request.ReadersSeeMissing = q.hasMinIOErrors() && q.op.name != "GetObjectAttributes"
	if q.h.cfg.Audit != nil || q.h.cfg.Usage != nil {
		q.acct.Request.Seen, q.acct.Request.SourceSeen = &q.auditInfo.seen, &q.auditInfo.source
	}
	if q.throttle.enabled {
		q.acct.Request.Throttle = q
	}
}

// token returns the session token of temporary credentials, or "".
func (q *request) token() string {
	if v := q.hdr("X-Amz-Security-Token"); v != "" {
		return v
	}
	for i := range q.params {
		if strings.EqualFold(q.params[i].name, "X-Amz-Security-Token") {
			return q.params[i].value
		}
	}
	return ""
}

// hoist treats the x-amz-* parameters of a presigned URL as the headers that they replace. It omits the checksum of an
// empty body, which SDKs put into the URL if they sign it without knowing the body.
func (q *request) hoist() error {
	q.hoisted = true
	for _, p := range q.params {
		if !hasPrefixFold(p.name, "x-amz-") {
			continue
		}
		name := http.CanonicalHeaderKey(p.name)
		switch name {
		case "X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Date", "X-Amz-Expires", "X-Amz-Signedheaders", "X-Amz-Signature",
			"X-Amz-Content-Sha256", "X-Amz-Security-Token", "X-Amz-Sdk-Checksum-Algorithm":
			continue
		}
		if strings.HasPrefix(name, "X-Amz-Checksum-") && isEmptyChecksum(checksumOfHeader(name), p.value) {
			continue
		}
		if err := checkAsHeader(p.name, p.value); err != nil {
			return err
		}
		if _, there := q.r.Header[name]; !there {
			q.r.Header[name] = []string{p.value}
		}
	}
	return nil
}

// checkAsHeader rejects a form field or a query parameter that replaces a header but is not valid as one.
func checkAsHeader(name, value string) error {
	if headerName(strings.ToLower(name)) && !strings.ContainsFunc(value, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }) {
		return nil
	}
	return s3err.New(s3err.InvalidArgument, "What stands for a header must have the name and value of one.",
		s3err.Field{Name: "ArgumentName", Value: errs.Clip(name)}, s3err.Field{Name: "ArgumentValue", Value: errs.Clip(value)})
}

// signatureError converts an error of package sigv4 to an S3 error.
func signatureError(e *sigv4.Error) *s3err.Error {
	c, ok := s3err.Lookup(e.Code)
	if !ok {
		return &s3err.Error{Code: s3err.AccessDenied, Err: e}
	}
	out := s3err.Explain(c, e.Message, e.Detail)
	for _, f := range e.Fields {
		out.Fields = append(out.Fields, s3err.Field{Name: f.Name, Value: f.Value})
	}
	return out
}
