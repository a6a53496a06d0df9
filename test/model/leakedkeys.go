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

// leakedKey is a key with the credentials that came from it. It is a part of the reference.
type leakedKey struct {
	site    string
	keys    []sigv4.Keys // the key itself first
	revoked fact[bool]
}

// leakKey gives a user another key, begins a session with it, and revokes it. Sometimes, it deletes the key first,
// which must end the session too. The user's grant must not change.
func leakKey(c *call) error {
	g, ok := c.pickUser(accessRevoked)
	if !ok {
		return errSkip
	}
	var key admin.UserKey
	if err := c.site.runJSON(&key, "user rotate", g.user); err != nil {
		return err
	}
	leak := &leakedKey{site: c.site.name, keys: []sigv4.Keys{{AccessKey: key.AccessKey, SecretKey: key.SecretKey}}}
	session, err := c.site.sessionOf(leak.keys[0])
	if err != nil {
		return err
	}
	leak.keys, g.leaks = append(leak.keys, session), append(g.leaks, leak)
	c.site.acceptsAny(g.bucket, leak.keys)                                              // so that the nodes remember them
	if c.choose(2) == 0 && c.do("user delete", g.user, "--key", key.AccessKey) == nil { // the revocation works either way
		leak.revoked = known(true)
		c.site.auditLeaks(g)
	}
	if err = c.do("user revoke", key.AccessKey, "--yes"); err == nil {
		leak.revoked = known(true)
		c.site.auditLeaks(g)
	}
	return err
}

// leakRoot gives a single machine other root credentials, creates a user with them, and replaces them again. The user
// must work until the old credentials are revoked, and no longer. If these then return, they must be rejected.
func leakRoot(c *call) error {
	s := c.site
	if len(c.sites) > 1 || s.layout.cluster || !s.calm() {
		return errSkip
	}
	own, name := s.root, fmt.Sprint("user", c.ref.uniqueSize(0))
	leaked := sigv4.Keys{AccessKey: oneOf(c, own.AccessKey, "leaked-root"), SecretKey: "secret-of-" + name}
	restartWith := func(root sigv4.Keys) {
		s.machines[0].stop()
		s.root = root
		s.awaitService()
	}
	var key admin.UserKey
	restartWith(leaked)
	err := s.runJSON(&key, "user create", name, "--bucket", c.Bucket, "--read-only")
	session, sessionErr := s.sessionOf(leaked)
	if restartWith(own); err != nil || sessionErr != nil {
		return errors.Join(err, sessionErr)
	}
	created := []sigv4.Keys{{AccessKey: key.AccessKey, SecretKey: key.SecretKey}}
	if !s.acceptsAny(c.Bucket, created) {
		c.violate(AccessLost, "new root credentials have ended the key of %s", name)
	}
	if err := c.do("user revoke", leaked.AccessKey, "--yes"); err != nil {
		return err
	}
	if c.count(AccessReturned); s.acceptsAny(c.Bucket, append(created, leaked)) {
		c.violate(AccessReturned, "the revoked root credentials, or the key of %s that they created, can list %s", name, c.Bucket)
	}
	s.machines[0].stop()
	s.root = leaked
	s.machines[0].start() // awaitService would need root
	if !eventually(time.Minute, func() bool { _, err := s.status(); return err != nil && strings.Contains(err.Error(), "were revoked") }) {
		c.violate(AccessReturned, "the revoked root credentials have returned, and status does not reject them")
	}
	if s.acceptsAny(c.Bucket, append(created, session, leaked)) {
		c.violate(AccessReturned, "the revoked root credentials have returned, and they, their key or their session can list %s", c.Bucket)
	}
	restartWith(own)
	return settle(c) // it checks that the users of the present credentials still work
}

// acceptsAny reports whether any node lists a bucket for any of the credentials.
func (s *site) acceptsAny(bucket string, all []sigv4.Keys) (accepted bool) {
	for _, m := range s.running() {
		for _, keys := range all {
			_, err := s.send(request{via: m, method: http.MethodGet, bucket: bucket, query: query("list-type", "2"), keys: &keys})
			accepted = accepted || err == nil
		}
	}
	return accepted
}

// auditLeaks checks that nothing works that came from a revoked key.
func (s *site) auditLeaks(g *grant) {
	for _, leak := range g.leaks {
		// A primary can replace the records of this site.
		if leak.site == s.name && leak.revoked.value && !s.world.ref.everMirrored && s.acceptsAny(g.bucket, leak.keys) {
			s.world.violate(AccessReturned, "a revoked key of %v, or its session, can list %s at %s", g, g.bucket, s.name)
		}
	}
}
