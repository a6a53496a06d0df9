package model

import (
	"errors"
	"fmt"

	"cairn/cmd/cairn/cli"
	"cairn/s3api/iam"
)

// applyFile creates a user from a file, and may prune it again.
func applyFile(c *call) error {
	name := fmt.Sprint("applied", c.ref.uniqueSize(0))
	g := &grant{user: name, bucket: c.Bucket, accessKey: name, secretKey: "secret-of-" + name}
	file := c.writeFile("store.yaml", fmt.Sprintf(`name: %s
users:
  %[1]s:
    keys: {%[1]s: {secret: {file: %q}}}
    inlinePolicies:
      read: %q
`, name, c.writeFile("secret", g.secretKey), iam.BucketAccess(c.Bucket, "", false)))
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
		return errors.Join(err, c.do("export"))
	}
	err = c.do("apply", c.writeFile("store.yaml", "name: "+name), "--prune")
	c.ref.recordAccess(g, c.site.name, accessRevoked, err == nil)
	return err
}
