package s3api

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/s3api/wire/query"
	"cairn/s3api/wire/s3err"
	"cairn/storage"
)

// Audit is notified of every request that gets a response, and can reject requests before they begin. All methods are
// called concurrently, in the path of each request.
type Audit interface {
	// Wanted returns when Audit must be notified of a request that begins now; 0: not at all, except for requests to
	// buckets with access logs.
	Wanted() Moment
	// Admit rejects a request before anything is done for it, because it could not be recorded. It is called only if
	// Wanted did not return 0.
	Admit() error
	// BeforeResponse is called before the first byte of the response is sent. It returns when the record is as durable as
	// promised. If it returns an error, the client gets no response, because otherwise there could be a change without a
	// record.
	BeforeResponse(c *Call) error
	// End is called after the response. This happens for all requests if Wanted returned AtEnd, for those whose response
	// was cut off after the call of BeforeResponse (Call.Cut), and for those to buckets with access logs.
	End(c *Call)
}

// Moment specifies when Audit is notified of a request.
type Moment uint8

const (
	BeforeResponse Moment = 1 << iota
	AtEnd
)

// Call describes a request to Audit. The Call and everything that it refers to are valid only until the method that
// receives it returns.
type Call struct {
	ID, HostID string    // x-amz-request-id, x-amz-id-2
	Received   time.Time // when it arrived
	Took       time.Duration
	Turned     time.Duration // until the response began

	Service   string // AWS's name: s3, iam, sts, kms
	Operation string // GetObject; Unknown if there is none
	Action    string // s3:GetObject; "" if there is none
	Data      bool   // it is about objects, not about their management
	ReadOnly  bool

	Bucket     string
	Key        string
	VersionID  string // requested or written version
	CopySource string // x-amz-copy-source
	Params     Params // of the query, or of the form of another service; without signatures, tokens and secrets

	Account   objects.Account // caller; without an ID, it is anonymous
	AccessKey string          // as in the request; verified only if Account has an ID
	Auth      Auth
	SigV2     bool // signed with the old Signature Version 2
	SourceIP  string
	UserAgent string
	Referer   string
	Host      string
	Method    string
	Path      string // as received
	Query     string // as received: see AppendURI
	Proto     string // HTTP/1.1
	TLS       *tls.ConnectionState

	Status     int
	ErrorCode  string // "": none
	Message    string // for the client
	Why        error  // reason for the operator; nil: nothing beyond Message
	BytesIn    int64  // of the body, decoded
	BytesOut   int64  // of the response's body
	ObjectSize int64  // -1: the request is about no object
	Encryption string // x-amz-server-side-encryption of the response, or SSE-C
	Keys       []KeyResult
	Cut        bool // the client did not receive the entire response, or it was interrupted

	Owner, Logging             string // of the bucket: its owner's canonical ID, and the destination of its access logs; "": none, or unknown
	SourceOwner, SourceLogging string // of a copy's source
	// Source of a copy.
	SourceBucket, SourceKey, SourceVersion string
}

// Params are the parameters of a call.
type Params interface {
	// ParamAt returns parameter i; ok is false after the last one. Parameters with an empty name must be skipped.
	ParamAt(i int) (name, value string, ok bool)
}

// Auth is how a request was signed.
type Auth uint8

const (
	Unsigned Auth = iota
	ByHeader
	ByQuery
	ByForm
)

// KeyResult is the result for one key of a DeleteObjects, or for one version that another site has sent.
type KeyResult struct {
	Key, VersionID string
	ErrorCode      string // "": success
	Why            error
	Marker         bool // a delete marker was created
	Written        bool // the version was to be stored or changed, not deleted
}

// auditInfo is the information about a request that is kept for Audit.
type auditInfo struct {
	moment       Moment
	before       bool  // BeforeResponse was called
	length       int64 // of the response, as passed to BeforeResponse
	accessKey    string
	auth         Auth
	sigV2        bool
	formDate     string // of the signature of an upload form
	refused      *s3err.Error
	code         string // of an error of another protocol than S3
	why          error
	service      string // "" is s3
	operation    string
	params       Params
	size         int64
	sized        bool
	keys         []KeyResult
	seen, source objects.Seen
}

// isAudited reports whether the results for the parts of the request may be needed, for Audit or for access logs.
func (q *request) isAudited() bool { return q.auditInfo.moment != 0 || q.auditInfo.seen.Logging != "" }

// admit asks Config.Admit and Audit whether the request can begin. A request that is rejected here is not reported,
// because nothing was done.
func (q *request) admit() error {
	if admit := q.h.cfg.Admit; admit != nil {
		if err := admit(q.r.Context()); err != nil {
			q.auditInfo.moment = 0
			return &s3err.Error{Code: s3err.ServiceUnavailable, Message: reason(err), Err: err}
		}
	}
	if q.auditInfo.moment == 0 {
		return nil
	}
	err := q.h.cfg.Audit.Admit()
	if err == nil {
		return nil
	}
	q.auditInfo.moment = 0
	return &s3err.Error{Code: s3err.ServiceUnavailable, Message: "Nothing is done that could not be recorded: " + reason(err), Err: err}
}

// auditResponse notifies Audit of the response that is about to begin. Without a record, there is no response: the
// connection ends, which correctly means that the result is unknown.
func (q *request) auditResponse(length int64) {
	if q.auditInfo.moment&BeforeResponse == 0 || q.auditInfo.before {
		return
	}
	if length < 0 || q.r.Method == http.MethodHead || q.status == http.StatusNotModified || q.status == http.StatusNoContent {
		length = 0
	}
	q.auditInfo.before, q.auditInfo.length = true, length
	c := q.call()
	c.BytesOut = length
	err := q.h.cfg.Audit.BeforeResponse(c)
	q.h.calls.Put(c)
	if err != nil {
		q.h.cfg.Logger.Error("failed to write audit record, response withheld", "operation", q.op.name, "bucket", q.bucket, "request", q.id, "err", err)
		panic(http.ErrAbortHandler)
	}
}

// auditFinish notifies Audit of a request that has ended.
func (q *request) auditFinish() {
	t := &q.auditInfo
	cut := t.before && q.bytesOut != t.length
	if t.moment&AtEnd == 0 && !cut && t.seen.Logging == "" && t.source.Logging == "" {
		return
	}
	c := q.call()
	c.Cut = cut || !t.before && q.status == 0
	q.h.cfg.Audit.End(c)
	q.h.calls.Put(c)
}

// call returns a description of the request in its current state.
func (q *request) call() *Call {
	c, t := q.h.calls.Get().(*Call), &q.auditInfo
	*c = Call{
		ID: q.id, HostID: q.h.cfg.HostID, Received: q.started, Took: time.Since(q.started), Service: "s3", Operation: q.op.name, Action: q.acct.Request.Action,
		Data: q.op.scope == object || dataOperation(q.op.name), ReadOnly: q.r.Method == http.MethodGet || q.r.Method == http.MethodHead || q.r.Method == http.MethodOptions,
		Bucket: q.bucket, Key: string(q.key), VersionID: q.acct.Request.VersionID, CopySource: q.hdr("X-Amz-Copy-Source"), Params: q,
		Account: q.acct, AccessKey: t.accessKey, Auth: t.auth, SigV2: t.sigV2, SourceIP: q.acct.Request.SourceIP, UserAgent: q.hdr("User-Agent"), Referer: q.hdr("Referer"), Host: q.r.Host,
		Method: q.r.Method, Path: q.path, Query: q.query, Proto: q.r.Proto, TLS: q.r.TLS,
		Status: q.status, BytesIn: q.bytesIn, BytesOut: q.bytesOut, ObjectSize: -1, Keys: t.keys,
		Owner: t.seen.Owner, Logging: t.seen.Logging, SourceOwner: t.source.Owner, SourceLogging: t.source.Logging,
	}
	if c.CopySource != "" {
		if s, err := parseCopySource(c.CopySource); err == nil {
			c.SourceBucket, c.SourceKey, c.SourceVersion = s.bucket, string(s.key), s.version
		}
	}
	if !q.began.IsZero() {
		c.Turned = q.began.Sub(q.started)
	}
	if c.SourceIP == "" {
		c.SourceIP, _, _ = net.SplitHostPort(q.r.RemoteAddr) // not every connection has an address
	}
	if t.service != "" {
		c.Service, c.Operation, c.Action, c.Data, c.ReadOnly = t.service, t.operation, t.service+":"+t.operation, false, readsOnly(t.operation)
	}
	if q.op.name == opReplicate {
		call, _ := q.param("replica")
		c.ReadOnly = call == sitepb.CallState || call == sitepb.CallCompare
	}
	if t.params != nil {
		c.Params = t.params
	}
	if t.refused != nil {
		c.ErrorCode, c.Message, c.Why = t.refused.Code.String(), t.refused.Text(), t.why
	}
	if t.code != "" {
		c.ErrorCode, c.Why = t.code, t.why
	}
	if q.body != nil {
		c.BytesIn = q.body.size - q.body.left
		switch q.op.name {
		case "PutObject", "UploadPart", opPostObject:
			c.ObjectSize = q.body.size
		}
	}
	if t.sized {
		c.ObjectSize = t.size
	}
	for i := range q.headers {
		switch q.headers[i].name {
		case "x-amz-version-id":
			c.VersionID = q.headers[i].value
		case "x-amz-server-side-encryption":
			c.Encryption = q.headers[i].value
		case "x-amz-server-side-encryption-customer-algorithm":
			c.Encryption = "SSE-C"
		}
	}
	return c
}

// dataOperation reports whether an operation that names no object is nevertheless about objects, as in CloudTrail.
func dataOperation(name string) bool {
	switch name {
	case "DeleteObjects", "ListObjects", "ListObjectsV2", "ListObjectVersions", "ListMultipartUploads", "HeadBucket", opPostObject, opReplicate, "WebsiteGet", "WebsiteHead":
		return true
	}
	return false
}

// readsOnly reports whether an action of another service changes nothing, according to AWS's naming.
func readsOnly(action string) bool {
	for _, verb := range [...]string{"Get", "List", "Describe", "Lookup", "Simulate", "AssumeRole"} {
		if strings.HasPrefix(action, verb) {
			return true
		}
	}
	return false
}

// ParamAt implements Params. It returns the query parameters except those that authenticate the caller.
func (q *request) ParamAt(i int) (name, value string, ok bool) {
	if i >= len(q.params) {
		return "", "", false
	}
	if p := &q.params[i]; !proof(p.name) {
		return p.name, p.value, true
	}
	return "", "", true
}

// proof reports whether a query parameter is part of a signature, or a token.
func proof(name string) bool {
	return secretProof(name) || strings.EqualFold(name, "X-Amz-Credential") || name == "AWSAccessKeyId"
}

func secretProof(name string) bool {
	return strings.EqualFold(name, "X-Amz-Signature") || strings.EqualFold(name, "X-Amz-Security-Token") || name == "Signature"
}

// AppendURI appends the request's target as received, without signatures and tokens that could be used again.
func (c *Call) AppendURI(b []byte) []byte {
	b = append(b, c.Path...)
	if c.Query == "" {
		return b
	}
	sep := byte('?')
	for part := range strings.SplitSeq(c.Query, "&") {
		b = append(b, sep)
		sep = '&'
		if name, _, ok := strings.Cut(part, "="); ok && secretProof(unescape(name, true)) {
			b = append(append(b, name...), "=REDACTED"...)
			continue
		}
		b = append(b, part...)
	}
	return b
}

// StatusOf returns the HTTP status of an error code; 500 if the code does not exist.
func StatusOf(code string) int64 {
	if c, ok := s3err.Lookup(code); ok {
		return int64(c.Status())
	}
	return http.StatusInternalServerError
}

// Reason returns why a call was rejected, in words for the operator; "" for nil.
func Reason(err error) string {
	if err == nil {
		return ""
	}
	return reason(err)
}

// auditAction records the action of a request with a protocol other than S3. action is in the format of policies:
// iam:CreateUser.
func (q *request) auditAction(action string, params Params) {
	q.auditInfo.service, q.auditInfo.operation, _ = strings.Cut(action, ":")
	q.auditInfo.params = params
}

// auditRefusal records why such a request was rejected; nil: it was not.
func (q *request) auditRefusal(code string, why error) {
	if why == nil {
		return
	}
	var known *query.Error
	if code == "" && errors.As(why, &known) {
		code = known.Code
	}
	if code == "" {
		code = s3err.From(why).Code.String()
	}
	q.auditInfo.code, q.auditInfo.why = code, why
}

// auditDeletion records the result for one of several keys.
func (q *request) auditDeletion(key, version string, res *objects.DeleteResult, err error) {
	if !q.isAudited() && !q.isTraced() {
		return
	}
	d := KeyResult{Key: key, VersionID: version}
	if res != nil {
		d.Marker, err = res.DeleteMarker, res.Err
	}
	if err != nil {
		d.ErrorCode, d.Why = s3err.From(err).Code.String(), err
	}
	q.auditInfo.keys = append(q.auditInfo.keys, d)
}

// auditReplica records the result for a version from another site, unless that site has to send it again. A version
// that was already here is recorded too, because the request that stored it may have ended without a record.
func (q *request) auditReplica(v *sitepb.Version, res *sitepb.Result, err error) {
	if outcome := res.GetOutcome(); !q.isAudited() && !q.isTraced() || outcome == metapb.ReplicaOutcome_REPLICA_NEEDS_DATA || outcome == metapb.ReplicaOutcome_REPLICA_AHEAD {
		return
	}
	key, row := v.GetKey(), v.GetRow()
	var id storage.VersionID
	if !row.GetNullVersion() {
		id = storage.VersionID{Seq: storage.Seq(row.GetSeq()), Nonce: row.GetNonce()}
		if foreign := row.GetOrigin().GetVersionId(); storage.ValidForeignID(foreign) {
			id.Foreign = foreign
		}
	}
	removed := row.GetRemovedMs() != 0
	r := KeyResult{Key: string(key[:min(len(key), storage.KeyBytesMax)]), VersionID: id.String(), Marker: row.GetDeleteMarker() && !removed, Written: !row.GetDeleteMarker() && !removed}
	if r.Marker { // as in DeleteObjects: with an ID, the record would mean that this version was removed
		r.VersionID = ""
	}
	if err != nil {
		r.ErrorCode, r.Why = s3err.From(err).Code.String(), err
	}
	q.auditInfo.keys = append(q.auditInfo.keys, r)
}
