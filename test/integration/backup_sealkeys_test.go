//go:build integration

package integration

import (
	"bytes"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/storage/codec/seal"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

// TestBackupBeforeAnotherSealKey restores a backup from before the operator replaced the seal key as docs/guides/encryption-keys.md says,
// and threw the old one away. Only the drives have the keys as the new seal key opens them.
func TestBackupBeforeAnotherSealKey(t *testing.T) {
	tier.Integration(t)
	s := seed.Of(t)
	one, two := strings.Repeat("11", 32), strings.Repeat("22", 32)
	t.Setenv("CAIRN_SEAL_KEY", one)
	seals := func(string) ([]seal.Key, error) { return (&config.Config{}).SealKeys() }
	bubble.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(s, 42))
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		want := testkit.RandomBytes(rnd, 50_000)
		if _, err := w.c.Objects.PutObject(t.Context(), harness.Account, &objects.PutInput{Bucket: "bucket", Key: "k", Body: harness.NewBody(want), Encryption: &objects.EncryptionInput{Mode: metapb.Encryption_SSE_S3}}); err != nil {
			t.Fatal(err)
		}
		w.want("k", want)
		w.backup("/backup", false)

		os.Setenv("CAIRN_SEAL_KEY", two+","+one)
		if err := w.c.Keys.RotateSeal(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute) // the keys of encrypted metadata follow
		os.Setenv("CAIRN_SEAL_KEY", two)
		time.Sleep(10 * time.Second)
		w.want("k", want)
		w.close()
		w.lose(w.fs)
		if keys, err := escrow.RecoveryKeysOf(w.fs, w.drives()[0], seals); err != nil || len(keys) == 0 {
			t.Fatalf("the drives do not have the keys: %v", err)
		}
		if err := w.restore(w.fs, "/backup", false); err != nil {
			t.Fatal(err)
		}
		w.open()
		got, err := w.b.Get(t.Context(), "k")
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("after the restore: %v", err)
		}
		time.Sleep(time.Minute)
		w.close()
		if keys, err := escrow.RecoveryKeysOf(w.fs, w.drives()[0], seals); err != nil || len(keys) == 0 {
			t.Errorf("and the drives do not have the keys any more: %v", err)
		}
	})
}
