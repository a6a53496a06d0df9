package kms_test

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/auth/policy"
	"cairn/s3api/kms"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

func number(account string) string { return policy.AccountNumber(account) }

// versions changes the versions in the row of a master key.
func (b *bench) versions(id string, fn func(list []any) []any) {
	b.Helper()
	at, row := "kms/k/"+id, map[string]any{}
	text := b.m.Rows()[at].Value
	b.ok(json.Unmarshal(text[1:], &row))
	row["versions"] = fn(row["versions"].([]any))
	value, err := json.Marshal(row)
	b.ok(err)
	b.m.Damage(at, append(text[:1:1], value...))
}

// without damages one version of a master key.
func (b *bench) without(id string, version int) {
	b.Helper()
	b.versions(id, func(list []any) []any {
		list[version].(map[string]any)["key"] = []byte("?")
		return list
	})
}

// TestOneDamagedRow: a row that cannot be read affects only its own data. Listings, upkeep, exports and the creation of
// keys still work.
func TestOneDamagedRow(t *testing.T) {
	b := newBench(t)
	s := b.gateway()
	bad, fine := idOf(b.key(s)), idOf(b.key(s))
	b.ok(s.SetAlias(t.Context(), "root-id", "alias/bad", fine, false))
	b.ok(s.SetAlias(t.Context(), "root-id", "alias/fine", fine, false))
	object, lost := b.object(s, 2, ""), b.object(s, 1, "")
	_, err := s.ScheduleDeletion(t.Context(), fine, 7)
	b.ok(err)
	for key := range b.m.Rows() {
		if strings.HasSuffix(key, "/"+bad) || strings.HasSuffix(key, "/bad") || strings.HasPrefix(key, "kms/b/0000000000000001/") {
			b.m.Damage(key, []byte{1, '{', '"', 'x', '"', ':', '1', '}'}) // an unknown field
		}
	}
	b.now = b.now.AddDate(0, 0, 8)
	s = b.gateway()
	if _, err := s.Create(t.Context(), kms.Spec{Account: "another"}); err != nil {
		t.Errorf("create a key: %v", err)
	}
	if _, err := s.RecoveryKeys(t.Context()); err != nil {
		t.Errorf("copies for the drives: %v", err)
	}
	list, _, err := s.Keys(t.Context(), "", "", 100)
	if err != nil || len(list) != 4 || !slices.ContainsFunc(list, func(k *kms.Key) bool { return k.ID == bad && k.Damaged }) {
		t.Errorf("list the keys: %d, %v", len(list), err)
	}
	if text, err := s.Export(t.Context()); err != nil || !bytes.Contains(text, []byte(`"damaged":["`+bad+`"]`)) {
		t.Errorf("export the keys: %v", err)
	}
	if as, _, err := s.Aliases(t.Context(), "root-id", "", "", 100); err != nil || len(as) != 1 {
		t.Errorf("list the aliases: %+v, %v", as, err)
	}
	for i := range 2 { // the second time, the store's own key has a version that the damaged bucket key may need
		b.tend(s)
		if !b.deleted(s, fine) {
			t.Error("a key is not deleted although it is due")
		}
		if i == 0 {
			_, err := s.Rotate(t.Context(), "store")
			b.ok(err)
		}
	}
	b.reads(b.gateway(), object)
	if k, err := s.Key(t.Context(), "", "store"); err != nil || len(k.Versions) != 2 {
		t.Errorf("the store's own key has lost the version that sealed bucket key %s: %+v, %v", lost.id, k, err)
	}
	b.ok(s.RemoveAlias(t.Context(), "root-id", "alias/bad"))
}

// TestDamagedDefaultAlias: an account whose alias/aws/s3 cannot be read gets a new key for new objects.
func TestDamagedDefaultAlias(t *testing.T) {
	b := newBench(t)
	who := kms.Caller{Account: "root-id", Action: "kms:GenerateDataKey"}
	before, err := b.gateway().Find(t.Context(), who, "")
	b.ok(err)
	b.m.Damage("kms/a/"+number("root-id")+"/aws/s3", []byte("?"))
	after, err := b.gateway().Find(t.Context(), who, "")
	if err != nil || after == before {
		t.Errorf("%s, then %s: %v", before, after, err)
	}
	if _, err := b.gateway().Find(t.Context(), who, before); err != nil {
		t.Errorf("the key before: %v", err)
	}
}

// TestOneKeyHoldsUpNoOthers: a key that cannot be rotated because it has too many versions does not keep others from
// being deleted and rotated.
func TestOneKeyHoldsUpNoOthers(t *testing.T) {
	b := newBench(t)
	s := b.gateway()
	ids := []string{idOf(b.key(s)), idOf(b.key(s)), idOf(b.key(s))}
	slices.Sort(ids) // the order in which Tend processes them
	b.ok(s.SetRotation(t.Context(), ids[0], 90))
	b.ok(s.SetRotation(t.Context(), ids[2], 90))
	b.versions(ids[0], func(list []any) []any { return slices.Repeat(list, 1000) })
	_, err := s.ScheduleDeletion(t.Context(), ids[1], 7)
	b.ok(err)
	b.now = b.now.AddDate(0, 0, 91)
	b.tend(s)
	if !b.deleted(s, ids[1]) {
		t.Error("not deleted")
	}
	if k, err := s.Key(t.Context(), "", ids[2]); err != nil || len(k.Versions) != 2 {
		t.Errorf("not rotated: %+v, %v", k, err)
	}
}

// services creates a key in each of the named services.
func (b *bench) services(s *kms.Service, names ...string) (ids []string) {
	b.Helper()
	for _, name := range names {
		b.ok(s.PutService(b.Context(), &kms.ExternalService{Name: name, Kind: kms.KindVault, URL: "https://127.0.0.1:1"}, ""))
		k, err := s.Create(b.Context(), kms.Spec{Account: "root-id", Service: name, Remote: "payments"})
		b.ok(err)
		ids = append(ids, k.ID)
	}
	return ids
}

// TestHungServiceCostsNoOthers: a key service that hangs does not delay requests for keys in another one, no matter how
// many requests wait for it.
func TestHungServiceCostsNoOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, hung := newBench(t), &vault{}
		b.open = func(o *kms.ExternalService) (kms.Wrapper, error) {
			if o.Name == "hung" {
				return hung, nil
			}
			return &vault{}, nil
		}
		s := b.gateway()
		ids := b.services(s, "fine", "hung")
		for range 40 {
			k, err := s.Create(t.Context(), kms.Spec{Account: "root-id", Service: "hung", Remote: "payments"})
			b.ok(err)
			ids = append(ids, k.ID)
		}
		hung.hangs.Store(true)
		var waiting sync.WaitGroup
		for _, id := range ids[1:] {
			waiting.Go(func() { _, _, _ = s.GenerateDataKey(t.Context(), id, 32, nil) })
		}
		waiting.Go(func() { _, _ = s.Rotate(t.Context(), ids[1]) })
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		_, _, err := s.GenerateDataKey(t.Context(), ids[0], 32, nil)
		if err == nil {
			_, err = s.Rotate(t.Context(), ids[0])
		}
		if took := time.Since(began); err != nil || took > time.Second {
			t.Errorf("a key at a service that works: after %v: %v", took, err)
		}
		waiting.Wait()
	})
}

// TestBadRemoteKeyCostsNoOthers: a key that its service immediately fails to use does not affect other keys in the same
// service.
func TestBadRemoteKeyCostsNoOthers(t *testing.T) {
	b := newBench(t)
	v := &picky{}
	b.open = func(*kms.ExternalService) (kms.Wrapper, error) { return v, nil }
	s := b.gateway()
	ids := b.services(s, "a")
	k, err := s.Create(t.Context(), kms.Spec{Account: "other-id", Service: "a", Remote: "payments?bad"})
	b.ok(err)
	v.fails.Store(true)
	if _, _, err := s.GenerateDataKey(t.Context(), k.ID, 32, nil); err == nil {
		t.Error("the bad key works")
	}
	if _, _, err := s.GenerateDataKey(t.Context(), ids[0], 32, nil); err != nil {
		t.Errorf("another key: %v", err)
	}
}

// picky is a key service that can fail with one of its keys.
type picky struct {
	vault
	fails atomic.Bool
}

func (p *picky) Wrap(ctx context.Context, key string, text []byte) ([]byte, error) {
	name, bad := strings.CutSuffix(key, "?bad")
	if bad && p.fails.Load() {
		return nil, errs.New(errs.Unavailable, "", "vault", "500 internal error")
	}
	return p.vault.Wrap(ctx, name, text)
}

// TestServiceIsRemovedWhileAKeyIsCreated: there is never a key whose service has been removed.
func TestServiceIsRemovedWhileAKeyIsCreated(t *testing.T) {
	b := newBench(t)
	b.open = func(*kms.ExternalService) (kms.Wrapper, error) { return &vault{}, nil }
	s := b.gateway()
	b.ok(s.PutService(t.Context(), &kms.ExternalService{Name: "a", Kind: kms.KindVault, URL: "https://127.0.0.1:1"}, ""))
	b.m.Before = func(*metapb.ChangeIdentitiesOp) { // the search for keys is over
		b.m.Before = nil
		_, err := s.Create(t.Context(), kms.Spec{Account: "root-id", Service: "a", Remote: "payments"})
		b.ok(err)
	}
	if err := s.RemoveService(t.Context(), "a"); !kms.Is(err, kms.StoreHasKeys) {
		t.Errorf("removed: %v", err)
	}
}
