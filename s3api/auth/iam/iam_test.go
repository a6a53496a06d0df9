package iam_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/iamtest"
)

func TestConform(t *testing.T) { iamtest.Conform(t, &iamtest.Meta{}) }

type bench struct {
	testing.TB
	m   *iamtest.Meta
	s   *iam.Service
	d   *iam.Directory
	now time.Time
	log bytes.Buffer
}

func newBench(t testing.TB) *bench {
	t.Helper()
	b := &bench{TB: t, m: &iamtest.Meta{}, now: time.Date(2026, 12, 21, 10, 0, 0, 0, time.UTC)}
	b.s = b.gateway()
	var err error
	if b.d, err = b.s.In("root-id"); err != nil {
		t.Fatal(err)
	}
	return b
}

// gateway returns another Service that uses the same rows.
func (b *bench) gateway() *iam.Service {
	cfg := iamtest.Config(b.m)
	cfg.Now = func() time.Time { return b.now }
	cfg.Logger = slog.New(slog.NewTextHandler(&b.log, nil))
	s, err := iam.New(cfg)
	if err != nil {
		b.Fatal(err)
	}
	return s
}

func (b *bench) want(what string, err error, code string) {
	b.Helper()
	if got := iamtest.Code(err); got != code {
		b.Fatalf("%s: %q, want %q", what, got, code)
	}
}

// user creates a user with a key who is allowed to read photos.
func (b *bench) user(name string) (accessKey string) {
	b.Helper()
	_, err := b.d.Create(b.Context(), iam.Entity{Kind: iam.KindUser, Name: name})
	b.want("user", err, "")
	b.want("policy", b.d.PutInline(b.Context(), iam.KindUser, name, "read", iamtest.ReadPhotos), "")
	k, _, err := b.d.CreateKey(b.Context(), name)
	b.want("key", err, "")
	return k.ID
}

// TestPoliciesHaveNames: a denial names the policy that caused it.
func TestPoliciesHaveNames(t *testing.T) {
	b := newBench(t)
	c, err := b.s.Credential(t.Context(), b.user("ann"))
	if err != nil {
		t.Fatal(err)
	}
	v := policy.Decide(c.Identity, c.Identity.Account, nil, &policy.Request{Action: "s3:PutObject", Bucket: "photos", Key: "a"})
	if v.Allowed || !strings.Contains(v.By, "policy read of user ann") {
		t.Error(v.By)
	}
}

// TestWhatARequestCosts: a request reads no rows while nothing changes, no matter what other clients try. After an
// unrelated change, it reads once. Once the gateway is cut off, no request is accepted because of remembered values.
func TestWhatARequestCosts(t *testing.T) {
	b := newBench(t)
	key, ctx := b.user("ann"), t.Context()
	reads := func(fn func()) int {
		before := b.m.Reads()
		fn()
		return b.m.Reads() - before
	}
	ask := func() {
		t.Helper()
		if c, err := b.s.Credential(ctx, key); err != nil || !iamtest.May(c.Identity, "s3:GetObject") {
			t.Fatal(c, err)
		}
	}
	ask()
	if n := reads(ask); n != 0 {
		t.Errorf("%d reads for a key that is known", n)
	}
	none := "AKIA" + strings.Repeat("A", 16)
	guess := func() {
		for _, k := range []string{none, "AKIA", "AKIAaaaaaaaaaaaaaaaa", strings.Repeat("A", 20), strings.Repeat("A", 1<<20)} {
			if _, err := b.s.Credential(ctx, k); !errs.Is(err, errs.NotFound) {
				t.Errorf("%.20s: %v", k, err)
			}
		}
	}
	guess()
	if n := reads(guess); n != 0 {
		t.Errorf("%d reads for keys that are known not to be", n)
	}
	for i := range 10_100 {
		if _, err := b.s.Credential(ctx, fmt.Sprintf("AKIA%016s", strings.Map(func(r rune) rune { return 'A' + r - '0' }, fmt.Sprintf("%016d", i)))); !errs.Is(err, errs.NotFound) {
			t.Fatal(err)
		}
	}
	if n := reads(ask); n != 0 {
		t.Errorf("%d reads after many guesses", n)
	}
	b.m.Touch()
	if n := reads(ask); n != 1 {
		t.Errorf("%d reads after a change that is no business of this key", n)
	}
	b.m.CutOff(true)
	if _, err := b.s.Credential(ctx, key); !errs.Is(err, errs.Unavailable) {
		t.Error("cut off:", err)
	}
	b.m.CutOff(false)
	ask()
}

// TestBetween makes other changes between the reads of a change and its commit.
func TestBetween(t *testing.T) {
	b := newBench(t)
	ctx := t.Context()
	between := func(fn func() error) {
		b.m.Before = func(*metapb.ChangeIdentitiesOp) {
			b.m.Before = nil
			if err := fn(); err != nil {
				t.Error(err)
			}
		}
	}
	between(func() error {
		_, err := b.d.Create(ctx, iam.Entity{Kind: iam.KindUser, Name: "ANN"})
		return err
	})
	_, err := b.d.Create(ctx, iam.Entity{Kind: iam.KindUser, Name: "ann"})
	b.want("create", err, iam.EntityAlreadyExists)

	p, err := b.d.CreatePolicy(ctx, "p", "", "", iamtest.ReadPhotos, nil)
	b.want("policy", err, "")
	between(func() error { return b.d.Attach(ctx, iam.KindUser, "ann", p.ARN()) })
	b.want("delete what is attached", b.d.DeletePolicy(ctx, p.ARN()), iam.DeleteConflict)
	between(func() error { return b.d.Detach(ctx, iam.KindUser, "ann", p.ARN()) })
	b.want("attach", b.d.Attach(ctx, iam.KindUser, "ann", p.ARN()), "")
	b.want("detach", b.d.Detach(ctx, iam.KindUser, "ann", p.ARN()), "")
	between(func() error { return b.d.DeletePolicy(ctx, p.ARN()) })
	b.want("attach what is gone", b.d.Attach(ctx, iam.KindUser, "ann", p.ARN()), iam.NoSuchEntity)
	p, err = b.d.CreatePolicy(ctx, "q", "", "", iamtest.ReadPhotos, nil)
	b.want("policy", err, "")
	between(func() error { return b.d.DeletePolicy(ctx, p.ARN()) })
	b.want("attach what is gone and was never used", b.d.Attach(ctx, iam.KindUser, "ann", p.ARN()), iam.NoSuchEntity)

	_, err = b.d.Create(ctx, iam.Entity{Kind: iam.KindGroup, Name: "g"})
	b.want("group", err, "")
	between(func() error { return b.d.AddToGroup(ctx, "g", "ann") })
	b.want("delete a group with members", b.d.Delete(ctx, iam.KindGroup, "g"), iam.DeleteConflict)
	between(func() error { _, _, err := b.d.CreateKey(ctx, "ann"); return err })
	b.want("leave", b.d.RemoveFromGroup(ctx, "g", "ann"), "")
	b.want("delete a user with a key", b.d.Delete(ctx, iam.KindUser, "ann"), iam.DeleteConflict)
}

// TestNoEndToConflicts: a change gives up after many conflicts and leaves nothing behind.
func TestNoEndToConflicts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.user("ann")
		n := 0
		b.m.Before = func(op *metapb.ChangeIdentitiesOp) {
			for _, c := range op.Changes {
				if c.IfGeneration != 0 {
					b.m.Damage(c.Key, b.m.Rows()[c.Key].Value) // the same value, but another generation
				}
			}
			n++
		}
		b.want("tag", b.d.Tag(t.Context(), iam.KindUser, "ann", []iam.Tag{{Key: "a"}}), iam.ConcurrentModification)
		if n < 10 {
			t.Errorf("given up after %d tries", n)
		}
		b.m.Before = nil
		if u, err := b.d.Get(t.Context(), iam.KindUser, "ann"); err != nil || len(u.Tags) > 0 {
			t.Error(u, err)
		}
	})
}

// TestDamage: identities that cannot be read have no permissions. The permissions of others stay the same.
func TestDamage(t *testing.T) {
	b := newBench(t)
	ctx := t.Context()
	ann, bob := b.user("ann"), b.user("bob")
	g, err := b.d.Create(ctx, iam.Entity{Kind: iam.KindGroup, Name: "g"})
	b.want("group", err, "")
	b.want("add", b.d.AddToGroup(ctx, "g", "ann"), "")
	p, err := b.d.CreatePolicy(ctx, "p", "", "", iamtest.ReadPhotos, nil)
	b.want("policy", err, "")
	b.want("attach", b.d.Attach(ctx, iam.KindUser, "ann", p.ARN()), "")
	u, err := b.d.Get(ctx, iam.KindUser, "ann")
	b.want("user", err, "")
	rows := b.m.Rows()
	for key := range rows {
		if key != "e/"+u.ID && key != "e/"+g.ID && key != "k/"+ann && !strings.HasPrefix(key, "p/") {
			continue
		}
		for _, value := range []string{"", "\x02{}", "\x01{", "\x01{\"colour\":1}", "\x01{} {}"} {
			b.m.Damage(key, []byte(value))
			if list, _, err := b.d.List(ctx, iam.KindUser, iam.Page{Max: 10}); err != nil || len(list) == 0 || list[len(list)-1].Name != "bob" {
				t.Errorf("%s is %q, and nobody can be listed: %v", key, value, err)
			}
			for range 2 {
				c, err := b.s.Credential(ctx, ann)
				if err == nil && iamtest.May(c.Identity, "s3:GetObject") {
					t.Errorf("%s is %q, and ann may read", key, value)
				}
				if err != nil && !errs.Is(err, errs.Corrupt) {
					t.Errorf("%s is %q: %v", key, value, err)
				}
			}
		}
		if c, err := b.s.Credential(ctx, bob); err != nil || !iamtest.May(c.Identity, "s3:GetObject") {
			t.Errorf("%s is damaged, and bob may not read: %v", key, err)
		}
		b.m.Damage(key, rows[key].Value)
		if c, err := b.s.Credential(ctx, ann); err != nil || !iamtest.May(c.Identity, "s3:GetObject") {
			t.Errorf("%s is mended, and ann may not read: %v", key, err)
		}
	}
	if n := strings.Count(b.log.String(), "damaged and gives no rights"); n == 0 || n > 8 {
		t.Errorf("the log was told %d times:\n%s", n, b.log.String())
	}
}

func TestLastUse(t *testing.T) {
	b := newBench(t)
	key := b.user("ann")
	ended, end := context.WithCancel(t.Context())
	end()
	use := func(s *iam.Service) (written int) {
		t.Helper()
		before := b.m.Changes()
		c, err := s.Credential(t.Context(), key)
		if err != nil {
			t.Fatal(err)
		}
		c.Used("s3")
		s.Run(ended)
		return b.m.Changes() - before
	}
	last := func(want time.Time) {
		t.Helper()
		user, u, err := b.d.LastUse(t.Context(), key)
		if err != nil || user != "ann" || !u.At.Equal(want) {
			t.Error(user, u, err)
		}
	}
	last(time.Time{})
	mark, _ := b.m.ConfigMark()
	first := b.now
	if use(b.s) != 1 || use(b.s) != 0 || use(b.gateway()) != 0 {
		t.Error("a use is not written once")
	}
	last(first)
	b.now = b.now.Add(59 * time.Minute)
	if use(b.s) != 0 {
		t.Error("written again within the hour")
	}
	b.now = b.now.Add(time.Minute)
	if use(b.s) != 1 {
		t.Error("not written after an hour")
	}
	last(b.now)
	if now, _ := b.m.ConfigMark(); now != mark {
		t.Error("gateways forget what they know because a key was used")
	}
	b.now = b.now.Add(2 * time.Hour)
	c, err := b.s.Credential(t.Context(), key)
	b.want("credential", err, "")
	c.Used("s3")
	last(b.now) // although it is not stored yet
	b.want("delete", b.d.DeleteKey(t.Context(), "ann", key), "")
	b.s.Run(ended)
	if _, there := b.m.Rows()["t/"+key]; there {
		t.Error("a row is left of a key that is gone")
	}
	iam.Credential{}.Used("s3") // one created by a test
}

// TestLimits: the limits of AWS can be reached but not exceeded.
func TestLimits(t *testing.T) {
	b := newBench(t)
	ctx := t.Context()
	b.user("ann")
	up := func(what string, max int, fn func(i int) error) {
		t.Helper()
		for i := range max {
			b.want(what, fn(i), "")
		}
		b.want(what, fn(max), iam.LimitExceeded)
	}
	up("keys", 1, func(int) error { _, _, err := b.d.CreateKey(ctx, "ann"); return err }) // ann has one already
	up("groups", 10, func(i int) error {
		name := fmt.Sprint("g", i)
		_, err := b.d.Create(ctx, iam.Entity{Kind: iam.KindGroup, Name: name})
		b.want(name, err, "")
		return b.d.AddToGroup(ctx, name, "ann")
	})
	up("attached", 10, func(i int) error {
		p, err := b.d.CreatePolicy(ctx, fmt.Sprint("p", i), "", "", iamtest.ReadPhotos, nil)
		b.want("policy", err, "")
		return b.d.Attach(ctx, iam.KindUser, "ann", p.ARN())
	})
	up("tags", 50, func(i int) error {
		return b.d.Tag(ctx, iam.KindUser, "ann", []iam.Tag{{Key: fmt.Sprint("t", i)}})
	})
	short := strings.ReplaceAll(iamtest.ReadPhotos, " ", "")
	for kind, max := range map[iam.Kind]int{iam.KindUser: 2048, iam.KindGroup: 5120} {
		name := map[iam.Kind]string{iam.KindUser: "bob", iam.KindGroup: "long"}[kind]
		_, err := b.d.Create(ctx, iam.Entity{Kind: kind, Name: name})
		b.want(name, err, "")
		fits := strings.Replace(short, "photos", strings.Repeat("x", max-len(short)+len("photos")), 1)
		b.want("policy", b.d.PutInline(ctx, kind, name, "p", strings.ReplaceAll(fits, ",", " ,\n\t")), "")
		b.want("a character more", b.d.PutInline(ctx, kind, name, "p", strings.Replace(fits, "x", "xx", 1)), iam.LimitExceeded)
		b.want("another policy", b.d.PutInline(ctx, kind, name, "q", iamtest.ReadPhotos), iam.LimitExceeded)
		b.want("too much white space", b.d.PutInline(ctx, kind, name, "p", iamtest.ReadPhotos+strings.Repeat(" ", 4*max)), iam.LimitExceeded)
		b.want("white space without end", b.d.PutInline(ctx, kind, name, "p", iamtest.ReadPhotos+strings.Repeat(" ", 128<<10)), iam.ValidationError)
	}
}

// TestTrust: a role trusts the users that its policy named, even after they are renamed, and no new users with their
// old names.
func TestTrust(t *testing.T) {
	b := newBench(t)
	ctx := t.Context()
	user := func(name string) *iam.Entity {
		t.Helper()
		u, err := b.d.Create(ctx, iam.Entity{Kind: iam.KindUser, Name: name, Path: "/x/"})
		b.want(name, err, "")
		return u
	}
	ann := user("ann")
	for _, arn := range []string{ann.ARN(), strings.ReplaceAll(ann.ARN(), "/", `\/`)} {
		r, err := b.d.Create(ctx, iam.Entity{Kind: iam.KindRole, Name: "r", Trust: strings.Replace(iamtest.Anybody, `"*"`, `"`+arn+`"`, 1)})
		b.want("role", err, "")
		may := func(u *iam.Entity) bool {
			t.Helper()
			role, err := b.s.RoleByARN(ctx, r.ARN())
			b.want("role", err, "")
			id, err := b.s.UserByID(ctx, "root-id", u.ID)
			b.want("user", err, "")
			return policy.Decide(id, "root-id", role.Trust, &policy.Request{Principal: "root-id", Action: "sts:AssumeRole", Resource: r.ARN()}).Allowed
		}
		if !may(ann) {
			t.Error("ann is not trusted")
		}
		b.want("rename", b.d.Rename(ctx, iam.KindUser, "ann", "anna", ""), "")
		other := user("ann")
		if !may(ann) || may(other) {
			t.Error("trusted is the name, not who has it")
		}
		if r, err := b.d.Get(ctx, iam.KindRole, "r"); err != nil || !strings.Contains(r.Trust, ":user/x/anna\"") {
			t.Error(r, err)
		}
		b.want("delete", b.d.Delete(ctx, iam.KindUser, "anna"), "")
		if r, err := b.d.Get(ctx, iam.KindRole, "r"); err != nil || !strings.Contains(r.Trust, `"`+ann.ID+`"`) || may(other) {
			t.Error(r, err)
		}
		b.want("delete", b.d.Delete(ctx, iam.KindRole, "r"), "")
		ann = other
	}
}

func TestAccounts(t *testing.T) {
	cfg := iamtest.Config(&iamtest.Meta{})
	cfg.Accounts = append(cfg.Accounts, iam.Account{ID: "root-id", Name: "twin"})
	if _, err := iam.New(cfg); err == nil {
		t.Error("two accounts have one number")
	}
	b := newBench(t)
	key := b.user("ann")
	cfg = iamtest.Config(b.m)
	cfg.Accounts = cfg.Accounts[1:]
	without, err := iam.New(cfg)
	b.want("new", err, "")
	if _, err := without.Credential(t.Context(), key); !errs.Is(err, errs.NotFound) {
		t.Error("a user of an account that was taken out of the configuration:", err)
	}
	other, err := b.s.In("other-id")
	b.want("other", err, "")
	_, err = other.Get(t.Context(), iam.KindUser, "ann")
	b.want("another account's user", err, iam.NoSuchEntity)
	_, _, err = other.LastUse(t.Context(), key)
	b.want("another account's key", err, iam.NoSuchEntity)
}

// TestWrongSealKey: without the store's seal key, no access key is accepted, and the error contains the reason.
func TestWrongSealKey(t *testing.T) {
	b := newBench(t)
	key := b.user("ann")
	cfg := iamtest.Config(b.m)
	cfg.Seal = func() ([]seal.Key, error) { return []seal.Key{{7}}, nil }
	s, err := iam.New(cfg)
	b.want("new", err, "")
	if _, err := s.Credential(t.Context(), key); !errs.Is(err, errs.Corrupt) || !strings.Contains(err.Error(), "no seal key of this store opens it") {
		t.Error(err)
	}
	if err := s.Reseal(t.Context()); !errs.Is(err, errs.Corrupt) {
		t.Error(err)
	}
}

// TestFormat: rows that the first cairn version wrote can be read.
func TestFormat(t *testing.T) {
	b := newBench(t)
	identity := seal.Key{5}
	put := func(key, format string, args ...any) { b.m.Damage(key, []byte("\x01"+fmt.Sprintf(format, args...))) }
	b.user("first") // so that rows exist
	put("s", `{"key":%q}`, base64.StdEncoding.EncodeToString(seal.Key{1, 2, 3}.Seal(identity[:], "iam identity key")))
	const key = "AKIAABCDEFGHIJKLMNOP"
	put("k/"+key, `{"account":%q,"user":"AIDA1","secret":%q,"created":"2026-12-21T10:00:00Z"}`, b.d.Number(), base64.StdEncoding.EncodeToString(identity.Seal([]byte("secret"), "iam secret of "+key)))
	put("e/AIDA1", `{"kind":"user","account":%q,"id":"AIDA1","name":"Ann","path":"/x/","created":"2026-12-21T10:00:00Z","tags":[{"k":"a","v":"b"}],"groups":["AGPA1"],"keys":[%q]}`, b.d.Number(), key)
	put("e/AGPA1", `{"kind":"group","account":%q,"id":"AGPA1","name":"g","path":"/","created":"2026-12-21T10:00:00Z","attached":["arn:aws:iam::%s:policy/p"]}`, b.d.Number(), b.d.Number())
	put("p/"+b.d.Number()+"/p", `{"owner":%q,"id":"ANPA1","name":"p","path":"/","created":"2026-12-21T10:00:00Z","updated":"2026-12-21T10:00:00Z","default":2,"last":2,
		"versions":[{"number":2,"created":"2026-12-21T10:00:00Z","text":%q}]}`, b.d.Number(), iamtest.ReadPhotos)
	c, err := b.gateway().Credential(t.Context(), key)
	if err != nil || c.Secret != "secret" || c.Identity.ARN != "arn:aws:iam::"+b.d.Number()+":user/x/Ann" || !iamtest.May(c.Identity, "s3:GetObject") {
		t.Error(c, err)
	}
}

func BenchmarkCredential(b *testing.B) {
	w := newBench(b)
	key := w.user("ann")
	b.ReportAllocs()
	for b.Loop() {
		c, err := w.s.Credential(b.Context(), key)
		if err != nil {
			b.Fatal(err)
		}
		c.Used("s3")
	}
}
