package admin

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"net/http"

	"cairn/storage/errs"
)

// Guard authorizes callers other than root: accounts, users and sessions whose policies allow cairn:* actions.
type Guard interface {
	// Allow returns the name of the caller. Errors: *KeysError; AccessDenied names the missing permission.
	Allow(ctx context.Context, c Caller) (name string, err error)
	// Root is called for each request with the root credentials, which need no permission.
	Root(ctx context.Context)
}

// Caller contains the credentials of a request and the action that it needs.
type Caller struct {
	AccessKey, SecretKey string
	Token                string // of a session; from the header X-Amz-Security-Token
	Remote               string // address and port
	Secure               bool   // the request used TLS
	Action               string // "cairn:GetStatus"
	Bucket               string // that the request concerns; "": the whole store
}

// KeysError reports credentials that belong to no user or account.
type KeysError struct{}

func (*KeysError) Error() string {
	return "the root access key and secret key are needed, or those of a user whose policies allow it (HTTP Basic)"
}

// aboutBuckets reports whether an action can be allowed for single buckets. The owner of a bucket is always allowed to
// do such an action on it.
func aboutBuckets(action string) bool {
	switch action {
	case "cairn:GetUsage", "cairn:GetInventory", "cairn:SimulateLifecycle", "cairn:ReadEvents", "cairn:GetReplication":
		return true
	}
	return false
}

// may passes on requests from root and from callers that are allowed to do the action. It compares digests, so the
// response time reveals neither the length nor the content of a secret.
func (h *handler) may(action string, next http.HandlerFunc) http.HandlerFunc {
	want := digest(h.cfg.AccessKey, h.cfg.SecretKey)
	return func(w http.ResponseWriter, r *http.Request) {
		user, password, ok := r.BasicAuth()
		token := r.Header.Get("X-Amz-Security-Token")
		got := digest(user, password)
		if ok && token == "" && h.cfg.SecretKey != "" && subtle.ConstantTimeCompare(got[:], want[:]) == 1 {
			if h.cfg.Guard != nil {
				h.cfg.Guard.Root(r.Context())
			}
			next(w, r.WithContext(context.WithValue(r.Context(), nameKey{}, "root")))
			return
		}
		name, err := "", error(&KeysError{})
		if ok && user != "" && h.cfg.Guard != nil {
			c := Caller{AccessKey: user, SecretKey: password, Token: token, Remote: r.RemoteAddr, Secure: r.TLS != nil, Action: action}
			if aboutBuckets(action) {
				c.Bucket = r.URL.Query().Get("bucket")
			}
			name, err = h.cfg.Guard.Allow(r.Context(), c)
		}
		var keys *KeysError
		switch {
		case err == nil:
			next(w, r.WithContext(context.WithValue(r.Context(), nameKey{}, name)))
		case errors.As(err, &keys):
			w.Header().Set("WWW-Authenticate", `Basic realm="cairn"`)
			http.Error(w, errs.Message(err), http.StatusUnauthorized)
		case errs.Is(err, errs.AccessDenied):
			http.Error(w, errs.Message(err), http.StatusForbidden)
		case errs.Is(err, errs.Busy):
			http.Error(w, errs.Message(err), http.StatusTooManyRequests)
		default:
			http.Error(w, errs.Message(err), http.StatusServiceUnavailable)
		}
	}
}

// nameKey is the key of the caller's name in a request's context.
type nameKey struct{}

func nameOf(r *http.Request) string {
	name, _ := r.Context().Value(nameKey{}).(string)
	return name
}

func digest(user, password string) [sha256.Size]byte {
	u, p := sha256.Sum256([]byte(user)), sha256.Sum256([]byte(password))
	return sha256.Sum256(append(u[:], p[:]...))
}
