package directory

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/go-ldap/ldap/v3"

	"cairn/s3api/auth/iam"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

const (
	connectTimeout = 5 * time.Second  // for one server, including TLS and the bind
	searchTimeout  = 10 * time.Second // for one search with all its pages
	requestTimeout = 25 * time.Second // for everything that a sign-in or command asks
	pageSize       = 200
	entriesMax     = 2000 // of one search, and groups of one user
)

// Conn is a connection as the service account. It is not safe for concurrent use.
type Conn struct {
	settings *iam.LDAP
	raw      net.Conn
	ldap     *ldap.Conn
	stop     func() bool
	now      time.Time
	proven   topology.Time
	parents  map[string][]Group // the groups that directly contain a group, by its DN
	fallback bool               // the server is not the first one
	damaged  error              // why eachUser has skipped a user
	mappings func() ([]iam.NamedMapping, error)

	server       int    // index of its URL
	skipped      string // why the servers before it are not used
	ignoresPause bool   // of the service account, because an operator tests it
}

// Open connects to the first server that responds. The connection ends with ctx. NotFound: there is no directory.
func (s *Service) Open(ctx context.Context) (*Conn, error) {
	l, err := s.cfg.Identities.LDAP(ctx)
	if err != nil {
		return nil, err
	}
	var failures []string
	for i, rejections := 0, 0; i < len(l.URLs) && rejections < rejectionsMax; i++ {
		c, err := s.connect(ctx, l, i, nil)
		if err == nil && i < len(l.URLs)-1 { // a server may accept the bind, but fail to search
			err = c.requireUsers()
		}
		if err == nil && i > 0 {
			err = c.requireKnownIDs()
		}
		if err == nil {
			c.fallback, c.skipped = i > 0, strings.Join(failures, "; ")
			return c, nil
		}
		if c != nil {
			c.Close()
		} else if errors.Is(err, errServiceRejected) {
			rejections++
		}
		failures = append(failures, l.URLs[i]+": "+errs.Message(err))
	}
	return nil, unavailable("%s", strings.Join(failures, "; "))
}

// requireKnownIDs returns an error if the server has mapped groups, but none with its ID. It is then no replica, and
// all users would seem to be deleted. Failing searches for groups must not keep users from being blocked.
func (c *Conn) requireKnownIDs() (mismatch error) {
	mappings, _ := c.mappings()
	for _, m := range mappings {
		if m.Source != iam.DirectorySource || m.Missing || !IsDN(m.ExternalName) {
			continue
		}
		if g, err := c.Group(m.ExternalName); err == nil && g.ID == m.External {
			return nil
		} else if err == nil {
			mismatch = c.otherID(g.DN)
		}
	}
	return mismatch
}

func (c *Conn) otherID(dn string) error {
	return unavailable("%s has another %s than on the first server", dn, c.idAttribute())
}

func unavailable(format string, args ...any) error {
	return errs.New(errs.Unavailable, "", "", strings.TrimRight(fmt.Sprintf(format, args...), ": \x00")) // of go-ldap's errors
}

// connect connects to the server with an index. A test passes the report for its steps, and others nil.
func (s *Service) connect(ctx context.Context, l *iam.LDAP, server int, report *Report) (_ *Conn, err error) {
	address, isTest := l.URLs[server], report != nil
	report = cmp.Or(report, new(Report))
	u, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	port := cmp.Or(u.Port(), map[string]string{"ldap": ldap.DefaultLdapPort, "ldaps": ldap.DefaultLdapsPort}[u.Scheme])
	dialing, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	raw, err := s.cfg.Dial(dialing, net.JoinHostPort(u.Hostname(), port))
	if !report.add("connect", address, err, "Check the URL, and that this node can reach the server") {
		return nil, err
	}
	abort := func() { _ = raw.Close() } // go-ldap has no contexts
	defer context.AfterFunc(dialing, abort)()
	c := &Conn{settings: l, raw: raw, stop: context.AfterFunc(ctx, abort), now: s.cfg.Identities.Now(), parents: map[string][]Group{}}
	c.proven, c.server, c.ignoresPause = s.cfg.Time(), server, isTest
	c.mappings = sync.OnceValues(func() ([]iam.NamedMapping, error) { return s.users.Mappings(ctx) })
	if err = c.startTLS(u); dialing.Err() != nil {
		err = fmt.Errorf("no response within %v", connectTimeout)
	}
	if report.add("TLS", "the certificate is valid", err, "Use a host name from the server's certificate, and specify its CA. "+
		"ldaps:// is for port 636, and ldap:// needs StartTLS") {
		err = s.bindService(dialing, c)
		report.add("bind", l.BindDN, err, "Check the DN of the service account and its password")
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Conn) startTLS(u *url.URL) error {
	config := &tls.Config{ServerName: u.Hostname(), MinVersion: tls.VersionTLS12}
	if c.settings.CA != "" {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM([]byte(c.settings.CA))
	}
	if u.Scheme == "ldap" {
		c.ldap = ldap.NewConn(c.raw, false)
		c.ldap.Start()
		return c.ldap.StartTLS(config)
	}
	secure := tls.Client(c.raw, config)
	if err := secure.Handshake(); err != nil {
		return err
	}
	c.ldap = ldap.NewConn(secure, true)
	c.ldap.Start()
	return nil
}

// Close closes the connection.
func (c *Conn) Close() {
	c.stop()
	_ = c.raw.Close() // first, so that nothing waits for the server
	if c.ldap != nil {
		_ = c.ldap.Close() // it only reads
	}
}

// search returns all entries below base that match, or an error. It never returns a part of them.
func (c *Conn) search(base, filter string, attributes ...string) (*ldap.SearchResult, error) {
	timeout := time.AfterFunc(searchTimeout, func() { _ = c.raw.Close() })
	result, err := c.ldap.SearchWithPaging(&ldap.SearchRequest{BaseDN: base, Scope: ldap.ScopeWholeSubtree, Filter: filter,
		Attributes: attributes, SizeLimit: entriesMax, EnforceSizeLimit: true}, pageSize)
	if !timeout.Stop() {
		err = fmt.Errorf("no response within %v", searchTimeout)
	}
	if err != nil {
		return nil, unavailable("the search in %s did not complete: %v", base, err)
	}
	return result, nil
}

// read returns the entry with a DN if it is below base and matches.
func (c *Conn) read(base, dn, filter string, attributes ...string) ([]*ldap.Entry, error) {
	if !isBelow(dn, base) {
		return nil, nil
	}
	result, err := c.ldap.Search(&ldap.SearchRequest{BaseDN: dn, Filter: filter, Attributes: attributes})
	if ldap.IsErrorAnyOf(err, ldap.LDAPResultNoSuchObject, ldap.LDAPResultInvalidDNSyntax) {
		return nil, nil
	} else if err != nil {
		return nil, unavailable("cannot read %s: %v", dn, err)
	}
	return result.Entries, nil
}

// requireAny returns an error unless an entry with an ID matches. A service account that has lost its permissions gets
// empty results without an error, which must not count as proof that users or groups are gone. The DN except does not
// count either.
func (c *Conn) requireAny(what, base, filter, except string) error {
	_, err := c.findAny(what, base, filter, except)
	return err
}

// findAny is requireAny, and returns the entry's ID and DN.
func (c *Conn) findAny(what, base, filter, except string) (found Group, failed error) {
	// Entries from before a server had the attribute lack an ID.
	for _, filter := range []string{filter, "(&" + filter + "(" + c.idAttribute() + "=*))"} {
		result, err := c.ldap.Search(&ldap.SearchRequest{BaseDN: base, Scope: ldap.ScopeWholeSubtree, Filter: filter,
			Attributes: []string{c.idAttribute()}, SizeLimit: 2})
		for _, e := range cmp.Or(result, &ldap.SearchResult{}).Entries {
			if found.DN = e.DN; !SameDN(e.DN, except) {
				if found.ID, failed = c.idOf(e); failed == nil {
					return found, nil
				}
			}
		}
		if failed == nil {
			return Group{}, unavailable("the service account sees no %s in %s: %v", what, base, cmp.Or(err, errors.New("the result is empty")))
		}
	}
	return Group{}, failed
}

// IsDN reports whether a text is a distinguished name with at least two parts.
func IsDN(text string) bool {
	dn, err := ldap.ParseDN(text)
	return err == nil && len(dn.RDNs) > 1
}

// SameDN reports whether two texts are spellings of one DN.
func SameDN(a, b string) bool { return isBelow(a, b) && isBelow(b, a) }

// isBelow reports whether dn is base or one of its descendants.
func isBelow(dn, base string) bool {
	child, err := ldap.ParseDN(dn)
	parent, baseErr := ldap.ParseDN(base)
	return err == nil && baseErr == nil && (parent.EqualFold(child) || parent.AncestorOfFold(child))
}

func equals(attribute, value string) string {
	return "(" + attribute + "=" + ldap.EscapeFilter(value) + ")"
}
