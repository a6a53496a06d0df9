package model

import (
	"fmt"
	"net/http"
	"slices"

	"cairn/s3api/auth/sigv4"
	"cairn/test/testkit/ldaptest"
)

// directoryState is the LDAP directory of all sites.
type directoryState struct {
	server   *ldaptest.Server // nil: no step has needed it yet
	staff    []string
	disabled []string
	sessions []directorySession
}

type directorySession struct {
	user, site string
	keys       sigv4.Keys
}

func (s *site) postDirectoryForm(service, form string, out any) error {
	return s.sendXML(request{method: http.MethodPost, service: service, body: []byte(form),
		header: map[string]string{"Content-Type": "application/x-www-form-urlencoded"}}, out)
}

// signInWithDirectory connects the directory, and gets a session for a new member of a mapped group.
func signInWithDirectory(c *call) error {
	d := &c.directory
	if d.server == nil {
		d.server = ldaptest.New()
	}
	name := fmt.Sprint("person", len(d.staff))
	d.staff = append(d.staff, name)
	d.server.AddUser(name)
	d.server.SetGroup("staff", d.staff...)
	if err := c.do("ldap set", d.server.Arguments(c.site.world.dir)...); err != nil {
		return err
	}
	for _, action := range []string{"CreateGroup", "AttachGroupPolicy&PolicyArn=arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"} {
		_ = c.site.postDirectoryForm("iam", "Version=2010-05-08&GroupName=directory&Action="+action, &struct{}{}) // it may exist
	}
	if err := c.do("mapping add", "staff", "--provider", "ldap", "--group", "directory"); err != nil {
		return err
	}
	var out struct {
		AccessKey string `xml:"AssumeRoleWithLDAPIdentityResult>Credentials>AccessKeyId"`
		SecretKey string `xml:"AssumeRoleWithLDAPIdentityResult>Credentials>SecretAccessKey"`
		Token     string `xml:"AssumeRoleWithLDAPIdentityResult>Credentials>SessionToken"`
	}
	const action = "Action=AssumeRoleWithLDAPIdentity&Version=2011-06-15&DurationSeconds=129600"
	if err := c.site.postDirectoryForm("sts", action+"&LDAPUsername="+name+"&LDAPPassword="+ldaptest.Password, &out); err != nil {
		return err
	}
	d.sessions = append(d.sessions, directorySession{name, c.site.name, sigv4.Keys(out)})
	return c.do("ldap test", name)
}

func (c *call) directorySessions() []directorySession {
	return filter(c.directory.sessions, func(s directorySession) bool { return s.site == c.site.name })
}

func (c *call) useDirectorySession(s directorySession) error {
	_, err := c.site.send(request{method: http.MethodGet, bucket: c.Bucket, query: query("list-type", "2"), keys: &s.keys})
	return err
}

// disableInDirectory checks that a successful comparison blocks all disabled users, even after a restore or failover.
func disableInDirectory(c *call) error {
	s, ok := pick(c, c.directorySessions())
	if !ok {
		return errSkip
	}
	c.directory.server.SetDisabled(s.user, true)
	c.directory.disabled = append(c.directory.disabled, s.user)
	command := oneOf(c, "ldap sync", "ldap sync", "ldap sync", "ldap remove")
	if err := c.do(command); err != nil {
		return err
	}
	for _, s := range c.directorySessions() {
		if (command == "ldap remove" || slices.Contains(c.directory.disabled, s.user)) && c.useDirectorySession(s) == nil {
			c.violate(AccessReturned, "%s can list %s at %s after '%s'", s.user, c.Bucket, s.site, command)
		}
	}
	return nil
}

// failDirectory checks that a failing directory is reported, and takes no access away.
func failDirectory(c *call) error {
	s, ok := pick(c, c.directorySessions())
	if !ok || slices.Contains(c.directory.disabled, s.user) || c.site.name == c.ref.secondary || c.useDirectorySession(s) != nil {
		return errSkip
	}
	c.directory.server.Fail(oneOf(c, ldaptest.Down, ldaptest.Silent, ldaptest.Partial, ldaptest.Hidden, ldaptest.GroupsHidden, ldaptest.Cut))
	defer c.directory.server.Fail(ldaptest.None)
	if c.do("ldap sync") == nil {
		c.refute(AccessReturned, "%s claims to have checked its users, although the directory fails", s.site)
	}
	if err := c.useDirectorySession(s); !c.ref.clocksWrong && (codeOf(err) == "AccessDenied" || codeOf(err) == "InvalidToken") {
		c.violate(AccessLost, "%s cannot list %s at %s while the directory fails: %v", s.user, c.Bucket, s.site, err)
	}
	return nil
}
