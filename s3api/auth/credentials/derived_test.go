package credentials_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/test/testkit"
	"cairn/test/testkit/iamtest"
	"cairn/test/testkit/seed"
)

// family is the user ann and her service account svc in a real directory.
type family struct {
	*testing.T
	*credentials.Finder
	*iam.Directory
	service *iam.Service
	meta    *iamtest.Meta
	now     time.Time
	key     iam.ChosenKey // of svc
}

func (f *family) must(err error) { f.Helper(); testkit.Must(f, err) }

func newFamily(t *testing.T) *family {
	f := &family{T: t, now: time.Now(), meta: &iamtest.Meta{}}
	cfg := iamtest.Config(f.meta)
	cfg.Now = func() time.Time { return f.now }
	s, err := iam.New(cfg)
	f.must(err)
	f.service = s
	f.Finder = credentials.New(credentials.Config{Accounts: []credentials.Account{{ID: "root-id"}}, Identities: s, Now: cfg.Now})
	f.Directory, err = s.In("root-id")
	f.must(err)
	f.key = iam.ChosenKey{ID: "svc", Secret: "svc-secret", Expires: f.now.Add(time.Hour)}
	f.must(f.Adopt(t.Context(), iam.Adoption{Kind: iam.KindUser, Name: "ann", Key: &iam.ChosenKey{ID: "ann", Secret: "ann-secret"}}))
	f.must(f.Adopt(t.Context(), iam.Adoption{Kind: iam.KindUser, Name: "svc", Key: &f.key, Service: &iam.ServiceAccount{Parent: f.user("ann").UserID}}))
	return f
}

func (f *family) user(key string) *policy.Identity {
	f.Helper()
	h, err := f.Find(f.Context(), key, "", f.now)
	f.must(err)
	return h.Account.Identity
}

// derive returns a session that a caller creates, and its identity.
func (f *family) derive(who *policy.Identity, s credentials.Session) (*credentials.Session, *policy.Identity) {
	f.Helper()
	if s.Account, s.Issued = who.Account, f.now.Unix(); s.Role == "" {
		s.From = who.UserID
	}
	s.DeriveFrom(who)
	id, err := f.Finder.Identity(f.Context(), &s)
	f.must(err)
	return &s, id
}

func (f *family) author(who *policy.Identity) *policy.Identity {
	f.Helper()
	record, err := credentials.EncodeIdentity(who)
	f.must(err)
	id, err := f.ResolveIdentity(f.Context(), record)
	f.must(err)
	return id
}

func link(created time.Time) (s credentials.Session) {
	s.MarkLink(created)
	return s
}

// randomPolicy returns a policy of a user or, with principals, of the bucket b.
func randomPolicy(r *rand.Rand, arn string, principals bool) string {
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	var all []string
	for range 1 + r.IntN(3) {
		s := fmt.Sprintf(`"Effect":%q,%q:%q,%q:"arn:aws:s3:::b/%s"`, pick("Allow", "Allow", "Allow", "Deny"), pick("Action", "Action", "NotAction"), pick("s3:*", "s3:Get*", "s3:GetObjectTagging"),
			pick("Resource", "Resource", "NotResource"), pick("*", "*", "?", "a*", "a/*", "*/x", "?/*", "a/x", "${aws:username}/*", "${s3:ExistingObjectTag/t}*"))
		if principals {
			s += fmt.Sprintf(`,%q:{"AWS":%q}`, pick("Principal", "Principal", "NotPrincipal"), pick("*", arn+"root", arn+"user/ann", arn+"user/svc"))
		}
		if r.IntN(3) == 0 {
			s += fmt.Sprintf(`,"Condition":{%q:{%s}}`, pick("StringLike", "StringNotLike", "StringLikeIfExists"),
				pick(`"aws:PrincipalArn":"*/ann"`, `"aws:PrincipalArn":"*/svc"`, `"aws:username":"ann"`, `"s3:ExistingObjectTag/t":"a"`))
		}
		all = append(all, "{"+s+"}")
	}
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(all, ",") + `]}`
}

// tagged is an object whose tag t has this value; "": it has no tags.
type tagged string

func (v tagged) Condition(name string) []string {
	if name == "s3:existingobjecttag/t" && v != "" {
		return []string{string(v)}
	}
	return nil
}

// TestDerivedAccessNeverExceedsItsSource compares a user with everything that acts for it, under random policies.
func TestDerivedAccessNeverExceedsItsSource(t *testing.T) {
	f, r := newFamily(t), rand.New(rand.NewPCG(seed.Of(t), 3))
	arn, allowed := "arn:aws:iam::"+f.Directory.Number()+":", map[string]int{}
	for range 500 {
		docs := []string{randomPolicy(r, arn, false), randomPolicy(r, arn, false), randomPolicy(r, arn, false), randomPolicy(r, arn, true)}
		f.must(f.PutInline(t.Context(), iam.KindUser, "ann", "p", docs[0]))
		f.must(f.PutInline(t.Context(), iam.KindUser, "svc", "p", docs[1]))
		f.must(f.UpdateService(t.Context(), "svc", iam.ServiceAccount{Limit: docs[2]}, f.key))
		ofBucket, err := policy.Parse([]byte(docs[3]), policy.Bucket{Name: "b", Principal: func(string) bool { return true }})
		f.must(err)
		ann, svc, owner := f.user("ann"), f.user("svc"), []string{"root-id", "root-id", "other-id"}[r.IntN(3)]
		of := func(who *policy.Identity, s credentials.Session) [2]*policy.Identity {
			s.PolicyARNs = []string{"arn:aws:iam::aws:policy/AmazonS3FullAccess"}
			_, id := f.derive(who, s)
			return [2]*policy.Identity{who, id}
		}
		decide := func(id *policy.Identity, key string, tag tagged, allBelow bool) policy.Verdict {
			return policy.Decide(id, owner, ofBucket, &policy.Request{Action: "s3:GetObjectVersion", Bucket: "b", Key: key, Keys: tag, AllBelow: allBelow})
		}
		limit, err := policy.ParseIdentity([]byte(docs[2]))
		f.must(err)
		withinLimit := func(key string, tag tagged) bool {
			alone := *svc
			alone.Parent, alone.Limits, alone.Policies = nil, nil, []*policy.Policy{limit}
			return policy.Decide(&alone, alone.Account, nil, &policy.Request{Action: "s3:GetObjectVersion", Bucket: "b", Key: key, Keys: tag}).Allowed
		}
		federated := of(ann, credentials.Session{Name: "guest"})[1]
		pairs := map[string][2]*policy.Identity{
			"service account": {ann, svc}, "session": of(ann, credentials.Session{}), "link": of(ann, link(f.now)), "rule": {ann, f.author(ann)},
			"session of svc": of(svc, credentials.Session{}), "link of svc": of(svc, link(f.now)), "rule of svc": {svc, f.author(svc)}, "federated user of svc": of(svc, credentials.Session{Name: "guest"}),
		}
		for _, key := range []string{"a", "ab", "a/x", "a/y", "ann/x", "svc/y", "ä/x"} {
			tag := []tagged{"", "a", "b"}[r.IntN(3)]
			if decide(ann, key, tag, false).Decided == policy.Deny && decide(federated, key, tag, false).Allowed {
				t.Fatalf("a federated user escapes the Deny of %s with the tag %q: %s", key, tag, docs)
			}
			if decide(svc, key, tag, false).Allowed && !withinLimit(key, tag) {
				t.Fatalf("the service account reads %s with the tag %q, which its own policy does not allow: %s", key, tag, docs)
			}
			for kind, pair := range pairs {
				got := decide(pair[1], key, tag, false).Allowed
				for end := range key + "." { // a rule for any prefix of the key would send it
					if strings.HasPrefix(kind, "rule") && decide(pair[1], key[:end], "", true).Allowed {
						got = true
						allowed["prefix"]++
					}
				}
				if !got {
					continue
				}
				if allowed[kind]++; !decide(pair[0], key, tag, false).Allowed {
					t.Fatalf("the %s reads %s of %s with the tag %q, which its source may not: %s", kind, key, owner, tag, docs)
				}
			}
		}
	}
	if len(allowed) != 9 {
		t.Errorf("only these kinds were ever allowed, want all 9: %v", allowed)
	}
}

// TestDerivedAccessNeverOutlivesItsSource ends a service account in every way, and tries all that it has created.
func TestDerivedAccessNeverOutlivesItsSource(t *testing.T) {
	ctx := t.Context()
	for how, end := range map[string]func(*family){
		"it expires":           func(f *family) { f.now = f.key.Expires },
		"it is disabled":       func(f *family) { f.must(f.SetUserDisabled(ctx, "svc", true)) },
		"it is deleted":        func(f *family) { f.must(f.Erase(ctx, "svc")) },
		"its user is disabled": func(f *family) { f.must(f.SetUserDisabled(ctx, "ann", true)) },
		"its user is deleted":  func(f *family) { f.must(f.Erase(ctx, "ann")) },
		"its key is revoked":   func(f *family) { f.revoke("svc") },
		"its expiry is moved": func(f *family) {
			f.key.Expires = f.now
			f.must(f.UpdateService(ctx, "svc", iam.ServiceAccount{}, f.key))
		},
	} {
		f := newFamily(t)
		role, err := f.Create(ctx, iam.Entity{Kind: iam.KindRole, Name: "job", MaxSession: 3600, Trust: `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}}`})
		f.must(err)
		second, _, err := f.As(f.user("svc")).CreateKey(ctx, "svc")
		f.must(err)
		svc, ofRole := f.user(second.ID), credentials.Session{Role: role.ARN(), From: role.ID, Name: "run"}
		all := map[string]*credentials.Session{"session of an earlier version": {Account: svc.Account, From: svc.UserID}}
		for kind, s := range map[string]credentials.Session{"session": {}, "federated user": {Name: "guest"}, "link": link(f.now), "role": ofRole} {
			var id *policy.Identity
			all[kind], id = f.derive(svc, s)
			all["role of the "+kind], _ = f.derive(id, ofRole)
		}
		record, err := credentials.EncodeIdentity(svc)
		f.must(err)
		end(f)
		for kind, s := range all {
			if _, err := f.Finder.Identity(ctx, s); err == nil {
				t.Errorf("%s, but the %s is still valid", how, kind)
			}
		}
		if _, err := f.ResolveIdentity(ctx, record); err == nil {
			t.Errorf("%s, but its replication rules are still valid", how)
		}
		if h, err := f.Find(ctx, second.ID, "", f.now); err == nil && !h.Account.Identity.Disabled {
			t.Errorf("%s, but its second key is still valid", how)
		}
	}
}

func TestServiceAccountInheritsBucketPolicyWithinItsLimit(t *testing.T) {
	f := newFamily(t)
	f.must(f.UpdateService(t.Context(), "svc", iam.ServiceAccount{Limit: iam.BucketAccess("b", "in/", false)}, f.key))
	p, err := policy.Parse([]byte(`{"Statement":{"Effect":"Allow","Principal":{"AWS":"`+f.user("ann").ARN+`"},"Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*"}}`),
		policy.Bucket{Name: "b", Principal: func(string) bool { return true }})
	f.must(err)
	for key, want := range map[string]bool{"in/a": true, "out/a": false} {
		if v := policy.Decide(f.user("svc"), "root-id", p, &policy.Request{Action: "s3:GetObject", Bucket: "b", Key: key}); v.Allowed != want {
			t.Errorf("%s: %+v, want allowed %v", key, v, want)
		}
	}
}

func TestUsersOfAProviderDifferBySubject(t *testing.T) {
	of := func(subject string) *credentials.Session {
		return &credentials.Session{Role: "staff", Name: "ann", Context: map[string][]string{"id.example:sub": {subject}}}
	}
	if !of("1").SameCaller(of("1")) || of("1").SameCaller(of("2")) {
		t.Error("want the subject to decide who owns a share link, not the session's name")
	}
}
