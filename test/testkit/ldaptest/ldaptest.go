// Package ldaptest simulates a small LDAP server, for tests with simulated time and network. The tests with slapd and
// Samba are in test/e2e.
package ldaptest

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	ber "github.com/go-asn1-ber/asn1-ber"
	"github.com/go-ldap/ldap/v3"
)

// Properties of every Server. It begins with the user reader, who is in the group staff.
const (
	Address  = "directory:636"
	Base     = "dc=example,dc=org"
	Password = "hush-Hush-1!" // of all users
)

// Fault is a way in which a Server fails.
type Fault int

// Faults.
const (
	None         Fault = iota
	Down               // closes connections
	Silent             // does not respond to searches
	Partial            // omits entries, and reports a time limit
	Hidden             // omits all entries, and reports success
	GroupsHidden       // the same, only for groups
	Cut                // closes the connection before the end of a result
)

type entry map[string][]string

// Server is a directory.
type Server struct {
	CA  []byte
	tls *tls.Config

	mu       sync.Mutex
	entries  map[string]entry
	created  int
	fault    Fault
	delay    time.Duration
	wrong    int
	root     entry
	rejected string // a DN whose password has changed
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Certificate returns a self-signed certificate for the hosts directory and 127.0.0.1, and its key, as PEM.
func Certificate() (cert, key []byte) {
	k := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	c := &x509.Certificate{Subject: pkix.Name{CommonName: "directory"}, DNSNames: []string{"directory"}, IPAddresses: []net.IP{{127, 0, 0, 1}},
		NotBefore: time.Unix(0, 0), NotAfter: time.Now().AddDate(20, 0, 0), IsCA: true, BasicConstraintsValid: true}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must(x509.CreateCertificate(rand.Reader, c, c, k.Public(), k))}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(k))})
}

// New returns a Server.
func New() *Server {
	cert, key := Certificate()
	s := &Server{CA: cert, entries: map[string]entry{},
		tls: &tls.Config{Certificates: []tls.Certificate{must(tls.X509KeyPair(cert, key))}, SessionTicketsDisabled: true}}
	s.AddUser("reader")
	s.SetGroup("staff", "reader")
	return s
}

// Arguments returns the arguments of 'cairn ldap set', and writes their files to dir.
func (s *Server) Arguments(dir string) []string {
	ca, password := filepath.Join(dir, "ldap-ca.pem"), filepath.Join(dir, "ldap.password")
	must(0, os.WriteFile(ca, s.CA, 0o600))
	must(0, os.WriteFile(password, []byte(Password), 0o600))
	return []string{"ldaps://" + Address, "--ca", ca, "--bind-dn", DN("reader"), "--password-file", password, "--user-base", Base}
}

// DN returns the DN of a user or group.
func DN(name string) string { return "cn=" + name + "," + Base }

func (s *Server) locked(fn func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn()
}

func (s *Server) add(name, class, attribute string) {
	s.created++
	s.entries[DN(name)] = entry{"objectClass": {class}, attribute: {name}, "entryUUID": {fmt.Sprintf("%032x", s.created)}}
}

// AddUser adds a user. It replaces one with the same name by another person.
func (s *Server) AddUser(name string) { s.locked(func() { s.add(name, "person", "uid") }) }

// Delete deletes a user or group.
func (s *Server) Delete(name string) { s.locked(func() { delete(s.entries, DN(name)) }) }

// Rename changes the DN of a user or group.
func (s *Server) Rename(name, to string) {
	s.locked(func() {
		s.entries[DN(to)] = s.entries[DN(name)]
		delete(s.entries, DN(name))
	})
}

// SetDisabled disables or enables a user.
func (s *Server) SetDisabled(name string, disabled bool) {
	s.locked(func() { s.entries[DN(name)]["nsAccountLock"] = []string{fmt.Sprint(disabled)} })
}

// SetAttribute sets an attribute of an entry. An empty value removes it.
func (s *Server) SetAttribute(name, attribute, value string) {
	s.locked(func() {
		if s.entries[DN(name)][attribute] = []string{value}; value == "" {
			delete(s.entries[DN(name)], attribute)
		}
	})
}

// SetGroup sets the members of a group, and creates it if necessary.
func (s *Server) SetGroup(name string, members ...string) {
	s.locked(func() {
		if s.entries[DN(name)] == nil {
			s.add(name, "groupOfNames", "cn")
		}
		var dns []string
		for _, m := range members {
			dns = append(dns, DN(m))
		}
		s.entries[DN(name)]["member"] = dns
	})
}

// SetRoot sets the only attribute of the root DSE.
func (s *Server) SetRoot(attribute, value string) {
	s.locked(func() { s.root = entry{attribute: {value}} })
}

// RejectPassword makes the binds of one user fail; "": of none.
func (s *Server) RejectPassword(name string) { s.locked(func() { s.rejected = DN(name) }) }

// Fail sets the fault.
func (s *Server) Fail(f Fault) { s.locked(func() { s.fault = f }) }

// Delay sets the time between reading the entries of a search and sending them.
func (s *Server) Delay(d time.Duration) { s.locked(func() { s.delay = d }) }

// WrongPasswords returns the number of failed binds.
func (s *Server) WrongPasswords() (n int) {
	s.locked(func() { n = s.wrong })
	return n
}

// Dial returns a connection to the server.
func (s *Server) Dial(context.Context, string) (net.Conn, error) {
	client, server := net.Pipe()
	go s.serve(server)
	return client, nil
}

// Serve serves connections until the listener is closed.
func (s *Server) Serve(l net.Listener) {
	for c, err := l.Accept(); err == nil; c, err = l.Accept() {
		go s.serve(c)
	}
}

func (s *Server) serve(raw net.Conn) {
	defer raw.Close()
	c := tls.Server(raw, s.tls)
	for open := true; open; {
		request, err := ber.ReadPacket(c)
		if err != nil {
			return
		}
		var responses []*ber.Packet
		var delay time.Duration
		s.locked(func() { responses, open = s.respond(request.Children[1]); delay = s.delay })
		if request.Children[1].Tag == ldap.ApplicationSearchRequest {
			time.Sleep(delay)
		}
		for _, r := range responses {
			_, _ = c.Write(list(ber.ClassUniversal, ber.TagSequence, request.Children[0], r).Bytes()) // the next read fails, too
		}
	}
}

func (s *Server) respond(op *ber.Packet) (responses []*ber.Packet, open bool) {
	code := ldap.LDAPResultSuccess
	switch {
	case s.fault == Down:
		return nil, false
	case op.Tag == ldap.ApplicationBindRequest:
		if password := op.Children[2].Data.String(); password != "" && (password != Password || op.Children[1].Data.String() == s.rejected) {
			code, s.wrong = ldap.LDAPResultInvalidCredentials, s.wrong+1
		}
		return []*ber.Packet{result(ldap.ApplicationBindResponse, code)}, true
	case s.fault == Silent:
		return nil, true
	}
	base := op.Children[0].Data.String()
	if base == "" && s.root != nil {
		responses = append(responses, s.root.encode(""))
	}
	for dn, e := range s.entries {
		if (base == Base || base == dn) && s.fault != Hidden && (s.fault != GroupsHidden || e["uid"] != nil) && e.matches(op.Children[6]) {
			responses = append(responses, e.encode(dn))
		}
	}
	switch s.fault {
	case Cut:
		return responses[:len(responses)/2], false
	case Partial:
		responses, code = responses[:len(responses)/2], ldap.LDAPResultTimeLimitExceeded
	}
	return append(responses, result(ldap.ApplicationSearchResultDone, code)), true
}

func (e entry) matches(filter *ber.Packet) bool {
	switch filter.Tag {
	case ldap.FilterAnd:
		return !slices.ContainsFunc(filter.Children, func(f *ber.Packet) bool { return !e.matches(f) })
	case ldap.FilterOr:
		return slices.ContainsFunc(filter.Children, e.matches)
	case ldap.FilterPresent:
		return len(e[filter.Data.String()]) > 0
	}
	want := strings.TrimSpace(filter.Children[1].Data.String())
	return slices.ContainsFunc(e[filter.Children[0].Data.String()], func(v string) bool { return strings.EqualFold(v, want) })
}

func (e entry) encode(dn string) *ber.Packet {
	attributes := ber.NewSequence("")
	for name, values := range e {
		if name != "member" {
			attributes.AppendChild(list(ber.ClassUniversal, ber.TagSequence, text(name), list(ber.ClassUniversal, ber.TagSet, text(values[0]))))
		}
	}
	return list(ber.ClassApplication, ldap.ApplicationSearchResultEntry, text(dn), attributes)
}

func result(tag ber.Tag, code int) *ber.Packet {
	return list(ber.ClassApplication, tag,
		ber.NewInteger(ber.ClassUniversal, ber.TypePrimitive, ber.TagEnumerated, code, ""), text(""), text(""))
}

func text(s string) *ber.Packet {
	return ber.NewString(ber.ClassUniversal, ber.TypePrimitive, ber.TagOctetString, s, "")
}

func list(class ber.Class, tag ber.Tag, children ...*ber.Packet) *ber.Packet {
	p := ber.Encode(class, ber.TypeConstructed, tag, nil, "")
	for _, c := range children {
		p.AppendChild(c)
	}
	return p
}
