package s3api

import (
	"cmp"
	"errors"
	"strings"
	"sync"
	"time"

	"cairn/s3api/wire/query"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// Refusal is a request that was denied because of its sender. Why is for the operator: the client gets no more
// information than from S3.
type Refusal struct {
	ID        string // x-amz-request-id
	Time      time.Time
	Operation string // GetObject
	Action    string // s3:GetObject; "" if there is none
	Bucket    string
	Key       string
	Account   string // its name; "": anonymous
	Who       string // ARN of the user or session; "": the account itself, or anonymous
	Address   string // of the client, with its port
	Why       string
	Groups    []string // mapped groups of the caller; the texts are shared with its identity
}

// refusalsMax limits how many refusals are stored. Each one has at most about 2 KiB, and its groups.
const refusalsMax = 1000

// Refusals stores the most recent requests that were denied. The zero value is ready for use. Safe for concurrent use.
type Refusals struct {
	mu   sync.Mutex
	last [refusalsMax]Refusal
	next int
}

func (r *Refusals) add(one Refusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last[r.next] = one
	r.next = (r.next + 1) % refusalsMax
}

// Find returns the refusal of the request with this ID.
func (r *Refusals) Find(id string) (Refusal, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.last {
		if r.last[i].ID == id && id != "" {
			return r.last[i], true
		}
	}
	return Refusal{}, false
}

// isRefusal reports whether an error means that the caller is not allowed to do something, or could not be
// authenticated.
func isRefusal(e *s3err.Error) bool {
	switch e.Code {
	case s3err.AccessDenied, s3err.InvalidAccessKeyId, s3err.SignatureDoesNotMatch, s3err.InvalidToken, s3err.ExpiredToken, s3err.RequestTimeTooSkewed,
		s3err.AuthorizationHeaderMalformed, s3err.AuthorizationQueryParametersError:
		return true
	}
	return errs.Is(e.Err, errs.AccessDenied) // S3 has other codes for some of these errors
}

// noteRefusal stores why the request was denied. It copies everything, because the request's memory is reused.
func (q *request) noteRefusal(action string, err error) {
	if q.h.cfg.Refusals == nil {
		return
	}
	one := Refusal{ID: q.id, Time: q.h.cfg.Now(), Operation: strings.Clone(q.op.name), Action: strings.Clone(action), Bucket: strings.Clone(errs.Clip(q.bucket)), Key: strings.Clone(string(q.key[:min(len(q.key), 1024)])),
		Account: strings.Clone(q.acct.DisplayName), Address: strings.Clone(q.r.RemoteAddr), Why: reason(err)}
	if id := q.acct.Identity; id != nil {
		one.Who = id.ARN
		for _, g := range id.Groups {
			one.Groups = append(one.Groups, g.Label)
		}
	}
	q.h.cfg.Refusals.add(one)
}

// reason returns an error in words: its cause, if it has one.
func reason(err error) string {
	if asked, ok := errors.AsType[*query.Error](err); ok {
		return cmp.Or(asked.Why, asked.Message)
	}
	var refusal *s3err.Error
	if errors.As(err, &refusal) && refusal.Err == nil {
		return cmp.Or(refusal.Explanation(), refusal.Text())
	}
	var known *errs.Error
	if errors.As(err, &known) && known.Detail != "" {
		return known.Detail
	}
	return err.Error()
}
