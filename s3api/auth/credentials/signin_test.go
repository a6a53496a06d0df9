package credentials_test

import (
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/policy"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

// TestSignIn: users who sign in with a key get a session, which never has more permissions than they have.
func TestSignIn(t *testing.T) {
	now := time.Date(2026, 12, 21, 10, 0, 0, 0, time.UTC)
	d := &directory{user: &policy.Identity{Account: "root-id", Number: "111122223333", ARN: "arn:aws:iam::111122223333:user/ann", UserID: "AIDAANN", Name: "ann", Type: "User"}}
	f := credentials.New(credentials.Config{Accounts: []credentials.Account{{ID: "root-id", DisplayName: "root", AccessKey: "ROOT", SecretKey: "root's"}}, Identities: d, Now: func() time.Time { return now }})
	for _, c := range []struct {
		key, secret, arn string
		asked, lasts     time.Duration
	}{
		{"ROOT", "root's", "arn:aws:iam::111122223333:root", 12 * time.Hour, time.Hour},
		{"AKIAANN", "ann's", "arn:aws:iam::111122223333:user/ann", 12 * time.Hour, 12 * time.Hour},
		{"AKIAANN", "ann's", "arn:aws:iam::111122223333:user/ann", 0, 15 * time.Minute},
	} {
		who, err := f.SignIn(t.Context(), c.key, c.secret, "192.0.2.1:1")
		if err != nil || who.ARN != c.arn {
			t.Fatal(who, err)
		}
		s, until, err := f.Begin(t.Context(), who, c.asked, credentials.ByKey(c.key, c.secret))
		if err != nil || until != now.Add(c.lasts) {
			t.Fatal(until, err)
		}
		h, err := f.Find(t.Context(), s.AccessKey, s.Token, now)
		if err != nil || h.Secret != s.SecretKey || h.Account.Identity.ARN != c.arn {
			t.Error(h, err)
		}
		if _, err := f.Find(t.Context(), s.AccessKey, s.Token, until); err == nil {
			t.Error("the session has no end")
		}
		if _, _, err := f.Begin(t.Context(), h.Account.Identity, time.Hour, ""); !errs.Is(err, errs.InvalidArgument) {
			t.Error("a session of a session:", err)
		}
	}
	for _, pair := range [][2]string{{"ROOT", "ann's"}, {"ROOT", ""}, {"AKIAANN", "root's"}, {"AKIANOBODY", ""}, {"", ""}} {
		if _, err := f.SignIn(t.Context(), pair[0], pair[1], "192.0.2.1:1"); !errs.Is(err, errs.AccessDenied) {
			t.Error(pair, err)
		}
	}
	n := 0
	for ; n < 1000; n++ {
		if _, err := f.SignIn(t.Context(), "ROOT", "guess", "192.0.2.1:1"); errs.Is(err, errs.Busy) {
			break
		}
	}
	if n == 1000 {
		t.Error("nobody who guesses is put off")
	}
	if _, err := f.SignIn(t.Context(), "ROOT", "root's", "192.0.2.2:1"); err != nil {
		t.Error("the owner of the key, elsewhere:", err)
	}
}

// TestSessionsEndWithTheirLogin: a session ends when the access key or password of its sign-in changes.
func TestSessionsEndWithTheirLogin(t *testing.T) {
	s := newTest(t)
	s.dir.login = "first"
	root := []credentials.Account{{ID: "owner", DisplayName: "Owner", AccessKey: "OWNER", SecretKey: "owner's"}}
	begin := func(who *policy.Identity, by string) credentials.Temporary {
		t.Helper()
		made, _, err := s.Begin(t.Context(), who, time.Hour, by)
		if err != nil {
			t.Fatal(err)
		}
		return made
	}
	password, key := begin(s.dir.user, credentials.ByPassword("first")), begin(s.dir.user, credentials.ByKey("AKIAANN", "ann's"))
	own := begin(s.dir.AccountIdentity("owner"), credentials.ByKey("OWNER", "owner's"))
	h := s.finds("by a password", password.AccessKey, password.Token, "")
	for name := range h.Account.Identity.Context {
		if strings.HasPrefix(name, "cairn:") {
			t.Errorf("policies see %s", name)
		}
	}
	s.finds("by a key", key.AccessKey, key.Token, "")
	s.finds("by the account's key", own.AccessKey, own.Token, "")
	s.dir.login = "second"
	s.finds("of the old password", password.AccessKey, password.Token, "InvalidToken")
	s.dir.login = ""
	s.finds("without a password", password.AccessKey, password.Token, "InvalidToken")
	s.finds("by a key, without a password", key.AccessKey, key.Token, "")
	root[0].SecretKey = "new"
	s.Finder = credentials.New(credentials.Config{Accounts: root, Identities: s.dir, Now: func() time.Time { return s.now }})
	s.finds("of the account's old secret", own.AccessKey, own.Token, "InvalidToken")
	s.dir.noKeys = true
	s.finds("by a key that is gone", key.AccessKey, key.Token, "InvalidToken")
}

func TestDelayLimitsItsWaiters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := credentials.New(credentials.Config{Accounts: []credentials.Account{{ID: "root-id", AccessKey: "ROOT", SecretKey: "secret"}}})
		for range 2 { // the places are free again afterwards
			for range 300 {
				f.SignIn(t.Context(), "ROOT", "wrong", "192.0.2.1:1")
			}
			results := make(chan errs.Kind)
			for range 100 {
				go func() { results <- errs.KindOf(f.Delay(t.Context(), "ROOT", "192.0.2.1:1")) }()
			}
			got := map[errs.Kind]int{}
			for range 100 {
				got[<-results]++
				if err := f.Delay(t.Context(), "ROOT", "192.0.2.2:1"); err != nil {
					t.Fatalf("another address got %v, want no delay", err)
				}
			}
			if got[errs.Busy] != 64 || got[errs.Unavailable] != 36 {
				t.Errorf("got %v, want 64 delayed and 36 rejected attempts", got)
			}
		}
	})
}
