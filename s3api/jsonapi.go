package s3api

import (
	"net/http"
	"strings"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/wire/awsjson"
)

// asksJSON reports whether a request uses AWS's JSON protocol. Requests to KMS and similar services are POST / with an
// X-Amz-Target, which has no meaning at S3.
func (q *request) asksJSON(s scope) bool {
	return s == service && q.r.Method == http.MethodPost && q.h.cfg.JSON != nil && q.hdr("X-Amz-Target") != ""
}

// serveJSON handles such a request, as serveQuery does for the query protocol.
func (q *request) serveJSON() (*response, error) {
	if err := q.joinUnread(); err != nil {
		return nil, err
	}
	q.payload = sigv4.PayloadUnsigned
	sent, err := q.readBody(true)
	if err != nil {
		return nil, err
	}
	call, err := q.h.cfg.JSON.Find(q.hdr("X-Amz-Target"), sent)
	if err != nil {
		return nil, err
	}
	if q.auditInfo.moment != 0 {
		q.auditAction(call.Action(), paramsOfJSON(sent))
	} else if q.isTraced() {
		q.auditAction(call.Action(), nil)
	}
	if call.AccessKey, call.Who, err = q.authenticateService(call.Service(), sent, ""); err != nil {
		return nil, err
	}
	if err := q.joinAccount(); err != nil {
		return nil, err
	}
	if err := q.reserveCall(call.Action()); err != nil {
		return nil, err
	}
	call.Context, call.RequestID, call.SourceIP, call.Secure = q.r.Context(), q.id, q.acct.Request.SourceIP, q.r.TLS != nil
	call.UserAgent, call.Region, call.Time = strings.Clone(q.hdr("User-Agent")), q.h.cfg.Region, q.h.cfg.Now()
	status, answer, refused := q.h.cfg.JSON.Respond(call)
	q.auditRefusal(awsjson.CodeOf(refused), refused)
	if awsjson.IsDenied(refused) {
		q.noteRefusal(call.Action(), refused)
	}
	q.resp.xml, q.resp.other = true, q.h.cfg.JSON.ContentType(q.hdr("X-Amz-Target"))
	q.out.B = answer
	q.set("x-amzn-RequestId", q.id)
	return q.withStatus(status), nil
}

// refuseJSON is fail for such a request.
func (q *request) refuseJSON(err error) {
	if q.body != nil && q.body.failed != nil {
		err = q.body.failed
	}
	status, answer := q.h.cfg.JSON.Refuse(q.id, err)
	q.auditRefusal(awsjson.CodeOf(err), err)
	if awsjson.IsDenied(err) {
		q.noteRefusal("", err)
	}
	q.set("Content-Type", q.h.cfg.JSON.ContentType(q.hdr("X-Amz-Target")))
	q.set("x-amzn-RequestId", q.id)
	q.writeHeader(status, int64(len(answer)))
	q.write(answer)
}
