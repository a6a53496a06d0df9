package s3api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/objects"
	"cairn/s3api/wire/routing"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// ServeHTTP processes a request in the pipeline.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h.cfg.MinIO != nil && h.serveHealth(w, r) {
		routing.Abandon(w, r)
		return
	}
	q := h.requests.Get().(*request)
	q.begin(h, w, r)
	// Deferred, because a response that breaks after its first byte panics with http.ErrAbortHandler.
	defer q.finish()
	if !q.join(h.admission.addressParty(r.RemoteAddr), addressShare) {
		q.release() // a refusal that the client does not take holds nothing
		q.fail(s3err.New(s3err.SlowDown, ""))
		return
	}
	err := q.admit()
	var resp *response
	if err == nil {
		resp, err = q.serve()
	}
	if err == nil {
		err = q.send(resp)
	}
	if err != nil {
		if q.unproven { // its refusal can take long, and must not keep out signed calls
			_ = q.joinAccount()
		}
		q.fail(err)
	}
}

// finish counts the request and releases what it held.
func (q *request) finish() {
	h := q.h
	q.release()
	if q.body != nil {
		q.bytesIn = q.body.size - q.body.left
		q.body.close()
	}
	if m := h.cfg.Metrics; m != nil && !q.isSubrequest {
		m.Request(q.op.name, q.status, q.bytesIn, q.bytesOut, time.Since(q.started))
	}
	if h.cfg.Usage != nil {
		q.countUsage()
	}
	if h.cfg.Audit != nil {
		q.auditFinish()
	}
	if q.isTraced() {
		q.traceFinish()
	}
	q.end()
	h.requests.Put(q)
}

// serve parses, authenticates, checks and handles the request.
func (q *request) serve() (*response, error) {
	parseErr := q.parse()
	if q.op == q.h.routes.minio { // never for web pages
		return q.serveMinIO()
	}
	if err := q.refuseOwnRequest(); err != nil {
		return nil, err
	}
	q.applyCORS()
	switch q.op {
	case q.h.routes.query:
		return q.serveQuery()
	case q.h.routes.json:
		return q.serveJSON()
	}
	if resp := q.redirectToConsole(); resp != nil {
		return resp, nil
	}
	if err := q.refuseExtension(); err != nil {
		return nil, err
	}
	if parseErr != nil || !q.op.open {
		if err := q.authenticate(); err != nil {
			return nil, err
		}
		if q.acct.ID == "" && q.openedInBrowser() && q.h.cfg.ConsoleHint != nil {
			return nil, s3err.New(s3err.AccessDenied, "Access Denied. This address is for S3 clients. "+q.h.cfg.ConsoleHint(q.r.Host))
		}
		if q.acct.ID == "" && (parseErr != nil || q.op.handle == nil || q.bucket == "" || q.op.name == "CreateBucket") {
			return nil, s3err.New(s3err.AccessDenied, "") // no policy could allow it, and strangers are not told what there is
		}
	}
	if parseErr != nil {
		return nil, parseErr
	}
	if err := q.joinAccount(); err != nil {
		return nil, err
	}
	if !q.op.open && q.op.name != opReplicate { // these count later: see postObject and siteThrottle
		if err := q.admitUser(); err != nil {
			return nil, err
		}
	}
	if q.op.handle == nil {
		return nil, q.inOrder(s3err.New(s3err.NotImplemented, "The operation "+q.op.name+" is not implemented.", s3err.Field{Name: "Operation", Value: q.op.name}))
	}
	if err := q.checkName(); err != nil {
		return nil, err
	}
	err := q.checkParams()
	if err == nil {
		err = q.checkHeaders()
	}
	if err == nil {
		err = q.reserveRules()
	}
	if err == nil {
		var resp *response
		if resp, err = q.op.handle(q); err == nil {
			return resp, nil
		}
	}
	return nil, q.inOrder(err)
}

// inOrder returns what a request is rejected for if it has several faults: err is the one that was found. As AWS does,
// it reports a bucket that does not exist first, then missing permissions, and only then what is wrong with headers,
// parameters and the body. The check is made only for faulty requests, so that the others do not pay for it.
func (q *request) inOrder(err error) error {
	switch e := s3err.From(err); {
	case !validBucketName(q.bucket) || q.op.scope == control || q.op.name == "CreateBucket":
		return err
	case e.Code == s3err.InvalidBucketOwnerAWSAccountID: // which no bucket belongs to, so that access would always be denied
		return err
	case e.Code.Status() != http.StatusBadRequest && e.Code != s3err.MissingContentLength && e.Code != s3err.NotImplemented && e.Code != s3err.NoSuchUpload:
		return err // these are found in the bucket
	}
	if first := q.mayEnter(); errs.Is(first, errs.NoSuchBucket) || errs.Is(first, errs.AccessDenied) {
		if q.body != nil {
			q.body.failed = nil // it would take precedence, see describe
		}
		return first
	}
	return err
}

// mayEnter returns NoSuchBucket or AccessDenied if the request cannot do anything in its bucket, whatever it says.
func (q *request) mayEnter() error {
	ctx := q.r.Context()
	switch {
	case q.op.open: // it may have failed before it was known who asks
		_, err := q.h.backend.CORS(ctx, q.bucket)
		return err
	case q.key != "":
		return q.h.backend.Authorize(ctx, q.acct, q.bucket, q.key)
	}
	acct := q.acct
	acct.Request.PerKey = q.op.name == "DeleteObjects"
	_, err := q.h.backend.HeadBucket(ctx, acct, q.bucket)
	return err
}

// response is the result of an operation, except its headers (request.set).
type response struct {
	status int // 0 is 200
	xml    bool
	json   bool   // what is written is JSON, and no XML
	query  bool   // it is an answer of AWS's query protocol
	other  string // the Content-Type of what is none of these
	stream *stream
}

func (q *request) ok() *response { return &q.resp }

func (q *request) withStatus(status int) *response {
	q.resp.status = status
	return &q.resp
}

// document begins an XML response.
func (q *request) document(root string) {
	q.resp.xml = true
	q.out.B = q.out.B[:0]
	q.out.Start(root, true)
}

// writeHeader sends status and headers. They cannot be changed afterwards.
func (q *request) writeHeader(status int, length int64) {
	q.releasePage()
	q.status = status
	q.auditResponse(length)
	q.settleBody()
	h := q.w.Header()
	q.values = append(q.values[:0], q.id, q.h.cfg.HostID, "cairn", "")
	for i := range q.headers {
		q.values = append(q.values, q.headers[i].value)
	}
	v := q.values
	h["x-amz-request-id"], h["x-amz-id-2"], h["Server"] = v[0:1:1], v[1:2:2], v[2:3:3]
	if length >= 0 && status != http.StatusNotModified && status != http.StatusNoContent {
		v[3] = strconv.FormatInt(length, 10)
		h["Content-Length"] = v[3:4:4]
	}
	for i := range q.headers {
		h[q.headers[i].name] = v[4+i : 5+i : 5+i]
	}
	q.armWrite() // also for what has no body
	q.w.WriteHeader(status)
}

const (
	drainMax      = 5 * time.Second // how long a client may take to send what is left of a body that nobody wants
	drainBytesMax = 256 << 10       // how much of it is taken, so that the connection can be kept; net/http has the same limit
)

// settleBody ensures that client and server agree on where the next request begins after this response.
//
// A client that requested 100 Continue waits for it. If it gets another response first, it expects that response to end
// the connection: botocore misreads the next response on it. So the server sends either the 100 or "Connection: close".
// net/http does this for all bodies except empty ones.
func (q *request) settleBody() {
	if q.r.ContentLength == 0 {
		if q.expects {
			q.armWrite()
			q.w.WriteHeader(http.StatusContinue)
		}
		return
	}
	if q.body != nil {
		if q.body.ended {
			return
		}
		q.body.armed = time.Time{} // so that its end does not take the deadline away
	}
	// net/http waits for the rest of a body before it sends the response, to keep the connection. The deadline ends with
	// this request, because net/http sets its own for the next one.
	http.NewResponseController(q.w).SetReadDeadline(time.Now().Add(min(drainMax, q.h.cfg.IdleTimeout)))
	if q.expects && !q.closes() {
		q.drainExpected()
	}
}

// closes reports whether the response announces the end of the connection.
func (q *request) closes() bool {
	return slices.ContainsFunc(q.headers, func(h header) bool { return h.name == "Connection" })
}

// drainExpected does for a client that requested 100 Continue what net/http does only for others. If the client was
// told to continue, a small rest of the body is read. Otherwise, the connection is closed, except for reading a little
// longer: a client that sends without waiting would lose the response.
func (q *request) drainExpected() {
	rest := q.r.Body
	limit := int64(drainBytesMax)
	if q.body == nil || q.body.began.IsZero() { // to read would be to say 100 Continue
		rest, limit = io.NopCloser(strings.NewReader("more")), 0
	}
	q.wait()
	io.Copy(io.Discard, http.MaxBytesReader(q.w, rest, limit)) // past the limit it has the connection closed in that way
}

// pieceBytes is how much of a response a client must receive within IdleTimeout.
const pieceBytes = 64 << 10

// A fast client gets larger pieces, which need fewer packets and wake-ups.
const (
	fastPieceBytes = 384 << 10
	fastRate       = 4 << 20 // bytes per second, on average since the response began
)

// piece returns how much of a response to write at once. The buffers of a connection make every client seem fast at
// first. So a piece is at most a quarter of what was sent. A client that has filled large buffers must drain a large
// part of them anyway before the kernel wakes the writer.
func (q *request) piece() int {
	sent := q.bytesOut
	if q.provenFast {
		sent += 4 * fastPieceBytes
	}
	if sent < 8*pieceBytes || !isFast(sent, q.began) {
		return pieceBytes
	}
	return int(min(sent/4/pieceBytes*pieceBytes, fastPieceBytes))
}

// write sends bytes of the response's body, piece by piece. It disconnects a client that receives nothing for
// IdleTimeout, or that is slower than slowest while others need its capacity.
func (q *request) write(p []byte) (n int, err error) {
	q.wait()
	for err == nil && n < len(p) {
		var m int
		if q.armWrite() {
			if err = q.tooSlow("answer", q.bytesOut, q.began); err != nil {
				break
			}
		}
		m, err = q.writePiece(p[n:min(n+q.piece(), len(p))])
		n, q.bytesOut = n+m, q.bytesOut+int64(m)
	}
	return n, err
}

// armWrite gives the client IdleTimeout from now to receive what is written next, and reports whether it moved the
// deadline. It does not move the deadline for every piece, because that would cost too much. At the end, the deadline
// stays: net/http still has to send what it has buffered, and removes the deadline before the next request.
func (q *request) armWrite() bool {
	now := time.Now()
	if now.Sub(q.armed) <= q.h.cfg.IdleTimeout/4 {
		return false
	}
	if q.armed = now; q.began.IsZero() {
		q.began = now
	}
	http.NewResponseController(q.w).SetWriteDeadline(now.Add(q.h.cfg.IdleTimeout)) // not every ResponseWriter has one
	return true
}

// send encodes a response. An error means that nothing was sent yet.
func (q *request) send(resp *response) error {
	if resp.stream != nil {
		return resp.stream.send()
	}
	status := resp.status
	if status == 0 {
		status = http.StatusOK
	}
	if !resp.xml {
		if q.r.Method == http.MethodHead {
			q.writeHeader(status, -1)
		} else {
			q.writeHeader(status, 0)
		}
		return nil
	}
	if err := q.holdAnswer(); err != nil {
		return err
	}
	switch {
	case resp.other != "":
		q.set("Content-Type", resp.other)
	case resp.json:
		q.set("Content-Type", "application/json")
	case resp.query:
		q.set("Content-Type", "text/xml")
	default:
		q.set("Content-Type", "application/xml")
	}
	q.writeHeader(status, int64(len(q.out.B)))
	q.write(q.out.B) // an error is the client's: it is gone
	return nil
}

// refuse sets the headers of an error response, and records the error for the operator.
func (q *request) refuse(err error) (e *s3err.Error, status int) {
	q.releasePage()
	q.pauseRejected()
	e = q.describe(err)
	q.headers = q.headers[:q.kept]
	for _, f := range e.Header {
		q.set(f.Name, f.Value)
	}
	q.setErrorRegion(e.Code)
	status = e.Code.Status()
	if status == http.StatusServiceUnavailable {
		q.set("Retry-After", "1")
	}
	q.log(e, status)
	if q.op != q.h.routes.query && q.op != q.h.routes.json {
		denied := isRefusal(e)
		if q.hasMinIOErrors() && q.op.name != opReplicate {
			e, status = q.asAtMinIO(e)
		}
		if denied || isRefusal(e) {
			q.noteRefusal(q.acct.Request.Action, err)
		}
	}
	q.auditInfo.refused, q.auditInfo.why = e, err
	return e, status
}

// fail sends an error. Responses to HEAD have no body.
func (q *request) fail(err error) {
	e, status := q.refuse(err)
	if q.r.Method == http.MethodHead {
		q.writeHeader(status, -1)
		return
	}
	switch q.op {
	case q.h.routes.query:
		q.refuseQuery(err)
		return
	case q.h.routes.json:
		q.refuseJSON(err)
		return
	}
	w := &q.out
	w.B = w.B[:0]
	wrapped := q.op.scope == control
	if wrapped {
		w.Start("ErrorResponse", false)
		w.Open("Error")
	} else {
		w.Start("Error", false)
	}
	w.Raw("Code", e.Code.String())
	w.Message("Message", shortened(e.Text()))
	for _, f := range e.Fields {
		w.Text(f.Name, shortened(f.Value))
	}
	if detail := e.Explanation(); detail != "" {
		w.Text("Detail", shortened(detail))
	}
	w.Text("Resource", unescape(q.path, false))
	w.Raw("RequestId", q.id)
	w.Text("HostId", q.h.cfg.HostID)
	w.Close("Error")
	if wrapped {
		w.Raw("RequestId", q.id)
		w.Close("ErrorResponse")
	}
	q.set("Content-Type", "application/xml")
	q.writeHeader(status, int64(len(w.B)))
	q.write(w.B)
	if status == http.StatusServiceUnavailable {
		q.linger()
	}
}

// linger discards the large body of a rejected request, for up to the deadline of settleBody. Many clients read the
// response only after they have sent everything, and would see a reset connection instead of the 503.
func (q *request) linger() {
	sending := !q.expects || (q.body != nil && !q.body.began.IsZero())
	if q.r.ProtoMajor != 1 || q.r.ContentLength <= drainBytesMax || !sending || (q.body != nil && q.body.ended) {
		return
	}
	q.release()
	q.held.Release()
	q.in = nil
	if http.NewResponseController(q.w).Flush() == nil {
		_, _ = io.Copy(io.Discard, q.r.Body) // an error means that the client has stopped, or is too slow
	}
}

// errorTextMax limits each text of an error response, in bytes. It may repeat a value from the request, and no budget
// covers it.
const errorTextMax = 16 << 10

func shortened(text string) string {
	if len(text) <= errorTextMax {
		return text
	}
	return strings.ToValidUTF8(text[:errorTextMax], "") + "..."
}

// describe converts any error to a response with the elements that S3 returns with its code.
func (q *request) describe(err error) *s3err.Error {
	// The body's own error is more specific than what the store made of it.
	if q.body != nil && q.body.failed != nil {
		err = q.body.failed
	}
	e := *s3err.From(q.special(err)) // a copy: the original may be shared
	switch {
	case e.Code == s3err.MalformedXML && q.body != nil && q.body.size == 0 && q.op.scope == bucket && q.op.method == http.MethodPut: // for objects AWS leaves it at that
		e.Code, e.Message = s3err.MissingRequestBodyError, ""
	case errors.As(err, new(*objects.WrongKeyError)):
		e.Message = "Requests specifying Server Side Encryption with Customer provided keys must provide the correct secret key."
	case e.Code == s3err.NoSuchBucket && q.minioHint() != "":
		e.Detail = q.minioHint()
	case errs.Is(err, errs.IsDeleteMarker):
		q.describeMarker(&e, err)
	case e.Code == s3err.NoSuchKey && (q.op.name == "GetObject" || q.op.name == "HeadObject"):
		// This is not in S3's documentation, but clients that were written for it expect this header.
		e.Header = append(e.Header, s3err.Field{Name: "x-amz-delete-marker", Value: "false"})
	}
	if len(e.Fields) > 0 {
		return &e
	}
	add := func(name, value string) {
		if value != "" {
			e.Fields = append(e.Fields, s3err.Field{Name: name, Value: errs.Clip(value)})
		}
	}
	switch e.Code {
	case s3err.NoSuchBucket, s3err.BucketNotEmpty, s3err.BucketAlreadyExists, s3err.BucketAlreadyOwnedByYou:
		add("BucketName", q.bucket)
	case s3err.NoSuchKey:
		e.Fields = append(e.Fields, s3err.Field{Name: "Key", Value: string(q.key)})
	case s3err.NoSuchVersion:
		e.Fields = append(e.Fields, s3err.Field{Name: "Key", Value: string(q.key)})
		v, _ := q.param("versionId")
		add("VersionId", v)
	case s3err.NoSuchUpload:
		v, _ := q.param("uploadId")
		add("UploadId", v)
	case s3err.InvalidRange:
		add("RangeRequested", cmp.Or(q.hdr("X-Amz-Copy-Source-Range"), q.hdr("Range")))
		if r, ok := errors.AsType[*objects.RangeError](err); ok { // by which clients that begin with a range see that an object is empty
			add("ActualObjectSize", itoa(r.Size))
			e.Header = append(e.Header, s3err.Field{Name: "Content-Range", Value: "bytes */" + itoa(r.Size)})
		}
	case s3err.MethodNotAllowed:
		add("Method", q.r.Method)
	case s3err.PreconditionFailed:
		add("Condition", q.failedCondition())
	case s3err.InvalidObjectState:
		if a, ok := errors.AsType[*objects.ArchivedError](err); ok {
			add("StorageClass", classOf(string(a.Class)))
			add("AccessTier", archiveTier(a.Tier))
		}
	}
	return &e
}

// failedCondition names the condition that did not hold, as AWS does. If the request has several, it is the first that
// is checked.
func (q *request) failedCondition() string {
	for _, name := range [...]string{"If-Match", "If-Unmodified-Since", "If-None-Match", "x-amz-copy-source-If-Match", "x-amz-copy-source-If-Unmodified-Since", "x-amz-copy-source-If-None-Match",
		"x-amz-copy-source-If-Modified-Since"} {
		if q.r.Header.Get(name) != "" {
			return name
		}
	}
	return ""
}

// log logs what the operator must know: responses about internal errors. Rejected requests are counted, not logged.
func (q *request) log(e *s3err.Error, status int) {
	if status < 500 || status == http.StatusNotImplemented || e.Err == nil || errors.Is(e.Err, context.Canceled) {
		return
	}
	level := slog.LevelWarn
	switch e.Code {
	case s3err.InternalError:
		level = slog.LevelError
	case s3err.SlowDown, s3err.InsufficientStorage:
		level = slog.LevelDebug // one line per refused request would make a burst worse
	}
	q.h.cfg.Logger.Log(q.r.Context(), level, "request failed", "operation", q.op.name, "bucket", q.bucket, "request", q.id, "code", e.Code.String(), "error", e.Err.Error())
}

func itoa(n int64) string { return strconv.FormatInt(n, 10) }
