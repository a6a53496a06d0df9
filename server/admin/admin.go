// Package admin is the HTTP API for operators and their tools, on its own address.
//
// Each operation is declared once, as an Endpoint, Command, Stream, List, Job or Download. A server passes its
// implementation to the declaration's Handle, and a client uses its Call. The table of entry points, the actions that
// policies know and docs/reference/admin-api.md follow from the handlers.
//
// Health and metrics need no credentials. Everything else needs the keys of root, or of a user whose policies allow the
// operation's action. Client signs its requests, and encrypts their bodies (signature.go). Scripts only sign.
package admin

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/pprof"
	"reflect"
	"slices"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/wire/routing"
)

// Config is everything that the API needs in addition to its handlers.
type Config struct {
	AccessKey string       // of root
	SecretKey string       // of root; must not be empty
	Ready     func() error // returns why the process does not serve reads and writes; must be fast
	Metrics   http.Handler // serves /metrics; nil serves none
	Buckets   http.Handler // serves /metrics/buckets; likewise
	Guard     Guard        // authorizes callers other than root; nil rejects them all
	Logger    *slog.Logger // nil logs nothing
	// DocumentBytesMax is routing.MuxConfig.BytesMax.
	DocumentBytesMax int64
	// Root replaces AccessKey and SecretKey if they can change. It may be nil.
	Root func() (accessKey, secretKey string)
	// Admit is called before each operation that needs the cluster, and may wait briefly. An error rejects the request
	// with 503. It may be nil.
	Admit func(context.Context) error
	// SendSettings sends the users and settings to the secondary, and returns why they may not have arrived. It may be nil.
	SendSettings func(context.Context) (why string, err error)
	Now          func() time.Time // nil is time.Now
}

// Handler is an operation with its implementation, which may be called concurrently.
type Handler struct {
	Routes   []routing.Route // a second one only plans
	Doc      string
	Params   []string     // names in the query
	Body     reflect.Type // of a request's JSON, or nil
	Response string       // its form, unless it is one JSON document

	serve func(http.ResponseWriter, *http.Request) error // an error means that the response was not sent
}

// New returns the API's handler.
func New(handlers []Handler, cfg Config) http.Handler {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	auth := &authorizer{cfg, sigv4.NewVerifier()}
	mux := routing.NewMux(routing.MuxConfig{
		Routes: Routes(handlers), Authorize: auth.authorize, Recheck: auth.recheck, Open: openBody, BytesMax: cfg.DocumentBytesMax,
		Refuse: func(w http.ResponseWriter, _ *http.Request, status int, message string) {
			http.Error(w, message, status)
		},
	})
	for _, h := range append(processHandlers(cfg), handlers...) {
		for _, route := range h.Routes {
			gated := cfg.Admit != nil && needsCluster(route.Pattern)
			mux.HandleFunc(route.Pattern, func(w http.ResponseWriter, r *http.Request) {
				if gated {
					if err := cfg.Admit(r.Context()); err != nil {
						http.Error(w, err.Error(), http.StatusServiceUnavailable)
						return
					}
				}
				if err := h.serve(w, withAwait(r, cfg.SendSettings)); err != nil && cfg.Logger != nil {
					cfg.Logger.Debug("response not sent", "route", route.Pattern, "error", err)
				}
			})
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isS3Request(r) && !isSigned(r) {
			rejectS3Request(w)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// needsCluster reports false for the routes that examine or rescue a node that cannot reach its cluster.
func needsCluster(pattern string) bool {
	switch pattern {
	case GetStatus.pattern, GetTraffic.pattern, ListWorkers.pattern, GetAlarms.pattern, Trace.pattern, Diagnose.pattern,
		GetAudit.pattern, FindRecords.pattern, Recover.pattern, exportKeys.pattern, getImportKey.pattern, importKeys.pattern:
		return false
	}
	return strings.Contains(pattern, " /v1/")
}

// Routes returns the table of an API with these handlers, sorted by path.
func Routes(handlers []Handler) (routes []routing.Route) {
	for _, h := range append(processHandlers(Config{}), handlers...) {
		routes = append(routes, h.Routes...)
	}
	path := func(r routing.Route) string { return strings.Fields(r.Pattern)[1] }
	slices.SortStableFunc(routes, func(a, b routing.Route) int { return cmp.Compare(path(a), path(b)) })
	return routes
}

// processHandlers returns the routes that concern the process, not the store.
func processHandlers(cfg Config) []Handler {
	handle := func(pattern string, access routing.Access, action string, fn http.HandlerFunc) Handler {
		return Handler{
			Routes: []routing.Route{withDefaults(routing.Route{Pattern: pattern, Access: access, Action: action})},
			serve:  func(w http.ResponseWriter, r *http.Request) error { fn(w, r); return nil },
		}
	}
	if cfg.Metrics == nil {
		cfg.Metrics = http.NotFoundHandler()
	}
	if cfg.Buckets == nil {
		cfg.Buckets = http.NotFoundHandler()
	}
	return []Handler{
		handle("GET /health/live", routing.Public, "", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "live\n") }),
		handle("GET /health/ready", routing.Public, "", func(w http.ResponseWriter, _ *http.Request) {
			if err := cfg.Ready(); err != nil {
				http.Error(w, "not ready: "+err.Error(), http.StatusServiceUnavailable)
				return
			}
			io.WriteString(w, "ready\n")
		}),
		handle("GET /metrics", routing.Public, "", cfg.Metrics.ServeHTTP),
		handle("GET /metrics/buckets", routing.ByPolicy, "cairn:GetUsage", cfg.Buckets.ServeHTTP),
		handle("GET /debug/pprof/", routing.ByPolicy, "cairn:Profile", pprof.Index),
		handle("GET /debug/pprof/cmdline", routing.ByPolicy, "cairn:Profile", pprof.Cmdline),
		handle("GET /debug/pprof/profile", routing.ByPolicy, "cairn:Profile", pprof.Profile),
		handle("GET /debug/pprof/symbol", routing.ByPolicy, "cairn:Profile", pprof.Symbol),
		handle("GET /debug/pprof/trace", routing.ByPolicy, "cairn:Profile", pprof.Trace),
	}
}

func withDefaults(r routing.Route) routing.Route {
	r.API, r.Pool = routing.Admin, cmp.Or(r.Pool, routing.Requests())
	// Listings that wait for the cluster must not keep out the routes that examine it.
	r.NoPage = !needsCluster(r.Pattern) || r.Pattern == StreamEvents.pattern
	if r.Body.Format == routing.None {
		r.Body = routing.SmallJSON()
	}
	return r
}
