package iam_test

import (
	"strings"
	"testing"

	"cairn/s3api/auth/iam"
	"cairn/test/testkit/iamtest"
)

// TestOneDamagedRow: a row that cannot be read affects only its own data. Everything else can be listed, created and
// deleted.
func TestOneDamagedRow(t *testing.T) {
	b := newBench(t)
	ctx := t.Context()
	key := b.user("ann")
	for _, name := range []string{"bad", "fine"} {
		p, err := b.d.CreatePolicy(ctx, name, "", "", iamtest.ReadPhotos, nil)
		b.want("policy", err, "")
		b.want("attach", b.d.Attach(ctx, iam.KindUser, "ann", p.ARN()), "")
		_, err = b.d.CreateProvider(ctx, iam.OIDC{URL: "https://id.example/" + name})
		b.want("provider", err, "")
	}
	other, _, err := b.d.CreateKey(ctx, "ann")
	b.want("another key", err, "")
	for row := range b.m.Rows() {
		if strings.HasPrefix(row, "a/") || strings.HasPrefix(row, "x/") && strings.Contains(row, "/bad/") || strings.HasPrefix(row, "u/") && strings.HasSuffix(row, "/bad") ||
			strings.HasPrefix(row, "o/") && strings.HasSuffix(row, "/bad") || row == "k/"+key {
			b.m.Damage(row, []byte("?"))
		}
	}
	if list, _, err := b.d.Policies(ctx, iam.PolicyFilter{Max: 10, Local: true}); err != nil || len(list) != 2 {
		t.Errorf("policies: %d, %v", len(list), err)
	}
	if list, err := b.d.Providers(ctx); err != nil || len(list) != 1 {
		t.Errorf("providers: %d, %v", len(list), err)
	}
	arn := "arn:aws:iam::" + b.d.Number() + ":policy/"
	if list, _, err := b.d.Users(ctx, arn+"fine", true, false, []iam.Kind{iam.KindUser}, iam.Page{Max: 10}); err != nil || len(list) != 1 {
		t.Errorf("users of a policy: %d, %v", len(list), err)
	}
	if keys, err := b.d.Keys(ctx, "ann"); err != nil || len(keys) != 2 || !keys[0].Inactive || keys[1].Inactive {
		t.Errorf("access keys: %+v, %v", keys, err)
	}
	b.want("delete the damaged key", b.d.DeleteKey(ctx, "ann", key), "")
	if _, err := b.s.Credential(ctx, other.ID); err != nil {
		t.Errorf("the other key: %v", err)
	}
	b.user("bob")
	b.want("erase", b.d.Erase(ctx, "bob"), "")
}
