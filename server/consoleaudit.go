package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"time"

	"cairn/s3api"
	"cairn/server/console"
)

// callerLookupTimeout limits the search for the caller of a record. It does not end when the client disconnects.
const callerLookupTimeout = 2 * time.Second

// recordConsole implements console.Config.Record. It never prevents a request, because operators need the console to
// fix what prevents recording.
func (s *Server) recordConsole(r *http.Request, e *console.Event) {
	if s.core.Audit.Wanted() == 0 {
		return
	}
	c := &s3api.Call{
		ID: fmt.Sprintf("%016X", rand.Uint64()), Received: s.env.Now(), Service: "console", Action: "console:" + e.Name, Operation: e.Name, Bucket: e.Bucket, Key: e.Key, ObjectSize: -1,
		ReadOnly: r.Method == http.MethodGet, UserAgent: r.UserAgent(), Method: r.Method, Host: r.Host, TLS: r.TLS, Params: s3api.ParamPairs(e.Params), Status: e.Status,
	}
	c.SourceIP, _, _ = net.SplitHostPort(r.RemoteAddr)
	if e.By != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), callerLookupTimeout)
		defer cancel()
		h, _ := s.finder.Find(ctx, e.By.Keys.AccessKey, e.By.Keys.Token, s.env.Now()) // otherwise, the key identifies the session
		c.Account, c.AccessKey = h.Account, e.By.Keys.AccessKey
	}
	switch {
	case e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden:
		c.ErrorCode = "AccessDenied"
	case e.Status >= 400:
		c.ErrorCode = http.StatusText(e.Status)
	}
	if err := s.core.Audit.Record(c); err != nil {
		s.env.Logger.Error("failed to record console request", "operation", c.Operation, "err", err)
	}
}
