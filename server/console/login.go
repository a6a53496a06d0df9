package console

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/storage/base/errs"
)

// Login is an OpenID Connect identity provider where users can sign in.
type Login struct {
	Name  string // on its button
	Role  string // ARN of the role that users get
	Scope string // that the console requests, such as "openid profile email"
	// SignIn is the address at which a browser signs in, with parameters of the request for a code.
	SignIn func(ctx context.Context, params url.Values) (string, error)
	// Redeem returns the ID token and further claims for a code. Nothing in them has been verified. AccessDenied: the
	// provider returns no token.
	Redeem func(ctx context.Context, params url.Values) (string, credentials.UserInfo, error)
}

// A login is in progress between the request that begins it and the one with which the browser returns. The data for
// the second request is in a cookie, so that any node can complete the login. All secrets are derived from one random
// text: the one that returns with the browser (state), the one that the token must contain (nonce), and the one that
// the provider requires with the code (PKCE).
const (
	loginCookie  = "cairn-login"
	loginMax     = 10 * time.Minute
	loginPathMax = 1000 // bytes of the address of the page
	ticketMax    = 3900 // bytes of a token: browsers silently drop cookies of more than 4096 with their names
)

func derived(secret, of string) string {
	sum := sha256.Sum256([]byte(of + " " + secret))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// beginLogin is the body of POST api/login.
type beginLogin struct {
	Name  string `json:"name"`  // of the login
	Page  string `json:"page"`  // address of the console in the browser, up to its last slash
	Aside bool   `json:"aside"` // in a separate window: another one is waiting for it
}

func (c *console) beginLogin(w http.ResponseWriter, r *http.Request) {
	var in beginLogin
	err := json.NewDecoder(r.Body).Decode(&in)
	i := slices.IndexFunc(c.cfg.Logins, func(l Login) bool { return l.Name == in.Name })
	page, urlErr := url.Parse(in.Page)
	if err != nil || urlErr != nil || i < 0 || len(in.Page) > loginPathMax || !strings.HasSuffix(page.Path, "/") || page.RawQuery != "" || page.Fragment != "" || page.User != nil {
		refuse(w, http.StatusBadRequest, "give the name of a login and the address of the console, which ends with a slash")
		return
	}
	if page.Scheme+"://"+page.Host != r.Header.Get("Origin") {
		refuse(w, http.StatusForbidden, "this request does not come from the console's own pages")
		return
	}
	secret := rand.Text()
	back := in.Page + "api/login"
	challenge := sha256.Sum256([]byte(derived(secret, "verifier")))
	to, err := c.cfg.Logins[i].SignIn(r.Context(), url.Values{"redirect_uri": {back}, "scope": {c.cfg.Logins[i].Scope}, "state": {derived(secret, "state")}, "nonce": {derived(secret, "nonce")},
		"code_challenge": {base64.RawURLEncoding.EncodeToString(challenge[:])}, "code_challenge_method": {"S256"}})
	if err != nil {
		c.cfg.Logger.Warn("cannot use identity provider for the console", "login", in.Name, "err", err)
		refuse(w, http.StatusServiceUnavailable, in.Name+" can't be used now: the server's log says why. Sign in with a key, or try again.")
		return
	}
	value := strings.Join([]string{secret, strconv.Itoa(i), strconv.FormatBool(in.Aside), base64.RawURLEncoding.EncodeToString([]byte(back))}, ".")
	http.SetCookie(w, &http.Cookie{Name: loginCookie, Value: value, MaxAge: int(loginMax / time.Second), HttpOnly: true, Secure: byTLS(r), SameSite: http.SameSiteLaxMode}) // it is sent after a link from elsewhere
	answer(w, http.StatusOK, struct {
		URL string `json:"url"`
	}{to})
}

// Results of a login, as a word in the address of the page. With a text there, anyone could write on the first page.
const (
	loginRefused = "refused" // by the provider, or the user canceled
	loginStale   = "stale"   // it did not begin here, or too long ago
	loginAway    = "away"    // the provider does not respond
	loginNoRole  = "unknown" // the provider knows the user, but the role's trust policy does not
	loginAside   = "aside"   // successful, in a separate window
)

// endLogin handles the request with which the provider sends the browser back.
func (c *console) endLogin(w http.ResponseWriter, r *http.Request) {
	aside, how := c.finishLogin(w, r)
	http.SetCookie(w, &http.Cookie{Name: loginCookie, MaxAge: -1, HttpOnly: true, Secure: byTLS(r), SameSite: http.SameSiteLaxMode})
	to := "../"
	if how == "" && aside {
		how = loginAside
	}
	if how != "" {
		to += "?login=" + how
	}
	w.Header().Set("Location", to) // relative, because a proxy may have removed a prefix
	w.WriteHeader(http.StatusSeeOther)
}

func (c *console) finishLogin(w http.ResponseWriter, r *http.Request) (aside bool, how string) {
	q := r.URL.Query()
	cookie, err := r.Cookie(loginCookie)
	if err != nil {
		return false, loginStale
	}
	parts := strings.Split(cookie.Value, ".")
	if len(parts) != 4 {
		return false, loginStale
	}
	secret := parts[0]
	i, err := strconv.Atoi(parts[1])
	back, backErr := base64.RawURLEncoding.DecodeString(parts[3])
	if err != nil || backErr != nil || i < 0 || i >= len(c.cfg.Logins) || subtle.ConstantTimeCompare([]byte(q.Get("state")), []byte(derived(secret, "state"))) != 1 {
		return false, loginStale
	}
	aside = parts[2] == "true"
	login := c.cfg.Logins[i]
	if q.Get("code") == "" {
		c.cfg.Logger.Info("identity provider rejected login", "login", login.Name, "why", q.Get("error"), "description", q.Get("error_description"))
		return aside, loginRefused
	}
	token, info, err := login.Redeem(r.Context(), url.Values{"code": {q.Get("code")}, "redirect_uri": {string(back)}, "code_verifier": {derived(secret, "verifier")}})
	var said tokenClaims
	if err == nil {
		if said, err = readClaims(token); err == nil && said.Nonce != derived(secret, "nonce") {
			err = errs.New(errs.AccessDenied, "sign in", "", "the token is of another login")
		}
	}
	var t Ticket
	if err == nil {
		t, err = c.assume(r.WithContext(credentials.WithUserInfo(r.Context(), info)), login.Role, said.session(), token)
	}
	if err == nil && len(t.Token) > ticketMax {
		err = errs.Newf(errs.AccessDenied, "sign in", "", "the tags that the provider gives take %d bytes in the session's token, and browsers keep %d", len(t.Token), ticketMax)
	}
	if err == nil {
		err = c.keepTicket(w, r, t, time.Unix(t.Until, 0))
	}
	if err == nil {
		c.renewLinks(r.Context(), t)
		return aside, ""
	}
	c.cfg.Logger.Warn("login with identity provider failed", "login", login.Name, "err", err)
	switch {
	case errors.Is(err, errNoRole):
		return aside, loginNoRole
	case errs.Is(err, errs.AccessDenied):
		return aside, loginRefused
	}
	return aside, loginAway
}

// tokenClaims are the claims that this package reads in an ID token. STS verifies the signature, the audience and the
// expiration, and rejects the token if any of them is wrong.
type tokenClaims struct {
	Nonce    string `json:"nonce"`
	Subject  string `json:"sub"`
	User     string `json:"preferred_username"`
	Email    string `json:"email"`
	Verified any    `json:"email_verified"` // some write "true"
}

func readClaims(token string) (c tokenClaims, err error) {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return c, errs.New(errs.AccessDenied, "sign in", "", "the provider gives no signed token")
	}
	b, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err == nil {
		err = json.Unmarshal(b, &c)
	}
	if err != nil {
		return c, errs.New(errs.AccessDenied, "sign in", "", "the provider's token can't be read: "+err.Error())
	}
	return c, nil
}

// session returns the name of the role's session, which logs and the console show. It is part of aws:userid and of the
// session's ARN, so it must stay the same in all releases, and must not depend on UserInfo, which can fail.
func (t *tokenClaims) session() string {
	name := t.User
	if t.Email != "" && fmt.Sprint(t.Verified) == "true" {
		name = t.Email
	}
	if name == "" {
		name = t.Subject
	}
	name = regexp.MustCompile(`[^A-Za-z0-9_+=,.@-]+`).ReplaceAllString(name, "-")
	if len(name) < 2 {
		name = "user-" + name
	}
	return name[:min(len(name), 64)]
}

var errNoRole = errors.New("the person cannot assume the role")

// assume makes STS create a session of a role for a token, as for any other client.
func (c *console) assume(from *http.Request, role, session, token string) (t Ticket, err error) {
	form := url.Values{"Action": {"AssumeRoleWithWebIdentity"}, "Version": {"2011-06-15"}, "RoleArn": {role}, "RoleSessionName": {session}, "WebIdentityToken": {token}}.Encode()
	var k client.Recorder
	c.deliver(&k, from, &sigv4.Request{Method: http.MethodPost, Path: "/", Host: host, ContentLength: int64(len(form)),
		Header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}}, io.NopCloser(strings.NewReader(form)))
	var out struct {
		Code    string `xml:"Error>Code"`
		Message string `xml:"Error>Message"`
		Keys    struct {
			AccessKeyId, SessionToken string
			Expiration                time.Time
		} `xml:"AssumeRoleWithWebIdentityResult>Credentials"`
	}
	if err := xml.Unmarshal(k.Body.Bytes(), &out); err != nil {
		return t, fmt.Errorf("STS answers %d: %w", k.Status, err)
	}
	if k.Status != http.StatusOK {
		err = fmt.Errorf("%s: %s", out.Code, out.Message)
		if k.Status < http.StatusInternalServerError && out.Code != "IDPCommunicationError" {
			err = fmt.Errorf("%w: %w", errNoRole, err)
		}
		return t, err
	}
	return Ticket{AccessKey: out.Keys.AccessKeyId, Token: out.Keys.SessionToken, Until: out.Keys.Expiration.Unix()}, nil
}
