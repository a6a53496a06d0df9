package admin

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/wire/routing"
	"cairn/storage/base/errs"
)

// Guard authorizes callers other than root: accounts, users and sessions whose policies allow cairn:* actions.
type Guard interface {
	// Allow returns the caller's account and name. Errors: *KeysError; AccessDenied names the missing permission.
	Allow(ctx context.Context, c Caller) (routing.Caller, error)
	// Root is called for each request with the root credentials, which need no permission. AccessDenied: they were revoked.
	Root(ctx context.Context, accessKey, secretKey string) error
	// Delay is called before root's secret is compared. If the address has sent too many wrong ones, it waits, and then
	// returns Busy.
	Delay(ctx context.Context, accessKey, remote string) error
}

// Caller contains the credentials of a request and the action that it needs.
type Caller struct {
	AccessKey string
	SecretKey string // only of a Caller that this process makes; see Proves
	Token     string // of a session; from the header X-Amz-Security-Token
	Remote    string // address and port
	UserAgent string
	Secure    bool   // the request used TLS
	Action    string // "cairn:GetStatus"
	Bucket    string // that the request concerns; "": the whole store
	Reveals   Disclosure

	presented *credentials // of a request
}

// Proves reports whether the caller knows a secret key.
func (c *Caller) Proves(secret string) bool {
	if c.presented == nil {
		return equalSecrets(c.SecretKey, secret)
	}
	return c.presented.proves(secret)
}

// KeysError reports credentials that are not accepted.
type KeysError struct {
	Reason string // "": they belong to no user or account
}

func (e *KeysError) Error() string {
	return cmp.Or(e.Reason, "the root access key and secret key are needed, or those of a user whose policies allow it")
}

// authorizer checks the credentials and permissions of requests.
type authorizer struct {
	cfg      Config
	verifier *sigv4.Verifier
}

// authorize admits root, and callers that are allowed to do the route's action.
func (a *authorizer) authorize(w http.ResponseWriter, r *http.Request, route *routing.Route) (*http.Request, routing.Caller) {
	if route.Access == routing.Public {
		return r, routing.Caller{}
	}
	who, presented, err := a.authenticate(r, route)
	if err == nil { // not in recheck, because a stream outlasts its signature
		err = presented.checkSignatureTime(w.Header(), a.cfg.Now())
	}
	var keys *KeysError
	switch {
	case err == nil:
		ctx := context.WithValue(r.Context(), credentialsKey{}, presented)
		return r.WithContext(context.WithValue(ctx, nameKey{}, who.User)), who
	case errors.As(err, &keys):
		w.Header().Set("WWW-Authenticate", sigv4.Algorithm)
		http.Error(w, errs.Message(err), http.StatusUnauthorized)
	default:
		statuses{errs.AccessDenied: http.StatusForbidden, errs.Busy: http.StatusTooManyRequests}.refuse(w, err)
	}
	return nil, who
}

// recheck returns an error if the caller of a running request would now be rejected. An outage ends no request.
func (a *authorizer) recheck(r *http.Request, route *routing.Route) error {
	ctx, cancel := context.WithCancel(context.Background()) // without the request's values, in which the guard notes the caller
	defer cancel()
	defer context.AfterFunc(r.Context(), cancel)()
	presented, err := readCredentials(r, a.verifier)
	if err == nil {
		_, err = a.allow(r.WithContext(ctx), route, presented)
	}
	if keys := (*KeysError)(nil); errors.As(err, &keys) || errs.Is(err, errs.AccessDenied) || errs.Is(err, errs.Busy) { // Busy hides whether the key is valid
		return errs.New(errs.AccessDenied, "", "", "the credentials are no longer accepted for this request")
	}
	return nil
}

// authenticate is allow for a new request, and also returns its credentials.
func (a *authorizer) authenticate(r *http.Request, route *routing.Route) (who routing.Caller, presented *credentials, err error) {
	if presented, err = readCredentials(r, a.verifier); err != nil {
		return who, nil, err
	}
	who, err = a.allow(r, route, presented)
	return who, presented, err
}

// allow returns the caller, with the errors of Guard.Allow.
func (a *authorizer) allow(r *http.Request, route *routing.Route, presented *credentials) (routing.Caller, error) {
	rootKey, rootSecret := a.cfg.AccessKey, a.cfg.SecretKey
	if a.cfg.Root != nil {
		rootKey, rootSecret = a.cfg.Root()
	}
	user, token := presented.accessKey, r.Header.Get("X-Amz-Security-Token")
	isRoot := token == "" && user == rootKey
	var throttled error
	if isRoot && a.cfg.Guard != nil {
		if throttled = a.cfg.Guard.Delay(r.Context(), user, r.RemoteAddr); throttled != nil && !errs.Is(throttled, errs.Busy) {
			return routing.Caller{}, throttled
		}
	}
	if isRoot && presented.proves(rootSecret) {
		if a.cfg.Guard != nil {
			if err := a.cfg.Guard.Root(r.Context(), rootKey, rootSecret); err != nil {
				return routing.Caller{}, err
			}
		}
		return routing.Caller{Account: "root", User: "root"}, nil // not the account's ID, so that its users cannot use up root's share
	}
	if a.cfg.Guard == nil {
		return routing.Caller{}, &KeysError{}
	}
	c := Caller{AccessKey: user, presented: presented, Token: token, Remote: r.RemoteAddr, UserAgent: r.UserAgent(), Secure: r.TLS != nil, Action: route.Action}
	c.Reveals, _ = Revealed(route.Pattern, route.Action, r.URL.Query())
	if route.Resource == routing.Bucket {
		c.Bucket = r.URL.Query().Get("bucket")
	}
	who, err := a.cfg.Guard.Allow(r.Context(), c) // counts a wrong secret
	return who, cmp.Or(throttled, err)
}

// nameKey is the key of the caller's name in a request's context.
type nameKey struct{}

// CallerName returns the name of the user whose request a handler serves.
func CallerName(ctx context.Context) string {
	name, _ := ctx.Value(nameKey{}).(string)
	return name
}
