package iam_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/test/testkit/bubble"
)

// A sign-out is effective on every gateway immediately, and its row is removed after the session's expiry.
func TestSignOutTakesEffectOnEveryGateway(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, ctx := newBench(t), t.Context()
		other := b.gateway()
		has := func(key string, want bool) {
			t.Helper()
			for i, s := range []*iam.Service{b.s, other} {
				if got, err := s.HasSignedOut(ctx, key); got != want || err != nil {
					t.Errorf("gateway %d, %s: %t, %v", i, key, got, err)
				}
			}
		}
		over := func(until time.Time) bool { return until.Before(b.now) }
		has("ASIAONE", false)
		b.want("sign out", b.s.SignOut(ctx, "ASIAONE", b.now.Add(time.Hour), over), "")
		b.want("once more", other.SignOut(ctx, "ASIAONE", b.now.Add(time.Hour), over), "")
		has("ASIAONE", true)
		has("ASIATWO", false)
		b.want("a damaged row", func() error { b.m.Damage("t/ASIAONE", []byte("x")); return nil }(), "")
		has("ASIAONE", true)
		for i := range 250 {
			b.want("sign out", b.s.SignOut(ctx, fmt.Sprintf("ASIA%03d", i), b.now.Add(time.Hour), over), "")
		}
		b.now = b.now.Add(2 * time.Hour)
		for i := range 10 {
			b.want("sign out", b.s.SignOut(ctx, fmt.Sprintf("ASIA%d", i), b.now.Add(time.Hour), over), "")
		}
		left := 0
		for key := range b.m.Rows() {
			if strings.HasPrefix(key, "t/ASIA") {
				left++
			}
		}
		if left > 20 {
			t.Errorf("%d rows of sessions that ended long ago", left)
		}
		found := 0
		b.want("check", b.gateway().Check(ctx, func(row, why string) { found++; t.Log(row, why) }), "")
		if found > 0 {
			t.Error("a sign-out counts as damage")
		}
	})
}

// On every gateway, a session that began with a password belongs to the password that was verified.
func TestSessionBelongsToTheVerifiedPassword(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, ctx := newBench(t), t.Context()
		other := b.gateway()
		b.user("ann")
		_, err := b.d.CreateLogin(ctx, "ann", password, false)
		b.want("password", err, "")
		signIn := func(l iam.Login) (id, proof string) {
			t.Helper()
			l.User, l.Remote = "ann", "192.0.2.1:1"
			who, proof, err := b.s.SignIn(ctx, l)
			b.want("sign in", err, "")
			return who.UserID, proof
		}
		is := func(what, id, proof string, want bool) {
			t.Helper()
			if got, err := other.IsLogin(ctx, id, proof); got != want || err != nil {
				t.Errorf("%s: IsLogin = %t, %v, want %t", what, got, err, want)
			}
		}
		id, first := signIn(iam.Login{Password: password})
		is("the first", id, first, true)
		renew := true
		b.want("renewal", b.d.UpdateLogin(ctx, "ann", "", &renew), "")
		is("one that must be renewed", id, first, true)
		_, second := signIn(iam.Login{Password: password, NewPassword: password + "!"})
		is("the old one", id, first, false)
		is("the new one", id, second, true)
		b.want("the same password again", b.d.UpdateLogin(ctx, "ann", password+"!", nil), "")
		is("before that", id, second, false)
		_, third := signIn(iam.Login{Password: password + "!"})
		b.want("delete", b.d.DeleteLogin(ctx, "ann"), "")
		is("without a password", id, third, false)
	})
}
