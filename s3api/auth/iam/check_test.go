package iam_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"cairn/proto/metapb"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/test/testkit/iamtest"
)

// faults returns the findings of Check.
func faults(t *testing.T, m *iamtest.Meta) map[string]string {
	t.Helper()
	s, err := iam.New(iamtest.Config(m))
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]string{}
	if err := s.Check(t.Context(), func(row, why string) { found[row] += why + "; " }); err != nil {
		t.Fatal(err)
	}
	return found
}

// TestCheck damages and removes each row of a store that has every kind of row. Check reports each of them, and nothing
// in a healthy store.
func TestCheck(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	p, err := b.d.CreatePolicy(ctx, "Readers", "", "", iamtest.ReadPhotos, nil)
	b.want("policy", err, "")
	for _, e := range []iam.Entity{
		{Kind: iam.KindUser, Name: "Ann", Boundary: "arn:aws:iam::aws:policy/ReadOnlyAccess"}, {Kind: iam.KindUser, Name: "bob"}, {Kind: iam.KindGroup, Name: "team"}, {Kind: iam.KindRole, Name: "clerk", Trust: iamtest.Anybody},
	} {
		_, err := b.d.Create(ctx, e)
		b.want(e.Name, err, "")
	}
	for _, user := range []string{"ann", ""} {
		_, _, err := b.d.CreateKey(ctx, user)
		b.want("key", err, "")
	}
	_, err = b.d.CreateLogin(ctx, "ann", "Correct-Horse-7", false)
	b.want("password", err, "")
	b.want("group", b.d.AddToGroup(ctx, "team", "ann"), "")
	b.want("attach", b.d.Attach(ctx, iam.KindGroup, "team", p.ARN()), "")
	b.want("attach", b.d.Attach(ctx, iam.KindUser, "bob", p.ARN()), "")
	b.want("alias", b.d.SetAlias(ctx, "acme"), "")
	_, err = b.d.CreateProvider(ctx, iam.OIDC{URL: "https://id.example.com/x", ClientIDs: []string{"cairn"}})
	b.want("provider", err, "")
	b.want("block", b.s.PutPublicAccessBlock(ctx, "root-id", &policy.PublicAccessBlock{BlockPublicAcls: true}), "")
	if found := faults(t, b.m); len(found) > 0 {
		t.Fatal(found)
	}
	rows := b.m.Rows()
	kinds := map[string]bool{}
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		kind, _, _ := strings.Cut(key, "/")
		kinds[kind] = true
		for _, damage := range []string{"garbled", "missing"} {
			m := &iamtest.Meta{}
			op := &metapb.ChangeIdentitiesOp{}
			for k, row := range rows {
				if k != key {
					op.Changes = append(op.Changes, &metapb.IdentityChange{Key: k, Whatever: true, Change: metapb.IdentityChange_PUT, Value: row.Value})
				}
			}
			if _, err := m.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_ChangeIdentities{ChangeIdentities: op}}); err != nil {
				t.Fatal(err)
			}
			if damage == "garbled" {
				m.Damage(key, append([]byte{9}, rows[key].Value...))
			}
			// Nothing refers to a public access block (b) or a password (w). Without its row, it looks as if it never existed.
			untraced := damage == "missing" && strings.Contains("bw", kind)
			if found := faults(t, m); found[key] == "" && !untraced && !countedBy(found, kind) {
				t.Errorf("%s, %s: %v", key, damage, found)
			}
		}
	}
	if got := strings.Join(slices.Sorted(maps.Keys(kinds)), ""); got != "abegklnooriginspsuwx" {
		t.Errorf("the store has rows of the kinds %s", got)
	}
}

// countedBy reports whether the account's row reveals that one of the kind is missing: nothing else refers to it.
func countedBy(found map[string]string, kind string) bool {
	return kind == "o" && slices.ContainsFunc(slices.Collect(maps.Keys(found)), func(key string) bool { return strings.HasPrefix(key, "a/") })
}
