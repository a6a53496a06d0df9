// Package directory lets the users of an LDAP directory or Active Directory sign in. A person becomes an IAM user of
// the root account at the first sign-in. Requests are authorized by the rows of that user, and never wait for the
// directory. One node compares these rows with the directory every minute.
//
// Users and groups are identified by an ID (kinds.go), because names and DNs change and are reused. Only a
// complete and successful search changes a user. Referrals are not followed, and all connections use verified TLS.
package directory

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/s3api/auth/iam"
	"cairn/storage/topology"
)

// Config of a Service. Identities and Account are required.
type Config struct {
	Identities *iam.Service
	Account    string                                                      // canonical user ID of the users' account
	Dial       func(ctx context.Context, address string) (net.Conn, error) // nil: TCP
	Changed    func(user string, r iam.LDAPResult)                         // called after a user was created or changed
	Time       func() topology.Time                                        // nil: unknown
	Logger     *slog.Logger
}

// Service connects the store with its directory. It is safe for concurrent use.
type Service struct {
	cfg     Config
	users   *iam.Directory
	wrong   iam.Failures
	signIns *semaphore.Weighted
	binds   [signInsMax]*semaphore.Weighted // by hash of the entry: parallel guesses must not pass the count together
	syncing *semaphore.Weighted             // guards cursor
	cursor  string                          // the entry after which the check of groups continues
	trouble atomic.Pointer[string]

	serviceBinds [urlsMax]*semaphore.Weighted // like binds, by server
}

// New returns a Service. It reads nothing.
func New(cfg Config) (s *Service, err error) {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Time == nil {
		cfg.Time = func() topology.Time { return topology.Time{} }
	}
	if cfg.Dial == nil {
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	s = &Service{cfg: cfg, signIns: semaphore.NewWeighted(signInsMax), syncing: semaphore.NewWeighted(1)}
	s.wrong.Max, s.wrong.Pause = 20, 30*time.Second
	for i := range s.binds {
		s.binds[i] = semaphore.NewWeighted(1)
	}
	for i := range s.serviceBinds {
		s.serviceBinds[i] = semaphore.NewWeighted(1)
	}
	s.users, err = cfg.Identities.In(cfg.Account)
	return s, err
}

// FindGroup returns the ID and DN of a group by its name or DN. NotFound: there is none, or no directory.
func (s *Service) FindGroup(ctx context.Context, nameOrDN string) (id, dn string, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c, err := s.Open(ctx)
	if err != nil {
		return "", "", err
	}
	defer c.Close()
	g, err := c.Group(nameOrDN)
	return g.ID, g.DN, err
}

func (s *Service) reportChange(user string, r iam.LDAPResult) {
	s.cfg.Logger.Info("directory user updated", "user", user, "dn", r.Entry.DN, "groups", len(r.Groups), "blocked", r.Entry.Blocked)
	if s.cfg.Changed != nil {
		s.cfg.Changed(user, r)
	}
}
