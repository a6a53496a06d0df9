package credentials_test

import (
	"testing"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/policy"
	"cairn/storage/topology"
)

// TestSessionOfAWrongClock: an operator signs in for an hour at a node whose clock is ahead or behind. After the clock
// is corrected, the session lasts no longer than an hour.
func TestSessionOfAWrongClock(t *testing.T) {
	right := time.Date(2026, 12, 21, 10, 0, 0, 0, time.UTC)
	now, store := right, topology.Time{}
	f := credentials.New(credentials.Config{
		Accounts:   []credentials.Account{{ID: "root-id", DisplayName: "root", AccessKey: "ROOT", SecretKey: "root's"}},
		Identities: &directory{user: &policy.Identity{}}, Now: func() time.Time { return now }, Time: func() topology.Time { return store },
	})
	for _, off := range []time.Duration{0, 365 * 24 * time.Hour, -365 * 24 * time.Hour} {
		now, store = right.Add(off), topology.Time{}
		who, err := f.SignIn(t.Context(), "ROOT", "root's", "192.0.2.1:1")
		if err != nil {
			t.Fatal(err)
		}
		s, until, err := f.Begin(t.Context(), who, time.Hour, credentials.ByKey("ROOT", "root's"))
		if err != nil {
			t.Fatal(err)
		}
		holds := func(at time.Time) bool {
			t.Helper()
			_, err := f.Find(t.Context(), s.AccessKey, s.Token, at)
			return err == nil
		}
		if !holds(now) || !holds(until.Add(-time.Second)) || holds(until) {
			t.Errorf("a clock off by %v: the session does not last an hour there", off)
		}
		for _, after := range []time.Duration{time.Hour, 180 * 24 * time.Hour} {
			if holds(right.Add(after)) {
				t.Errorf("a clock that was off by %v: the session still holds %v later", off, after)
			}
		}
	}
}

// TestClockBehindRevivesNoSession: an expired session stays invalid on a node whose clock is behind.
func TestClockBehindRevivesNoSession(t *testing.T) {
	s := newTest(t)
	old := s.issue(credentials.Session{})
	store := topology.TimeOf(s.now.Add(time.Hour + 15*time.Minute).UnixMilli())
	s.Finder = credentials.New(
		credentials.Config{
			Accounts: []credentials.Account{{ID: "owner", AccessKey: "OWNER"}}, Identities: s.dir, Time: func() topology.Time { return store },
		},
	)
	s.finds("by the store's time", old.AccessKey, old.Token, "ExpiredToken")
	store = topology.TimeOf(s.now.Add(time.Hour).UnixMilli())
	s.finds("by the clock of a client that is a little behind", old.AccessKey, old.Token, "")
}
