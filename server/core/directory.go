package core

import (
	"crypto/rand"
	"strings"

	"cairn/s3api"
	"cairn/s3api/auth/directory"
	"cairn/s3api/auth/iam"
	"cairn/s3api/objects"
	"cairn/server/config"
)

func (c *Core) makeDirectory() (err error) {
	c.Directory, err = directory.New(directory.Config{Identities: c.Identities, Account: config.AccountID(config.RootName),
		Time: c.Meta.Time, Dial: c.dialDirectory, Changed: c.recordDirectoryChange, Logger: c.env.Logger})
	return err
}

// recordDirectoryChange adds a change of permissions to the audit trail that no request has asked for.
func (c *Core) recordDirectoryChange(user string, r iam.LDAPResult) {
	if c.Audit.Wanted() == 0 {
		return
	}
	err := c.Audit.Record(&s3api.Call{ID: rand.Text()[:16], Received: c.env.Now(), Service: "admin", Action: "admin:UpdateDirectoryUser",
		Operation: "UpdateDirectoryUser", ObjectSize: -1, Status: 200, UserAgent: "cairn directory",
		Account: objects.Account{ID: config.AccountID(config.RootName), DisplayName: config.RootName},
		Params:  s3api.ParamPairs{{"userName", user}, {"dn", r.Entry.DN}, {"blocked", r.Entry.Blocked}, {"groups", strings.Join(r.Groups, " ")}}})
	if err != nil {
		c.env.Logger.Error("failed to record change of directory user", "user", user, "err", err)
	}
}
