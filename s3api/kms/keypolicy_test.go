package kms_test

import (
	"fmt"
	"strings"
	"testing"

	"cairn/s3api/auth/iam"
	"cairn/s3api/kms"
	"cairn/test/testkit/iamtest"
)

// people are the users of a bench's root account.
type people struct {
	*bench
	*iam.Directory
}

func (b *bench) people() people {
	b.Helper()
	s, err := iam.New(iamtest.Config(b.m))
	b.ok(err)
	d, err := s.In("root-id")
	b.ok(err)
	return people{b, d}
}

func (p people) arn(name string) string { return "arn:aws:iam::" + p.Number() + ":user/" + name }

func (p people) make(names ...string) {
	p.Helper()
	for _, name := range names {
		_, err := p.Create(p.Context(), iam.Entity{Kind: iam.KindUser, Name: name})
		p.ok(err)
	}
}

func (p people) may(name, key string) bool {
	p.Helper()
	who, err := p.Identity(p.Context(), p.arn(name))
	p.ok(err)
	s := p.gateway()
	k, err := s.Key(p.Context(), "", key)
	p.ok(err)
	asker := kms.Caller{Account: "root-id", Identity: who, Action: "kms:Decrypt"}
	_, err = s.Find(p.Context(), asker, key)
	if by := s.MayBy(p.Context(), asker, k); (err == nil) != (by == nil) {
		p.Errorf("clients of S3 get %v, and those of KMS %v", err, by)
	}
	return err == nil
}

// allows returns a policy that allows alice to decrypt and denies it to mallory.
func (p people) allows() string {
	return fmt.Sprintf(`{"Version":"2012-10-17","Statement":[
		{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::%s:root"},"Action":"kms:*","Resource":"*"},
		{"Effect":"Allow","Principal":{"AWS":[%q]},"Action":"kms:Decrypt","Resource":"*"},
		{"Effect":"Deny","Principal":{"AWS":%q},"Action":"kms:Decrypt","Resource":"*"}]}`, p.Number(), p.arn("alice"), p.arn("mallory"))
}

const everything = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}`

// TestKeyPolicyMeansTheUser: a key policy applies to the user and not to the name, like bucket policies and the trust
// policies of roles. A new user with the name of a deleted one does not get its permissions, and a renamed user stays
// denied. A policy from before format 3 is bound to its users in the background.
func TestKeyPolicyMeansTheUser(t *testing.T) {
	for _, before := range []bool{false, true} {
		b := newBench(t)
		p, s := b.people(), b.gateway()
		if _, err := s.Create(t.Context(), kms.Spec{Account: "root-id", Policy: p.allows()}); !kms.Is(err, kms.MalformedPolicy) {
			t.Errorf("a policy that names nobody: %v", err)
		}
		p.make("alice", "mallory")
		b.ok(p.PutInline(t.Context(), iam.KindUser, "mallory", "all", everything))
		k, err := s.Create(t.Context(), kms.Spec{Account: "root-id", Policy: p.allows()})
		b.ok(err)
		if before {
			b.m.DropFields("kms/k/"+k.ID, "principals")
			b.tend(s)
		}
		if !p.may("alice", k.ID) || p.may("mallory", k.ID) {
			t.Error("the policy does not hold")
		}
		b.ok(p.Delete(t.Context(), iam.KindUser, "alice"))
		p.make("alice")
		if p.may("alice", k.ID) {
			t.Error("another alice has the rights of the deleted one")
		}
		b.ok(p.Rename(t.Context(), iam.KindUser, "mallory", "mal", ""))
		if p.may("mal", k.ID) {
			t.Error("a renamed user may do what was denied to them")
		}
		k, err = s.Key(t.Context(), "", k.ID)
		b.ok(err)
		text, err := s.Policy(t.Context(), k)
		if err != nil || strings.Contains(text, "user/alice") || strings.Contains(text, "mallory") || !strings.Contains(text, p.arn("mal")) {
			t.Errorf("the policy reads %s, %v", text, err)
		}
		if err := s.SetPolicy(t.Context(), k.ID, text, kms.Caller{}); !kms.Is(err, kms.MalformedPolicy) {
			t.Errorf("a policy that names a deleted user: %v", err)
		}
		b.ok(s.SetPolicy(t.Context(), k.ID, strings.ReplaceAll(p.allows(), "mallory", "mal"), kms.Caller{}))
		if !p.may("alice", k.ID) || p.may("mal", k.ID) {
			t.Error("the new policy does not hold")
		}
	}
}

// TestOldPolicyOfADeletedUser: the user was deleted before the upgrade. After the policy is bound, a new user with this
// name does not get the permissions.
func TestOldPolicyOfADeletedUser(t *testing.T) {
	b := newBench(t)
	p, s := b.people(), b.gateway()
	p.make("alice", "mallory")
	k, err := s.Create(t.Context(), kms.Spec{Account: "root-id", Policy: p.allows()})
	b.ok(err)
	b.ok(p.Delete(t.Context(), iam.KindUser, "alice"))
	b.m.DropFields("kms/k/"+k.ID, "principals")
	b.tend(s)
	p.make("alice")
	if p.may("alice", k.ID) {
		t.Error("another alice has the rights of the deleted one")
	}
	changes := b.m.Changes()
	b.tend(s)
	if n := b.m.Changes() - changes; n != 0 {
		t.Errorf("%d changes for policies that are bound", n)
	}
}

// TestKeyConditions: conditions see the key and the call, both for requests to KMS and through S3.
func TestKeyConditions(t *testing.T) {
	b := newBench(t)
	p, s := b.people(), b.gateway()
	p.make("alice")
	b.ok(p.PutInline(t.Context(), iam.KindUser, "alice", "all", everything))
	k, err := s.Create(t.Context(), kms.Spec{Account: "root-id", Tags: []kms.Tag{{Key: "Team", Value: "blue"}}})
	b.ok(err)
	b.ok(s.SetAlias(t.Context(), "root-id", "alias/payments", k.ID, false))
	for _, c := range []struct {
		condition     string
		byAlias, byID bool // denied
	}{
		{`{"StringEquals":{"aws:ResourceTag/team":"blue"}}`, true, true},
		{`{"StringEquals":{"aws:ResourceTag/team":"red"}}`, false, false},
		{`{"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/payments"}}`, true, true},
		{`{"ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/other"}}`, false, false},
		{`{"StringEquals":{"kms:RequestAlias":"alias/payments"}}`, true, false},
		{`{"StringEquals":{"kms:KeySpec":"SYMMETRIC_DEFAULT"}}`, true, true},
		{`{"StringEquals":{"kms:CallerAccount":"` + p.Number() + `"}}`, true, true},
		{`{"StringEquals":{"kms:ViaService":"s3.us-east-1.amazonaws.com"}}`, true, true},
	} {
		b.ok(p.PutInline(t.Context(), iam.KindUser, "alice", "deny", `{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"kms:Decrypt","Resource":"*","Condition":`+c.condition+`}]}`))
		who, err := p.Identity(t.Context(), p.arn("alice"))
		b.ok(err)
		asker := kms.Caller{Account: "root-id", Identity: who, Action: "kms:Decrypt"}
		for name, denied := range map[string]bool{"alias/payments": c.byAlias, k.ID: c.byID} {
			if _, err := b.gateway().Find(t.Context(), asker, name); (err != nil) != denied {
				t.Errorf("%s through S3 by %s: %v", c.condition, name, err)
			}
			if strings.Contains(c.condition, "ViaService") {
				continue
			}
			asker.Named = name
			if err := b.gateway().MayBy(t.Context(), asker, k); (err != nil) != denied {
				t.Errorf("%s at KMS by %s: %v", c.condition, name, err)
			}
		}
	}
}
