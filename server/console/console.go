// Package console is the web console: pages for a browser, and a thin layer that gives them access
// to the S3, IAM and admin interfaces of the same process.
//
// It has no permissions of its own. A user who signs in gets the credentials of a session. Each
// request is signed with them and goes through the same handlers as those of other clients. So a
// policy that denies something also denies it here, and every request is limited, counted and
// audited.
//
//	GET  /                the page; its files are below app/
//	POST api/session      signs in: JSON (SignIn), returns Me; GET returns Me, or only its logins if no user has signed in; DELETE signs out
//	POST api/login        begins a login at an identity provider and returns its address; the provider sends the browser back to GET
//	any  api/s3?bucket=b&key=k&ask=QUERY  a request of S3, with its x-amz-* headers and its body
//	POST api/iam          a form of IAM or STS
//	any  api/admin/v1/... a request of the admin API
//	GET  api/file?bucket=b&key=k&version=v&show=TYPE  an object: to be saved, or to be shown as one of a few types that run no script here
//	GET  api/zip?bucket=b&prefix=p  all below a prefix as a ZIP archive
//	POST api/zip          a form with JSON (Chosen) in it: some objects and folders as a ZIP archive
//	POST api/share        JSON (Share): a presigned URL of S3, which ends with the session
//	GET  api/object?bucket=b&key=k  the headers and metadata of an object (Object); PUT changes some of them: JSON (ObjectChange)
//	POST api/copy         JSON (Copy): renames, moves or restores an object with all that belongs to it
//	GET  api/access       the buckets and folders that the user can open (Access); as=USER: another user, for administrators
//	POST api/allowed      JSON (a list of Question): what the user is allowed to do, as a list of booleans
//	GET  api/policy?bucket=b&prefix=p&write=1  the policy for access to a bucket or folder
//	POST api/policy  the warnings about the policy in the body
//	GET  api/links        JSON: the user's share links; POST creates one, DELETE api/links/ID revokes one
//	GET  api/search?bucket=b&prefix=p&text=t&type=image&newer=7&older=365  lines of JSON (searchLine): files and folders by their names, as they are found
//	GET  api/usage?bucket=b&prefix=p  lines of JSON (usageLine): what takes up space, by folder and by age
//	POST api/empty        JSON (Empty): deletes or restores everything below a prefix; lines of JSON (emptyLine)
//	GET  link/TOKEN       what a share link shows, without signing in: see visit.go
//
// A key is a parameter and not a part of the path, because browsers and proxies change paths with
// dots or several slashes. All URLs in the pages are relative, so the console works below any
// prefix that a proxy removes.
//
// # Why requests are signed here
//
// A page that signs requests would need the secret where scripts can read it, the S3 API would have
// to allow the page's origin, and browsers have no SHA-256 on pages without TLS. So the browser has
// a cookie that scripts cannot read, with the access key and token of a session. The secret is
// derived from these on every node, so no node has to remember sessions.
//
// Three checks keep other sites out: the cookie is sent to the same site only, requests need a
// header that another origin cannot set without permission, and the origin of the request
// (Sec-Fetch-Site, Origin) is verified first. A token in each form would add nothing. The only
// form, which downloads selected objects as an archive, cannot set a header, so the browser must
// confirm that it comes from the console's own page.
//
// Logins at identity providers end in STS: the console exchanges the code for a token and passes it
// to AssumeRoleWithWebIdentity like any client. Only STS decides what the token permits.
package console

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/wire/routing"
	"cairn/storage/base/errs"
)

// People signs users in and finds their sessions.
type People interface {
	// SignIn creates a session for an access key with its secret, or for a user with a password, from a remote address.
	// AccessDenied: they are wrong; Busy: there were too many attempts; *RenewError.
	SignIn(ctx context.Context, remote string, in SignIn) (Ticket, error)
	// Find returns the user of a ticket's session. AccessDenied: the session has ended, or there is none.
	Find(ctx context.Context, t Ticket) (Person, error)
	// SignOut ends the session of a ticket on every node. It is no error if the session has already ended.
	SignOut(ctx context.Context, t Ticket) error
	// Proof returns a secret without dots that belongs to a ticket, and that only the store can compute.
	Proof(ctx context.Context, t Ticket) (string, error)
}

// Ticket names a session. Its presigned URLs contain the same values, so a browser stores it with People.Proof.
type Ticket struct {
	AccessKey, Token string
	Until            int64 // seconds since 1970, as shown to the user; the token contains the time that counts
}

// RenewError reports that the password is correct, but a new one is needed, and why.
type RenewError struct{ Why string }

func (e *RenewError) Error() string { return e.Why }

// NoMajority returns the error for what the console refuses on a node that cannot read the metadata.
func NoMajority() error {
	return errs.New(errs.Unavailable, "console", "",
		"This node cannot reach a majority of the metadata. Until it can, only root can sign in, and sees only the page Store.")
}

// Person is a user who has signed in.
type Person struct {
	Keys    sigv4.Keys
	Name    string // of the user, or of the account
	ARN     string
	Account string // its name, or for the visitor of a link its ID
	Root    bool   // the account itself
	Until   time.Time
	// FairShareUser is the user for whom shared resources are counted; "": ARN.
	FairShareUser string
	// StatusOnly means that the node has no majority, and cannot tell whether the session is valid. Only root has such
	// sessions. Their Keys must be used for nothing but the status of this node.
	StatusOnly bool

	agent string // the user agent that the audit trail shows; "": the client's own
}

// Config configures the console. S3, Admin and People are required.
type Config struct {
	S3     http.Handler // S3, IAM and STS
	Admin  http.Handler
	People People
	Links  Links                       // nil: there are no share links
	Rights Permissions                 // nil: the pages offer everything, and the store denies what is not allowed
	Logins []Login                     // at identity providers
	Record func(*http.Request, *Event) // nil: there is no audit trail
	About  func(host string) About     // for the host of a request
	// PublicURL replaces About.S3, unless it returns "". It may be nil.
	PublicURL func(context.Context) string
	Region    string
	Now       func() time.Time
	Logger    *slog.Logger

	// ArchiveBytesMax is the memory for the directories of all ZIP archives that are being sent; default 256 MiB.
	ArchiveBytesMax int64
	// DocumentBytesMax is the memory for the documents of requests, and again for the listings whose pages are being sent
	// to visitors; default routing.MuxBytesMax.
	DocumentBytesMax int64
}

// About is what the pages show about the store.
type About struct {
	Version string `json:"version"`
	Store   string `json:"store"`
	Node    string `json:"node"`
	S3      string `json:"s3"` // address of S3, as the browser probably reaches it
	Region  string `json:"region"`
}

type console struct {
	cfg      Config
	signer   *sigv4.Verifier
	archives *routing.Budget
	listings *listingQueue
	entries  *routing.Budget // see Config.ArchiveBytesMax
	folders  *routing.Budget // see Config.DocumentBytesMax
}

// New returns the handler of the console.
func New(cfg Config) http.Handler {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.DocumentBytesMax == 0 {
		cfg.DocumentBytesMax = routing.MuxBytesMax
	}
	if cfg.ArchiveBytesMax == 0 {
		cfg.ArchiveBytesMax = 256 << 20
	}
	c := &console{cfg: cfg, signer: sigv4.NewVerifier(), archives: routing.NewSlotBudget(archivesMax),
		listings: newListingQueue(), entries: routing.NewMemoryBudget(cfg.ArchiveBytesMax),
		folders: routing.NewMemoryBudget(cfg.DocumentBytesMax)}
	mux := routing.NewMux(routing.MuxConfig{Routes: Routes(), Authorize: c.authorize, Refuse: refuseRequest, BytesMax: cfg.DocumentBytesMax})
	mux.HandleFunc("/", servePages(c.logins()))
	mux.HandleFunc("POST /api/session", c.signIn)
	mux.HandleFunc("GET /api/session", c.who)
	mux.HandleFunc("DELETE /api/session", c.signOut)
	mux.HandleFunc("POST /api/login", c.beginLogin)
	mux.HandleFunc("GET /api/login", c.endLogin)
	mux.HandleFunc("/api/s3", c.withPerson(c.s3))
	mux.HandleFunc("POST /api/iam", c.withPerson(c.iam))
	mux.HandleFunc("/api/admin/", c.withPerson(c.admin))
	mux.HandleFunc("GET /api/object", c.withPerson(c.object))
	mux.HandleFunc("PUT /api/object", c.withPerson(c.changeObject))
	mux.HandleFunc("POST /api/copy", c.withPerson(c.copyObject))
	mux.HandleFunc("GET /api/access", c.withPerson(c.access))
	mux.HandleFunc("POST /api/allowed", c.withPerson(c.allowed))
	mux.HandleFunc("GET /api/policy", c.withPerson(c.policy))
	mux.HandleFunc("POST /api/policy", policyWarnings)
	mux.HandleFunc("GET /api/file", c.withPerson(c.file))
	mux.HandleFunc("GET /api/zip", c.withPerson(c.zip))
	mux.HandleFunc("POST /api/zip", c.withPerson(c.zipChosen))
	mux.HandleFunc("POST /api/share", c.withPerson(c.share))
	mux.HandleFunc("GET /api/search", c.withPerson(c.search))
	mux.HandleFunc("GET /api/usage", c.withPerson(c.usage))
	mux.HandleFunc("POST /api/empty", c.withPerson(c.empty))
	if cfg.Links != nil {
		mux.HandleFunc("GET /api/links", c.withPerson(c.listLinks))
		mux.HandleFunc("POST /api/links", c.withPerson(c.createLink))
		mux.HandleFunc("DELETE /api/links/{id}", c.withPerson(c.revokeLink))
		mux.HandleFunc("GET /link/{token}", c.visit)
	}
	return c.guard(mux)
}

// askedBy is a header of all requests of the pages, except those that the browser itself saves. Pages of other origins
// cannot set it without permission, and they never get that.
const askedBy = "X-Cairn-Console"

// guard rejects requests that do not come from the console's own pages.
func (c *console) guard(next http.Handler) http.Handler {
	others := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		if !strings.HasPrefix(r.URL.Path, "/api/") {
			next.ServeHTTP(w, r)
			return
		}
		h.Set("Cache-Control", "no-store")
		h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'; sandbox")
		if r.Method == http.MethodGet && r.URL.Path == "/api/login" { // through a link from elsewhere; its author must know the state of a login that this browser has begun
			next.ServeHTTP(w, r)
			return
		}
		site := r.Header.Get("Sec-Fetch-Site")
		byLink := r.Method == http.MethodGet && (r.URL.Path == "/api/file" || r.URL.Path == "/api/zip")
		byForm := r.Method == http.MethodPost && r.URL.Path == "/api/zip" && (site != "" || r.Header.Get("Origin") != "") // forms cannot set headers, so the browser must report the origin
		if others.Check(r) != nil || site != "" && site != "same-origin" && !(byLink && site == "none") || !byLink && !byForm && r.Header.Get(askedBy) == "" {
			refuse(w, http.StatusForbidden, "this request does not come from the console's own pages")
			return
		}
		if r.Method == http.MethodPost && r.URL.Path == "/api/zip" {
			w = &frameResponseWriter{w}
		}
		next.ServeHTTP(w, r)
	})
}

type failure struct {
	Error string `json:"error"`
}

func refuse(w http.ResponseWriter, status int, why string) { answer(w, status, failure{why}) }

func answer(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // the client is gone
}

// fail responds with an error of the store.
func fail(w http.ResponseWriter, err error) {
	status := http.StatusServiceUnavailable
	switch errs.KindOf(err) {
	case errs.AccessDenied:
		status = http.StatusUnauthorized
	case errs.Busy:
		status = http.StatusTooManyRequests
	case errs.InvalidArgument:
		status = http.StatusBadRequest
	}
	refuse(w, status, detail(err))
}

// detail returns the text of an error for users.
func detail(err error) string {
	if e := (*errs.Error)(nil); errors.As(err, &e) && e.Detail != "" {
		return e.Detail
	}
	return err.Error()
}
