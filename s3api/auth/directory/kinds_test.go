package directory_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/s3api/auth/directory"
	"cairn/s3api/auth/iam"
	"cairn/test/testkit"
	"cairn/test/testkit/ldaptest"
)

func (s *store) save(l iam.LDAPSettings) {
	s.Helper()
	if r := must(s.Set(s.Context(), l, ldaptest.Password, false)); r.Failed {
		s.Fatalf("got %v, want the settings to be saved", r)
	}
}

func TestLocksOfOtherProductsBlockAndAreLogged(t *testing.T) {
	for attribute, value := range map[string]string{
		"krbPrincipalExpiration": "19990101000000Z", "ak-active": "FALSE", "lastLoginTime": "19990101000000Z", "contractEnd": "199901010000Z",
	} {
		withStore(t, func(s *store) {
			log := new(testkit.LogBuffer)
			s.cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
			s.Service = must(directory.New(s.cfg))
			ann, bob, l := must(s.signIn("ann")), must(s.signIn("bob")), s.settings()
			l.ExpiryAttribute, l.InactiveDays = new("contractEnd"), new(90)
			if !must(s.Set(s.Context(), l, ldaptest.Password, false)).Failed {
				s.Error("the settings were saved, want a failure for attributes that no user shows")
			}
			s.server.SetAttribute("bob", "contractEnd", "20300101000000Z")
			s.server.SetAttribute("bob", "lastLoginTime", "19991201000000Z")
			s.save(l)
			s.save(s.settings()) // keeps both
			s.server.SetAttribute("ann", attribute, value)
			if must(s.Sync(s.Context())); s.mayRead(ann) || !s.mayRead(bob) {
				s.Errorf("%s: want only ann to be blocked", attribute)
			}
			if _, err := s.signIn("ann"); err == nil || !strings.Contains(log.String(), "login refused") {
				s.Errorf("%s: got %v and the log %s, want a refusal with its reason", attribute, err, log)
			}
			if r := must(s.Test(s.Context(), "", "")); !strings.Contains(fmt.Sprint(r), attribute) {
				s.Errorf("got %v, want the test to name %s", r, attribute)
			}
		})
	}
}

func TestProductChoosesTheIDUnlessAnotherIsInUse(t *testing.T) {
	for id, root := range map[string][2]string{
		"nsUniqueId": {"vendorVersion", "389-Directory/2.3.1"}, "ipaUniqueID": {"supportedExtension", "2.16.840.1.113730.3.8.10.1"},
	} {
		withStore(t, func(s *store) {
			ann, names := must(s.signIn("ann")), []string{"reader", "ann", "bob", "staff"}
			s.server.SetRoot(root[0], root[1])
			for i, name := range names {
				s.server.SetAttribute(name, id, fmt.Sprintf("%032x", 100+i))
			}
			testkit.Must(s, s.cfg.Identities.RemoveLDAP(s.Context()))
			s.save(s.settings())
			if must(s.Sync(s.Context())); !s.mayRead(ann) {
				s.Errorf("%s: a known user has lost access, want entryUUID to stay in use", id)
			}
			for _, name := range names {
				s.server.SetAttribute(name, "entryUUID", "")
			}
			must(s.Set(s.Context(), s.settings(), ldaptest.Password, true))
			if got := must(s.cfg.Identities.LDAP(s.Context())).IDAttribute; got != id {
				s.Errorf("the IDs are in %q, want %s", got, id)
			}
		})
	}
}

func TestGroupWithoutAnIDFreezesNoMembership(t *testing.T) {
	withStore(t, func(s *store) {
		ann := must(s.signIn("ann"))
		s.server.SetGroup("old", "ann")
		s.server.SetAttribute("old", "entryUUID", "")
		for _, member := range []string{"bob", "old"} {
			s.server.SetGroup("staff", member)
			if must(s.Sync(s.Context())); s.mayRead(ann) != (member == "old") {
				s.Errorf("staff contains %s: want access only through the nested group", member)
			}
		}
		s.server.SetAttribute("staff", "entryUUID", "")
		if _, err := s.Sync(s.Context()); err == nil || !s.mayRead(ann) {
			s.Errorf("a mapped group hides its ID: got %v, want an error and unchanged access", err)
		}
	})
}

func TestRejectedServicePasswordCannotLockItsAccount(t *testing.T) {
	withStore(t, func(s *store) {
		s.server.RejectPassword("reader")
		for hour := range 6 {
			node := must(directory.New(s.cfg))
			var people sync.WaitGroup
			for range 6 {
				people.Go(func() { _, _ = node.SignIn(s.Context(), "ann", ldaptest.Password, "client:1") })
			}
			people.Wait()
			if _, err := s.Sync(s.Context()); err == nil || s.server.WrongPasswords() != min(hour+1, 3) {
				s.Fatalf("got %v after %d wrong binds, want an error after %d", err, s.server.WrongPasswords(), min(hour+1, 3))
			}
			time.Sleep(time.Hour)
		}
		for _, resume := range []func(){
			func() { must(s.Test(s.Context(), "", "")) }, func() { s.save(s.settings()) }, func() { time.Sleep(time.Hour) },
		} {
			s.server.RejectPassword("reader")
			_, _ = s.signIn("ann")
			s.server.RejectPassword("")
			resume()
			must(s.signIn("ann"))
		}
	})
}

func TestDeadFirstServerAndFalseReplicaAreReported(t *testing.T) {
	withStore(t, func(s *store) {
		ann, l := must(s.signIn("ann")), s.settings()
		l.URLs = []string{"ldaps://directory:1", "ldaps://directory:2"}
		other := ldaptest.New()
		other.AddUser("cy")
		other.SetAttribute("staff", "entryUUID", strings.Repeat("f", 32))
		l.CA += string(other.CA)
		servers := map[string]*ldaptest.Server{"directory:1": s.server, "directory:2": other}
		s.cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if servers[address] == nil {
				return nil, net.ErrClosed
			}
			return servers[address].Dial(ctx, address)
		}
		s.Service = must(directory.New(s.cfg))
		if r := must(s.Set(s.Context(), l, ldaptest.Password, true)); !r.Failed {
			s.Errorf("got %v, want a failure for other IDs", r)
		}
		servers["directory:2"] = s.server
		s.save(l)
		delete(servers, "directory:1")
		if must(s.Sync(s.Context())); !strings.Contains(s.Trouble(), "directory:1") {
			s.Errorf("the alarm is %q, want it to name the first server", s.Trouble())
		}
		servers["directory:2"] = other
		if _, err := s.Sync(s.Context()); err == nil || !s.mayRead(ann) {
			s.Errorf("got %v, want an error and unchanged access", err)
		}
		servers["directory:1"] = s.server
		if must(s.Sync(s.Context())); s.Trouble() != "" {
			s.Errorf("the alarm is %q, want none", s.Trouble())
		}
	})
}

func TestFormerNamesOfLocalUsersStayReserved(t *testing.T) {
	withStore(t, func(s *store) {
		must(s.users.Create(s.Context(), iam.Entity{Kind: iam.KindUser, Name: "ann"}))
		testkit.Must(s, s.users.Rename(s.Context(), iam.KindUser, "ann", "bob", ""))
		testkit.Must(s, s.users.Erase(s.Context(), "bob"))
		for _, name := range []string{"ann", "bob"} {
			if who := must(s.signIn(name)); !strings.HasPrefix(who.Username, name+"-") {
				s.Errorf("the new %s has the name %s, want a suffix", name, who.Username)
			}
		}
	})
}
