package directory_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"cairn/s3api/auth/directory"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/minio/miniopolicy"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/iamtest"
	"cairn/test/testkit/ldaptest"
	"cairn/test/testkit/wait"
)

// store has a directory in which ann and bob are staff, who may read.
type store struct {
	*testing.T
	*directory.Service
	server *ldaptest.Server
	meta   iamtest.Meta
	cfg    directory.Config
	users  *iam.Directory
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func withStore(t *testing.T, test func(*store)) {
	bubble.Test(t, func(t *testing.T) {
		s, ctx := &store{T: t, server: ldaptest.New()}, t.Context()
		s.cfg = directory.Config{Identities: must(iam.New(iamtest.Config(&s.meta))), Account: iamtest.Accounts()[0].ID, Dial: s.server.Dial}
		s.Service, s.users = must(directory.New(s.cfg)), must(s.cfg.Identities.In(s.cfg.Account))
		s.server.AddUser("ann")
		s.server.AddUser("bob")
		s.server.SetGroup("staff", "ann", "bob")
		must(s.Set(ctx, s.settings(), ldaptest.Password, false))
		id, _, err := s.FindGroup(ctx, "staff")
		testkit.Must(t, err)
		readOnly := []string{"arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"}
		testkit.Must(t, s.users.Adopt(ctx, iam.Adoption{Kind: iam.KindGroup, Name: "readers", Attached: readOnly}))
		must(s.users.AddMapping(ctx, iam.MappingSpec{Source: iam.DirectorySource, External: id, Group: "readers"}))
		defer time.Sleep(time.Minute) // until delayed responses have ended
		test(s)
		testkit.Must(t, must(iam.New(iamtest.Config(&s.meta))).Check(ctx, func(row, why string) { t.Errorf("row %s: %s", row, why) }))
		for key, row := range s.meta.Rows() {
			if bytes.Contains(row.Value, []byte("hush")) || bytes.Contains(row.Value, []byte("aHVzaC1I")) {
				t.Errorf("row %s contains a password", key)
			}
		}
	})
}

func (s *store) settings() iam.LDAPSettings {
	return iam.LDAPSettings{URLs: []string{"ldaps://directory"}, CA: string(s.server.CA),
		BindDN: ldaptest.DN("reader"), UserBase: ldaptest.Base}
}

func (s *store) signIn(name string) (*policy.Identity, error) {
	return s.SignIn(s.Context(), name, ldaptest.Password, "client:1")
}

func (s *store) current(who *policy.Identity) *policy.Identity {
	return must(s.cfg.Identities.UserByID(s.Context(), who.Account, who.UserID))
}

func (s *store) mayRead(who *policy.Identity) bool {
	return iamtest.May(s.current(who), "s3:GetObject")
}

func TestFailuresOfTheDirectoryChangeNothing(t *testing.T) {
	withStore(t, func(s *store) {
		must(s.signIn("ann"))
		must(s.signIn("bob"))
		for fault := ldaptest.Down; fault <= ldaptest.Cut; fault++ {
			s.server.Fail(fault)
			changes, began := s.meta.Changes(), time.Now()
			if _, err := s.signIn("ann"); err == nil || time.Since(began) > 15*time.Second {
				s.Errorf("fault %d: sign-in returned %v after %v, want a prompt error", fault, err, time.Since(began))
			}
			if _, err := s.Sync(s.Context()); err == nil || s.Trouble() == "" || s.meta.Changes() != changes {
				s.Errorf("fault %d: got %v and %d changes, want an alarm and none", fault, err, s.meta.Changes()-changes)
			}
		}
	})
}

func TestDisabledUserIsBlockedWithinFiveMinutesByASlowDirectory(t *testing.T) {
	withStore(t, func(s *store) {
		var names []string
		var last *policy.Identity
		for i := range 110 {
			names = append(names, fmt.Sprint("user", i))
			s.server.AddUser(names[i])
			s.server.SetGroup("staff", names...)
			last = must(s.signIn(names[i]))
		}
		s.server.Delay(9 * time.Second)
		ctx, stop := context.WithCancel(s.Context())
		defer stop()
		go s.Service.Run(ctx, func() bool { return true })
		time.Sleep(15 * time.Second) // the first round has just read the user
		s.server.SetDisabled(last.Name, true)
		s.server.Fail(ldaptest.GroupsHidden)
		wait.Until(s, 4*time.Minute, "the user is blocked", func() bool { return !s.mayRead(last) })
		s.server.Fail(ldaptest.None)
		s.server.Delay(time.Second)
		s.server.SetDisabled(last.Name, false)
		if time.Sleep(15 * time.Minute); !s.mayRead(last) {
			s.Error("the user is still blocked, want later rounds to reach the last user")
		}
	})
}

func TestLateResultDoesNotOverwriteANewerOne(t *testing.T) {
	withStore(t, func(s *store) {
		ann := must(s.signIn("ann"))
		s.server.SetGroup("another", "ann")
		s.server.Delay(4 * time.Second)
		var slow sync.WaitGroup
		slow.Go(func() { _, _ = s.signIn("ann") })
		time.Sleep(10 * time.Second) // it has read the entry and its groups
		s.server.Delay(0)
		s.server.SetDisabled("ann", true)
		must(s.Sync(s.Context()))
		if slow.Wait(); s.mayRead(ann) {
			s.Error("a slow sign-in has enabled a disabled user")
		}
	})
}

func TestGuessesCannotLockAnAccountInTheDirectory(t *testing.T) {
	withStore(t, func(s *store) {
		for range 3 {
			node := must(directory.New(s.cfg))
			var guesses sync.WaitGroup
			for i := range 8 {
				guesses.Go(func() {
					_, _ = node.SignIn(s.Context(), "Ann"+strings.Repeat(" ", i), "wrong", fmt.Sprint("client", i, ":1"))
				})
			}
			guesses.Wait()
			time.Sleep(9 * time.Minute)
		}
		if _, err := s.signIn("ann"); err == nil || s.server.WrongPasswords() != 4 {
			s.Errorf("got %v after %d wrong binds, want a pause after 4", err, s.server.WrongPasswords())
		}
		if !must(s.Test(s.Context(), "ann", "")).Failed {
			s.Error("the test does not report the pause")
		}
		time.Sleep(4 * time.Minute)
		must(s.signIn("ann"))
	})
}

func TestNamesNeverJoinTwoPersons(t *testing.T) {
	withStore(t, func(s *store) {
		must(s.users.Create(s.Context(), iam.Entity{Kind: iam.KindUser, Name: "bob"}))
		first := must(s.signIn("ann"))
		s.server.AddUser("ann")
		for _, name := range []string{"ann", "bob"} {
			if who := must(s.signIn(name)); !strings.HasPrefix(who.Username, name+"-") {
				s.Errorf("the second %s has the name %s, want a suffix", name, who.Username)
			}
		}
		if must(s.Sync(s.Context())); s.mayRead(first) {
			s.Error("the deleted user still has access")
		}
		if _, err := s.users.CreateLogin(s.Context(), "ann", "a-Local-password-1", false); iamtest.Code(err) != iam.InvalidInput {
			s.Errorf("a local password: got %v, want a refusal", err)
		}
		if err := miniopolicy.NewDirectory(s.users).PutUser(s.Context(), "ann", "a-secret-key", false); err == nil {
			s.Error("MinIO's add-user has taken over a directory user")
		}
		testkit.Must(s, s.users.Erase(s.Context(), "ann"))
	})
}

func TestDirectoryAndAdministratorCannotOverruleEachOther(t *testing.T) {
	withStore(t, func(s *store) {
		ann, bob := must(s.signIn("ann")), must(s.signIn("bob"))
		testkit.Must(s, s.users.SetUserDisabled(s.Context(), "ann", true))
		s.server.SetDisabled("bob", true)
		must(s.Sync(s.Context()))
		testkit.Must(s, s.users.SetUserDisabled(s.Context(), "bob", false))
		if _, err := s.signIn("ann"); err == nil || s.mayRead(ann) || s.mayRead(bob) {
			s.Error("a disabled user has access")
		}
	})
}

func TestRemovingTheDirectoryBlocksItsUsersUntilTheyAreChecked(t *testing.T) {
	withStore(t, func(s *store) {
		ann := must(s.signIn("ann"))
		testkit.Must(s, s.cfg.Identities.RemoveLDAP(s.Context()))
		removed := s.mayRead(ann)
		if must(s.Set(s.Context(), s.settings(), ldaptest.Password, false)); removed || s.mayRead(ann) {
			s.Error("an unchecked user has access")
		}
		if must(s.Sync(s.Context())); !s.mayRead(ann) || s.current(ann).Source == ann.Source {
			s.Error("want access again, but not for the old sessions")
		}
	})
}

func TestBadSettingsAreRejected(t *testing.T) {
	withStore(t, func(s *store) {
		for want, change := range map[string]func(*iam.LDAPSettings){
			"ldaps://HOST":    func(l *iam.LDAPSettings) { l.URLs = []string{"directory:636"} },
			"1 to 4":          func(l *iam.LDAPSettings) { l.URLs = nil },
			"not a DN":        func(l *iam.LDAPSettings) { l.UserBase = "example.org" },
			"placeholder":     func(l *iam.LDAPSettings) { l.UserFilter = "(uid=%s)" },
			"LDAP filter":     func(l *iam.LDAPSettings) { l.UserFilter = "(a=b))(c=d" },
			"one attribute":   func(l *iam.LDAPSettings) { l.NameAttribute = "uid,mail" },
			"PEM":             func(l *iam.LDAPSettings) { l.CA = "ca.pem" },
			"service account": func(l *iam.LDAPSettings) { l.BindDN = "" },
		} {
			l := s.settings()
			change(&l)
			if _, err := s.Set(s.Context(), l, ldaptest.Password, false); !errs.Is(err, errs.InvalidArgument) || !strings.Contains(err.Error(), want) {
				s.Errorf("got %v, want a refusal with %q", err, want)
			}
		}
	})
}

func TestSecondServerIsUsedWhileTheFirstHangs(t *testing.T) {
	withStore(t, func(s *store) {
		l := s.settings()
		l.URLs = []string{"ldaps://directory:1", "ldaps://directory"}
		must(s.Set(s.Context(), l, ldaptest.Password, false))
		s.cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if silent, _ := net.Pipe(); address == "directory:1" {
				return silent, nil
			}
			return s.server.Dial(ctx, address)
		}
		s.Service = must(directory.New(s.cfg))
		if must(s.signIn("ann")); !must(s.Test(s.Context(), "", "")).Failed {
			s.Error("the test does not report the first server")
		}
	})
}

func TestNameStaysReservedAfterItsUserIsGone(t *testing.T) {
	withStore(t, func(s *store) {
		for range 2 {
			if who := must(s.signIn("ann")); who.Name != "ann" {
				s.Fatalf("got %s, want the same person to keep her name", who.Name)
			}
			testkit.Must(s, s.users.Erase(s.Context(), "ann"))
		}
		must(s.signIn("bob"))
		testkit.Must(s, s.users.Rename(s.Context(), iam.KindUser, "bob", "cy", ""))
		testkit.Must(s, s.users.Erase(s.Context(), "cy"))
		for _, name := range []string{"ann", "bob", "cy", "root"} {
			s.server.AddUser(name)
			s.server.SetGroup("staff", name)
			if who := must(s.signIn(name)); !strings.HasPrefix(who.Username, name+"-") {
				s.Errorf("the new %s has the name %s, want a suffix", name, who.Username)
			}
		}
	})
}

func TestFilterThatMatchesOnlyTheServiceAccountBlocksNoUser(t *testing.T) {
	withStore(t, func(s *store) {
		ann, l := must(s.signIn("ann")), s.settings()
		l.UserFilter = "(uid=reader)"
		must(s.Set(s.Context(), l, ldaptest.Password, true))
		if _, err := s.Sync(s.Context()); err == nil || !s.mayRead(ann) {
			s.Errorf("got %v, want an error and unchanged access", err)
		}
	})
}

func TestOmittedFilterIsKept(t *testing.T) {
	withStore(t, func(s *store) {
		l := s.settings()
		l.UserFilter = "(uid=ann)"
		must(s.Set(s.Context(), l, ldaptest.Password, false))
		must(s.Set(s.Context(), s.settings(), ldaptest.Password, false))
		if _, err := s.signIn("bob"); !errs.Is(err, errs.AccessDenied) {
			s.Errorf("got %v, want bob to stay excluded", err)
		}
	})
}

func TestHiddenAttributeUnblocksNoUser(t *testing.T) {
	withStore(t, func(s *store) {
		ann := must(s.signIn("ann"))
		s.server.SetAttribute("ann", "shadowExpire", "1")
		s.server.SetAttribute("ann", "modifyTimestamp", "20000101000000Z")
		must(s.Sync(s.Context()))
		s.server.SetAttribute("ann", "shadowExpire", "")
		if _, err := s.Sync(s.Context()); err == nil || s.mayRead(ann) || !must(s.Test(s.Context(), "ann", "")).Failed {
			s.Errorf("got %v, want an error, a failed test and no access", err)
		}
		s.server.SetAttribute("ann", "modifyTimestamp", "20000101000001Z")
		must(s.signIn("ann"))
	})
}

func TestSecondServerBlocksButDoesNotUnblock(t *testing.T) {
	withStore(t, func(s *store) {
		ann, l := must(s.signIn("ann")), s.settings()
		l.URLs = []string{"ldaps://directory:1", "ldaps://directory"}
		must(s.Set(s.Context(), l, ldaptest.Password, false))
		s.cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if s.server.Fail(ldaptest.None); address == "directory:1" {
				s.server.Fail(ldaptest.Hidden) // it still accepts the bind
			}
			return s.server.Dial(ctx, address)
		}
		degraded := must(directory.New(s.cfg))
		s.server.SetDisabled("ann", true)
		must(degraded.Sync(s.Context()))
		s.server.SetDisabled("ann", false)
		if _, err := degraded.Sync(s.Context()); err == nil || s.mayRead(ann) {
			s.Errorf("got %v, want an error and no access", err)
		}
		must(s.signIn("ann"))
	})
}

func TestDeletedLastPersonIsBlocked(t *testing.T) {
	withStore(t, func(s *store) {
		ann := must(s.signIn("ann"))
		s.server.Delete("bob")
		for fault := ldaptest.Down; fault <= ldaptest.Cut; fault++ {
			s.server.Fail(fault)
			if _, err := s.Sync(s.Context()); err == nil || !s.mayRead(ann) {
				s.Errorf("fault %d: got %v, want an error and unchanged access", fault, err)
			}
		}
		s.server.Fail(ldaptest.None)
		s.server.Delete("ann")
		if _, err := s.Sync(s.Context()); err == nil || s.mayRead(ann) || s.current(ann).Source != ann.Source {
			s.Errorf("got %v, want an alarm, and a block that ends no session", err)
		}
		s.server.AddUser("cy")
		if must(s.Sync(s.Context())); s.current(ann).Source == ann.Source {
			s.Error("the sessions can return, although another person proves the deletion")
		}
	})
}

func TestAllPersonsVanishingTogetherIsAFailure(t *testing.T) {
	withStore(t, func(s *store) {
		ann, bob := must(s.signIn("ann")), must(s.signIn("bob"))
		s.server.Delete("ann")
		s.server.Delete("bob")
		if _, err := s.Sync(s.Context()); err == nil || !s.mayRead(ann) || !s.mayRead(bob) {
			s.Errorf("got %v, want an error and unchanged access", err)
		}
	})
}

func TestRemovedUserStaysDisabled(t *testing.T) {
	withStore(t, func(s *store) {
		for _, name := range []string{"ann", "bob"} {
			must(s.signIn(name))
			testkit.Must(s, s.users.SetUserDisabled(s.Context(), name, true))
			testkit.Must(s, s.users.Erase(s.Context(), name))
		}
		if _, err := s.signIn("ann"); !errs.Is(err, errs.AccessDenied) || !must(s.Test(s.Context(), "bob", "")).Failed {
			s.Errorf("got %v, want a denial and a failed test", err)
		}
		testkit.Must(s, s.users.SetUserDisabled(s.Context(), "ann", false))
		testkit.Must(s, s.users.Erase(s.Context(), "ann"))
		must(s.signIn("ann"))
	})
}

func TestSettingsThatTakeAccessAwayNeedForce(t *testing.T) {
	withStore(t, func(s *store) {
		ann, filter, base := must(s.signIn("ann")), s.settings(), s.settings()
		s.server.SetGroup("other", "bob")
		must(s.Sync(s.Context()))
		filter.UserFilter, base.GroupBase = "(uid=bob)", ldaptest.DN("other")
		for want, l := range map[string]iam.LDAPSettings{"including ann": filter, "cn=staff": base} {
			r := must(s.Set(s.Context(), l, ldaptest.Password, false))
			if must(s.Sync(s.Context())); !r.Failed || !strings.Contains(fmt.Sprint(r), want) || !s.mayRead(ann) {
				s.Errorf("got %v, want a failure with %q and unchanged access", r, want)
			}
		}
		must(s.Set(s.Context(), filter, ldaptest.Password, true))
		if must(s.Sync(s.Context())); s.mayRead(ann) {
			s.Error("the excluded user still has access")
		}
	})
}

func TestDuplicateUIDNeitherGainsNorTakesGroups(t *testing.T) {
	withStore(t, func(s *store) {
		bob := must(s.signIn("bob"))
		s.server.SetGroup("staff", "reader")
		s.server.SetAttribute("staff", "memberUid", "ann")
		ann := must(s.signIn("ann"))
		must(s.Sync(s.Context()))
		s.server.SetAttribute("bob", "uid", "ann")
		if must(s.Sync(s.Context())); s.mayRead(bob) || !s.mayRead(ann) {
			s.Error("want access only for the first owner of the uid")
		}
		s.server.SetGroup("staff", "bob")
		if must(s.Sync(s.Context())); !s.mayRead(bob) {
			s.Error("a membership by DN has no effect")
		}
	})
}

func TestMappingsFollowRenamedAndDeletedGroups(t *testing.T) {
	withStore(t, func(s *store) {
		s.server.SetGroup("other", "bob")
		s.server.Rename("staff", "crew")
		for _, missing := range []bool{false, true} {
			must(s.Sync(s.Context()))
			changes := s.meta.Changes()
			must(s.Sync(s.Context()))
			m := must(s.users.Mappings(s.Context()))[0]
			if m.ExternalName != ldaptest.DN("crew") || m.Missing != missing || s.meta.Changes() != changes {
				s.Errorf("got %+v, want the new name, missing: %v, and no repeated write", m, missing)
			}
			s.server.Delete("crew")
		}
	})
}

func TestOnlyTheStoresTimeEndsTheSessionsOfAnExpiredUser(t *testing.T) {
	withStore(t, func(s *store) {
		ann, now := must(s.signIn("ann")), time.Now()
		s.server.SetAttribute("ann", "pwdEndTime", now.Add(time.Hour).UTC().Format("20060102150405Z"))
		for _, step := range []struct {
			clock, proven  time.Duration
			blocked, ended bool
		}{{2 * time.Hour, 0, true, false}, {0, 0, false, false}, {2 * time.Hour, 0, true, false}, {0, 2 * time.Hour, true, true}} {
			node, identities := s.cfg, iamtest.Config(&s.meta)
			identities.Now = func() time.Time { return now.Add(step.clock) }
			node.Identities = must(iam.New(identities))
			node.Time = func() topology.Time { return topology.TimeOf(now.Add(step.proven).UnixMilli()) }
			must(must(directory.New(node)).Sync(s.Context()))
			if ended := s.current(ann).Source != ann.Source; s.mayRead(ann) == step.blocked || ended != step.ended {
				s.Errorf("%+v: got access: %v, sessions ended: %v", step, s.mayRead(ann), ended)
			}
		}
	})
}

func TestSecondServerRestoresNoGroupAndEndsNoSessionOfAMissingUser(t *testing.T) {
	withStore(t, func(s *store) {
		ann, bob, l := must(s.signIn("ann")), must(s.signIn("bob")), s.settings()
		l.URLs = []string{"ldaps://directory:1", "ldaps://directory"}
		must(s.Set(s.Context(), l, ldaptest.Password, false))
		s.cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address == "directory:1" {
				return nil, net.ErrClosed
			}
			return s.server.Dial(ctx, address)
		}
		degraded := must(directory.New(s.cfg))
		s.server.SetGroup("staff", "bob")
		must(s.Sync(s.Context()))
		s.server.SetGroup("staff", "ann", "bob")
		if must(degraded.Sync(s.Context())); s.mayRead(ann) || !s.mayRead(bob) {
			s.Error("the check has changed access")
		}
		if must(degraded.SignIn(s.Context(), "ann", ldaptest.Password, "client:1")); s.mayRead(ann) {
			s.Error("the sign-in has restored the group")
		}
		s.server.Delete("bob")
		if must(degraded.Sync(s.Context())); s.mayRead(bob) || s.current(bob).Source != bob.Source {
			s.Error("want a block that ends no session")
		}
		if must(s.Sync(s.Context())); !s.mayRead(ann) || s.current(bob).Source == bob.Source {
			s.Error("want the first server to confirm both changes")
		}
	})
}

func TestSignedInServiceAccountProvesNoDeletion(t *testing.T) {
	withStore(t, func(s *store) {
		s.server.SetGroup("staff", "ann", "bob", "reader")
		ann, bob, _ := must(s.signIn("ann")), must(s.signIn("bob")), must(s.signIn("reader"))
		s.server.Delete("ann")
		s.server.Delete("bob")
		if _, err := s.Sync(s.Context()); err == nil || !s.mayRead(ann) || !s.mayRead(bob) {
			s.Errorf("got %v, want an error and unchanged access", err)
		}
	})
}

func TestDamagedRowIsReportedAndOtherUsersAreChecked(t *testing.T) {
	withStore(t, func(s *store) {
		ann, bob := must(s.signIn("ann")), must(s.signIn("bob"))
		key := "ldapusers/" + must(s.users.Get(s.Context(), iam.KindUser, ann.Name)).LDAP.ID
		defer s.meta.Damage(key, s.meta.Rows()[key].Value)
		s.meta.Damage(key, []byte("\x01{"))
		s.server.SetGroup("staff", "ann")
		if _, err := s.Sync(s.Context()); !errs.Is(err, errs.Corrupt) || s.Trouble() == "" || s.mayRead(bob) {
			s.Errorf("got %v, want an alarm and no access", err)
		}
	})
}

func TestSettingsThatDoNotFindAMappedGroupNeedForce(t *testing.T) {
	withStore(t, func(s *store) {
		s.server.SetGroup("other", "bob")
		s.server.Delete("staff")
		if r := must(s.Set(s.Context(), s.settings(), ldaptest.Password, false)); !r.Failed {
			s.Errorf("got %v, want a failure", r)
		}
	})
}
