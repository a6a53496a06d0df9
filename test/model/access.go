package model

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/server/admin"
)

// auditAccess checks that revoked access does not work, and that granted access does.
func (s *site) auditAccess() error {
	w := s.world
	if err := s.confirmAccess(); err != nil {
		return err
	}
	for _, g := range w.ref.grants {
		s.auditLinks(g)
		s.auditLeaks(g)
		state := g.on(s.name).value
		if state == accessUnknown {
			continue
		}
		if g.mapping != nil {
			if err := s.auditMapping(g.mapping, state); err != nil {
				return err
			}
			continue
		}
		_, err := s.send(request{method: http.MethodGet, bucket: g.bucket, query: query("list-type", "2"), keys: &sigv4.Keys{AccessKey: g.accessKey, SecretKey: g.secretKey}})
		switch denied := statusOf(err) == http.StatusForbidden && codeOf(err) != "RequestTimeTooSkewed"; {
		case err == nil && state == accessRevoked:
			w.violate(AccessReturned, "%v can list %s at %s, although that was revoked", g, g.bucket, s.name)
		case denied && state == accessGranted && !w.ref.clocksWrong:
			w.violate(AccessLost, "%v cannot list %s at %s: %v", g, g.bucket, s.name, err)
		case err != nil && !rejected(err):
			return err
		}
		if state == accessRevoked {
			s.auditSessions(g)
		}
	}
	return nil
}

// auditSessions checks that the sessions of a revoked user have ended.
func (s *site) auditSessions(g *grant) {
	for _, keys := range g.sessions {
		if _, err := s.send(request{method: http.MethodGet, bucket: g.bucket, query: query("list-type", "2"), keys: &keys}); err == nil {
			s.world.violate(AccessReturned, "a session of %v can list %s at %s, although the user was revoked", g, g.bucket, s.name)
		}
	}
}

// beginSession gets temporary credentials for a user.
func beginSession(c *call) error {
	g, ok := c.pickUser(accessRevoked)
	if !ok {
		return errSkip
	}
	session, err := c.site.sessionOf(sigv4.Keys{AccessKey: g.accessKey, SecretKey: g.secretKey})
	if err == nil {
		g.sessions = append(g.sessions, session)
	}
	return err
}

func (s *site) sessionOf(keys sigv4.Keys) (sigv4.Keys, error) {
	var out struct {
		AccessKey string `xml:"GetSessionTokenResult>Credentials>AccessKeyId"`
		SecretKey string `xml:"GetSessionTokenResult>Credentials>SecretAccessKey"`
		Token     string `xml:"GetSessionTokenResult>Credentials>SessionToken"`
	}
	form := "Action=GetSessionToken&Version=2011-06-15"
	if keys != s.root { // root gets at most an hour
		form += "&DurationSeconds=129600"
	}
	err := s.sendXML(request{
		method: http.MethodPost, service: "sts", keys: &keys,
		header: map[string]string{"Content-Type": "application/x-www-form-urlencoded"}, body: []byte(form),
	}, &out)
	return sigv4.Keys(out), err
}

// setBucketPolicy makes a bucket public, or private again.
func setBucketPolicy(c *call) error {
	g := c.ref.publicGrant(c.Bucket)
	if g.on(c.site.name).value == accessGranted {
		_, err := c.site.send(request{method: http.MethodDelete, bucket: c.Bucket, query: query("policy", "")})
		c.ref.recordAccess(g, c.site.name, accessRevoked, err == nil)
		return err
	}
	_, _ = c.site.send(request{method: http.MethodDelete, bucket: c.Bucket, query: query("publicAccessBlock", "")}) // the next request fails, too
	err := c.site.configureBucket(c.Bucket, "policy",
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:ListBucket","Resource":"arn:aws:s3:::`+c.Bucket+`"}]}`)
	if !rejected(err) {
		c.ref.recordAccess(g, c.site.name, accessGranted, err == nil)
	}
	return err
}

// addUser creates a user, and may give it a second key.
func addUser(c *call) error {
	name := fmt.Sprint("user", c.ref.uniqueSize(0))
	var key admin.UserKey
	err := c.site.runJSON(&key, "user create", name, "--bucket", c.Bucket, "--read-only")
	if err == nil && c.choose(3) == 0 {
		err = c.site.runJSON(&key, "user rotate", name)
	}
	if err != nil {
		return err
	}
	g := &grant{user: name, bucket: c.Bucket, accessKey: key.AccessKey, secretKey: key.SecretKey}
	c.ref.grants = append(c.ref.grants, g)
	c.ref.recordAccess(g, c.site.name, accessGranted, true)
	return nil
}

// pickUser chooses a user whose access at the site is not known to be in some state.
func (c *call) pickUser(not accessState) (*grant, bool) {
	return pick(c, filter(c.ref.grants, func(g *grant) bool { return g.user != "" && g.on(c.site.name).value != not }))
}

func revokeUser(c *call) error {
	g, ok := c.pickUser(accessRevoked)
	if !ok {
		return errSkip
	}
	err := c.do(oneOf(c, "user disable", "user delete"), g.user)
	c.ref.recordAccess(g, c.site.name, accessRevoked, err == nil || isUnsent(err))
	if err == nil {
		c.checkRevokedAtSecondary(g)
	}
	return err
}

// isUnsent reports whether a command has made its change, but could not bring it to the secondary.
func isUnsent(err error) bool {
	failed, ok := errors.AsType[*commandError](err)
	return ok && strings.Contains(failed.stderr, "a failover would undo it")
}

// checkRevokedAtSecondary checks the claim of a successful command, that the secondary rejects the user too.
func (c *call) checkRevokedAtSecondary(g *grant) {
	r := c.ref
	secondary := c.world.site(r.secondary)
	if secondary == nil || c.site.name != r.primary || r.roleUnknown {
		return
	}
	st, err := c.site.status()
	if err != nil || st.Failover == nil || st.Failover.Mirror == nil || !st.Failover.Mirror.Primary {
		return
	}
	c.count(AccessReturned)
	if secondary.acceptsAny(g.bucket, []sigv4.Keys{{AccessKey: g.accessKey, SecretKey: g.secretKey}}) {
		c.violate(AccessReturned, "the command has succeeded, but %v can list %s at the secondary %s", g, g.bucket, secondary.name)
	}
}

func enableUser(c *call) error {
	g, ok := c.pickUser(accessGranted)
	if !ok {
		return errSkip
	}
	err := c.do("user enable", g.user)
	c.ref.recordAccess(g, c.site.name, accessGranted, err == nil)
	return errors.Join(err, c.do("user password", g.user))
}

// learnSecondaryAccess takes up the primary's claim that the secondary had its users and settings at some time.
func (w *world) learnSecondaryAccess() {
	r := w.ref
	primary := w.site(r.primary)
	if primary == nil || r.clocksWrong {
		return
	}
	st, err := primary.status()
	if err != nil || st.Failover == nil || st.Failover.Mirror == nil || !st.Failover.Mirror.Primary {
		return
	}
	if st.Failover.Mirror.EqualAt.Before(r.rolledBackAt[r.secondary]) {
		return
	}
	for _, g := range r.grants {
		// Buckets that do not replicate have their own policies.
		replicates := g.user != "" || g.mapping != nil
		if f := g.on(r.primary); replicates && f.value != accessUnknown && f.since.Add(time.Second).Before(st.Failover.Mirror.EqualAt) {
			if g.on(r.secondary).value != f.value {
				*g.on(r.secondary) = known(f.value)
			}
		}
	}
}
