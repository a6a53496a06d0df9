package s3api

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"strings"

	"cairn/s3api/minio/minioapi"
	"cairn/s3api/objects"
	"cairn/s3api/wire/s3err"
)

// MinIO contains the settings of the mode for programs that were written for MinIO. In this mode, cairn accepts
// requests that AWS rejects, and serves MinIO's own paths. The mode never gives a caller more permissions.
type MinIO struct {
	// Origins lists the web origins that may use a bucket without CORS rules. Each can contain one *. Empty: none.
	Origins []string
	// Ready returns nil if this node serves reads and writes. It is called concurrently, without authentication, and must
	// be cheap.
	Ready func() error
	// MayStop reports whether the other nodes would serve everything without this one. It is called concurrently,
	// without authentication. nil: they would not.
	MayStop func(context.Context) bool
	// Console returns the URL of the web console for a client that has reached S3 at host. nil: there is no console.
	Console func(host string) string
	// Admin handles MinIO's admin API; nil: all its calls are rejected.
	Admin *minioapi.Handler
}

const (
	// minioBucket is the first segment of MinIO's own paths, so MinIO has no bucket with this name.
	minioBucket = "minio"
	healthPath  = "/" + minioBucket + "/health/"
)

// serveHealth handles MinIO's health checks, and reports whether the request was one. They bypass the pipeline: a probe
// needs a response even at the request limit, and must not fill the audit log.
func (h *handler) serveHealth(w http.ResponseWriter, r *http.Request) bool {
	check, is := strings.CutPrefix(r.URL.Path, healthPath)
	if !is || r.Method != http.MethodGet && r.Method != http.MethodHead || h.bucketOfHost(r.Host) != "" {
		return false
	}
	status, text := http.StatusOK, ""
	switch check {
	case "live":
	case "ready", "cluster", "cluster/read":
		if h.cfg.MinIO.Ready() != nil { // the reason is not for anonymous clients
			status, text = http.StatusServiceUnavailable, "This node is not ready: 'cairn status' shows why.\n"
		} else if r.URL.Query().Get("maintenance") == "true" && (h.cfg.MinIO.MayStop == nil || !h.cfg.MinIO.MayStop(r.Context())) {
			status, text = http.StatusPreconditionFailed, "The store needs this node now: 'cairn status' shows what may fail.\n"
		}
	default:
		return false
	}
	w.Header().Set("Server", "cairn")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	io.WriteString(w, text)
	return true
}

// isReservedBucket reports whether a bucket with this name cannot be created.
func (h *handler) isReservedBucket(name string) bool {
	if h.cfg.MinIO != nil {
		return name == minioBucket
	}
	return reservedBucketName(name)
}

// openedInBrowser reports whether a person has opened the S3 address itself in a browser.
func (q *request) openedInBrowser() bool {
	return q.op.name == "ListBuckets" && q.query == "" && q.hdr("Authorization") == "" && strings.Contains(q.hdr("Accept"), "text/html")
}

// redirectToConsole redirects a person who has opened the S3 address in a browser. It returns nil for all other
// requests.
func (q *request) redirectToConsole() *response {
	m := q.h.cfg.MinIO
	if m == nil || m.Console == nil || !q.openedInBrowser() {
		return nil
	}
	q.set("Location", m.Console(q.r.Host))
	return q.withStatus(http.StatusTemporaryRedirect)
}

// dropACL makes a request create its bucket or object without the ACL in its headers, if ACLs are disabled there. MinIO
// ignores these headers, so applications send public-read with data that has never been public. Where an operator has
// enabled ACLs, they take effect. Requests that only set an ACL are never ignored.
func (q *request) dropACL() error {
	switch q.op.name {
	case "CreateBucket":
		if o := cmp.Or(q.hdr("X-Amz-Object-Ownership"), q.h.cfg.ObjectOwnership); o != "" && o != objects.BucketOwnerEnforced {
			return nil
		}
	case "PutObject", "CopyObject", "CreateMultipartUpload", opPostObject:
		if enabled, err := q.h.backend.ACLsEnabled(q.r.Context(), q.bucket); enabled && !q.aclDropped || err != nil { // a form is checked twice
			return err
		}
	default:
		return nil
	}
	// The headers stay, because conditions of policies can refer to them.
	q.asksACL, q.aclDropped = false, true
	q.known(q.acct)
	return nil
}

// defaultExposedHeaders lists the response headers that a page may read in a bucket without CORS rules. Browsers ignore
// the * in requests with credentials.
const defaultExposedHeaders = "ETag, Accept-Ranges, Content-Range, Content-Encoding, Content-Disposition, Date, Location, x-amz-request-id, x-amz-version-id, x-amz-delete-marker, *"

// allowByDefault sets the CORS headers for a request to which no bucket's rules apply, and reports whether its origin
// is allowed. Only an origin that the operator has named in full may send cookies: cairn ignores them, but a proxy in
// front of it may not. The console and websites never get these headers.
func (q *request) allowByDefault(origin string) bool {
	m := q.h.cfg.MinIO
	if m == nil || IsSignedHere(q.r.Context()) || q.op.name == "WebsiteGet" || q.op.name == "WebsiteHead" {
		return false
	}
	allowed := ""
	for _, pattern := range m.Origins {
		switch {
		case pattern == origin && !strings.Contains(pattern, "*"):
			q.set("Access-Control-Allow-Credentials", "true")
			return q.allowOrigin(origin)
		case pattern == "*":
			allowed = "*"
		case allowed == "" && starMatch(pattern, origin):
			allowed = origin
		}
	}
	return allowed != "" && q.allowOrigin(allowed)
}

func (q *request) allowOrigin(origin string) bool {
	q.set("Access-Control-Allow-Origin", origin)
	q.set("Access-Control-Expose-Headers", defaultExposedHeaders)
	q.set("Vary", corsVary)
	return true
}

// preflightByDefault handles a preflight request to which no bucket's rules apply.
func (q *request) preflightByDefault(origin string, headers []string) (*response, error) {
	if !q.allowByDefault(origin) {
		return nil, s3err.Explain(s3err.AccessForbidden, notAllowed, "The bucket has no CORS rules, and the origin is not in --compat-cors-origins.")
	}
	q.set("Access-Control-Allow-Methods", "GET, HEAD, PUT, POST, DELETE")
	if len(headers) > 0 {
		q.set("Access-Control-Allow-Headers", strings.Join(headers, ", "))
	}
	return q.ok(), nil
}
