package admin

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"cairn/s3api/routing"
	"cairn/server/status"
	"cairn/storage/errs"
)

// FailoverBackend is the part of Backend for homes and whole stores. Its errors are those of ReplicationBackend.
type FailoverBackend interface {
	// Homes returns the role of the store, and the home of a bucket or, for "", of all buckets.
	Homes(ctx context.Context, bucket string) (status.Homes, error)
	// Failover plans a request and, unless only the plan is requested, carries it out.
	Failover(ctx context.Context, in status.Failover) (status.FailoverPlan, error)
}

// failoverPath returns the route of an action. Those of /v1/mirror send all secrets to another site or end that, and
// need a permission of their own.
func failoverPath(action string) string {
	if action == status.FailoverMirror || action == status.FailoverStop {
		return "/v1/mirror"
	}
	return "/v1/failover"
}

func (h *handler) handleFailover(mux *routing.Mux) {
	with := h.jsonRoutes(siteCodes())
	mux.HandleFunc("GET /v1/homes", with(func(r *http.Request) (any, error) {
		return h.backend.Homes(r.Context(), r.URL.Query().Get("bucket"))
	}))
	mux.HandleFunc("GET /v1/failover", with(h.failover))
	mux.HandleFunc("POST /v1/failover", with(h.failover))
	mux.HandleFunc("GET /v1/mirror", with(h.failover))
	mux.HandleFunc("POST /v1/mirror", with(h.failover))
}

// failover returns the plan for GET, and carries it out for POST.
func (h *handler) failover(r *http.Request) (_ any, err error) {
	q := r.URL.Query()
	in := status.Failover{Action: q.Get("action"), Bucket: q.Get("bucket"), Site: q.Get("site"), Plan: r.Method != http.MethodPost}
	if failoverPath(in.Action) != r.URL.Path {
		return nil, errs.New(errs.InvalidArgument, "", "", "/v1/mirror has the actions mirror and stop, and /v1/failover has home, none, move, force and cancel")
	}
	if q.Has("versioning") {
		if in.Versioning, err = strconv.ParseBool(q.Get("versioning")); err != nil {
			return nil, errs.New(errs.InvalidArgument, "", "", "versioning must be true or false")
		}
	}
	if q.Has("allow-differences") {
		if in.AllowDifferences, err = strconv.ParseBool(q.Get("allow-differences")); err != nil {
			return nil, errs.New(errs.InvalidArgument, "", "", "allow-differences must be true or false")
		}
	}
	if q.Has("force") {
		if in.Force, err = strconv.ParseBool(q.Get("force")); err != nil {
			return nil, errs.New(errs.InvalidArgument, "", "", "force must be true or false")
		}
	}
	if q.Has("wait") {
		if in.Wait, err = time.ParseDuration(q.Get("wait")); err != nil {
			return nil, errs.New(errs.InvalidArgument, "", "", "wait must be a duration like 5m")
		}
	}
	return h.backend.Failover(r.Context(), in)
}

// Homes requests the role of the store, and the home of a bucket or, for "", of all buckets.
func (c *Client) Homes(ctx context.Context, bucket string) (out status.Homes, err error) {
	err = c.askJSON(ctx, http.MethodGet, "/v1/homes?bucket="+url.QueryEscape(bucket), nil, &out)
	return out, err
}

// Failover requests a change of homes or roles, or only its plan.
func (c *Client) Failover(ctx context.Context, in status.Failover) (out status.FailoverPlan, err error) {
	method := http.MethodPost
	if in.Plan {
		method = http.MethodGet
	}
	q := url.Values{"action": {in.Action}, "bucket": {in.Bucket}, "site": {in.Site}, "versioning": {strconv.FormatBool(in.Versioning)}, "wait": {in.Wait.String()}}
	if in.AllowDifferences {
		q.Set("allow-differences", "true")
	}
	if in.Force {
		q.Set("force", "true")
	}
	err = c.askJSON(ctx, method, failoverPath(in.Action)+"?"+q.Encode(), nil, &out)
	return out, err
}
