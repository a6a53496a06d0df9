package miniopolicy_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/iam"
	"cairn/s3api/minio/miniopolicy"
	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/iamtest"
)

type bench struct {
	*testing.T
	miniopolicy.Directory
	meta *iamtest.Meta
	s    *iam.Service
	d    *iam.Directory
	now  time.Time
}

func newBench(t *testing.T) *bench {
	b := &bench{T: t, meta: &iamtest.Meta{}, now: time.Date(2026, 12, 21, 10, 0, 0, 0, time.UTC)}
	cfg := iamtest.Config(b.meta)
	cfg.Now, cfg.Reserved = func() time.Time { return b.now }, func(key string) bool { return key == "rootkey" }
	var err error
	b.s, err = iam.New(cfg)
	b.must(err)
	b.d, err = b.s.In("root-id")
	b.must(err)
	b.Directory = miniopolicy.NewDirectory(b.d)
	t.Cleanup(func() {
		b.must(b.s.Check(t.Context(), func(row, why string) { t.Errorf("want consistent rows, but %s: %s", row, why) }))
	})
	return b
}

func (b *bench) must(err error) { b.Helper(); testkit.Must(b, err) }

func (b *bench) done(_ []string, err error) { b.Helper(); b.must(err) }

func (b *bench) expect(key, allowed, denied string) {
	b.Helper()
	c, err := b.s.Credential(b.Context(), key)
	b.must(err)
	expect(b.T, key, c.Identity, nil, allowed, denied)
}

func (b *bench) refused(key string) {
	b.Helper()
	if _, err := b.s.Credential(b.Context(), key); !errs.Is(err, errs.NotFound) {
		b.Errorf("looking up %s returned %v, want NotFound", key, err)
	}
}

// Names that IAM does not allow, or that differ only in case, are separate users with their own folders.
func TestNamesThatIAMForbidsAreSeparateUsers(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	b.done(b.PutPolicy(ctx, "my home", document(`{'Effect':'Allow','Action':'s3:*','Resource':'@home/${aws:username}/*'}`)))
	names := []string{"ann", "Ann", "jörg", "j_rg", "a/b", "e/AIDA", strings.Repeat("x", 100)}
	for _, name := range names {
		b.must(b.CreateUser(ctx, miniopolicy.User{Name: name, Secret: "secret of " + name, Policies: []string{"my home"}}))
	}
	for _, name := range names {
		b.expect(name, "GetObject home/"+name+"/k", "GetObject home/other/k")
		if c, _ := b.s.Credential(ctx, name); c.Secret != "secret of "+name {
			t.Errorf("%s has the secret %q, want its own", name, c.Secret)
		}
	}
	b.must(b.RemoveUser(ctx, "ann"))
	if u, err := b.User(ctx, "Ann"); err != nil || !slices.Equal(u.Policies, []string{"my home"}) {
		t.Errorf("got the user %v (%v), want only the policy 'my home'", u, err)
	}
	for _, bad := range [][2]string{{"ab", "12345678"}, {"abc", "1234567"}, {"a b", "12345678"}, {"a:b", "12345678"}, {"rootkey", "12345678"}, {"ASIA" + strings.Repeat("A", 16), "12345678"}} {
		if b.PutUser(ctx, bad[0], bad[1], false) == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
	if all, err := b.Users(ctx); err != nil || len(all) != len(names)-1 {
		t.Errorf("got the users %v (%v), want %d", all, err, len(names)-1)
	}
}

// A service account follows its user's permissions and state, within its own limit and time.
func TestServiceAccountsFollowTheirUser(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	b.must(b.CreateUser(ctx, miniopolicy.User{Name: "ann", Secret: "12345678", Policies: []string{"readonly"}}))
	limit := string(document(`{'Effect':'Allow','Action':'s3:*','Resource':'@a/${aws:username}/*'}`))
	b.done(b.CreateServiceAccount(ctx, miniopolicy.ServiceAccount{AccessKey: "app", Secret: "12345678", Parent: "ann", Policy: limit, Expires: b.now.Add(time.Hour)}))
	b.done(b.CreateServiceAccount(ctx, miniopolicy.ServiceAccount{AccessKey: "free", Secret: "12345678", Parent: "ann", Policy: `{"Version":"","Statement":null}`}))
	b.done(b.CreateServiceAccount(ctx, miniopolicy.ServiceAccount{AccessKey: "ofroot", Secret: "12345678"}))
	b.expect("app", "GetObject a/ann/k", "GetObject a/app/k, PutObject a/ann/k")
	b.expect("free", "GetObject b/k", "PutObject b/k")
	b.expect("ofroot", "PutObject b/k", "")
	b.must(b.AddMembers(ctx, "dev team", []string{"ann"}))
	b.done(b.Attach(ctx, iam.KindGroup, "dev team", []string{"readwrite"}))
	b.expect("app", "PutObject a/ann/k", "PutObject b/k")
	b.must(b.d.SetBoundary(ctx, iam.KindUser, "ann", "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"))
	b.expect("app", "GetObject a/ann/k", "PutObject a/ann/k, GetObject b/k")
	b.must(b.d.RemoveBoundary(ctx, iam.KindUser, "ann"))
	b.must(b.SetGroupDisabled(ctx, "dev team", true))
	b.expect("app", "GetObject a/ann/k", "PutObject a/ann/k")
	b.must(b.SetUserDisabled(ctx, "ann", true))
	b.refused("ann")
	b.expect("free", "", "GetObject b/k")
	b.must(b.SetUserDisabled(ctx, "ann", false))
	b.now = b.now.Add(time.Hour)
	b.refused("app")
	s, err := b.ServiceAccount(ctx, "app")
	if err != nil || s.Parent != "ann" || s.Policy != limit || s.Secret != "" {
		t.Fatalf("got %v (%v), want a service account of ann with its limit and without its secret", s, err)
	}
	s.Expires = time.Time{}
	b.done(b.UpdateServiceAccount(ctx, s))
	b.expect("app", "GetObject a/ann/k", "GetObject b/k")
	b.must(b.d.Erase(ctx, "ann"))
	b.must(b.CreateUser(ctx, miniopolicy.User{Name: "ann", Secret: "12345678", Policies: []string{"readwrite"}}))
	b.expect("free", "", "GetObject b/k")
}

// A user with the most policies and groups fits into one transaction, and one more changes nothing.
func TestQuotasFitIntoOneTransaction(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	u := miniopolicy.User{Name: "ann", Secret: "12345678"}
	for i := range iam.AdoptedAttachedMax {
		name := fmt.Sprint("n", i)
		b.done(b.PutPolicy(ctx, name, document(`{'Effect':'Allow','Action':'s3:*','Resource':'@`+name+`/*'}`)))
		b.must(b.CreateGroup(ctx, miniopolicy.Group{Name: name}))
		u.Policies = append(u.Policies, name)
	}
	u.Groups = u.Policies[:iam.AdoptedGroupsMax]
	b.must(b.CreateUser(ctx, u))
	b.expect("ann", "GetObject n39/k", "")
	u.Name, u.Policies = "bob", append(u.Policies, "readonly")
	if err := b.CreateUser(ctx, u); iamtest.Code(err) != iam.LimitExceeded {
		t.Error(err)
	}
	b.refused("bob")
	b.must(b.SetPolicies(ctx, iam.KindUser, "ann", []string{"writeonly"}))
	b.expect("ann", "PutObject a/k", "GetObject n39/k")
}

func TestListThatExceedsItsMemoryIsRefused(t *testing.T) {
	b := newBench(t)
	_, err := b.d.CreatePolicy(t.Context(), "read", "/", "", iamtest.ReadPhotos, nil)
	b.must(err)
	_, err = b.d.Create(t.Context(), iam.Entity{Kind: iam.KindUser, Name: "ann"})
	b.must(err)
	for limit, want := range map[int64]bool{100: true, 1000: false} {
		_, ofPolicies := b.Within(limit).Policies(t.Context())
		_, ofUsers := b.Within(limit).Users(t.Context())
		if errs.Is(ofPolicies, errs.Busy) != want || errs.Is(ofUsers, errs.Busy) != want {
			t.Errorf("within %d bytes: got %v and %v, want refusals: %t", limit, ofPolicies, ofUsers, want)
		}
	}
}
