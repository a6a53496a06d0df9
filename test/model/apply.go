package model

import (
	"errors"
	"fmt"

	"cairn/cmd/cairn/cli"
	"cairn/s3api/auth/iam"
)

// writeUserFile writes a file that gives a grant its user and key.
func (c *call) writeUserFile(g *grant, fields string) string {
	return c.writeFile("store.yaml", fmt.Sprintf(`name: %s
users:
  %[1]s:
    keys: {%[1]s: {secret: {file: %q}}}
    inlinePolicies:
      read: %q
    %s
`, g.user, c.writeFile("secret", g.secretKey), iam.BucketAccess(g.bucket, "", false), fields))
}

// applyFile creates a user from a file. Then the file or an operator may revoke it, and the file is applied again.
func applyFile(c *call) error {
	name := fmt.Sprint("applied", c.ref.uniqueSize(0))
	g := &grant{user: name, bucket: c.Bucket, accessKey: name, secretKey: "secret-of-" + name}
	file := c.writeUserFile(g, "")
	if err := c.do("apply", file); err != nil {
		return err
	}
	c.ref.grants = append(c.ref.grants, g)
	c.ref.recordAccess(g, c.site.name, accessGranted, true)
	out, err := c.site.run("apply", file, "--plan")
	if failed, ok := errors.AsType[*commandError](err); ok && failed.code == cli.ExitProblems {
		c.refute(AccessLost, "%s differs from the file that it has just applied: %s", c.site.name, out)
	}
	if c.choose(2) == 0 {
		return errors.Join(err, c.do("export"), c.replayAfterRevocation(g))
	}
	err = c.do("apply", c.writeFile("store.yaml", "name: "+name))
	if c.ref.recordAccess(g, c.site.name, accessRevoked, err == nil); err != nil || c.choose(2) == 0 {
		return err
	}
	err = c.do("apply", c.writeUserFile(g, "")) // a rollback
	c.ref.recordAccess(g, c.site.name, accessGranted, err == nil)
	return err
}

// replayAfterRevocation may revoke a user of a file by hand. The file must not undo that.
func (c *call) replayAfterRevocation(g *grant) error {
	if c.choose(3) == 0 {
		return nil
	}
	err := c.do(oneOf(c, "user disable", "user delete"), g.user)
	if c.ref.recordAccess(g, c.site.name, accessRevoked, err == nil); err != nil {
		return err
	}
	if c.do("apply", c.writeUserFile(g, "disabled: false")) == nil && g.on(c.site.name).value == accessRevoked {
		c.refute(AccessReturned, "%s has accepted a file that undoes the revocation of %v", c.site.name, g)
	}
	return nil
}
