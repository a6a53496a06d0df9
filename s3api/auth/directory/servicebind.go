package directory

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/go-ldap/ldap/v3"
)

// rejectionsMax is how many servers get a password that they reject. One may only lack the entry, but they can share
// one count of failures.
const rejectionsMax = 2

var errServiceRejected = errors.New("the server has rejected the service account")

// bindService binds as the service account without getting it locked. After a rejection, the store sends the password
// to that server once for each pause. It stops before the limit of failures, so that an operator can still test.
func (s *Service) bindService(ctx context.Context, c *Conn) error {
	l := c.settings
	if l.Revision == "" { // the settings are not saved yet
		return c.sendServicePassword()
	}
	turn := s.serviceBinds[c.server]
	if err := turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer turn.Release(1)
	failures, recent, err := s.cfg.Identities.LDAPServiceFailures(ctx, l, c.server)
	if err != nil {
		return err
	}
	if failures > 0 && !c.ignoresPause && (recent || failures >= l.MaxFailures-1) {
		return fmt.Errorf("%w, so cairn pauses its binds: save its new password (see 'cairn ldap set --help'), or retry with 'cairn ldap test'",
			errServiceRejected)
	}
	if err = c.sendServicePassword(); errors.Is(err, errServiceRejected) || err == nil && failures > 0 {
		return cmp.Or(err, s.cfg.Identities.RecordLDAPServiceBind(ctx, l, c.server, err == nil))
	}
	return err
}

func (c *Conn) sendServicePassword() error {
	err := c.ldap.Bind(c.settings.BindDN, string(c.settings.Password))
	if ldap.IsErrorWithCode(err, ldap.LDAPResultInvalidCredentials) {
		return fmt.Errorf("%w: %w", errServiceRejected, err)
	}
	return err
}
