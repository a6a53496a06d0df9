package kms_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path"
	"testing"

	"cairn/s3api/kms"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

// follow gives a store the keys of its primary.
func (b *bench) follow(primary *kms.Service) {
	b.Helper()
	all, err := primary.Descriptions(b.Context())
	b.ok(err)
	for id, text := range all {
		b.ok(b.gateway().Adopt(b.Context(), id, text, true))
	}
	b.ok(b.gateway().DropAliases(b.Context(), all))
}

func (b *bench) find(name string) (string, error) {
	return b.gateway().Find(b.Context(), kms.Caller{Account: "root-id", Action: "kms:Decrypt"}, name)
}

func TestSecondaryFollowsTheAliasesOfThePrimary(t *testing.T) {
	west, east := newBench(t), newBench(t)
	s := west.gateway()
	first, second, own := west.key(s), west.key(s), east.key(east.gateway())
	wants := func(alias, key string) {
		t.Helper()
		if got, err := east.find(alias); got != key {
			t.Fatalf("%s is %q (%v), want %q", alias, got, err, key)
		}
	}
	east.ok(east.gateway().SetAlias(t.Context(), "root-id", "alias/own", path.Base(own), false))
	west.ok(s.SetAlias(t.Context(), "root-id", "alias/own", path.Base(first), false))
	west.ok(s.SetAlias(t.Context(), "root-id", "alias/pay", path.Base(first), false))
	east.follow(s)
	wants("alias/pay", first)
	west.ok(s.SetAlias(t.Context(), "root-id", "alias/pay", path.Base(second), true))
	east.follow(s)
	wants("alias/pay", second)
	west.ok(s.RemoveAlias(t.Context(), "root-id", "alias/pay"))
	east.follow(s)
	wants("alias/pay", "")
	wants("alias/own", own)
}

func TestSecondaryFollowsThePolicyButNoOlderState(t *testing.T) {
	west, east := newBench(t), newBench(t)
	s := west.gateway()
	key := west.key(s)
	id := path.Base(key)
	old, err := s.Descriptions(t.Context())
	west.ok(err)
	west.ok(s.SetPolicy(t.Context(), id, fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":%q,"Resource":"*"}]}`, "kms:Decrypt"), kms.Caller{}))
	east.follow(s)
	east.ok(east.gateway().Adopt(t.Context(), id, old[id], true))
	_, err = east.find(key)
	east.refused("the policy", err, s3err.AccessDenied)

	for _, text := range []string{"", "{}", `{"row":{"account":"a"},"aliases":["aws/s3"]}`} {
		if err := east.gateway().Adopt(t.Context(), id, []byte(text), true); !errs.Is(err, errs.InvalidArgument) {
			t.Errorf("adopting %s returned %v, want InvalidArgument", text, err)
		}
	}
}

// The secondary's objects stay readable, and what the primary has sealed becomes readable.
func TestImportAddsTheMaterialToAnAdoptedKey(t *testing.T) {
	west, east := newBench(t), newBench(t)
	s := west.gateway()
	key := west.key(s)
	all, err := s.Descriptions(t.Context())
	west.ok(err)
	if text := all[path.Base(key)]; !json.Valid(text) || bytes.Contains(text, []byte("versions")) {
		t.Fatalf("the description is %s", text)
	}
	east.follow(s)
	replica := east.object(east.gateway(), 1, key)
	plain, sealed, _, err := s.DataKey(t.Context(), key, nil)
	west.ok(err)
	export, err := s.Export(t.Context(), path.Base(key))
	west.ok(err)
	_, err = east.gateway().Import(t.Context(), export)
	east.ok(err)
	east.reads(east.gateway(), replica)
	if got, err := east.gateway().OpenDataKey(t.Context(), key, sealed, nil); err != nil || *got != *plain {
		t.Fatal(err)
	}
}

func TestKeyOfAServiceGetsNoLocalMaterial(t *testing.T) {
	west, east := newBench(t), newBench(t)
	west.open = func(*kms.ExternalService) (kms.Wrapper, error) { return &vault{}, nil }
	east.open = west.open
	s := west.gateway()
	id := west.services(s, "vault")[0]
	all, err := s.Descriptions(t.Context())
	west.ok(err)
	if err := east.gateway().Adopt(t.Context(), id, all[id], true); !errs.Is(err, errs.InvalidArgument) {
		t.Fatalf("got %v without the service, want InvalidArgument", err)
	}
	east.services(east.gateway(), "vault")
	east.follow(s)
	_, err = east.find(id)
	east.ok(err)
}
