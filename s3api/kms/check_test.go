package kms_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"cairn/proto/metapb"
	"cairn/s3api/kms"
	"cairn/storage"
	"cairn/storage/codec/seal"
	"cairn/test/testkit/iamtest"
)

// faults returns the findings of Check on a new gateway.
func (b *bench) faults() map[string]string {
	b.Helper()
	found := map[string]string{}
	b.ok(b.gateway().Check(b.Context(), func(row, why string) { found[row] += why + "; " }))
	return found
}

// TestCheck damages and removes each row of a store that has every kind of key. Check reports each of them, and nothing
// in a healthy store. It calls an external key service once for each of its keys.
func TestCheck(t *testing.T) {
	b, v := newBench(t), &vault{}
	b.open = func(*kms.ExternalService) (kms.Wrapper, error) { return v, nil }
	if found := b.faults(); len(found) > 0 {
		t.Fatal("a store without keys:", found)
	}
	s := b.gateway()
	b.ok(s.PutService(t.Context(), &kms.ExternalService{Name: "vault", Kind: kms.KindVault, URL: "https://vault.test:8200", Secrets: map[string]string{"token": "t"}}, "payments"))
	outside, err := s.Create(t.Context(), kms.Spec{Account: "root-id", Service: "vault", Remote: "payments"})
	b.ok(err)
	arn := b.key(s)
	managed, err := s.Find(t.Context(), kms.Caller{Account: "root-id", Action: "kms:GenerateDataKey"}, "")
	b.ok(err)
	for bucket, master := range map[uint64]string{1: "", 2: arn, 3: managed, 4: outside.ARN, 5: outside.ARN, 6: outside.ARN} {
		b.object(s, storage.BucketID(bucket), master)
	}
	asked := v.calls.Load()
	if found := b.faults(); len(found) > 0 || v.calls.Load() != asked+1 {
		t.Fatalf("%v; the key service was asked %d times", found, v.calls.Load()-asked)
	}
	b.own = []seal.Key{{7}}
	if found := b.faults(); len(found) != 1 || !strings.Contains(found["kms/ring"], "no seal key") {
		t.Errorf("another seal key: %v", found)
	}
	b.own = []seal.Key{{1}}

	rows := b.m.Rows()
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		for _, damage := range []string{"garbled", "missing"} {
			b.m.Meta = &iamtest.Meta{}
			op := &metapb.ChangeIdentitiesOp{}
			for k, row := range rows {
				if k != key {
					op.Changes = append(op.Changes, &metapb.IdentityChange{Key: k, Whatever: true, Change: metapb.IdentityChange_PUT, Value: row.Value})
				}
			}
			_, err := b.m.Sys(t.Context(), &metapb.SysCommand{Op: &metapb.SysCommand_ChangeIdentities{ChangeIdentities: op}})
			b.ok(err)
			if damage == "garbled" {
				b.m.Damage(key, append([]byte{9}, rows[key].Value...))
			}
			// Only objects refer to a bucket key: verify opens the data key of one of them. A key of an account may have been
			// deleted on purpose.
			untraced := damage == "missing" && (strings.HasPrefix(key, "kms/b/") || strings.Contains(arn+outside.ARN, strings.TrimPrefix(key, "kms/k/")))
			if found := b.faults(); found[key] == "" && !untraced {
				t.Errorf("%s, %s: %v", key, damage, found)
			}
		}
	}
}
