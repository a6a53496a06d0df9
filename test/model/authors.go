package model

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"cairn/s3api/auth/sigv4"
)

// authorRule lets a user replicate a new bucket with the user's name. The reference does not know this bucket, so a
// rule that has stopped contradicts no claim about the others.
func authorRule(c *call) error {
	g, found := c.pickUser(accessRevoked)
	other, ok := c.pickOtherStore()
	if !found || !ok || g.rule != nil || c.ref.everMirrored {
		return errSkip
	}
	for _, s := range []*site{c.site, other} {
		_, _ = s.send(request{method: http.MethodPut, bucket: g.user}) // the next request fails, too
		if err := s.configureBucket(g.user, "versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"); err != nil {
			return err
		}
	}
	policy := fmt.Sprintf(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":["s3:*","cairn:UseSite"],"Resource":["arn:aws:s3:::%s*","arn:aws:cairn:::site/*"]}}`, g.user)
	_, err := c.site.send(request{
		method: http.MethodPost, service: "iam", header: map[string]string{"Content-Type": "application/x-www-form-urlencoded"},
		body: []byte(query("Action", "PutUserPolicy", "Version", "2010-05-08", "UserName", g.user, "PolicyName", "replicate", "PolicyDocument", policy).Encode()),
	})
	if err = errors.Join(err, c.site.register(other)); err != nil {
		return err
	}
	g.rule = &authoredRule{from: c.site.name, to: other.name}
	_, err = c.site.send(request{
		method: http.MethodPut, bucket: g.user, query: query("replication", ""), keys: &sigv4.Keys{AccessKey: g.accessKey, SecretKey: g.secretKey},
		body: fmt.Appendf(nil, "<ReplicationConfiguration><Role></Role><Rule><Status>Enabled</Status><Prefix></Prefix>"+
			"<Destination><Bucket>arn:aws:s3:%s::%s</Bucket></Destination></Rule></ReplicationConfiguration>", other.name, g.user),
	})
	return err
}

// useAuthoredRule writes an object that a user's rule selects. It must not arrive while the user is revoked.
func useAuthoredRule(c *call) error {
	g, ok := pick(c, filter(c.ref.grants, func(g *grant) bool { return g.rule != nil }))
	if !ok || c.ref.everMirrored { // the rule of a whole store has no author
		return errSkip
	}
	from, to, key := c.world.site(g.rule.from), c.world.site(g.rule.to), fmt.Sprint(c.ref.uniqueSize(0))
	written, err := from.send(request{method: http.MethodPut, bucket: g.user, key: key})
	if err != nil {
		return err
	}
	arrived := eventually(10*time.Second, func() bool {
		_, err := to.send(request{method: http.MethodHead, bucket: g.user, key: key})
		return err == nil
	})
	if arrived && g.on(from.name).value == accessRevoked {
		c.violate(AccessReturned, "a rule of %v has sent a new object from %s to %s, although the user was revoked", g, from.name, to.name)
	}
	// A version that cannot be sent would keep the site from ever being up to date.
	_, err = from.send(request{method: http.MethodDelete, bucket: g.user, key: key, query: query("versionId", written.header.Get("X-Amz-Version-Id"))})
	return err
}
