package console

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"cairn/s3api/auth/iam"
)

// Permissions knows what users are allowed to do. The pages ask it what to offer. The store still decides about every
// request.
type Permissions interface {
	// Allowed reports for each question whether the caller is allowed to do that.
	Allowed(ctx context.Context, by Caller, questions []PermissionQuery) ([]bool, error)
	// Access returns what the caller can open or, if as is not "", another user. AccessDenied: the caller can't view the
	// permissions of others. NotFound: there is no such user.
	Access(ctx context.Context, by Caller, as string) (Access, error)
}

// Caller is a person with the connection that a request came by, because policies can depend on it.
type Caller struct {
	*Person
	Remote    string // address and port
	Secure    bool   // by TLS
	UserAgent string
}

// PermissionQuery asks whether an action is allowed.
type PermissionQuery struct {
	Action string `json:"action"`           // s3:GetObject, cairn:GetStatus
	Bucket string `json:"bucket,omitempty"` // "": the whole store
	Key    string `json:"key,omitempty"`
	Prefix string `json:"prefix,omitempty"` // of s3:ListBucket
	User   string `json:"user,omitempty"`   // that an action of IAM changes
	// OwnAccount asks about an action of cairn within the caller's account, instead of in the whole store.
	OwnAccount bool `json:"-"`
	// UnlessDenied asks about an action of S3 that needs no Allow.
	UnlessDenied bool `json:"-"`
}

// Access describes what a user can open.
type Access struct {
	All    bool       `json:"all"` // the user gets the list of all buckets of the account; Places is empty then
	Places []Location `json:"places"`
	More   bool       `json:"more,omitempty"` // there are more places than the list has
}

// Location is a bucket or a folder that a user can list, and what is allowed there.
type Location struct {
	Bucket string `json:"bucket"`
	Prefix string `json:"prefix,omitempty"`
	Read   bool   `json:"read"`
	Write  bool   `json:"write"`
	Delete bool   `json:"delete"`
}

const (
	queriesMax    = 200
	queryBytesMax = 512 << 10
)

func (c *console) caller(r *http.Request, p *Person) Caller {
	return Caller{p, r.RemoteAddr, r.TLS != nil, r.UserAgent()}
}

func (c *console) allowed(w http.ResponseWriter, r *http.Request, p *Person) {
	var questions []PermissionQuery
	if err := json.NewDecoder(r.Body).Decode(&questions); err != nil || len(questions) > queriesMax {
		refuse(w, http.StatusBadRequest, "Send a JSON list of up to 200 questions.")
		return
	}
	out := make([]bool, len(questions))
	for i := range out {
		out[i] = true
	}
	if c.cfg.Rights != nil {
		var err error
		if out, err = c.cfg.Rights.Allowed(r.Context(), c.caller(r, p), questions); err != nil {
			fail(w, err)
			return
		}
	}
	answer(w, http.StatusOK, out)
}

func (c *console) access(w http.ResponseWriter, r *http.Request, p *Person) {
	out := Access{All: true}
	if c.cfg.Rights != nil {
		var err error
		if out, err = c.cfg.Rights.Access(r.Context(), c.caller(r, p), r.URL.Query().Get("as")); err != nil {
			refuse(w, http.StatusForbidden, detail(err))
			return
		}
	}
	if out.Places == nil {
		out.Places = []Location{} // a list in JSON, too
	}
	answer(w, http.StatusOK, out)
}

// policy returns the policy that gives access to a bucket or to one folder in it. The page attaches it to a user
// through IAM, which checks the administrator's own permissions.
func (c *console) policy(w http.ResponseWriter, r *http.Request, _ *Person) {
	q := r.URL.Query()
	bucket, prefix := q.Get("bucket"), q.Get("prefix")
	if bucket == "" || prefix != "" && !strings.HasSuffix(prefix, "/") {
		refuse(w, http.StatusBadRequest, "Specify a bucket. The name of a folder ends with a slash: without it, the policy would include other folders whose names begin the same way.")
		return
	}
	answer(w, http.StatusOK, struct {
		Policy string `json:"policy"`
	}{iam.BucketAccess(bucket, prefix, q.Get("write") != "")})
}
