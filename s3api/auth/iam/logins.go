package iam

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"strings"
	"time"
	"unicode/utf8"

	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// loginRow stores a user's password.
type loginRow struct {
	// Digest is sealed with the identity key, so that a copy of the rows is not enough to guess passwords.
	Digest  []byte    `json:"digest"`
	Created time.Time `json:"created"`
	Renew   bool      `json:"renew,omitempty"`
	// Serial stays the same when a user changes the password, because the new one comes from the old. See origins.go.
	Serial string `json:"serial,omitempty"`
}

func loginKey(user string) string        { return "w/" + user }
func passwordPurpose(user string) string { return "iam password of " + user }

// LoginProfile describes the password of a user.
type LoginProfile struct {
	User    string
	Created time.Time
	Renew   bool // the user must choose another one at the next sign-in
}

// LoginProfile returns the login profile of a user. NoSuchEntity: the user has no password.
func (d *Directory) LoginProfile(ctx context.Context, user string) (l LoginProfile, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		u, row, err := d.login(t, user)
		if err == nil {
			l = LoginProfile{u.Name, row.Created, row.Renew}
		}
		return err
	})
	return l, err
}

func (d *Directory) login(t *rows.Tx, user string) (*Entity, *loginRow, error) {
	u, err := d.find(t, KindUser, user)
	if err != nil {
		return nil, nil, err
	}
	row, err := rows.Get[loginRow](t, loginKey(u.ID))
	if err == nil && row == nil {
		err = refuse(NoSuchEntity, "Login Profile for User %s cannot be found.", u.Name)
	}
	return u, row, err
}

// CreateLogin creates a password for a user.
func (d *Directory) CreateLogin(ctx context.Context, user, password string, renew bool) (l LoginProfile, err error) {
	kept, err := d.s.newPassword(ctx, password)
	if err != nil {
		return l, err
	}
	l = LoginProfile{Created: d.s.Now(), Renew: renew}
	err = d.s.change(ctx, func(t *rows.Tx) error {
		u, row, err := d.login(t, user)
		switch {
		case u == nil:
			return err
		case u.LDAP != nil:
			return refuse(InvalidInput, "The user %s signs in with the password of the directory, and cannot have another one.", u.Name)
		case row != nil:
			return refuse(EntityAlreadyExists, "Login Profile for user %s already exists.", u.Name)
		case !isRefusal(err):
			return err
		}
		l.User = u.Name
		serial, err := d.newSerial(t, u.ID, "")
		if err != nil {
			return err
		}
		return t.Put(loginKey(u.ID), &loginRow{Digest: kept(u.ID), Created: l.Created, Renew: renew, Serial: serial})
	})
	return l, err
}

// UpdateLogin changes a user's password, and whether the user must renew it. "" and nil keep the current values.
func (d *Directory) UpdateLogin(ctx context.Context, user, password string, renew *bool) error {
	var kept func(string) []byte
	if password != "" {
		var err error
		if kept, err = d.s.newPassword(ctx, password); err != nil {
			return err
		}
	}
	return d.s.change(ctx, func(t *rows.Tx) error {
		u, row, err := d.login(t, user)
		if err != nil {
			return err
		}
		if kept != nil {
			row.Digest, row.Renew = kept(u.ID), false
			if row.Serial, err = d.newSerial(t, u.ID, ""); err != nil {
				return err
			}
		}
		if renew != nil {
			row.Renew = *renew
		}
		return t.Put(loginKey(u.ID), row)
	})
}

// DeleteLogin deletes a user's password.
func (d *Directory) DeleteLogin(ctx context.Context, user string) error {
	return d.s.change(ctx, func(t *rows.Tx) error {
		u, _, err := d.login(t, user)
		if err != nil && !errs.Is(err, errs.Corrupt) {
			return err
		}
		return t.Remove(loginKey(u.ID))
	})
}

// newPassword checks a password. It returns a function that returns the stored form of the password for a user ID.
func (s *Service) newPassword(ctx context.Context, password string) (kept func(user string) []byte, err error) {
	if err := checkPassword(password); err != nil {
		return nil, err
	}
	key, err := s.IdentityKey(ctx)
	if err != nil {
		return nil, err
	}
	var sum []byte
	if err := s.Hash(ctx, PasswordHashBytes, func() { sum = newDigest(password) }); err != nil {
		return nil, err
	}
	return func(user string) []byte { return key.Seal(sum, passwordPurpose(user)) }, nil
}

// Login contains the credentials of a sign-in.
type Login struct {
	Account  string // 12 digits, alias, name or canonical user ID of the account; "": the root account
	User     string
	Password string
	// NewPassword replaces the password if it is not "". It is required if the user must renew the password.
	NewPassword string
	Remote      string // address and port of the client, as in http.Request
}

// SignIn verifies a password. It returns the identity of the user and a proof of that password, see IsLogin. For a
// session, see credentials.Finder.Begin.
//
// Errors:
//
//   - AccessDenied: the password is wrong, or there is no such user or no password. All cases take equally long and
//     have the same text.
//   - PasswordRenewalRequired and PasswordPolicyViolation (see Refusal): the password was correct, but a new one is
//     needed.
//   - Busy: there were too many wrong passwords from this address, or there are too many sign-ins at the same time.
func (s *Service) SignIn(ctx context.Context, c Login) (id *policy.Identity, proof string, err error) {
	d, err := s.accountCalled(ctx, c.Account)
	if err != nil && !errs.Is(err, errs.NotFound) {
		return nil, "", err
	}
	who, row, err := s.prove(ctx, d, c)
	if err != nil {
		return nil, "", err
	}
	switch {
	case c.NewPassword != "":
		err = d.renew(ctx, who, row, c)
	case row.Renew:
		err = refuse(PasswordRenewalRequired, "You must choose a new password")
	}
	if err != nil {
		return nil, "", err
	}
	if id, err = s.UserByID(ctx, d.id, who.ID); err != nil {
		return nil, "", err
	}
	own := *id // id is shared
	own.Origin = originOf(who.ID, "", row.Serial)
	return &own, row.proof(), nil
}

// proof identifies a password without revealing it, because its digest has a random part.
func (r *loginRow) proof() string {
	sum := sha256.Sum256(r.Digest)
	return base64.RawURLEncoding.EncodeToString(sum[:proofBytes])
}

const proofBytes = 12

// IsLogin reports whether a user (a unique ID) still has the password of a proof from SignIn. A new password ends the
// sessions of the old one.
func (s *Service) IsLogin(ctx context.Context, user, proof string) (bool, error) {
	row, err := remember(ctx, s, loginKey(user), func(t *rows.Tx) (*loginRow, error) { return rows.Get[loginRow](t, loginKey(user)) })
	return err == nil && row != nil && row.proof() == proof, err
}

// ChangePassword changes a user's own password.
func (d *Directory) ChangePassword(ctx context.Context, c Login) error {
	if err := checkPassword(c.NewPassword); err != nil { // before the response reveals whether the old one was correct
		return err
	}
	who, row, err := d.s.prove(ctx, d, c)
	if err != nil {
		return err
	}
	return d.renew(ctx, who, row, c)
}

// renew replaces a verified password, unless it was changed meanwhile. It also updates proven with the new digest.
func (d *Directory) renew(ctx context.Context, who *Entity, proven *loginRow, c Login) error {
	if c.NewPassword == c.Password {
		return refuse(PasswordPolicyViolation, "The new password is the old one")
	}
	kept, err := d.s.newPassword(ctx, c.NewPassword)
	if err != nil {
		return err
	}
	digest := kept(who.ID)
	err = d.s.change(ctx, func(t *rows.Tx) error {
		row, err := rows.Get[loginRow](t, loginKey(who.ID))
		if err != nil {
			return err
		}
		if row == nil || string(row.Digest) != string(proven.Digest) {
			return refuse(ConcurrentModification, "The password was changed by another request")
		}
		row.Digest, row.Renew = digest, false
		return t.Put(loginKey(who.ID), row)
	})
	if err == nil {
		proven.Digest = digest
	}
	return err
}

func wrongPassword() error {
	return errs.New(errs.AccessDenied, "iam", "", "Your authentication information is incorrect. Please try again")
}

// prove returns the user to whom a name and password belong. d is the directory of the account; nil: there is no such
// account.
func (s *Service) prove(ctx context.Context, d *Directory, c Login) (*Entity, *loginRow, error) {
	if c.User == "" || len(c.User) > pathMax || len(c.Account) > pathMax || utf8.RuneCountInString(c.Password) > passwordMax || len(c.Password) > 4*passwordMax {
		return nil, nil, wrongPassword()
	}
	attempt := c.Account + "/" + strings.ToLower(c.User)
	if d != nil {
		attempt = d.number + "/" + strings.ToLower(c.User)
	}
	tooMany := errs.New(errs.Busy, "iam", "", "too many wrong passwords came from this address: try again in half a minute")
	if s.wrong.Refuses(c.Remote, attempt) {
		return nil, nil, tooMany
	}
	done, err := s.turns.take(ctx, c.Remote)
	if err != nil {
		return nil, nil, err
	}
	defer done()
	who, row, kept, err := s.digestOf(ctx, d, c.User)
	if err != nil {
		return nil, nil, err
	}
	var right bool
	if err := s.Hash(ctx, PasswordHashBytes, func() { right = isDigestOf(kept, c.Password) }); err != nil {
		return nil, nil, err
	}
	if right {
		return who, row, nil
	}
	if !s.wrong.Count(c.Remote, attempt) {
		return nil, nil, tooMany
	}
	return nil, nil, wrongPassword()
}

// digestOf returns the stored digest of a user's password. It returns nil if there is no such enabled user, or no
// readable password.
func (s *Service) digestOf(ctx context.Context, d *Directory, user string) (who *Entity, row *loginRow, kept []byte, err error) {
	if d == nil {
		return nil, nil, nil, nil
	}
	err = s.view(ctx, func(t *rows.Tx) error {
		who, row, kept = nil, nil, nil
		u, r, err := d.login(t, user)
		if isRefusal(err) || err == nil && u.Disabled {
			return nil
		}
		if err != nil {
			return err
		}
		key, err := s.identityKey(t)
		if err != nil {
			return err
		}
		who, row = u, r
		if kept, err = key.Open(r.Digest, passwordPurpose(u.ID)); err != nil {
			err = &errs.Error{Kind: errs.Corrupt, Op: "iam", Subject: loginKey(u.ID), Err: err}
		}
		return err
	})
	if errs.Is(err, errs.Corrupt) {
		s.damaged("the password of "+user, err)
		err = nil
	}
	return who, row, kept, err
}

// accountCalled returns an account by its number, canonical user ID, name or alias. NotFound: there is none.
func (s *Service) accountCalled(ctx context.Context, name string) (*Directory, error) {
	if name == "" {
		return s.In(s.cfg.Accounts[0].ID)
	}
	for number, a := range s.accounts {
		if name == number || name == a.ID || name == a.Name {
			return &Directory{s: s, id: a.ID, number: number}, nil
		}
	}
	none := errs.New(errs.NotFound, "iam", "", "there is no such account")
	if len(name) > 63 || !isName(name) {
		return nil, none
	}
	var d *Directory
	err := s.view(ctx, func(t *rows.Tx) error {
		at, err := rows.Get[aliasRow](t, aliasKey(name))
		if err != nil {
			return err
		}
		if at == nil || s.accounts[at.Account].ID == "" {
			return none
		}
		d = &Directory{s: s, id: s.accounts[at.Account].ID, number: at.Account}
		return nil
	})
	return d, err
}
