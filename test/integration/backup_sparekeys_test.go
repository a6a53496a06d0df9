//go:build integration

package integration

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/drive/salvage"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// salvagedKey returns an encrypted object from the drives alone, as 'cairn salvage get' does.
func (w *backupWorld) salvagedKey(key string) ([]byte, error) {
	w.t.Helper()
	found, err := harness.Salvage(w.t.Context(), w.fs, "/data", w.drives(), salvage.Filter{Prefix: key})
	if err != nil {
		return nil, err
	}
	var body []byte
	for _, o := range found {
		if !o.Whole() {
			return nil, errors.New(o.Lacks)
		}
		body = append(body, o.Body...)
	}
	return body, nil
}

// TestKeysSinceTheBackup restores a backup, and expects that the drives keep the keys of what was written after it.
// They keep the data, until 'cairn salvage release'.
func TestKeysSinceTheBackup(t *testing.T) {
	tier.Integration(t)
	s := seed.Of(t)
	for name, first := range map[string]bool{"one master key is newer": true, "all keys are newer": false} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(s, 40))
				w := &backupWorld{t: t, fs: memfs.New()}
				w.open()
				put := func(key string, mode metapb.Encryption_Mode) []byte {
					body := testkit.RandomBytes(rnd, 50_000)
					if _, err := w.c.Objects.PutObject(t.Context(), harness.Account, &objects.PutInput{
						Bucket: "bucket", Key: storage.Key(key), Body: harness.NewBody(body), Encryption: &objects.EncryptionInput{Mode: mode},
					}); err != nil {
						t.Fatal(err)
					}
					return body
				}
				if first {
					put("before", metapb.Encryption_SSE_S3)
				}
				w.backup("/backup", false)
				want := put("since", metapb.Encryption_SSE_KMS)
				time.Sleep(10 * time.Second) // the drives get the keys
				w.close()
				w.lose(w.fs)
				if got, err := w.salvagedKey("since"); err != nil || !bytes.Equal(got, want) {
					t.Fatalf("before the restore: %v", err)
				}
				if err := w.restore(w.fs, "/backup", false); err != nil {
					t.Fatal(err)
				}
				w.open()
				put("after", metapb.Encryption_SSE_S3) // needs a key of the restored store
				time.Sleep(time.Minute)                // the drives must keep the newer keys
				if got, err := w.salvagedKey("since"); err != nil || !bytes.Equal(got, want) {
					t.Errorf("after the restore: %v", err)
				}
				wait.Until(t, time.Hour, "the drives were searched", func() bool { return w.c.Controller.Topology().Relink == 0 })
				if released, err := w.c.Relinker.ReleaseUnnamed(t.Context()); err != nil || !released {
					t.Fatal(released, err)
				}
				wait.Until(t, 5*time.Minute, "the drives drop the keys after 'cairn salvage release'", func() bool {
					_, err := w.salvagedKey("since")
					return err != nil
				})
				w.close()
			})
		})
	}
}
