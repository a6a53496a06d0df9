package iamtest

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// Policies that tests give people.
const (
	ReadPhotos = `{"Version": "2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/*"}]}`
	ListPhotos = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:ListBucket","Resource":"arn:aws:s3:::photos"}]}`
	Anybody    = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":"*"}}]}`
)

// May reports whether somebody may read, or list, the bucket photos of the root account.
func May(id *policy.Identity, action string) bool {
	r := &policy.Request{Principal: id.Account, Action: action, Bucket: "photos"}
	if action == "s3:GetObject" {
		r.Key = "a.jpg"
	}
	return policy.Decide(id, "root-id", nil, r).Allowed
}

// Code is the code of a refusal; "": there is none.
func Code(err error) string {
	if r, ok := errors.AsType[*iam.Refusal](err); ok {
		return r.Code
	}
	if err != nil {
		return err.Error()
	}
	return ""
}

type story struct {
	*testing.T
	s *iam.Service
	d *iam.Directory
}

func (t *story) want(what string, err error, code string) {
	t.Helper()
	if got := Code(err); got != code {
		t.Fatalf("%s: %q, want %q", what, got, code)
	}
}

// Conform is what a Service does over any metadata plane, which has no identities yet.
func Conform(t *testing.T, m iam.Meta) {
	s, err := iam.New(Config(m))
	if err != nil {
		t.Fatal(err)
	}
	d, err := s.In("root-id")
	if err != nil {
		t.Fatal(err)
	}
	st := &story{t, s, d}
	st.keys()
	st.groups()
	st.managed()
	st.roles()
	st.listings()
	st.seals(m)
}

// keys: a user signs by a key, with what the policies say at that moment.
func (t *story) keys() {
	ctx := t.Context()
	ann, err := t.d.Create(ctx, iam.Entity{Kind: iam.KindUser, Name: "Ann", Path: "/team/", Tags: []iam.Tag{{Key: "cost", Value: "1"}}})
	t.want("create", err, "")
	_, err = t.d.Create(ctx, iam.Entity{Kind: iam.KindUser, Name: "ann"})
	t.want("create again", err, iam.EntityAlreadyExists)
	k, secret, err := t.d.CreateKey(ctx, "ann")
	t.want("key", err, "")
	c, err := t.s.Credential(ctx, k.ID)
	if err != nil || c.Secret != secret || c.Identity.ARN != ann.ARN() || c.Identity.Account != "root-id" || c.Identity.Tags[0] != (policy.Tag{Key: "cost", Value: "1"}) {
		t.Fatal(c, err)
	}
	if May(c.Identity, "s3:GetObject") {
		t.Error("a user without policies may read")
	}
	t.want("policy", t.d.PutInline(ctx, iam.KindUser, "ANN", "read", ReadPhotos), "")
	if c, err = t.s.Credential(ctx, k.ID); err != nil || !May(c.Identity, "s3:GetObject") || May(c.Identity, "s3:ListBucket") {
		t.Error("a policy does not hold when it was acknowledged", err)
	}
	t.want("disable", t.d.SetKey(ctx, "ann", k.ID, false), "")
	if _, err = t.s.Credential(ctx, k.ID); !errs.Is(err, errs.NotFound) {
		t.Error("a key that was disabled:", err)
	}
	t.want("enable", t.d.SetKey(ctx, "ann", k.ID, true), "")
	t.want("rename", t.d.Rename(ctx, iam.KindUser, "ann", "anna", ""), "")
	if c, err = t.s.Credential(ctx, k.ID); err != nil || c.Identity.Name != "anna" || c.Identity.UserID != ann.ID {
		t.Error(c.Identity, err)
	}
	t.want("delete with a key", t.d.Delete(ctx, iam.KindUser, "anna"), iam.DeleteConflict)
	t.want("delete the key", t.d.DeleteKey(ctx, "anna", k.ID), "")
	if _, err = t.s.Credential(ctx, k.ID); !errs.Is(err, errs.NotFound) {
		t.Error("a key that was deleted:", err)
	}
	t.want("delete the policy", t.d.DeleteInline(ctx, iam.KindUser, "anna", "read"), "")
	t.want("delete", t.d.Delete(ctx, iam.KindUser, "anna"), "")
	_, err = t.d.Get(ctx, iam.KindUser, "anna")
	t.want("get", err, iam.NoSuchEntity)
	if _, err = t.s.UserByID(ctx, "root-id", ann.ID); !errs.Is(err, errs.NotFound) {
		t.Error("a user that was deleted:", err)
	}
}

// groups: rights come and go with membership.
func (t *story) groups() {
	ctx := t.Context()
	bob, err := t.d.Create(ctx, iam.Entity{Kind: iam.KindUser, Name: "bob"})
	t.want("user", err, "")
	_, err = t.d.Create(ctx, iam.Entity{Kind: iam.KindGroup, Name: "readers"})
	t.want("group", err, "")
	t.want("policy", t.d.PutInline(ctx, iam.KindGroup, "readers", "read", ReadPhotos), "")
	may := func(want bool) {
		t.Helper()
		id, err := t.s.UserByID(ctx, "root-id", bob.ID)
		if err != nil || May(id, "s3:GetObject") != want {
			t.Errorf("may read is not %v: %v", want, err)
		}
	}
	may(false)
	t.want("add", t.d.AddToGroup(ctx, "readers", "bob"), "")
	t.want("add again", t.d.AddToGroup(ctx, "readers", "bob"), "")
	may(true)
	t.want("rename the group", t.d.Rename(ctx, iam.KindGroup, "readers", "lookers", "/x/"), "")
	may(true)
	g, users, next, err := t.d.Members(ctx, "lookers", iam.Page{Max: 10})
	if err != nil || g.Path != "/x/" || len(users) != 1 || users[0].Name != "bob" || next != "" {
		t.Error(g, users, next, err)
	}
	t.want("delete the policy", t.d.DeleteInline(ctx, iam.KindGroup, "lookers", "read"), "")
	may(false)
	t.want("delete a group with members", t.d.Delete(ctx, iam.KindGroup, "lookers"), iam.DeleteConflict)
	t.want("delete a member", t.d.Delete(ctx, iam.KindUser, "bob"), iam.DeleteConflict)
	t.want("remove", t.d.RemoveFromGroup(ctx, "lookers", "bob"), "")
	t.want("remove again", t.d.RemoveFromGroup(ctx, "lookers", "bob"), iam.NoSuchEntity)
	t.want("delete", t.d.Delete(ctx, iam.KindGroup, "lookers"), "")
}

// managed: a managed policy's versions, and its use.
func (t *story) managed() {
	ctx := t.Context()
	m, err := t.d.CreatePolicy(ctx, "photos", "/p/", "of photos", ReadPhotos, nil)
	t.want("create", err, "")
	t.want("attach", t.d.Attach(ctx, iam.KindUser, "bob", m.ARN()), "")
	bob, err := t.d.Get(ctx, iam.KindUser, "bob")
	t.want("get", err, "")
	may := func(action string, want bool) {
		t.Helper()
		id, err := t.s.UserByID(ctx, "root-id", bob.ID)
		if err != nil || May(id, action) != want {
			t.Errorf("%s is not %v: %v", action, want, err)
		}
	}
	may("s3:GetObject", true)
	v, err := t.d.CreateVersion(ctx, m.ARN(), ListPhotos, false)
	t.want("version", err, "")
	may("s3:GetObject", true)
	t.want("default", t.d.SetDefaultVersion(ctx, m.ARN(), v.ID()), "")
	may("s3:GetObject", false)
	may("s3:ListBucket", true)
	t.want("boundary", t.d.SetBoundary(ctx, iam.KindUser, "bob", "arn:aws:iam::aws:policy/IAMFullAccess"), "")
	if id, err := t.s.UserByID(ctx, "root-id", bob.ID); err != nil || id.Boundary == nil {
		t.Error(id, err)
	}
	t.want("no boundary", t.d.RemoveBoundary(ctx, iam.KindUser, "bob"), "")
	t.want("delete the default", t.d.DeleteVersion(ctx, m.ARN(), "v2"), iam.DeleteConflict)
	t.want("delete while attached", t.d.DeletePolicy(ctx, m.ARN()), iam.DeleteConflict)
	used, err := t.d.Policy(ctx, m.ARN())
	if err != nil || used.Attached != 1 {
		t.Error(used, err)
	}
	users, _, err := t.d.Users(ctx, m.ARN(), true, false, []iam.Kind{iam.KindUser}, iam.Page{Max: 10})
	if err != nil || len(users) != 1 || users[0].ID != bob.ID {
		t.Error(users, err)
	}
	t.want("detach", t.d.Detach(ctx, iam.KindUser, "bob", m.ARN()), "")
	t.want("delete with versions", t.d.DeletePolicy(ctx, m.ARN()), iam.DeleteConflict)
	t.want("delete a version", t.d.DeleteVersion(ctx, m.ARN(), "v1"), "")
	t.want("delete", t.d.DeletePolicy(ctx, m.ARN()), "")
	t.want("attach what is gone", t.d.Attach(ctx, iam.KindUser, "bob", m.ARN()), iam.NoSuchEntity)
}

func (t *story) roles() {
	ctx := t.Context()
	e, err := t.d.Create(ctx, iam.Entity{Kind: iam.KindRole, Name: "Reader", Trust: Anybody, MaxSession: 7200})
	t.want("create", err, "")
	t.want("attach", t.d.Attach(ctx, iam.KindRole, "reader", "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"), "")
	r, err := t.s.RoleByARN(ctx, e.ARN())
	if err != nil || r.ID != e.ID || r.Account != "root-id" || r.MaxSession.Hours() != 2 || r.Trust == nil || !May(r.Identity, "s3:GetObject") {
		t.Fatal(r, err)
	}
	if _, err := t.s.RoleByARN(ctx, e.ARN()+"s"); !errs.Is(err, errs.NotFound) {
		t.Error(err)
	}
	t.want("detach", t.d.Detach(ctx, iam.KindRole, "Reader", "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"), "")
	if r, err = t.s.RoleByARN(ctx, e.ARN()); err != nil || May(r.Identity, "s3:GetObject") {
		t.Error("a role has what was detached", err)
	}
	o, err := t.d.CreateProvider(ctx, iam.OIDC{URL: "https://id.example/realm", ClientIDs: []string{"web"}})
	t.want("provider", err, "")
	p, err := t.s.ProviderByURL(ctx, "root-id", "https://id.example/realm")
	if err != nil || p.ARN != o.ARN() || !slices.Equal(p.ClientIDs, []string{"web"}) {
		t.Error(p, err)
	}
	for _, c := range [][2]string{{"other-id", "https://id.example/realm"}, {"root-id", "http://id.example/realm"}, {"root-id", "https://id.example/"}} {
		if _, err := t.s.ProviderByURL(ctx, c[0], c[1]); !errs.Is(err, errs.NotFound) {
			t.Error(c, err)
		}
	}
}

// listings are by name, whatever the case, and come in pages.
func (t *story) listings() {
	ctx := t.Context()
	for i := range 7 {
		name := fmt.Sprintf("%c%d", "lL"[i%2], i)
		_, err := t.d.Create(ctx, iam.Entity{Kind: iam.KindUser, Name: name, Path: []string{"/l/", "/l/x/", "/m/"}[i%3]})
		t.want(name, err, "")
	}
	for _, max := range []int{1, 2, 5, 100} {
		var got []string
		p := iam.Page{PathPrefix: "/l", Max: max}
		for {
			users, next, err := t.d.List(ctx, iam.KindUser, p)
			t.want("list", err, "")
			if len(users) > max {
				t.Errorf("%d users of %d", len(users), max)
			}
			for _, u := range users {
				got = append(got, u.Name)
			}
			if p.After = next; next == "" {
				break
			}
		}
		if want := []string{"l0", "L1", "L3", "l4", "l6"}; !slices.Equal(got, want) {
			t.Errorf("by %d: %v, want %v", max, got, want)
		}
	}
	sum, err := t.d.Summary(ctx)
	if want := (iam.Summary{Users: 8, Roles: 1, Providers: 1, Keys: 1}); err != nil || sum != want {
		t.Errorf("%+v, want %+v, %v", sum, want, err)
	}
}

// seals: another seal key of the store leaves secrets as they are.
func (t *story) seals(m iam.Meta) {
	ctx := t.Context()
	k, secret, err := t.d.CreateKey(ctx, "")
	t.want("key of the account", err, "")
	old, err := t.s.IdentityKey(ctx)
	t.want("identity key", err, "")
	keys := []seal.Key{{9}, {1, 2, 3}}
	cfg := Config(m)
	cfg.Seal = func() ([]seal.Key, error) { return keys, nil }
	for range 2 {
		s, err := iam.New(cfg)
		t.want("new", err, "")
		if c, err := s.Credential(ctx, k.ID); err != nil || c.Secret != secret || !c.Identity.Root {
			t.Error(c, err)
		}
		if now, err := s.IdentityKey(ctx); err != nil || now != old {
			t.Error("another identity key", err)
		}
		t.want("reseal", s.Reseal(ctx), "")
		keys = keys[:1] // the old one is not needed any more
	}
}
