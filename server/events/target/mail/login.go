package mail

import (
	"context"
	"errors"
	"fmt"
	"net/smtp"
	"slices"
	"strings"
)

// login logs in with the first method that the server offers and that matches the available credentials: a token, or a
// password. Exchange offers LOGIN, but not PLAIN.
func (s *sender) login(ctx context.Context, c *smtp.Client) error {
	_, offers := c.Extension("AUTH")
	methods := strings.Fields(strings.ToUpper(offers))
	if s.tokens != nil {
		if !slices.Contains(methods, "XOAUTH2") {
			return fmt.Errorf("the server offers no XOAUTH2, only %q", offers)
		}
		token, err := s.tokens.get(ctx)
		if err != nil {
			return err
		}
		if err := c.Auth(&xoauth2{user: s.conf.User, token: token}); err != nil {
			s.tokens.forget(ctx, token) // it may have been revoked
			return err
		}
		return nil
	}
	switch {
	case slices.Contains(methods, "PLAIN"):
	case slices.Contains(methods, "LOGIN"):
		return c.Auth(&loginAuth{answers: []string{s.conf.User, s.conf.Password}})
	case slices.Contains(methods, "CRAM-MD5"):
		return c.Auth(smtp.CRAMMD5Auth(s.conf.User, s.conf.Password))
	}
	return c.Auth(smtp.PlainAuth("", s.conf.User, s.conf.Password, s.host))
}

// private rejects sending a secret over a connection that others can read, as smtp.PlainAuth does.
func private(server *smtp.ServerInfo) error {
	if server.TLS || server.Name == "localhost" || server.Name == "127.0.0.1" || server.Name == "::1" {
		return nil
	}
	return errors.New("the connection is not encrypted")
}

// loginAuth is the method LOGIN: the server asks for the user name and then for the password. The text of these
// questions differs between servers, but not their order.
type loginAuth struct{ answers []string }

func (a *loginAuth) Start(server *smtp.ServerInfo) (string, []byte, error) {
	return "LOGIN", nil, private(server)
}

func (a *loginAuth) Next(_ []byte, more bool) ([]byte, error) {
	if !more {
		return nil, nil
	}
	if len(a.answers) == 0 {
		return nil, errors.New("the server asks for more than a name and a password")
	}
	answer := a.answers[0]
	a.answers = a.answers[1:]
	return []byte(answer), nil
}

// xoauth2 is the method XOAUTH2 of Microsoft and Google.
type xoauth2 struct {
	user, token string
}

func (a *xoauth2) Start(server *smtp.ServerInfo) (string, []byte, error) {
	return "XOAUTH2", []byte("user=" + a.user + "\x01auth=Bearer " + a.token + "\x01\x01"), private(server)
}

// Next responds to a rejection, which has the form of a question, with an empty line. The server then sends a regular
// SMTP error.
func (a *xoauth2) Next(_ []byte, more bool) ([]byte, error) {
	if !more {
		return nil, nil
	}
	return []byte{}, nil
}
