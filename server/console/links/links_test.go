package links_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/objects"
	"cairn/server/console/links"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/iamtest"
)

// stage is a store with two users of the root account, and a clock that a test moves.
type stage struct {
	*testing.T
	*links.Store
	meta       *iamtest.Meta
	finder     *credentials.Finder
	identities *iam.Service
	now        time.Time
	proven     time.Time // the store's time
}

func newStage(t *testing.T) *stage {
	s := &stage{T: t, meta: &iamtest.Meta{}, now: time.Now().UTC().Truncate(time.Second)}
	var err error
	if s.identities, err = iam.New(iamtest.Config(s.meta)); err != nil {
		t.Fatal(err)
	}
	s.serve("secret")
	return s
}

// serve starts a node with a root secret key.
func (s *stage) serve(secret string) {
	clock := func() time.Time { return s.now }
	s.finder = credentials.New(credentials.Config{Accounts: []credentials.Account{{ID: "root-id", DisplayName: "root", AccessKey: "ROOT", SecretKey: secret}}, Identities: s.identities, Now: clock})
	s.Store = links.New(
		links.Config{
			OwnMax: 20, Meta: s.meta, Sessions: s.finder, Now: clock, Time: func() topology.Time { return topology.TimeOf(s.proven.UnixMilli()) },
		},
	)
}

func (s *stage) directory() *iam.Directory {
	s.Helper()
	d, err := s.identities.In("root-id")
	if err != nil {
		s.Fatal(err)
	}
	return d
}

// signIn returns the session of a user, who is created if missing, or of the account itself for "".
func (s *stage) signIn(user string) sigv4.Keys {
	s.Helper()
	who := s.finder.IdentityOf(objects.Account{ID: "root-id"})
	if user != "" {
		e, err := s.directory().Get(s.Context(), iam.KindUser, user)
		if errs.Is(err, errs.NotFound) {
			e, err = s.directory().Create(s.Context(), iam.Entity{Kind: iam.KindUser, Name: user})
		}
		if err == nil {
			who, err = s.identities.UserByID(s.Context(), "root-id", e.ID)
		}
		if err != nil {
			s.Fatal(err)
		}
	}
	t, _, err := s.finder.Begin(s.Context(), who, time.Hour, credentials.ByKey("ROOT", "secret"))
	if err != nil {
		s.Fatal(err)
	}
	return sigv4.Keys{AccessKey: t.AccessKey, SecretKey: t.SecretKey, Token: t.Token}
}

func (s *stage) create(by sigv4.Keys, key string, lasts time.Duration) (links.Link, string) {
	s.Helper()
	l, token, err := s.Create(s.Context(), by, links.Link{Bucket: "b", Key: key, By: "arn"}, lasts)
	if err != nil {
		s.Fatal(err)
	}
	return l, token
}

func (s *stage) opens(what, token string, want bool) {
	s.Helper()
	_, keys, err := s.Open(s.Context(), token)
	if err == nil {
		_, err = s.finder.Find(s.Context(), keys.AccessKey, keys.Token, s.now) // as S3 does
	}
	if (err == nil) != want {
		s.Errorf("%s: opens %v, want %v (%v)", what, err == nil, want, err)
	}
}

// TestLinkOutlivesSession: a link works until its expiration date, not only as long as the session that created it, and
// ends with its creator.
func TestLinkOutlivesSession(t *testing.T) {
	s := newStage(t)
	ann := s.signIn("ann")
	l, token := s.create(ann, "a", 30*24*time.Hour)
	for _, row := range s.meta.Rows() {
		if bytes.Contains(row.Value, []byte(token[len(l.ID):])) || bytes.Contains(row.Value, []byte(ann.Token)) {
			t.Errorf("the store keeps a secret: %s", row.Value)
		}
	}
	s.opens("at first", token, true)
	s.serve("another secret")
	if _, err := s.finder.Find(t.Context(), ann.AccessKey, ann.Token, s.now); err == nil {
		t.Error("the session outlives the key by which it began")
	}
	s.opens("after the key by which its creator signed in was replaced", token, true)
	s.serve("secret")
	s.now = s.now.Add(29 * 24 * time.Hour)
	if _, err := s.finder.Find(t.Context(), ann.AccessKey, ann.Token, s.now); err == nil {
		t.Error("the session still works")
	}
	s.opens("after 29 days", token, true)
	for what, bad := range map[string]string{"no secret": l.ID, "another secret": l.ID + strings.Repeat("A", 26), "another ID": strings.Repeat("A", 16) + token[16:], "nothing": "", "too long": strings.Repeat("A", 1<<16), "a path": "../" + token} {
		s.opens(what, bad, false)
	}
	s.now = s.now.Add(24 * time.Hour)
	s.opens("after 30 days", token, false)

	bob := s.signIn("bob")
	_, token = s.create(bob, "a", time.Hour)
	s.opens("of bob", token, true)
	if err := s.directory().Erase(t.Context(), "bob"); err != nil {
		t.Fatal(err)
	}
	s.opens("of bob, who is deleted", token, false)
	s.signIn("bob")
	s.opens("of another bob", token, false)
}

// TestLinkFollowsCurrentPermissions: a link permits what its creator may read when it is opened, and nothing after the
// creator has lost the permission.
func TestLinkFollowsCurrentPermissions(t *testing.T) {
	s := newStage(t)
	ann := s.signIn("ann")
	_, token := s.create(ann, "a", 24*time.Hour)
	reads := func(what string, want bool) {
		t.Helper()
		_, keys, err := s.Open(t.Context(), token)
		if err != nil {
			t.Fatal(err)
		}
		h, err := s.finder.Find(t.Context(), keys.AccessKey, keys.Token, s.now)
		if err != nil {
			t.Fatal(err)
		}
		if got := policy.Decide(h.Account.Identity, "root-id", nil, &policy.Request{Principal: "root-id", Action: "s3:GetObject", Bucket: "b", Key: "a"}).Allowed; got != want {
			t.Errorf("%s: the link reads %v, want %v", what, got, want)
		}
	}
	reads("without a policy", false)
	if err := s.directory().PutInline(t.Context(), iam.KindUser, "ann", "p", iam.BucketAccess("b", "", false)); err != nil {
		t.Fatal(err)
	}
	reads("with one", true)
	if err := s.directory().DeleteInline(t.Context(), iam.KindUser, "ann", "p"); err != nil {
		t.Fatal(err)
	}
	reads("after it is gone", false)
}

// Users see and revoke their own links, and the account itself sees and revokes those of all its
// users.
func TestManagingLinksNeedsOwnershipOrPermission(t *testing.T) {
	s := newStage(t)
	ann, bob, root := s.signIn("ann"), s.signIn("bob"), s.signIn("")
	l, token := s.create(ann, "a", time.Hour)
	s.create(bob, "b", 2*time.Hour)
	scopes := map[sigv4.Keys]links.Scope{root: links.OfAccount}
	sees := func(who string, by sigv4.Keys, want int) {
		t.Helper()
		if all, err := s.List(t.Context(), by, scopes[by]); err != nil || len(all) != want {
			t.Errorf("%s sees %d links, want %d (%v)", who, len(all), want, err)
		}
	}
	sees("ann", ann, 1)
	sees("root", root, 2)
	if err := s.Revoke(t.Context(), bob, links.Own, l.ID); !errs.Is(err, errs.NotFound) {
		t.Errorf("bob revokes ann's link: %v", err)
	}
	s.opens("not revoked", token, true)
	if err := s.Revoke(t.Context(), root, links.OfAccount, l.ID); err != nil {
		t.Error(err)
	}
	s.opens("revoked", token, false)
	sees("ann", ann, 0)
	s.now = s.now.Add(2 * time.Hour)
	sees("root, after all have expired,", root, 0)
}

// TestLinksAreLimited: a user cannot fill the store with links. Expired links are removed, but only after they have
// expired by the store's own time.
func TestLinksAreLimited(t *testing.T) {
	s := newStage(t)
	ann := s.signIn("ann")
	for range 20 {
		s.create(ann, "a", 10*time.Minute)
	}
	again := func() error {
		_, _, err := s.Create(t.Context(), ann, links.Link{Bucket: "b", Key: "a"}, time.Hour)
		return err
	}
	if err := again(); !errs.Is(err, errs.EntityTooLarge) {
		t.Errorf("one too many: %v", err)
	}
	s.now = s.now.Add(20 * time.Minute) // a clock that may be wrong removes nothing
	if err := again(); !errs.Is(err, errs.EntityTooLarge) {
		t.Errorf("by the clock alone: %v", err)
	}
	s.proven = s.now
	if err := again(); err != nil {
		t.Error(err)
	}
	if err := s.Revoke(t.Context(), ann, links.Own, "../alarms"); !errs.Is(err, errs.NotFound) {
		t.Error(err)
	}
	for what, bad := range map[string]struct {
		links.Link
		lasts time.Duration
	}{"no file": {links.Link{Bucket: "b"}, time.Hour}, "no bucket": {links.Link{Key: "k"}, time.Hour}, "a path as the bucket": {links.Link{Bucket: "b/in", Key: "k"}, time.Hour}, "no time": {links.Link{Bucket: "b", Key: "k"}, 0}, "for ever": {links.Link{Bucket: "b", Key: "k"}, 2 * links.LifetimeMax}} {
		if _, _, err := s.Create(t.Context(), ann, bad.Link, bad.lasts); !errs.Is(err, errs.InvalidArgument) {
			t.Errorf("%s: got %v, want InvalidArgument", what, err)
		}
	}
}

func TestNoAccountTakesAllLinks(t *testing.T) {
	s := newStage(t)
	s.Store = links.New(links.Config{OwnMax: 2, StoreMax: 3, Meta: s.meta, Sessions: s.finder, Now: time.Now})
	ann, bob := s.signIn("ann"), s.signIn("bob")
	for _, by := range []sigv4.Keys{ann, ann, bob} {
		s.create(by, "a", time.Hour)
	}
	if _, _, err := s.Create(t.Context(), bob, links.Link{Bucket: "b", Key: "a"}, time.Hour); !errs.Is(err, errs.EntityTooLarge) {
		t.Errorf("%v, want the limit of the store", err)
	}
	other, err := s.finder.Issue(t.Context(), &credentials.Session{Account: "other-id"})
	if err != nil {
		t.Fatal(err)
	}
	s.create(sigv4.Keys{AccessKey: other.AccessKey, Token: other.Token}, "a", time.Hour)
	if err := s.directory().Erase(t.Context(), "ann"); err != nil {
		t.Fatal(err)
	}
	s.create(bob, "a", time.Hour) // links that have ended do not count
}

func TestLinksOfAProvidersUserNeedASignInEveryWeek(t *testing.T) {
	s, ctx := newStage(t), t.Context()
	signIn := func(subject string) sigv4.Keys {
		k, err := s.finder.Issue(ctx, &credentials.Session{Account: "root-id",
			Context: map[string][]string{"aws:federatedprovider": {"dex"}, "dex:sub": {subject}}})
		keys := sigv4.Keys{AccessKey: k.AccessKey, Token: k.Token}
		if err = errors.Join(err, s.Renew(ctx, keys)); err != nil {
			t.Fatal(err)
		}
		return keys
	}
	works := func(token string) bool {
		_, _, err := s.Open(ctx, token)
		return err == nil
	}
	ann := signIn("ann")
	_, ofAnn := s.create(ann, "a", links.LifetimeMax)
	_, ofBob := s.create(signIn("bob"), "b", links.LifetimeMax)
	_, local := s.create(s.signIn("cy"), "c", links.LifetimeMax)
	s.now = s.now.AddDate(0, 0, 6)
	if signIn("bob"); !works(ofAnn) {
		t.Error("the link has stopped within a week")
	}
	if s.now = s.now.AddDate(0, 0, 1); works(ofAnn) || !works(ofBob) || !works(local) {
		t.Error("want only the link of the absent person to stop")
	}
	if list, err := s.List(ctx, ann, links.Own); len(list) != 1 || !list[0].Suspended {
		t.Errorf("got %v, %v, want a suspended link", list, err)
	}
	if signIn("ann"); !works(ofAnn) {
		t.Error("the link does not work after a sign-in")
	}
}

func (s *stage) signInAtProvider(subject, name string, groups ...string) sigv4.Keys {
	s.Helper()
	k, err := s.finder.Issue(s.Context(), &credentials.Session{Account: "root-id", Name: name,
		Context: map[string][]string{"aws:federatedprovider": {"dex"}, "dex:sub": {subject}, "groups": groups}})
	keys := sigv4.Keys{AccessKey: k.AccessKey, Token: k.Token}
	if err = errors.Join(err, s.Renew(s.Context(), keys)); err != nil {
		s.Fatal(err)
	}
	return keys
}

func TestEachUserOfAProviderHasItsOwnLimit(t *testing.T) {
	s := newStage(t)
	ann := s.signInAtProvider("ann", "first")
	for range 20 {
		s.create(ann, "a", time.Hour)
	}
	s.create(s.signInAtProvider("bob", "first"), "a", time.Hour)
	_, _, err := s.Create(t.Context(), s.signInAtProvider("ann", "second"), links.Link{Bucket: "b", Key: "a"}, time.Hour)
	if !errs.Is(err, errs.EntityTooLarge) {
		t.Errorf("got %v, want the limit to hold under another session name", err)
	}
}

// allMapped treats every group of a session as mapped.
type allMapped struct{ links.Sessions }

func (allMapped) Identity(_ context.Context, s *credentials.Session) (*policy.Identity, error) {
	var who policy.Identity
	for _, id := range s.Context["groups"] {
		who.Groups = append(who.Groups, policy.MappedGroup{ID: id})
	}
	return &who, nil
}

func TestSignInDoesNotRenewALinkWithALostGroup(t *testing.T) {
	s := newStage(t)
	s.Store = links.New(links.Config{Meta: s.meta, Sessions: allMapped{s.finder}, Now: func() time.Time { return s.now }})
	_, kept := s.create(s.signInAtProvider("ann", "", "staff"), "a", links.LifetimeMax)
	_, lost := s.create(s.signInAtProvider("ann", "", "staff", "finance"), "a", links.LifetimeMax)
	s.now = s.now.AddDate(0, 0, 7)
	s.signInAtProvider("ann", "", "staff", "sales")
	s.opens("with a kept group", kept, true)
	s.opens("with a lost group", lost, false)
}

func TestOldLinksOfAProvidersUserBeginTheirWeekAfterTheUpgrade(t *testing.T) {
	s := newStage(t)
	k, err := s.finder.Issue(t.Context(), &credentials.Session{Account: "root-id", Context: map[string][]string{"aws:federatedprovider": {"dex"}}})
	if err != nil {
		t.Fatal(err)
	}
	_, token := s.create(sigv4.Keys{AccessKey: k.AccessKey, Token: k.Token}, "a", links.LifetimeMax)
	s.meta.DropFields("", "renewed") // as before format 4
	for i, days := range []int{30, 6, 1} {
		s.now = s.now.AddDate(0, 0, days)
		if _, _, err := s.Open(t.Context(), token); (err == nil) != (i < 2) {
			t.Errorf("visit %d: got %v, want only the last one to fail", i, err)
		}
	}
}

func TestAllLinksToABucketEndTogether(t *testing.T) {
	s, ctx := newStage(t), t.Context()
	s.Store = links.New(links.Config{Meta: s.meta, Sessions: s.finder, Now: func() time.Time { return s.now }})
	ann := s.signIn("ann")
	for range 101 { // more than one transaction removes
		s.create(ann, "a", time.Hour)
	}
	_, kept, err := s.Create(ctx, ann, links.Link{Bucket: "other", Key: "a"}, time.Hour)
	if err = errors.Join(err, s.RevokeBucket(ctx, "b")); err != nil {
		t.Fatal(err)
	}
	if left, err := s.OfBucket(ctx, "b"); len(left) > 0 || err != nil {
		t.Errorf("got %d links and %v, want none", len(left), err)
	}
	s.opens("to another bucket", kept, true)
}
