package credentials_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/storage/base/errs"
	"cairn/test/testkit/seed"
)

func (f *family) revoke(key string) *iam.Leak {
	f.Helper()
	leak, err := f.service.RevokeKey(f.Context(), iam.LeakQuery{AccessKey: key}, func(*iam.Leak) error { return nil })
	f.must(err)
	return leak
}

func (f *family) roleSession() credentials.Session {
	role, err := f.Create(f.Context(), iam.Entity{Kind: iam.KindRole, Name: "job",
		Trust: `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}}`})
	f.must(err)
	f.must(f.PutInline(f.Context(), iam.KindRole, "job", "all", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}`))
	return credentials.Session{Role: role.ARN(), From: role.ID, Name: "run"}
}

// issue returns the identity of a new session, and a function that tries its token.
func (f *family) issue(who *policy.Identity, kind credentials.Session) (*policy.Identity, func() error) {
	kind.Until = f.now.Add(time.Hour).Unix()
	s, id := f.derive(who, kind)
	keys, err := f.Issue(f.Context(), s)
	f.must(err)
	try := func() error { _, err := f.Find(f.Context(), keys.AccessKey, keys.Token, f.now); return err }
	f.must(try())
	return id, try
}

// Random callers create random credentials, and some keys in between are deleted.
func TestRevocationEndsExactlyWhatCameFromTheKey(t *testing.T) {
	type credential struct {
		name string
		from []string // keys, including its own
		id   *policy.Identity
		try  func() error // nil: it was deleted
	}
	r, ctx := rand.New(rand.NewPCG(seed.Of(t), 5)), t.Context()
	for range 5 {
		f := newFamily(t)
		role := f.roleSession()
		key := func(name string, from []string) *credential {
			return &credential{name, append(slices.Clip(from), name), f.user(name), func() error { _, err := f.Find(ctx, name, "", f.now); return err }}
		}
		f.must(f.PutKey(ctx, "ann", iam.ChosenKey{ID: "second", Secret: "second-secret"}))
		keys := []*credential{key("ann", nil), key("second", nil)}
		all := slices.Clone(keys)
		for i := range 30 {
			by := all[r.IntN(len(all))]
			c := &credential{name: fmt.Sprint("number", i), from: by.from, id: by.id}
			switch kind := r.IntN(6); {
			case kind < 2:
				a := iam.Adoption{Kind: iam.KindUser, Name: c.name, Key: &iam.ChosenKey{ID: c.name, Secret: "any-secret"}}
				f.must(f.As(by.id).Adopt(ctx, a))
				c = key(c.name, by.from)
				if keys = append(keys, c); r.IntN(3) == 0 {
					c.try = nil
					f.must(f.DeleteKey(ctx, c.name, c.name))
				}
			case kind == 2:
				record, err := credentials.EncodeIdentity(by.id)
				f.must(err)
				c.try = func() error { _, err := f.ResolveIdentity(ctx, record); return err }
			case f.hasEnded(by.id): // a deleted key begins no session
				continue
			case by.id.Context != nil:
				c.id, c.try = f.issue(by.id, role)
			default:
				c.id, c.try = f.issue(by.id, []credentials.Session{{}, {Name: "guest"}, link(f.now), role}[r.IntN(4)])
			}
			all = append(all, c)
		}
		var leaked []string
		for _, i := range r.Perm(len(keys)) {
			leaked = append(leaked, keys[i].name)
			f.revoke(keys[i].name)
			for _, c := range all {
				ended := slices.ContainsFunc(c.from, func(k string) bool { return slices.Contains(leaked, k) })
				if c.try != nil && (c.try() != nil) != ended {
					t.Fatalf("%s comes from %v, and %v are revoked: got %v, want ended to be %v", c.name, c.from, leaked, c.try(), ended)
				}
			}
		}
	}
}

func TestRevocationFollowsDeletedUsersAndConcurrentRequests(t *testing.T) {
	f, ctx := newFamily(t), t.Context()
	create := func(by *policy.Identity, name string) error {
		return f.As(by).Adopt(ctx, iam.Adoption{Kind: iam.KindUser, Name: name, Key: &iam.ChosenKey{ID: name, Secret: "any-secret"}})
	}
	f.must(create(f.user("ann"), "gone"))
	f.must(create(f.user("gone"), "left"))
	f.must(f.Erase(ctx, "gone"))
	left, searches := f.user("left"), 0
	_, session := f.issue(left, credentials.Session{})
	leak, err := f.service.RevokeKey(ctx, iam.LeakQuery{AccessKey: "ann"}, func(*iam.Leak) error {
		if searches++; searches == 1 {
			return create(left, "racing")
		}
		return nil
	})
	if f.must(err); len(leak.Credentials) != 3 || leak.Incomplete {
		t.Errorf("got %+v, want ann, left and racing", leak)
	}
	if create(left, "late") == nil {
		t.Error("a request that began before the revocation has created a key after it")
	}
	f.must(f.SetKey(ctx, "left", "left", true))
	f.revoke("ann")
	if f.issue(f.user("left"), credentials.Session{}); session() == nil {
		t.Error("enabling a key has revived its old session")
	}
}

func TestInterruptedRevocationHoldsAndCanBeRepeated(t *testing.T) {
	f, searches := newFamily(t), 0
	_, err := f.service.RevokeKey(t.Context(), iam.LeakQuery{AccessKey: "ann"}, func(*iam.Leak) error {
		if searches++; searches == 2 {
			return errors.New("interrupted")
		}
		return nil
	})
	if _, rejected := f.Find(t.Context(), "ann", "", f.now); err == nil || rejected == nil {
		t.Errorf("got %v and %v, want an error and a rejected key", err, rejected)
	}
	f.revoke("ann")
	if keys, err := f.Keys(t.Context(), "ann"); err != nil || len(keys) != 0 {
		t.Errorf("got %v, %v, want no keys", keys, err)
	}
}

func TestRevokingAnOldKeyEndsSessionsOfUnknownOrigin(t *testing.T) {
	f, ctx := newFamily(t), t.Context()
	f.must(f.PutKey(ctx, "ann", iam.ChosenKey{ID: "old", Secret: "old-secret"}))
	f.dropOrigin("old")
	_, ofOld := f.issue(f.user("old"), credentials.Session{})
	_, ofOther := f.issue(f.user("ann"), credentials.Session{})
	f.must(ofOld())
	f.must(f.DeleteKey(ctx, "ann", "old"))
	leak := f.revoke("old")
	_, unknown := f.Finder.Identity(ctx, &credentials.Session{Account: "root-id", From: f.user("ann").UserID})
	if f.must(ofOther()); unknown == nil || ofOld() == nil || !leak.Incomplete {
		t.Errorf("got %v, %v and %+v, want two ended sessions and an incomplete result", unknown, ofOld(), leak)
	}
}

func TestExpiringServiceAccountGetsNoLastingCredentials(t *testing.T) {
	f := newFamily(t)
	f.must(f.Adopt(t.Context(), iam.Adoption{Kind: iam.KindUser, Name: "ofroot", Service: &iam.ServiceAccount{Parent: f.Directory.Number()},
		Key: &iam.ChosenKey{ID: "ofroot", Secret: "any-secret", Expires: f.key.Expires}}))
	role := f.roleSession()
	_, ofUser := f.derive(f.user("ann"), role)
	_, ofService := f.derive(f.user("svc"), role)
	_, chained := f.derive(ofService, role)
	for i, id := range []*policy.Identity{ofUser, ofService, chained, f.user("ofroot")} {
		if v := policy.Decide(id, "root-id", nil, &policy.Request{Action: "iam:CreateAccessKey", Resource: f.user("ann").ARN}); v.Allowed != (i == 0) {
			t.Errorf("caller %d: got %+v, want only the role of the user to be allowed", i, v)
		}
	}
}

func TestRuleNeedsARecentSignInWithItsGroups(t *testing.T) {
	f, ctx := newFamily(t), t.Context()
	session := f.roleSession()
	session.Account, session.Issued = "root-id", f.now.Unix()
	session.Context = map[string][]string{"aws:federatedprovider": {"dex"}, "dex:sub": {"ann"}}
	finder := credentials.New(credentials.Config{Accounts: []credentials.Account{{ID: "root-id"}}, Identities: mappedRoles{f.service},
		Now: func() time.Time { return f.now }})
	member := session
	member.SetGroups([]policy.MappedGroup{{ID: "finance"}})
	author, err := finder.Identity(ctx, &member)
	f.must(err)
	for i, step := range []struct {
		days   int
		signIn *credentials.Session
		works  bool
	}{{100, nil, true}, {6, nil, true}, {1, nil, false}, {0, &member, true}, {6, &member, true}, {6, nil, true}, {0, &session, false},
		{0, &member, true}, {7, nil, false}} {
		if f.now = f.now.Add(time.Duration(step.days) * 24 * time.Hour); step.signIn != nil {
			step.signIn.Issued = f.now.Unix()
			finder.RecordSignIn(ctx, step.signIn)
		}
		if _, err := finder.ResolveIdentity(ctx, author.Encoded); (err == nil) != step.works {
			t.Errorf("step %d: got %v, want works to be %v", i, err, step.works)
		}
	}
}

// mappedRoles gives every role the mapping finance.
type mappedRoles struct{ *iam.Service }

func (m mappedRoles) RoleByARN(ctx context.Context, arn string) (*iam.Role, error) {
	role, err := m.Service.RoleByARN(ctx, arn)
	if err == nil {
		role.Identity.RoleGroups = []policy.MappedGroup{{ID: "finance", Source: "dex"}}
	}
	return role, err
}

func TestKnownSessionNeedsNoLookup(t *testing.T) {
	f := newFamily(t)
	counter := &lookupCounter{Service: f.service}
	f.Finder = credentials.New(credentials.Config{Accounts: []credentials.Account{{ID: "root-id"}}, Identities: counter})
	_, try := f.issue(f.user("ann"), credentials.Session{})
	before := counter.n
	if f.must(try()); counter.n != before {
		t.Error("a request has looked up its origin, although nothing has changed")
	}
	f.meta.CutOff(true)
	if try() == nil {
		t.Error("a node without a lease has trusted its memory")
	}
}

type lookupCounter struct {
	*iam.Service
	n int
}

func (c *lookupCounter) OriginState(ctx context.Context, origin string) (iam.OriginState, error) {
	c.n++
	return c.Service.OriginState(ctx, origin)
}

func (f *family) hasEnded(id *policy.Identity) bool {
	state, err := f.service.OriginState(f.Context(), id.Origin)
	f.must(err)
	return state != iam.OriginValid
}

func TestSessionsAndLinksEndWithTheirKeyButRulesDoNot(t *testing.T) {
	ctx, same := t.Context(), iam.ChosenKey{ID: "second", Secret: "second-secret"}
	for name, c := range map[string]struct {
		end     func(f *family) error
		returns bool
	}{
		"disabled": {func(f *family) error { return f.SetKey(ctx, "ann", same.ID, false) }, true},
		"deleted":  {func(f *family) error { return f.DeleteKey(ctx, "ann", same.ID) }, false},
		"replaced": {func(f *family) error { return f.PutKey(ctx, "ann", iam.ChosenKey{ID: same.ID, Secret: "other-secret"}) }, false},
	} {
		f := newFamily(t)
		f.must(f.PutKey(ctx, "ann", same))
		who, role := f.user(same.ID), f.roleSession()
		rule, err := credentials.EncodeIdentity(who)
		f.must(err)
		_, ofOtherKey := f.issue(f.user("ann"), link(f.now))
		inRole, ofRole := f.issue(who, role)
		_, chained := f.issue(inRole, role)
		_, ofLink := f.issue(who, link(f.now))
		_, ofSession := f.issue(who, credentials.Session{})
		joinToken := func() error { return f.CheckCreatorsKey(ctx, rule) }
		check := func(when string, works bool) {
			for i, try := range []func() error{ofRole, chained, ofLink, ofSession, joinToken} {
				if err := try(); (err == nil) != works {
					t.Errorf("%s, %s, credentials %d: got %v, want works to be %v", name, when, i, err, works)
				}
			}
			_, err := f.ResolveIdentity(ctx, rule)
			f.must(errors.Join(err, ofOtherKey()))
		}
		check("at first", true)
		f.must(c.end(f))
		check("after the change", false)
		f.must(f.PutKey(ctx, "ann", same))
		check("with the same key and secret", c.returns)
	}
}

func TestLinkOfUnknownOriginDoesNotReturnWithANewKey(t *testing.T) {
	f, ctx := newFamily(t), t.Context()
	f.must(f.Adopt(ctx, iam.Adoption{Kind: iam.KindUser, Name: "bob", Key: &iam.ChosenKey{ID: "old", Secret: "old-secret"}}))
	old := link(f.now)
	old.Account, old.From = "root-id", f.user("old").UserID
	f.dropOrigin("old")
	f.must(f.PutKey(ctx, "bob", iam.ChosenKey{ID: "new", Secret: "new-secret"}))
	_, before := f.Finder.Identity(ctx, &old)
	f.must(f.SetKey(ctx, "bob", "old", false))
	_, disabled := f.Finder.Identity(ctx, &old)
	f.must(f.DeleteKey(ctx, "bob", "old"))
	if _, deleted := f.Finder.Identity(ctx, &old); before != nil || !errs.Is(disabled, errs.AccessDenied) || !errs.Is(deleted, errs.NotFound) {
		t.Errorf("got %v, %v and %v, want the link to work, to pause and to end with the old key", before, disabled, deleted)
	}
}

// dropOrigin gives an access key the rows that it had before format 5: no serial, and no record of its origin.
func (f *family) dropOrigin(accessKey string) {
	f.meta.DropFields("k/"+accessKey, "serial")
	for key := range f.meta.Rows() {
		if strings.HasPrefix(key, "origins/") && strings.Contains(key, "/"+accessKey+":") {
			f.meta.Drop(key)
		}
	}
}

func TestOldLinkOfAnAccountEndsWhenItsConfiguredKeyIsReplaced(t *testing.T) {
	f, ctx := newFamily(t), t.Context()
	old := link(f.now)
	old.Account = "root-id"
	for _, c := range []struct {
		secret string
		works  bool
	}{{"first-secret", true}, {"first-secret", true}, {"second-secret", false}, {"first-secret", false}} {
		f.must(f.service.RecordConfiguredKey(ctx, &policy.ConfiguredKey{Number: f.Directory.Number(), AccessKey: "ROOT", Secret: c.secret}))
		if _, err := f.Finder.Identity(ctx, &old); (err == nil) != c.works {
			t.Errorf("with %s: got %v, want the link to work: %t", c.secret, err, c.works)
		}
	}
}

func TestConfiguredKeyIsCheckedBeforeItsFirstUse(t *testing.T) {
	f, ctx := newFamily(t), t.Context()
	old := credentials.Account{ID: "root-id", AccessKey: "OLD", SecretKey: "old-secret"}
	f.must(f.service.RecordConfiguredKey(ctx, &policy.ConfiguredKey{Number: f.Directory.Number(), AccessKey: "OLD", Secret: old.SecretKey}))
	f.revoke("OLD")
	renamed, fresh := old, old
	renamed.AccessKey, fresh.SecretKey = "RENAMED", "new-secret"
	for a, works := range map[credentials.Account]bool{old: false, renamed: false, fresh: true} {
		finder := credentials.New(credentials.Config{Accounts: []credentials.Account{a}, Identities: f.service,
			RevokedHere: func(*policy.ConfiguredKey) bool { return !works }})
		f.meta.CutOff(true)
		_, _, unchecked := finder.Account(a.AccessKey)
		_, inOutage := finder.Find(ctx, a.AccessKey, "", f.now)
		if err := finder.CheckOperator(ctx, a.AccessKey); unchecked || inOutage == nil || (err == nil) != works {
			t.Errorf("%+v without a majority: got %v, %v and %v, want no S3, and the local copy to decide", a, unchecked, inOutage, err)
		}
		f.meta.CutOff(false)
		_, err := finder.Find(ctx, a.AccessKey, "", f.now)
		if _, _, withoutLookup := finder.Account(a.AccessKey); (err == nil) != works || withoutLookup != works {
			t.Errorf("%+v: got %v and %v, want works to be %v", a, err, withoutLookup, works)
		}
	}
}
