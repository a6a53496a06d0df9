package credentials_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/test/testkit/iamtest"
)

// directory contains the identities of a store: one user, one role.
type directory struct {
	iamtest.NoRevocations
	key    seal.Key
	user   *policy.Identity
	role   *iam.Role
	fails  error
	login  string // proof of the user's password
	noKeys bool
}

func gone() error { return errs.New(errs.NotFound, "test", "", "") }

func (d *directory) Credential(_ context.Context, accessKey string) (iam.Credential, error) {
	if d.fails != nil {
		return iam.Credential{}, d.fails
	}
	if accessKey != "AKIAANN" || d.user == nil || d.noKeys {
		return iam.Credential{}, gone()
	}
	return iam.Credential{Secret: "ann's", Identity: d.user}, nil
}

func (d *directory) IdentityKey(context.Context) (seal.Key, error) { return d.key, d.fails }

func (d *directory) RoleByARN(_ context.Context, arn string) (*iam.Role, error) {
	if d.role == nil || d.role.ARN != arn {
		return nil, gone()
	}
	return d.role, nil
}

func (d *directory) UserByID(_ context.Context, account, id string) (*policy.Identity, error) {
	if d.user == nil || d.user.UserID != id || d.user.Account != account {
		return nil, gone()
	}
	return d.user, nil
}

func (d *directory) AccountIdentity(account string) *policy.Identity {
	return &policy.Identity{Account: account, Number: "111122223333", ARN: "arn:aws:iam::111122223333:root", UserID: "111122223333", Type: "Account", Root: true}
}

func (d *directory) IsLogin(_ context.Context, userID, proof string) (bool, error) {
	return userID == "AIDAANN" && proof == d.login, d.fails
}

func (d *directory) ManagedPolicy(_ context.Context, _, arn string) (*policy.Policy, error) {
	if !strings.HasSuffix(arn, "/reads") {
		return nil, gone()
	}
	return policy.ParseIdentity([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:Get*","Resource":"*"}}`))
}

type test struct {
	*testing.T
	*credentials.Finder
	dir *directory
	now time.Time
}

func newTest(t *testing.T) *test {
	all, err := policy.ParseIdentity([]byte(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}`))
	if err != nil {
		t.Fatal(err)
	}
	own := []*policy.Policy{all}
	s := &test{T: t, now: time.Unix(1_800_000_000, 0), dir: &directory{
		key:  seal.Key{1},
		user: &policy.Identity{Account: "owner", Number: "111122223333", ARN: "arn:aws:iam::111122223333:user/ann", UserID: "AIDAANN", Name: "ann", Type: "User", Policies: own},
		role: &iam.Role{ARN: "arn:aws:iam::111122223333:role/team/reader", ID: "AROAREADER", Name: "reader", Account: "owner",
			Identity: &policy.Identity{Account: "owner", Number: "111122223333", ARN: "arn:aws:iam::111122223333:role/team/reader", Type: "AssumedRole", Policies: own, Tags: []policy.Tag{{Key: "team", Value: "x"}, {Key: "old", Value: "y"}}}},
	}}
	s.Finder = credentials.New(credentials.Config{Accounts: []credentials.Account{{ID: "owner", DisplayName: "Owner", AccessKey: "OWNER", SecretKey: "owner's"}}, Identities: s.dir, Now: func() time.Time { return s.now }})
	return s
}

func (s *test) issue(of credentials.Session) credentials.Temporary {
	s.Helper()
	of.Account, of.Issued, of.Until = "owner", s.now.Unix(), s.now.Add(time.Hour).Unix()
	t, err := s.Issue(s.Context(), &of)
	if err != nil {
		s.Fatal(err)
	}
	return t
}

// finds checks the result for a key and a token: code is "" if they are valid.
func (s *test) finds(what, accessKey, token, code string) credentials.Holder {
	s.Helper()
	h, err := s.Find(s.Context(), accessKey, token, s.now)
	got := ""
	if err != nil {
		got = s3err.From(err).Code.String()
	}
	if got != code {
		s.Errorf("%s: %q, want %q (%v)", what, got, code, err)
	}
	return h
}

func may(h credentials.Holder, action string) bool {
	return policy.Decide(h.Account.Identity, "owner", nil, &policy.Request{Principal: "owner", Action: action, Bucket: "b", Key: "k"}).Allowed
}

func TestUsers(t *testing.T) {
	s := newTest(t)
	if h := s.finds("ann", "AKIAANN", "", ""); h.Secret != "ann's" || h.Account.ID != "owner" || h.Account.DisplayName != "Owner" || h.Account.Identity.Name != "ann" {
		t.Errorf("%+v", h)
	}
	s.finds("nobody", "AKIABOB", "", "InvalidAccessKeyId")
	s.dir.fails = errs.New(errs.Corrupt, "", "", "")
	s.finds("damaged", "AKIAANN", "", "InvalidAccessKeyId")
	s.dir.fails = errs.New(errs.Unavailable, "", "", "")
	s.finds("cut off", "AKIAANN", "", "ServiceUnavailable")
	s.dir.fails = nil
	s.dir.user.Account = "left"
	s.finds("of an account that is gone", "AKIAANN", "", "InvalidAccessKeyId")
}

func TestSessions(t *testing.T) {
	s := newTest(t)
	role := credentials.Session{From: "AROAREADER", Role: s.dir.role.ARN, Name: "me", Tags: []policy.Tag{{Key: "Team", Value: "z"}},
		Policy: `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:Put*","Resource":"*"}}`, Context: map[string][]string{"idp.test:sub": {"7"}}}
	r := s.issue(role)
	h := s.finds("a role's", r.AccessKey, r.Token, "")
	id := h.Account.Identity
	if h.Secret != r.SecretKey || len(h.Secret) != 40 || id.ARN != "arn:aws:sts::111122223333:assumed-role/reader/me" || id.UserID != "AROAREADER:me" || id.RoleARN != s.dir.role.ARN {
		t.Errorf("%+v", id)
	}
	if got := fmt.Sprint(id.Tags, id.Context["idp.test:sub"]); got != "[{Team z} {old y}] [7]" {
		t.Error(got)
	}
	if !may(h, "s3:PutObject") || may(h, "s3:GetObject") {
		t.Error("the session's policy does not limit it")
	}
	role.Policy, role.PolicyARNs = "", []string{"arn:aws:iam::111122223333:policy/reads"}
	m := s.issue(role)
	if h := s.finds("by a managed policy", m.AccessKey, m.Token, ""); may(h, "s3:PutObject") || !may(h, "s3:GetObject") {
		t.Error("the managed policy does not limit it")
	}

	u, other := s.issue(credentials.Session{From: "AIDAANN"}), s.issue(credentials.Session{})
	if h := s.finds("ann's", u.AccessKey, u.Token, ""); h.Account.Identity.ARN != s.dir.user.ARN || !may(h, "s3:GetObject") {
		t.Errorf("%+v", h.Account.Identity)
	}
	if h := s.finds("the account's", other.AccessKey, other.Token, ""); !h.Account.Identity.Root {
		t.Errorf("%+v", h.Account.Identity)
	}
	s.finds("another's token", u.AccessKey, other.Token, "InvalidToken")
	letter := "A"
	if u.Token[9] == 'A' {
		letter = "B"
	}
	s.finds("altered", u.AccessKey, u.Token[:9]+letter+u.Token[10:], "InvalidToken")
	s.finds("altered at its end", u.AccessKey, u.Token+"A", "InvalidToken")
	s.finds("with the account's key", "OWNER", u.Token, "InvalidToken")
	s.finds("with a user's key", "AKIAANN", u.Token, "InvalidToken")
	s.finds("without its token", u.AccessKey, "", "InvalidAccessKeyId")
	again := newTest(t)
	again.dir.key = seal.Key{2}
	again.finds("of another store", u.AccessKey, u.Token, "InvalidToken")

	s.dir.user.UserID = "AIDANEW"
	s.finds("of a user who was made anew", u.AccessKey, u.Token, "InvalidToken")
	s.dir.role.ID = "AROANEW"
	s.finds("of a role that was made anew", r.AccessKey, r.Token, "InvalidToken")
	s.now = s.now.Add(time.Hour)
	s.finds("over", other.AccessKey, other.Token, "ExpiredToken")
}

// TestFederated: federated users have only the permissions that their session policies allow. This also applies to
// those of the account itself.
func TestFederated(t *testing.T) {
	s := newTest(t)
	for _, from := range []string{"", "AIDAANN"} {
		none := s.issue(credentials.Session{From: from, Name: "bob"})
		if h := s.finds("bob", none.AccessKey, none.Token, ""); h.Account.Identity.ARN != "arn:aws:sts::111122223333:federated-user/bob" || h.Account.Identity.Root || may(h, "s3:GetObject") {
			t.Errorf("from %q: %+v", from, h.Account.Identity)
		}
		some := s.issue(credentials.Session{From: from, Name: "bob", PolicyARNs: []string{"arn:aws:iam::aws:policy/reads"}})
		if h := s.finds("bob", some.AccessKey, some.Token, ""); !may(h, "s3:GetObject") || may(h, "s3:PutObject") {
			t.Errorf("from %q: the session's policy does not count", from)
		}
		lost := s.issue(credentials.Session{From: from, Name: "bob", PolicyARNs: []string{"arn:aws:iam::aws:policy/gone"}})
		if h := s.finds("bob", lost.AccessKey, lost.Token, ""); may(h, "s3:GetObject") {
			t.Errorf("from %q: a policy that is gone limits nothing", from)
		}
	}
}

func TestTokensAreBounded(t *testing.T) {
	s := newTest(t)
	session := credentials.Session{Account: "owner", From: "AIDAANN"}
	for i := range 50 {
		session.Tags = append(session.Tags, policy.Tag{Key: fmt.Sprintf("%0128x", i*0x9e3779b9), Value: strings.Repeat("a", 256)})
	}
	small, err := s.Issue(t.Context(), &session)
	if err != nil || small.PackedPercent == 0 || small.PackedPercent > 100 {
		t.Error("what packs well:", small.PackedPercent, err)
	}
	key := seal.NewKey()
	for i := range session.Tags {
		session.Tags[i].Value = fmt.Sprintf("%x", key.Seal(nil, fmt.Sprint(i)))
	}
	session.Policy = fmt.Sprintf("%x", key.Seal(make([]byte, 4000), ""))
	if _, err := s.Issue(t.Context(), &session); !errs.Is(err, errs.EntityTooLarge) {
		t.Error("what does not:", err)
	}
}
