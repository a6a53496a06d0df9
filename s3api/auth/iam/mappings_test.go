package iam_test

import (
	"fmt"
	"strings"
	"testing"

	"cairn/s3api/auth/credentials"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects/rows"
	"cairn/test/testkit/iamtest"
)

// mappable creates a provider, a role, and a group that may read photos. It returns a mapping for them.
func (b *bench) mappable() iam.MappingSpec {
	b.Helper()
	for _, e := range []iam.Entity{{Kind: iam.KindGroup, Name: "team"}, {Kind: iam.KindRole, Name: "staff", Trust: iamtest.Anybody}} {
		_, err := b.d.Create(b.Context(), e)
		b.want(e.Name, err, "")
	}
	b.want("policy", b.d.PutInline(b.Context(), iam.KindGroup, "team", "read", iamtest.ReadPhotos), "")
	_, err := b.d.CreateProvider(b.Context(), iam.OIDC{URL: "https://id.example"})
	b.want("provider", err, "")
	return iam.MappingSpec{Source: "https://id.example", External: "finance", Group: "team", Role: "staff"}
}

func (b *bench) addMapping(spec iam.MappingSpec) (id string) {
	b.Helper()
	m, err := b.d.AddMapping(b.Context(), spec)
	b.want("mapping", err, "")
	return m.ID
}

// member returns a session of the role with all its mapped groups.
func (b *bench) member() (*credentials.Finder, *credentials.Session) {
	b.Helper()
	role, err := b.s.RoleByARN(b.Context(), "arn:aws:iam::"+b.d.Number()+":role/staff")
	b.want("role", err, "")
	s := &credentials.Session{Account: role.Account, From: role.ID, Role: role.ARN, Name: "ann", Issued: b.now.Unix(), Until: b.now.Unix() + 60}
	s.SetGroups(role.Identity.RoleGroups)
	return credentials.New(credentials.Config{Accounts: []credentials.Account{{ID: role.Account}}, Identities: b.s}), s
}

func TestMappingsEndWithWhatTheyName(t *testing.T) {
	for _, deleted := range []string{"group", "role", "provider"} {
		b, ctx := newBench(t), t.Context()
		b.addMapping(b.mappable())
		b.want("policy", b.d.Rename(ctx, iam.KindGroup, "team", "staff", ""), "")
		if list, err := b.d.Mappings(ctx); len(list) != 1 || list[0].Group != "staff" {
			t.Errorf("got %v, %v, want the mapping of the renamed group", list, err)
		}
		b.want("policy", b.d.DeleteInline(ctx, iam.KindGroup, "staff", "read"), "")
		if deleted == "provider" {
			b.want(deleted, b.d.DeleteProvider(ctx, "arn:aws:iam::"+b.d.Number()+":oidc-provider/id.example"), "")
		} else {
			b.want(deleted, b.d.Delete(ctx, iam.Kind(deleted), "staff"), "")
		}
		if list, err := b.d.Mappings(ctx); err != nil || len(list)+len(faults(t, b.m)) > 0 {
			t.Errorf("without the %s: got %v, %v, want no mappings and no faults", deleted, list, err)
		}
	}
}

func TestInvalidMappingsAreRejected(t *testing.T) {
	b := newBench(t)
	good := b.mappable()
	for _, c := range [][5]string{
		{good.Source, "", "team", "staff", iam.InvalidInput},
		{good.Source, "a\nb", "team", "staff", iam.InvalidInput},
		{good.Source, strings.Repeat("a", 513), "team", "staff", iam.InvalidInput},
		{good.Source, "a", "team", "", iam.InvalidInput},
		{iam.DirectorySource, "a", "team", "staff", iam.InvalidInput},
		{good.Source, "a", "taem", "staff", iam.NoSuchEntity},
		{good.Source, "a", "team", "stuff", iam.NoSuchEntity},
		{good.Source + "/", "a", "team", "staff", iam.NoSuchEntity},
		{"", "a", "team", "staff", iam.NoSuchEntity},
	} {
		_, err := b.d.AddMapping(t.Context(), iam.MappingSpec{Source: c[0], External: c[1], Group: c[2], Role: c[3]})
		b.want(fmt.Sprint(c), err, c[4])
	}
}

func TestAllMappingsFitIntoACookie(t *testing.T) {
	b := newBench(t)
	spec := b.mappable()
	for i := range iam.MappingsMax {
		spec.External = fmt.Sprint(i)
		b.addMapping(spec)
	}
	b.addMapping(spec) // it exists
	spec.External = "one more"
	_, err := b.d.AddMapping(t.Context(), spec)
	b.want(spec.External, err, iam.LimitExceeded)
	finder, session := b.member()
	if keys, err := finder.Issue(t.Context(), session); err != nil || len(keys.Token) > 3600 {
		t.Errorf("got a token of %d bytes and %v, want room for a provider's claims within 3900", len(keys.Token), err)
	}
}

func TestRulesAndDirectoryUsersFollowMappings(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	spec := b.mappable()
	ids := []string{b.addMapping(spec)}
	finder, session := b.member()
	author, err := finder.Identity(ctx, session)
	b.want("session", err, "")
	user, err := b.d.Create(ctx, iam.Entity{Kind: iam.KindUser, Name: "bob"})
	b.want("user", err, "")
	user.DirectoryGroups = []string{spec.External}
	b.want("groups", rows.Change(ctx, b.m, "test", func(t *rows.Tx) error { return t.Put("e/"+user.ID, user) }), "")
	want := func(when string, ofRule, ofUser bool) {
		t.Helper()
		rule, err := finder.ResolveIdentity(ctx, author.Encoded)
		b.want("rule", err, "")
		bob, err := b.s.UserByID(ctx, author.Account, user.ID)
		b.want("user", err, "")
		for who, allowed := range map[*policy.Identity]bool{rule: ofRule, bob: ofUser} {
			if iamtest.May(who, "s3:GetObject") != allowed {
				t.Errorf("%s: want %v for %s", when, allowed, who.ARN)
			}
		}
	}
	want("with the provider's mapping", true, false)
	ids = append(ids, b.addMapping(iam.MappingSpec{Source: iam.DirectorySource, External: spec.External, Group: "team"}))
	want("with both mappings", true, true)
	for _, id := range ids {
		b.want("remove", b.d.RemoveMapping(ctx, id, nil), "")
	}
	b.addMapping(spec)
	want("with a new mapping", false, false)

	b.want("policy", b.d.PutInline(ctx, iam.KindUser, "bob", "read", iamtest.ReadPhotos), "")
	row := "m/" + b.d.Number()
	b.m.Damage(row, []byte("?"))
	want("with damaged mappings, which may have denied", false, false)
	if faults(t, b.m)[row] == "" {
		t.Error("want Check to report the damage")
	}
	b.want("repair", b.d.RemoveMapping(ctx, "damaged", nil), "")
	want("after the repair", false, true)
}

// BenchmarkSessionWithGroups compares the cost of a request's credentials without and with mapped groups.
func BenchmarkSessionWithGroups(t *testing.B) {
	for _, groups := range []int{0, 10} {
		t.Run(fmt.Sprint(groups), func(t *testing.B) {
			b := newBench(t)
			for i, spec := 0, b.mappable(); i < groups; i++ {
				spec.External = fmt.Sprint(i)
				b.addMapping(spec)
			}
			finder, session := b.member()
			keys, err := finder.Issue(t.Context(), session)
			for t.Loop() {
				_, err = finder.Find(t.Context(), keys.AccessKey, keys.Token, b.now)
			}
			b.want("session", err, "")
		})
	}
}
