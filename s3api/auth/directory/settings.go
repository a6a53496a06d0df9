package directory

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"cairn/s3api/auth/iam"
	"cairn/storage/base/errs"
)

const (
	urlsMax             = 4
	defaultMaxFailures  = 4
	defaultPauseMinutes = 30 // Active Directory forgets wrong passwords after this time, by default
	inactiveDaysMax     = 36500
)

// Report lists the steps of a test.
type Report struct {
	Steps  []Step `json:"steps"`
	Failed bool   `json:"failed"`
}

// Step is one step of a test.
type Step struct {
	Name   string `json:"name"`
	Detail string `json:"detail"`
	Failed bool   `json:"failed,omitempty"`
	Advice string `json:"advice,omitempty"`
}

// add adds a step, and reports whether it has succeeded.
func (r *Report) add(name, detail string, err error, advice string) bool {
	step := Step{Name: name, Detail: detail}
	if err != nil {
		r.Failed, step = true, Step{name, strings.TrimRight(errs.Message(err), ": \x00"), true, advice}
	}
	r.Steps = append(r.Steps, step)
	return err == nil
}

func validate(l *iam.LDAP) error {
	for _, address := range l.URLs {
		u, err := url.Parse(address)
		if err != nil || u.Scheme != "ldap" && u.Scheme != "ldaps" || u.Hostname() == "" || u.User != nil || len(u.Path+u.RawQuery) > 1 {
			return errors.New("a URL must have the form ldaps://HOST[:PORT], or ldap://HOST[:PORT] for StartTLS")
		}
	}
	for _, base := range []string{l.UserBase, l.GroupBase} {
		if dn, err := ldap.ParseDN(base); err != nil || len(dn.RDNs) == 0 {
			return fmt.Errorf("the base %q is not a DN, such as dc=example,dc=org", base)
		}
	}
	_, badFilter := ldap.CompileFilter(cmp.Or(l.UserFilter, anyGroup))
	switch {
	case len(l.URLs) == 0 || len(l.URLs) > urlsMax:
		return fmt.Errorf("specify 1 to %d URLs of the same directory", urlsMax)
	case l.BindDN == "" || len(l.Password) == 0:
		return errors.New("specify the DN and the password of a service account: cairn does not search anonymously")
	case l.CA != "" && (!x509.NewCertPool().AppendCertsFromPEM([]byte(l.CA)) || strings.Contains(l.CA, "PRIVATE KEY-----")):
		return errors.New("the CA must contain certificates in PEM format, and no private key")
	case badFilter != nil || strings.Contains(l.UserFilter, "%s"):
		return errors.New("the user filter must be an LDAP filter without a placeholder, such as (objectClass=person): cairn adds the name")
	case !regexp.MustCompile(`^[A-Za-z0-9-]*$`).MatchString(l.NameAttribute):
		return errors.New("the name attribute must be one attribute, such as uid or mail")
	case !regexp.MustCompile(`^[A-Za-z0-9-]*$`).MatchString(l.IDAttribute + *cmp.Or(l.ExpiryAttribute, new(""))):
		return errors.New("the ID and the expiry must each be one attribute, such as entryUUID or loginExpirationTime")
	case l.InactiveDays != nil && (*l.InactiveDays < 0 || *l.InactiveDays > inactiveDaysMax):
		return fmt.Errorf("specify 1 to %d inactive days, or 0 for no limit", inactiveDaysMax)
	case l.MaxFailures < 1 || l.PauseMinutes < 1 || l.PauseMinutes > 24*60:
		return errors.New("allow at least one wrong password, and choose a pause of 1 to 1440 minutes")
	}
	return nil
}

// Set tests settings, and saves them unless a step fails. It always needs the password, so that a caller cannot send
// the saved one to another server. Settings that exclude known users or mapped groups need force.
func (s *Service) Set(ctx context.Context, settings iam.LDAPSettings, password string, force bool) (r Report, err error) {
	l := &iam.LDAP{LDAPSettings: settings, Password: []byte(password)}
	l.GroupBase = cmp.Or(l.GroupBase, l.UserBase)
	l.MaxFailures, l.PauseMinutes = cmp.Or(l.MaxFailures, defaultMaxFailures), cmp.Or(l.PauseMinutes, defaultPauseMinutes)
	if err := validate(l); err != nil {
		return r, errs.New(errs.InvalidArgument, "", "", err.Error())
	}
	saved, err := s.cfg.Identities.LDAP(ctx)
	if errs.Is(err, errs.NotFound) || errs.Is(err, errs.Corrupt) {
		saved = &iam.LDAP{}
	} else if err != nil {
		return r, err
	}
	// Dropping one of these settings would admit the people whom it excludes.
	if l.UserFilter == "" && saved.UserFilter != "" && !isDefaultFilter(saved.UserFilter) {
		l.UserFilter = saved.UserFilter
		r.add("filter", "keeping "+l.UserFilter, nil, "")
	}
	l.ExpiryAttribute, l.InactiveDays = updated(saved.ExpiryAttribute, l.ExpiryAttribute), updated(saved.InactiveDays, l.InactiveDays)
	if s.testServers(ctx, l, saved, !force, &r); r.Failed {
		return r, nil
	}
	return r, s.cfg.Identities.SetLDAP(ctx, l.LDAPSettings, password)
}

// Test tests the saved settings, and optionally a user and its password. A correct password ends the user's pause.
func (s *Service) Test(ctx context.Context, name, password string) (r Report, err error) {
	l, err := s.cfg.Identities.LDAP(ctx)
	if err != nil {
		return r, err
	}
	if s.testServers(ctx, l, l, false, &r); r.Failed || name == "" {
		return r, nil
	}
	err = s.testUser(ctx, name, password, &r)
	return r, err
}

// updated returns an optional setting after a change, in which nil keeps it and an empty value removes it.
func updated[T comparable](saved, change *T) *T {
	if change != nil && *change == *new(T) {
		return nil
	}
	return cmp.Or(change, saved)
}

// testServers tests each server. If the settings are to replace the saved ones, the first server completes them.
func (s *Service) testServers(ctx context.Context, l, saved *iam.LDAP, keepAccess bool, r *Report) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var sample Group // of the first server that has one
	for i, rejections, complete := 0, 0, l == saved; i < len(l.URLs) && rejections < rejectionsMax; i++ {
		c, err := s.connect(ctx, l, i, r)
		if err != nil {
			if errors.Is(err, errServiceRejected) {
				rejections++
			}
			continue
		}
		k, err := c.detect()
		if err == nil && !complete {
			err, complete = s.applyDefaults(ctx, c, k, saved.IDAttribute), true
		}
		if r.add("server", k.name+", with IDs in "+c.idAttribute(), err, "Allow the service account to read the root DSE and the bases") {
			sample = c.testEntries(sample, r)
		}
		if keepAccess && !r.Failed {
			r.add("access", "no known user or mapped group is excluded", s.checkExclusions(ctx, c),
				"Check the server, the bases and the filter. To save them anyway, use --force, or the checkbox in the console")
		}
		c.Close()
	}
}

// testEntries tests what the service account can read. It compares a group of an earlier server, or else returns one.
func (c *Conn) testEntries(sample Group, r *Report) Group {
	l := c.settings
	hasUsers := r.add("users", "found in "+l.UserBase, c.requireAny("users", l.UserBase, c.anyUser(), ""),
		"Check the user base, the user filter, the attributes for names and IDs, and the permissions of the service account")
	own, err := c.anyGroupWithMembers()
	r.add("groups", "found in "+l.GroupBase, err, "Check the group base and the permissions of the service account")
	if sample.ID != "" {
		if own, err = c.Group(sample.DN); err == nil && own.ID != sample.ID {
			err = c.otherID(own.DN)
		}
		r.add("replica", "has the same IDs", err, "Name only replicas of one directory")
		return sample
	}
	if hasUsers {
		readable, err := c.testBlockRules()
		r.add("locks", readable, err, "Allow the service account to read and search that attribute, or remove its setting")
	}
	return own
}

// checkExclusions returns an error if the settings of a connection exclude users who have access, or mapped groups.
func (s *Service) checkExclusions(ctx context.Context, c *Conn) error {
	const namesMax = 10
	var names []string
	_, err := s.eachUser(ctx, c, "", func(e *iam.Entity, u user) bool {
		if u.Blocked == blockedMissing && (e.LDAP.Blocked == "" || e.LDAP.Provisional) {
			names = append(names, e.Name)
		}
		return true
	})
	if err = cmp.Or(err, c.damaged); err != nil {
		return err
	} else if len(names) > 0 {
		return fmt.Errorf("%d of the known users would lose access, sessions and share links, including %s",
			len(names), strings.Join(names[:min(len(names), namesMax)], ", "))
	}
	dns, err := c.mappedDNs()
	if err != nil {
		return err
	}
	mappings, err := c.mappings()
	for _, m := range mappings {
		if m.Source == iam.DirectorySource && !m.Missing && dns[m.External] == "" {
			return fmt.Errorf("the mapped group %s is outside the group base, hidden or deleted", cmp.Or(m.ExternalName, m.External))
		}
	}
	return err
}

func (s *Service) testUser(ctx context.Context, name, password string, r *Report) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c, err := s.Open(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	u, err := c.userByName(name)
	if err == nil && u.Blocked != "" {
		err = fmt.Errorf("%s is %s", u.DN, u.Blocked)
	}
	if !r.add("user", u.DN, err, "The name must be the "+c.settings.NameAttribute+" of one active entry that matches the user filter") ||
		password != "" && !r.add("password", "correct", s.verify(ctx, c, u, password), "Check the password, and whether it has expired") {
		return nil
	}
	if n, err := s.cfg.Identities.LDAPFailures(ctx, c.settings, u.ID); err != nil {
		return err
	} else if n >= c.settings.MaxFailures {
		r.add("password", "", fmt.Errorf("sign-in is paused after %d wrong passwords", n), "Wait, or repeat this test with the correct password")
	}
	e, err := s.users.LDAPUser(ctx, u.ID)
	if err != nil {
		return err
	} else if e != nil {
		u.hadGroups = e.DirectoryGroups
	}
	groups, err := c.groupsOf(u)
	var ids, dns []string
	for _, g := range groups {
		ids, dns = append(ids, g.ID), append(dns, g.DN)
	}
	if !r.add("member of", cmp.Or(strings.Join(dns, "; "), "no group"), err, "Check the limits of the server for the service account") {
		return nil
	}
	mapped, err := s.mappedGroups(ctx, ids)
	removed, userErr := s.users.LDAPRemovedDisabled(ctx, u.ID)
	switch {
	case err != nil || userErr != nil:
		return cmp.Or(err, userErr)
	case e == nil && len(mapped) == 0:
		r.add("access", "", errors.New("none of these groups is mapped"), "Add a group mapping with the provider ldap")
	case removed:
		r.add("access", "", errors.New("the user was disabled in cairn, and then removed"), "Enable it after its next attempt to sign in")
	case e != nil && e.Disabled:
		r.add("access", "", fmt.Errorf("the user %s is disabled in cairn", e.Name), "Check its permissions, then enable it")
	default:
		r.add("access", "IAM groups: "+cmp.Or(strings.Join(mapped, ", "), "none"), s.checkUnblock(ctx, c, e, u), "Then repeat this test")
	}
	return nil
}
