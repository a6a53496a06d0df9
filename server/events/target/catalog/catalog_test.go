package catalog

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

func TestSeal(t *testing.T) {
	key, other := seal.Key{1}, seal.Key{2}
	st := &metapb.SysTarget{Name: "a", Secrets: []*metapb.SealedKV{}}
	want := map[string]string{"password": "hush", "token": "", "key-pem": strings.Repeat("k", 5000)}
	for name, secret := range want {
		sealed := Seal(key, "a", name, secret)
		if secret != "" && strings.Contains(string(sealed), secret) {
			t.Error("not sealed at all")
		}
		st.Secrets = append(st.Secrets, &metapb.SealedKV{Name: name, Sealed: sealed})
	}
	got, err := Unseal(key, st)
	if err != nil || !maps.Equal(got, want) {
		t.Fatal(got, err)
	}
	first := Seal(key, "a", "x", "same")
	if second := Seal(key, "a", "x", "same"); string(first) == string(second) {
		t.Error("the nonce is the same twice")
	}
	corrupt := func(what string, k seal.Key, st *metapb.SysTarget) {
		t.Helper()
		if got, err := Unseal(k, st); !errs.Is(err, errs.Corrupt) || got != nil || strings.Contains(err.Error(), "hush") {
			t.Error(what, got, err)
		}
	}
	corrupt("another key", other, st)
	corrupt("another target", key, &metapb.SysTarget{Name: "b", Secrets: st.Secrets})
	one := func(name string, sealed []byte) *metapb.SysTarget {
		return &metapb.SysTarget{Name: "a", Secrets: []*metapb.SealedKV{{Name: name, Sealed: sealed}}}
	}
	corrupt("another setting", key, one("y", first))
	for i := range first {
		changed := slices.Clone(first)
		changed[i] ^= 1
		corrupt("a byte changed", key, one("x", changed))
		corrupt("cut", key, one("x", first[:i]))
	}
	if got, err := Unseal(key, &metapb.SysTarget{Name: "a"}); err != nil || len(got) != 0 {
		t.Error(got, err)
	}
}

func TestMeant(t *testing.T) {
	names := []string{"cert-file", "key-file", "url"}
	for wrong, want := range map[string]string{
		"cert-fil": " (did you mean cert-file?)", "xyzzyxyzzy": "", "url_": " (did you mean url?)", strings.Repeat("a", 100): "",
	} {
		if got := meant(wrong, names); got != want {
			t.Errorf("%s: %q, want %q", wrong, got, want)
		}
	}
}
