package server

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/server/admin"
)

// audited records calls of the admin API. It never prevents a call, because some calls fix the problems that prevent
// recording.
func (s *Server) audited(next http.Handler) http.Handler {
	var calls atomic.Uint64
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/v1/") {
			next.ServeHTTP(w, r)
			return
		}
		wanted := s.core.Audit.Wanted() != 0
		c := &s3api.Call{
			ID: fmt.Sprintf("%016X", uint64(s.started.UnixNano())+calls.Add(1)), Received: s.env.Now(), Service: "admin", Action: "admin:" + adminName(r), Operation: adminName(r), ObjectSize: -1,
			ReadOnly: r.Method == http.MethodGet || r.URL.Path == "/v1/audit/records", UserAgent: r.UserAgent(), Method: r.Method, Host: r.Host, TLS: r.TLS, Auth: s3api.ByHeader, Params: queryOf(r),
		}
		c.SourceIP, _, _ = net.SplitHostPort(r.RemoteAddr)
		c.AccessKey = admin.ClaimedAccessKey(r)
		t := &tally{ResponseWriter: w, status: http.StatusOK}
		began := time.Now()
		defer func() { // even if the handler aborted its connection
			if !wanted && s.core.Audit.Wanted() == 0 { // the call that starts or stops the trail is also recorded
				return
			}
			c.Took, c.Status, c.BytesOut = time.Since(began), t.status, t.bytes
			switch {
			case t.status == http.StatusUnauthorized || t.status == http.StatusForbidden:
				c.ErrorCode, c.Message = "AccessDenied", strings.TrimSpace(string(t.why))
			case t.status >= 400:
				c.ErrorCode = http.StatusText(t.status)
			}
			if err := s.core.Audit.Record(c); err != nil {
				s.env.Logger.Error("failed to record admin API call", "operation", c.Operation, "err", err)
			}
		}()
		ctx := context.WithValue(r.Context(), adminCallKey{}, c)
		next.ServeHTTP(t, r.WithContext(context.WithValue(ctx, adminCallerKey{}, &c.Account)))
	})
}

// adminCallKey is the key of the *s3api.Call in the context of a call of the admin API.
type adminCallKey struct{}

// addAuditParam adds a value that is not in the query to the record of an admin call.
func addAuditParam(ctx context.Context, name, value string) {
	if c, ok := ctx.Value(adminCallKey{}).(*s3api.Call); ok {
		c.Params = append(c.Params.(s3api.ParamPairs), [2]string{name, value})
	}
}

// adminCallerKey is the key of the *objects.Account in the context of a call of the admin API. The call's record
// contains this account. It is set only for callers that have proven that they have the credentials.
type adminCallerKey struct{}

func setAdminCaller(ctx context.Context, who objects.Account) {
	if a, ok := ctx.Value(adminCallerKey{}).(*objects.Account); ok {
		*a = who
	}
}

// adminCaller returns the caller of the admin API, or the zero Account if the caller has not proven that it has
// credentials.
func adminCaller(ctx context.Context) (who objects.Account) {
	if a, ok := ctx.Value(adminCallerKey{}).(*objects.Account); ok {
		who = *a
	}
	return who
}

// adminName returns the name of a call, made from its method and path, such as PostClusterLeave.
func adminName(r *http.Request) string {
	name := r.Method[:1] + strings.ToLower(r.Method[1:])
	for part := range strings.SplitSeq(strings.TrimPrefix(r.URL.Path, "/v1/"), "/") {
		for word := range strings.SplitSeq(part, "-") {
			if word != "" {
				name += strings.ToUpper(word[:1]) + word[1:]
			}
		}
	}
	return name
}

// queryOf returns the parameters of an admin call, none of which is a secret.
func queryOf(r *http.Request) s3api.ParamPairs {
	var q s3api.ParamPairs
	for name, values := range r.URL.Query() {
		q = append(q, [2]string{name, values[0]})
	}
	return q
}

// tally records the status and size of a response.
type tally struct {
	http.ResponseWriter
	status int
	begun  bool
	bytes  int64
	why    []byte // the start of an error response
}

const whyMax = 1000 // bytes of an error response that its record contains

// WriteHeader implements http.ResponseWriter.
func (t *tally) WriteHeader(status int) {
	if !t.begun {
		t.status, t.begun = status, true
	}
	t.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (t *tally) Write(p []byte) (int, error) {
	t.begun = true
	if t.status == http.StatusUnauthorized || t.status == http.StatusForbidden {
		t.why = append(t.why, p[:min(len(p), whyMax-len(t.why))]...)
	}
	n, err := t.ResponseWriter.Write(p)
	t.bytes += int64(n)
	return n, err
}

// Unwrap gives http.ResponseController access.
func (t *tally) Unwrap() http.ResponseWriter { return t.ResponseWriter }
