package iam_test

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/iamtest"
	"cairn/test/testkit/tier"
)

const password = "Correct-horse 7"

// TestPasswords: a user with a password can sign in with it and gets the current permissions. All other attempts fail,
// and the error does not reveal why.
func TestPasswords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBench(t)
		ctx := t.Context()
		b.user("ann")
		for _, bad := range []string{"", "short1A", "onlylowercase", "nodigitsUPPER", strings.Repeat("aB3", 43), "Control\x00-7", "Not\xffutf8-7"} {
			_, err := b.d.CreateLogin(ctx, "ann", bad, false)
			b.want("password "+bad, err, iam.PasswordPolicyViolation)
		}
		_, err := b.d.LoginProfile(ctx, "ann")
		b.want("no password", err, iam.NoSuchEntity)
		_, err = b.d.CreateLogin(ctx, "nobody", password, false)
		b.want("no user", err, iam.NoSuchEntity)
		_, err = b.d.CreateLogin(ctx, "ann", password, false)
		b.want("password", err, "")
		_, err = b.d.CreateLogin(ctx, "ann", password, false)
		b.want("another password", err, iam.EntityAlreadyExists)
		for key, row := range b.m.Rows() {
			if strings.Contains(string(row.Value), password) {
				t.Error("the password lies in", key)
			}
		}
		b.want("alias", b.d.SetAlias(ctx, "photographers"), "")

		in := func(l iam.Login) error {
			l.Remote = "192.0.2.1:1"
			who, _, err := b.s.SignIn(ctx, l)
			if err == nil && (who.Name != "ann" || who.Type != "User") {
				t.Error(who)
			}
			return err
		}
		for _, account := range []string{"", "root", "root-id", b.d.Number(), "photographers"} {
			b.want("sign in at "+account, in(iam.Login{Account: account, User: "ANN", Password: password}), "")
		}
		refusal := in(iam.Login{User: "ann", Password: "wrong"})
		for what, l := range map[string]iam.Login{
			"another account": {Account: "other", User: "ann", Password: password}, "no account": {Account: "none", User: "ann", Password: password}, "no user": {User: "bob", Password: password},
			"no name": {Password: password}, "no password": {User: "ann"}, "a long one": {User: "ann", Password: strings.Repeat("a", 1<<20)},
		} {
			if err := in(l); !errs.Is(err, errs.AccessDenied) || err.Error() != refusal.Error() {
				t.Errorf("%s: %v", what, err)
			}
		}

		b.want("delete with a password", b.d.Delete(ctx, iam.KindUser, "ann"), iam.DeleteConflict)
		b.want("erase", b.d.Erase(ctx, "ann"), "")
		for key := range b.m.Rows() {
			if strings.HasPrefix(key, "w/") {
				t.Error("a password outlives its user:", key)
			}
		}
		if err := in(iam.Login{User: "ann", Password: password}); !errs.Is(err, errs.AccessDenied) {
			t.Error("after the user is gone:", err)
		}
	})
}

// TestNewPasswords: users can change their own password, and must do so when an administrator requires it.
func TestNewPasswords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBench(t)
		ctx := t.Context()
		b.user("ann")
		_, err := b.d.CreateLogin(ctx, "ann", password, true)
		b.want("password", err, "")
		sign := func(l iam.Login) error {
			l.User = "ann"
			_, _, err := b.s.SignIn(ctx, l)
			return err
		}
		b.want("one to be renewed", sign(iam.Login{Password: password}), iam.PasswordRenewalRequired)
		b.want("by itself", sign(iam.Login{Password: password, NewPassword: password}), iam.PasswordPolicyViolation)
		b.want("by a bad one", sign(iam.Login{Password: password, NewPassword: "bad"}), iam.PasswordPolicyViolation)
		b.want("renewed", sign(iam.Login{Password: password, NewPassword: password + "!"}), "")
		if err := sign(iam.Login{Password: password}); !errs.Is(err, errs.AccessDenied) {
			t.Error("the old one:", err)
		}
		b.want("the new one", sign(iam.Login{Password: password + "!"}), "")
		if err := b.d.ChangePassword(ctx, iam.Login{User: "ann", Password: password, NewPassword: password + "?"}); !errs.Is(err, errs.AccessDenied) {
			t.Error("changed with a wrong one:", err)
		}
		b.want("changed", b.d.ChangePassword(ctx, iam.Login{User: "ann", Password: password + "!", NewPassword: password}), "")
		renew := true
		b.want("must be renewed", b.d.UpdateLogin(ctx, "ann", "", &renew), "")
		b.want("is to be renewed", sign(iam.Login{Password: password}), iam.PasswordRenewalRequired)
		b.want("replaced", b.d.UpdateLogin(ctx, "ann", password+"#", nil), "")
		b.want("the one in its place", sign(iam.Login{Password: password + "#"}), "")
		b.want("taken away", b.d.DeleteLogin(ctx, "ann"), "")
		b.want("twice", b.d.DeleteLogin(ctx, "ann"), iam.NoSuchEntity)
	})
}

// TestManyWrongPasswords: a client that guesses passwords is throttled. The user, who has another address, is not, and
// neither are other users at the same address.
func TestManyWrongPasswords(t *testing.T) {
	tier.CI(t)
	bubble.Test(t, func(t *testing.T) {
		b := newBench(t)
		ctx := t.Context()
		for _, name := range []string{"ann", "bob"} {
			b.user(name)
			_, err := b.d.CreateLogin(ctx, name, password, false)
			b.want("password", err, "")
		}
		tries := 0
		for ; tries < 100; tries++ {
			_, _, err := b.s.SignIn(ctx, iam.Login{User: "ann", Password: "guess", Remote: "192.0.2.1:1"})
			if errs.Is(err, errs.Busy) {
				break
			}
		}
		if tries < 10 || tries > 30 {
			t.Errorf("%d guesses were taken", tries)
		}
		again := iam.Login{User: "ann", Password: password, Remote: "192.0.2.1:2"}
		if _, _, err := b.s.SignIn(ctx, again); !errs.Is(err, errs.Busy) {
			t.Error("one more guess, which is right:", err)
		}
		for _, l := range []iam.Login{{User: "ann", Remote: "192.0.2.2:1"}, {User: "bob", Remote: "192.0.2.1:1"}} {
			l.Password = password
			if _, _, err := b.s.SignIn(ctx, l); err != nil {
				t.Errorf("%+v: %v", l, err)
			}
		}
		time.Sleep(time.Minute)
		if _, _, err := b.s.SignIn(ctx, again); err != nil {
			t.Error("a minute later:", err)
		}
	})
}

// TestManySignInAtOnce: one address cannot use all turns.
func TestManySignInAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.user("ann")
		_, err := b.d.CreateLogin(t.Context(), "ann", password, false)
		b.want("password", err, "")
		var wg sync.WaitGroup
		var busy atomic.Int64
		for range 100 {
			wg.Go(func() {
				if _, _, err := b.s.SignIn(t.Context(), iam.Login{User: "nobody", Password: "guess", Remote: "192.0.2.1:1"}); errs.Is(err, errs.Busy) {
					busy.Add(1)
				}
			})
		}
		if _, _, err := b.s.SignIn(t.Context(), iam.Login{User: "ann", Password: password, Remote: "192.0.2.2:1"}); err != nil {
			t.Error(err)
		}
		wg.Wait()
		if n := busy.Load(); n < 50 {
			t.Errorf("%d of 100 were put off", n)
		}
	})
}

// TestDamagedPasswords: a damaged password is never accepted, and can be deleted.
func TestDamagedPasswords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.user("ann")
		_, err := b.d.CreateLogin(t.Context(), "ann", password, false)
		b.want("password", err, "")
		var key string
		for k := range b.m.Rows() {
			if strings.HasPrefix(k, "w/") {
				key = k
			}
		}
		for _, value := range []string{"", "\x01{}", "\x01{\"digest\":\"AAAA\"}", "\x02{}"} {
			b.m.Damage(key, []byte(value))
			if _, _, err := b.s.SignIn(t.Context(), iam.Login{User: "ann", Password: password}); !errs.Is(err, errs.AccessDenied) {
				t.Errorf("%q: %v", value, err)
			}
		}
		b.want("taken away", b.d.DeleteLogin(t.Context(), "ann"), "")
	})
}

func TestPasswordsAreHashedOnlyIfThereIsMemory(t *testing.T) {
	b := newBench(t)
	b.user("ann")
	cfg := iamtest.Config(b.m)
	cfg.MakeRoom = func(bytes int64) bool { return bytes < iam.PasswordHashBytes }
	s, err := iam.New(cfg)
	b.want("service", err, "")
	d, err := s.In("root-id")
	b.want("directory", err, "")
	_, created := d.CreateLogin(t.Context(), "ann", password, false)
	_, _, signed := s.SignIn(t.Context(), iam.Login{User: "ann", Password: password})
	if !errs.Is(created, errs.Busy) || !errs.Is(signed, errs.Busy) {
		t.Errorf("got %v and %v, want both to be refused for now", created, signed)
	}
}
