package crypt

import (
	"crypto/hmac"
	"crypto/sha256"
	"strings"
	"testing"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
)

func TestDerive(t *testing.T) {
	by := [32]byte{1, 2, 3}
	for _, text := range []string{"", "a", strings.Repeat("long ", 300)} {
		h := hmac.New(sha256.New, by[:])
		h.Write([]byte(text))
		if got := derive(&by, append(make([]byte, sha256.BlockSize, deriveBytes), text...)); !hmac.Equal(got[:], h.Sum(nil)) {
			t.Errorf("of %d bytes it is not HMAC-SHA256", len(text))
		}
	}
}

// TestRemembered checks that data keys are remembered while they are used, and that nothing can be decrypted that could
// not be decrypted otherwise.
func TestRemembered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, by := New(repeated{}, ahead), &[32]byte{1}
		at := KeyBinding{Owner: storage.Owner{Bucket: 1, Key: "some/key"}, Size: 4096}
		sealed := NewKey().Seal(by, at)
		open := func(id string, at KeyBinding) *Key {
			t.Helper()
			k, err := c.Open(by, id, sealed, at)
			if err != nil {
				t.Fatal(err)
			}
			return k
		}
		first := open("a", at)
		if open("a", at) != first {
			t.Error("it is opened anew at once")
		}
		if open("b", at) == first {
			t.Error("what one bucket key has opened is had with another one")
		}
		for what, other := range map[string]KeyBinding{
			"key":    {Owner: storage.Owner{Bucket: 1, Key: "other/key"}, Size: 4096},
			"write":  {Owner: storage.Owner{Bucket: 1, Key: "some/key", Write: storage.WriteID{1}}, Size: 4096},
			"bucket": {Owner: storage.Owner{Bucket: 2, Key: "some/key"}, Size: 4096},
			"part":   {Owner: at.Owner, Part: 1, Size: 4096},
			"size":   {Owner: at.Owner, Size: 4095},
		} {
			if _, err := c.Open(by, "a", sealed, other); !errs.Is(err, errs.Corrupt) {
				t.Errorf("it opens for another %s: %v", what, err)
			}
		}
		c.Forget(1, "a")
		second := open("a", at)
		if second == first {
			t.Error("it is not forgotten")
		}
		for range 10 {
			time.Sleep(rememberFor / 2)
			if open("a", at) != second {
				t.Error("it is forgotten while it is used")
			}
		}
		time.Sleep(2*rememberFor + time.Second)
		m := &c.memory
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.n != 0 || m.keys != nil || m.sweep != nil {
			t.Errorf("%d data keys are remembered that nobody uses", m.n)
		}
	})
}

func TestRemembersSome(t *testing.T) {
	c, by := New(repeated{}, ahead), &[32]byte{1}
	for i := range int64(rememberedMax + rememberedMax/2) {
		at := KeyBinding{Owner: storage.Owner{Bucket: storage.BucketID(i % 3)}, Size: i + 1}
		if _, err := c.Open(by, "a", NewKey().Seal(by, at), at); err != nil {
			t.Fatal(err)
		}
		n := 0
		for _, of := range c.memory.keys {
			n += len(of)
		}
		if n != c.memory.n || n > rememberedMax || n < min(int(i), rememberedMax/2) {
			t.Fatalf("%d data keys are remembered of %d, and %d counted", n, i+1, c.memory.n)
		}
	}
}
