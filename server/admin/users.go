package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"

	"cairn/s3api/routing"
	"cairn/storage/errs"
)

// UserSpec describes the user to create.
type UserSpec struct {
	Name   string `json:"name"`
	Bucket string `json:"bucket"`
	Prefix string `json:"prefix,omitempty"` // of the keys that the user is allowed to use; empty: all
	Write  bool   `json:"write,omitempty"`  // the user may also write; otherwise only read
	// AccessKey and SecretKey are the user's keys; empty: they are generated.
	AccessKey string `json:"access_key,omitempty"`
	SecretKey string `json:"secret_key,omitempty"`
}

// UserKey is a new key of a user. Its secret is shown only once.
type UserKey struct {
	Disabled  bool   `json:"disabled,omitempty"` // like its user
	User      string `json:"user"`
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	Endpoint  string `json:"endpoint"` // of S3, as the server knows it
	Region    string `json:"region"`
	Policy    string `json:"policy,omitempty"` // the policy that a new user received
}

// UserPassword is a new password of a user. It is shown only once.
type UserPassword struct {
	User     string `json:"user"`
	Password string `json:"password"`
}

// User describes a user.
type User struct {
	Name     string            `json:"name"`
	ARN      string            `json:"arn"`
	Account  string            `json:"account"`
	Created  time.Time         `json:"created"`
	Disabled bool              `json:"disabled,omitempty"`
	Password bool              `json:"has_password,omitempty"`
	Keys     []UserKeyState    `json:"keys,omitempty"`
	Groups   []string          `json:"groups,omitempty"`
	Attached []string          `json:"attached,omitempty"` // ARNs of managed policies
	Policies map[string]string `json:"policies,omitempty"` // inline policies, by name
	Parent   string            `json:"parent,omitempty"`   // of a service account: the user whose permissions it has
	Limit    string            `json:"limit,omitempty"`    // of a service account: the policy that limits them
	// Suspended means that a service account does not work because of its parent, whatever the state of its keys.
	Suspended bool `json:"suspended,omitempty"`
}

// UserKeyState describes a key of a user.
type UserKeyState struct {
	AccessKey string     `json:"access_key"`
	Enabled   bool       `json:"enabled"`
	Created   time.Time  `json:"created"`
	Used      *time.Time `json:"used,omitempty"` // last use, to an hour
	Expires   time.Time  `json:"expires,omitzero"`
}

// UserLine is one line of the response to /v1/users. Exactly one field is set: End or Error in the last line.
type UserLine struct {
	User  *User  `json:"user,omitempty"`
	End   bool   `json:"end,omitempty"`
	Error string `json:"error,omitempty"`
}

func (h *handler) handleUsers(mux *routing.Mux) {
	with := h.jsonRoutes(userCodes())
	mux.HandleFunc("GET /v1/users", h.users)
	mux.HandleFunc("POST /v1/users", with(h.addUser))
	mux.HandleFunc("GET /v1/users/{name}", with(func(r *http.Request) (any, error) { return h.backend.User(r.Context(), r.PathValue("name")) }))
	mux.HandleFunc("DELETE /v1/users/{name}", with(func(r *http.Request) (any, error) {
		return struct{}{}, h.backend.RemoveUser(r.Context(), r.PathValue("name"), r.URL.Query().Get("key"))
	}))
	mux.HandleFunc("POST /v1/users/{name}/keys", with(func(r *http.Request) (any, error) {
		return h.backend.NewUserKey(r.Context(), r.PathValue("name"))
	}))
	mux.HandleFunc("POST /v1/users/{name}/password", with(func(r *http.Request) (any, error) {
		password, err := h.backend.NewUserPassword(r.Context(), r.PathValue("name"))
		return UserPassword{r.PathValue("name"), password}, err
	}))
	for what, enabled := range map[string]bool{"enable": true, "disable": false} {
		mux.HandleFunc("POST /v1/users/{name}/"+what, with(func(r *http.Request) (any, error) {
			return struct{}{}, h.backend.SetUserKeys(r.Context(), r.PathValue("name"), r.URL.Query().Get("key"), enabled)
		}))
	}
}

func (h *handler) addUser(r *http.Request) (any, error) {
	spec := &UserSpec{}
	dec := json.NewDecoder(r.Body)
	dec.DisallowUnknownFields()
	if err := dec.Decode(spec); err != nil {
		return nil, errs.Wrap(errs.InvalidArgument, "", "the user", err)
	}
	return h.backend.AddUser(r.Context(), spec)
}

func (h *handler) users(w http.ResponseWriter, r *http.Request) {
	out := lines{w: w}
	err := h.backend.Users(r.Context(), func(u *User) error { return out.write(UserLine{User: u}) })
	switch {
	case err != nil && !out.begun:
		userCodes().refuse(w, err)
		return
	case err != nil:
		err = out.send(UserLine{Error: errs.Message(err)})
	default:
		err = out.send(UserLine{End: true})
	}
	if err != nil {
		h.cfg.Logger.Debug("users not sent", "error", err)
	}
}

// ---- the client ----

func userPath(name string) string { return "/v1/users/" + url.PathEscape(name) }

// withKey adds the access key that selects one of a user's keys. An empty one selects all.
func withKey(path, accessKey string) string {
	if accessKey == "" {
		return path
	}
	return path + "?" + url.Values{"key": {accessKey}}.Encode()
}

// AddUser creates a user.
func (c *Client) AddUser(ctx context.Context, u *UserSpec) (k UserKey, err error) {
	b, err := json.Marshal(u)
	if err != nil {
		return k, err
	}
	return k, c.askJSON(ctx, http.MethodPost, "/v1/users", bytes.NewReader(b), &k)
}

// User requests one user.
func (c *Client) User(ctx context.Context, name string) (u User, err error) {
	return u, c.askJSON(ctx, http.MethodGet, userPath(name), nil, &u)
}

// NewUserKey creates another key.
func (c *Client) NewUserKey(ctx context.Context, name string) (k UserKey, err error) {
	return k, c.askJSON(ctx, http.MethodPost, userPath(name)+"/keys", nil, &k)
}

// NewUserPassword sets a password for one sign-in.
func (c *Client) NewUserPassword(ctx context.Context, name string) (p UserPassword, err error) {
	return p, c.askJSON(ctx, http.MethodPost, userPath(name)+"/password", nil, &p)
}

// SetUserKeys enables or disables a key of a user, or the user.
func (c *Client) SetUserKeys(ctx context.Context, name, accessKey string, enabled bool) error {
	what := "/disable"
	if enabled {
		what = "/enable"
	}
	return c.askJSON(ctx, http.MethodPost, withKey(userPath(name)+what, accessKey), nil, nil)
}

// RemoveUser removes a key of a user, or the user.
func (c *Client) RemoveUser(ctx context.Context, name, accessKey string) error {
	return c.askJSON(ctx, http.MethodDelete, withKey(userPath(name), accessKey), nil, nil)
}

// Users calls fn with every user.
func (c *Client) Users(ctx context.Context, fn func(*User) error) error {
	resp, err := c.call(ctx, http.MethodGet, "/v1/users")
	if err != nil {
		return err
	}
	return c.eachLine(resp, "users", func(line []byte) (bool, error) {
		var l UserLine
		if err := json.Unmarshal(line, &l); err != nil {
			return true, err
		}
		switch {
		case l.Error != "":
			return true, &RefusedError{Status: resp.StatusCode, Text: l.Error}
		case l.User != nil:
			return false, fn(l.User)
		}
		return l.End, nil
	})
}
