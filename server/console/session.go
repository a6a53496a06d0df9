package console

import (
	"cmp"
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"cairn/storage/base/errs"
)

// cookieName is the name of the cookie with the ticket. The cookie has no path, so browsers send it only below api/,
// regardless of the prefix that a proxy adds.
const cookieName = "cairn-console"

// SignIn is the body of POST api/session.
type SignIn struct {
	Name   string `json:"name"`   // access key, or user
	Secret string `json:"secret"` // secret key, or password

	NewPassword string `json:"new_password,omitempty"` // replaces the password
}

// Me describes the user who has signed in, and the store.
type Me struct {
	Logins  []string  `json:"logins"` // names of the identity providers; the only field if no user has signed in
	Name    string    `json:"name"`
	ARN     string    `json:"arn"`
	Account string    `json:"account"`
	Root    bool      `json:"root"`
	Until   time.Time `json:"until"`
	About

	StatusOnly bool `json:"status_only"` // see Person
}

const signInBytesMax = 16 << 10

func (c *console) signIn(w http.ResponseWriter, r *http.Request) {
	w, event := c.withAudit(w, r, "ConsoleLogin", nil) // without the name that was typed, which may be a password
	var in SignIn
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil || in.Name == "" || in.Secret == "" {
		refuse(w, http.StatusBadRequest, "give both: an access key with its secret key, or a user with its password")
		return
	}
	in.Name = strings.TrimSpace(in.Name)
	t, err := c.cfg.People.SignIn(r.Context(), r.RemoteAddr, in)
	if renew := (*RenewError)(nil); errors.As(err, &renew) {
		refuse(w, http.StatusConflict, renew.Why)
		return
	}
	var p Person
	if err == nil {
		p, err = c.cfg.People.Find(r.Context(), t)
	}
	if err == nil {
		err = c.keepTicket(w, r, t, p.Until)
	}
	if err != nil {
		fail(w, err)
		return
	}
	event.By = &p
	c.me(w, r, &p)
}

// keepTicket sets the cookie to KEY.UNTIL~PROOF.TOKEN, which nodes of earlier releases also accept.
func (c *console) keepTicket(w http.ResponseWriter, r *http.Request, t Ticket, until time.Time) error {
	proof, err := c.cfg.People.Proof(r.Context(), t)
	if err != nil {
		return err
	}
	c.keep(w, r, strings.Join([]string{t.AccessKey, strconv.FormatInt(t.Until, 10) + "~" + proof, t.Token}, "."), int(until.Sub(c.cfg.Now())/time.Second))
	return nil
}

// byTLS reports whether the browser uses TLS, to this server or to a proxy in front of it. Any client can send
// the header, so the result may restrict a cookie, but must not grant access.
func byTLS(r *http.Request) bool { return r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https" }

// keep sets the cookie; a negative age removes it.
func (c *console) keep(w http.ResponseWriter, r *http.Request, value string, seconds int) {
	http.SetCookie(w, &http.Cookie{Name: cookieName, Value: value, MaxAge: seconds, HttpOnly: true, Secure: byTLS(r), SameSite: http.SameSiteStrictMode})
}

// signOut ends the session on every node. Otherwise, a copy of the cookie would still open it.
func (c *console) signOut(w http.ResponseWriter, r *http.Request) {
	if p, err := c.find(r); err == nil {
		w, _ = c.withAudit(w, r, "ConsoleLogout", &p)
	}
	c.keep(w, r, "", -1)
	if t, err := c.ticketOf(r); !errs.Is(err, errs.AccessDenied) {
		if err == nil {
			err = c.cfg.People.SignOut(r.Context(), t)
		}
		if err != nil {
			c.cfg.Logger.Warn("session not ended", "err", err)
			refuse(w, http.StatusServiceUnavailable, "This browser is signed out, but the store could not end the session: a copy of its cookie is valid until "+time.Unix(t.Until, 0).UTC().Format(time.RFC3339))
			return
		}
	}
	answer(w, http.StatusOK, struct{}{})
}

// whoTimeout lets the page offer the sign-in soon if the session of a cookie cannot be checked.
const whoTimeout = 5 * time.Second

// who responds with Me. It is no failure if no user has signed in, because browsers log failures.
func (c *console) who(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), whoTimeout)
	defer cancel()
	p, err := c.find(r.WithContext(ctx))
	if ctx.Err() != nil && err != nil {
		err = NoMajority()
	}
	if errs.Is(err, errs.AccessDenied) {
		answer(w, http.StatusOK, map[string][]string{"logins": c.logins()})
		return
	}
	if err != nil {
		fail(w, err)
		return
	}
	c.me(w, r, &p)
}

func (c *console) me(w http.ResponseWriter, r *http.Request, p *Person) {
	answer(w, http.StatusOK, Me{
		Logins: c.logins(), Name: p.Name, ARN: p.ARN, Account: p.Account, Root: p.Root, Until: p.Until,
		About: c.about(r, p), StatusOnly: p.StatusOnly,
	})
}

func (c *console) about(r *http.Request, p *Person) About {
	about := c.cfg.About(r.Host)
	if c.cfg.PublicURL != nil && !p.StatusOnly { // without a majority, it would wait in vain
		about.S3 = cmp.Or(c.cfg.PublicURL(r.Context()), about.S3)
	}
	return about
}

func (c *console) logins() []string {
	names := []string{}
	for _, l := range c.cfg.Logins {
		names = append(names, l.Name)
	}
	return names
}

// find returns the user who has signed in. AccessDenied: none has.
func (c *console) find(r *http.Request) (Person, error) {
	t, err := c.ticketOf(r)
	if err != nil {
		return Person{}, err
	}
	return c.cfg.People.Find(r.Context(), t)
}

// ticketOf returns the ticket in the cookie of a request. AccessDenied: there is none that the console has issued.
func (c *console) ticketOf(r *http.Request) (t Ticket, err error) {
	none := errs.New(errs.AccessDenied, "console", "", "sign in first")
	cookie, err := r.Cookie(cookieName)
	if err != nil {
		return t, none
	}
	accessKey, rest, _ := strings.Cut(cookie.Value, ".")
	middle, token, _ := strings.Cut(rest, ".")
	until, proof, _ := strings.Cut(middle, "~")
	t = Ticket{AccessKey: accessKey, Token: token}
	t.Until, _ = strconv.ParseInt(until, 10, 64)
	want, err := c.cfg.People.Proof(r.Context(), t)
	if err == nil && subtle.ConstantTimeCompare([]byte(proof), []byte(want)) != 1 {
		return Ticket{}, none
	}
	return t, err
}
