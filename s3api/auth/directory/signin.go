package directory

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/go-ldap/ldap/v3"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/minio/miniopolicy"
	"cairn/storage/base/errs"
)

const (
	signInsMax       = 32 // at the same time on one node, so that a slow directory does not use up the places of requests
	nameBytesMax     = 256
	passwordBytesMax = 1024
)

func denied(why string) error { return errs.New(errs.AccessDenied, "", "", why) }

// wrongPassword does not reveal whether the user exists.
func wrongPassword() error {
	return denied("The name or password is incorrect, or sign-in is paused after several wrong passwords")
}

// SignIn verifies a password, creates or updates the IAM user, and returns its identity. remote is the client's address
// and port. Its errors can be shown to the client. NotFound: there is no directory. AccessDenied: the user cannot sign
// in. Busy and Unavailable: the client can try again later.
func (s *Service) SignIn(ctx context.Context, name, password, remote string) (*policy.Identity, error) {
	// A server may accept an empty password as an anonymous bind, and may cut a password at a zero byte.
	if name == "" || len(name) > nameBytesMax || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) ||
		password == "" || len(password) > passwordBytesMax || strings.ContainsRune(password, 0) {
		return nil, wrongPassword()
	}
	if s.wrong.Refuses(remote, strings.ToLower(name)) || !s.signIns.TryAcquire(1) {
		return nil, errs.New(errs.Busy, "", "", "There are too many attempts to sign in. Try again in half a minute")
	}
	defer s.signIns.Release(1)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout) // a client that hangs up is still counted
	defer cancel()
	who, err := s.signIn(ctx, name, password)
	switch {
	case errs.Is(err, errs.AccessDenied):
		s.wrong.Count(remote, strings.ToLower(name))
	case err != nil && !errs.Is(err, errs.NotFound):
		s.cfg.Logger.Warn("sign-in with the directory failed", "err", err)
		err = unavailable("The directory is unavailable. Try again later, or ask an administrator")
	}
	return who, err
}

func (s *Service) signIn(ctx context.Context, name, password string) (*policy.Identity, error) {
	c, err := s.Open(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	u, err := c.userByName(name)
	switch {
	case errs.Is(err, errs.NotFound): // the name is not logged, because it may be a password in the wrong field
		return nil, s.refuse("", "no single entry has this name and matches the user filter", wrongPassword())
	case err != nil:
		return nil, err
	case u.Blocked != "":
		return nil, s.refuse(u.DN, u.Blocked, wrongPassword())
	}
	if err := s.verifyUnlessPaused(ctx, c, u, password); err != nil {
		return nil, err
	}
	e, err := s.createOrUpdate(ctx, c, u.LDAPEntry)
	if isRefusal(err, iam.ConcurrentModification, iam.EntityAlreadyExists) {
		clear(c.parents)
		e, err = s.createOrUpdate(ctx, c, u.LDAPEntry)
	}
	if isRefusal(err, iam.UnmodifiableEntity) {
		return nil, s.refuse(u.DN, "unknown at this secondary", denied("This store cannot create users now. Sign in at the primary store first"))
	} else if err != nil {
		return nil, err
	}
	who, err := s.cfg.Identities.UserByID(ctx, s.cfg.Account, e.ID)
	if err == nil && who.Disabled {
		return nil, s.refuse(u.DN, "disabled in cairn", denied("Your user is disabled in this store. Ask an administrator"))
	}
	return who, err
}

// refuse logs the reason for a refusal, which the response may not reveal, and returns that response.
func (s *Service) refuse(dn, why string, response error) error {
	s.cfg.Logger.Info("login refused", "provider", iam.DirectorySource, "dn", dn, "why", why)
	return response
}

func isRefusal(err error, codes ...string) bool {
	r, ok := errors.AsType[*iam.Refusal](err)
	return ok && slices.Contains(codes, r.Code)
}

// verifyUnlessPaused counts by entry, because a directory accepts many spellings of a name.
func (s *Service) verifyUnlessPaused(ctx context.Context, c *Conn, u user, password string) error {
	turn := s.binds[sha256.Sum256([]byte(u.ID))[0]%signInsMax]
	if err := turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer turn.Release(1)
	if n, err := s.cfg.Identities.LDAPFailures(ctx, c.settings, u.ID); err != nil {
		return err
	} else if n >= c.settings.MaxFailures {
		return s.refuse(u.DN, "paused after wrong passwords", wrongPassword())
	}
	err := s.verify(ctx, c, u, password)
	// 389 Directory Server and FreeIPA use the other two codes for locked and expired accounts.
	if !errors.Is(err, errServiceRejected) &&
		ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultConstraintViolation, ldap.LDAPResultUnwillingToPerform) {
		return s.refuse(u.DN, err.Error(), wrongPassword())
	}
	return err
}

// verify binds as the user, and after a success as the service account again.
func (s *Service) verify(ctx context.Context, c *Conn, u user, password string) error {
	err := c.ldap.Bind(u.DN, password)
	if err == nil || ldap.IsErrorWithCode(err, ldap.LDAPResultInvalidCredentials) {
		err = cmp.Or(s.cfg.Identities.RecordLDAPAttempt(ctx, c.settings, u.ID, err == nil), err)
	}
	if err != nil {
		return err
	}
	return s.bindService(ctx, c)
}

// createOrUpdate reads the entry again after the IAM user, so that it cannot overwrite a newer result.
func (s *Service) createOrUpdate(ctx context.Context, c *Conn, entry iam.LDAPEntry) (*iam.Entity, error) {
	e, err := s.users.LDAPUser(ctx, entry.ID)
	if err != nil {
		return nil, err
	}
	users, err := c.refresh(entry)
	if err != nil {
		return nil, err
	}
	if e != nil {
		return e, s.update(ctx, c, e, users[0])
	}
	r, err := c.result(users[0])
	if err != nil {
		return nil, err
	}
	if groups, err := s.mappedGroups(ctx, r.Groups); err != nil {
		return nil, err
	} else if len(groups) == 0 {
		return nil, s.refuse(entry.DN, "in no mapped group", denied("None of your groups has access to this store. Ask an administrator"))
	}
	name, err := s.UserName(ctx, r.Entry, nil)
	if err != nil {
		return nil, err
	}
	if err = miniopolicy.NewDirectory(s.users).CreateUser(ctx, miniopolicy.User{Name: name, LDAP: &r}); err == nil {
		s.reportChange(name, r)
	}
	if e, _ := s.users.LDAPUser(ctx, entry.ID); e != nil { // another sign-in may have been faster
		return e, nil
	}
	return nil, cmp.Or(err, unavailable("cannot read the new user %s", name))
}

// mappedGroups returns the names of the IAM groups to which these groups of the directory are mapped.
func (s *Service) mappedGroups(ctx context.Context, ids []string) (names []string, err error) {
	mappings, err := s.users.Mappings(ctx)
	for _, m := range mappings {
		if m.Source == iam.DirectorySource && slices.Contains(ids, m.External) {
			names = append(names, m.Group)
		}
	}
	return names, err
}

// UserName returns the aws:username that the user of an entry has, or would get. It never changes, and gets a suffix if
// another user has or had the name, or if it is reserved. So no person inherits a home folder.
func (s *Service) UserName(ctx context.Context, entry iam.LDAPEntry, reserved map[string]bool) (string, error) {
	if e, err := s.users.LDAPUser(ctx, entry.ID); err != nil {
		return "", err
	} else if e != nil {
		return miniopolicy.NameOf(e), nil
	}
	name := strings.NewReplacer("/", "_", "*", "_", "?", "_").Replace(cmp.Or(entry.Name, entry.DN))
	taken, err := s.users.LDAPNameTaken(ctx, name, entry.ID)
	if err != nil {
		return "", err
	}
	_, err = miniopolicy.NewDirectory(s.users).Entity(ctx, iam.KindUser, name)
	switch {
	case err != nil && !errs.Is(err, errs.NotFound):
		return "", err
	case err == nil, taken, name == "root", name != entry.Name, reserved[name], s.users.IsReserved(name):
		name += "-" + shortHash(entry.ID)
	}
	return name, nil
}

func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:6])
}
