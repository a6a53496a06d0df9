package iam

import (
	"context"
	"fmt"
	"time"

	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

const (
	ldapKey             = "ldap/settings"
	ldapPasswordPurpose = "iam password of the directory"
)

func ldapFailuresKey(entry string) string { return "ldapfailures/" + entry }

// LDAPSettings describes the LDAP directory whose users can sign in. Package directory explains the defaults.
type LDAPSettings struct {
	URLs            []string `json:"urls,omitempty"`
	CA              string   `json:"ca,omitempty"` // PEM; "": the authorities of the system
	BindDN          string   `json:"bind_dn,omitempty"`
	UserBase        string   `json:"user_base,omitempty"`
	UserFilter      string   `json:"user_filter,omitempty"`
	NameAttribute   string   `json:"name_attribute,omitempty"`
	GroupBase       string   `json:"group_base,omitempty"`
	ActiveDirectory bool     `json:"active_directory,omitempty"`
	// After MaxFailures wrong passwords, cairn sends no password of that user to the directory for PauseMinutes.
	MaxFailures  int `json:"max_failures,omitempty"`
	PauseMinutes int `json:"pause_minutes,omitempty"`
	// IDAttribute identifies users and groups; "": objectGUID in Active Directory, and entryUUID elsewhere.
	IDAttribute string `json:"id_attribute,omitempty"`
	// ExpiryAttribute is a further attribute with the time when an account ends, and InactiveDays the time after the
	// last login at which it does. In a change, nil keeps the saved value, and an empty value removes it.
	ExpiryAttribute *string `json:"expiry_attribute,omitempty"`
	InactiveDays    *int    `json:"inactive_days,omitempty"`
}

// LDAP is the stored connection to a directory.
type LDAP struct {
	LDAPSettings
	Password []byte `json:"password,omitempty"` // of BindDN; sealed in the row
	ID       string `json:"id,omitempty"`       // the same until the directory is removed
	Revision string `json:"revision,omitempty"` // new with each change
}

func noLDAP() error {
	return errs.New(errs.NotFound, "", "", "no directory is configured: to connect one, see 'cairn ldap set --help'")
}

// LDAP returns the connection to the directory, with its password. NotFound: there is none.
func (s *Service) LDAP(ctx context.Context) (l *LDAP, err error) {
	err = s.view(ctx, func(t *rows.Tx) error {
		if l, err = rows.Get[LDAP](t, ldapKey); err != nil {
			return err
		} else if l == nil {
			return noLDAP()
		}
		key, err := s.identityKey(t)
		if err != nil {
			return err
		}
		l.Password, err = key.Open(l.Password, ldapPasswordPurpose)
		return err
	})
	return l, err
}

// SetLDAP creates or replaces the connection to the directory.
func (s *Service) SetLDAP(ctx context.Context, settings LDAPSettings, password string) error {
	key, err := s.IdentityKey(ctx)
	if err != nil {
		return err
	}
	return s.change(ctx, func(t *rows.Tx) error {
		l := &LDAP{settings, key.Seal([]byte(password), ldapPasswordPurpose), draw("", idBytes), draw("", idBytes)}
		if old, err := rows.Get[LDAP](t, ldapKey); err == nil && old != nil {
			l.ID = old.ID
		} else if err != nil && !errs.Is(err, errs.Corrupt) {
			return err
		}
		return t.Put(ldapKey, l)
	})
}

// RemoveLDAP removes the connection. That blocks all directory users, because nothing checks them afterwards.
func (s *Service) RemoveLDAP(ctx context.Context) error {
	return s.change(ctx, func(t *rows.Tx) error {
		if exists, err := t.Has(ldapKey); err != nil {
			return err
		} else if !exists {
			return noLDAP()
		}
		return t.Remove(ldapKey)
	})
}

// ldapFailuresRow counts the consecutive wrong passwords of an entry for all nodes, as the directory does.
type ldapFailuresRow struct {
	Count int       `json:"count,omitempty"`
	Last  time.Time `json:"last,omitzero"`
}

func (s *Service) isRecentFailure(l *LDAP, row *ldapFailuresRow) bool {
	return s.Now().Sub(row.Last).Abs() <= time.Duration(l.PauseMinutes)*time.Minute
}

func (s *Service) ldapFailures(t *rows.Tx, l *LDAP, entry string) (int, error) {
	row, err := rows.GetOrNew[ldapFailuresRow](t, ldapFailuresKey(entry))
	if err != nil || !s.isRecentFailure(l, row) {
		return 0, err
	}
	return row.Count, nil
}

// LDAPFailures returns the number of recent wrong passwords for the ID of a directory entry.
func (s *Service) LDAPFailures(ctx context.Context, l *LDAP, entry string) (n int, err error) {
	err = s.view(ctx, func(t *rows.Tx) error {
		n, err = s.ldapFailures(t, l, entry)
		return err
	})
	return n, err
}

// RecordLDAPAttempt counts a wrong password, or resets the count after a correct one.
func (s *Service) RecordLDAPAttempt(ctx context.Context, l *LDAP, entry string, correct bool) error {
	return s.changeLocal(ctx, func(t *rows.Tx) error {
		if correct {
			return t.Remove(ldapFailuresKey(entry))
		}
		n, err := s.ldapFailures(t, l, entry)
		if err != nil {
			return err
		}
		return t.Put(ldapFailuresKey(entry), &ldapFailuresRow{n + 1, s.Now()})
	})
}

// ldapServiceKey names the count of a server's rejections of the service account. New settings begin a new count.
func ldapServiceKey(l *LDAP, server int) string {
	return ldapFailuresKey(fmt.Sprintf("service-%s-%d", l.Revision, server))
}

// LDAPServiceFailures returns how often in a row the server with this index has rejected the saved password, and
// whether the last time is less than a pause ago. The count does not expire, because that of the server may not.
func (s *Service) LDAPServiceFailures(ctx context.Context, l *LDAP, server int) (n int, recent bool, err error) {
	err = s.view(ctx, func(t *rows.Tx) error {
		row, err := rows.GetOrNew[ldapFailuresRow](t, ldapServiceKey(l, server))
		if err == nil {
			n, recent = row.Count, s.isRecentFailure(l, row)
		}
		return err
	})
	return n, recent, err
}

// RecordLDAPServiceBind counts a rejection of the saved password, or resets the count.
func (s *Service) RecordLDAPServiceBind(ctx context.Context, l *LDAP, server int, accepted bool) error {
	return s.changeLocal(ctx, func(t *rows.Tx) error {
		key := ldapServiceKey(l, server)
		if accepted {
			return t.Remove(key)
		}
		row, err := rows.GetOrNew[ldapFailuresRow](t, key)
		if err != nil {
			return err
		}
		return t.Put(key, &ldapFailuresRow{row.Count + 1, s.Now()})
	})
}
