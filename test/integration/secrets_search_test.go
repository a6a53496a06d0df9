//go:build integration

package integration

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/kms"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// secretName stands in the keys, tags and metadata of all objects here.
const secretName = "Nadelimheuhaufen"

func openSecretStore(t *testing.T, fs *memfs.Mem, encrypt bool) *core.Core {
	t.Helper()
	return harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 2, Workers: true,
		Tune: harness.EncryptMetadata(encrypt)})
}

// makePlainBucket creates a bucket without default encryption, unless it exists. Each test turns on the encryption that it
// examines, and another layer would hide a leak from the search.
func makePlainBucket(t testing.TB, c *core.Core, name string) harness.Bucket {
	t.Helper()
	err := c.Objects.CreateBucket(t.Context(), harness.Account, name, objects.BucketOptions{Region: "us-east-1"})
	if !errs.Is(err, errs.BucketAlreadyOwned) {
		testkit.Must(t, err)
	}
	return harness.Bucket{Core: c, Name: name}
}

// write puts objects of all forms: in their rows, copied and in stripes.
func write(t *testing.T, c *core.Core, what string) {
	t.Helper()
	makePlainBucket(t, c, "bucket")
	for i := range 60 {
		in := &objects.PutInput{Bucket: "bucket", Key: storage.Key(fmt.Sprintf("%s/%s/%d", what, secretName, i)),
			Body: harness.NewBody(bytes.Repeat([]byte{1}, []int{10, 5000, 300_000}[i%3])),
			Attributes: &metapb.Attributes{User: []*metapb.KV{{Name: "for", Value: secretName}},
				Tags: []*metapb.KV{{Name: "of", Value: secretName}}}}
		if _, err := c.Objects.PutObject(t.Context(), harness.Account, in); err != nil {
			t.Fatal(err)
		}
	}
}

// read reads what write has put.
func read(t *testing.T, c *core.Core, what string) {
	t.Helper()
	b := harness.Bucket{Core: c, Name: "bucket"}
	for i := range 60 {
		body, err := b.Get(t.Context(), fmt.Sprintf("%s/%s/%d", what, secretName, i))
		if err != nil || len(body) != []int{10, 5000, 300_000}[i%3] {
			t.Fatalf("%s %d: %d bytes, %v", what, i, len(body), err)
		}
	}
}

// find names the files that have one of the texts.
func find(t *testing.T, fs *memfs.Mem, dir string, texts ...[]byte) (found []string) {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range names {
		path := dir + "/" + n
		fi, err := fs.Stat(path)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if fi.IsDir() {
			found = append(found, find(t, fs, path, texts...)...)
			continue
		}
		f, err := fs.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(f)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		for _, text := range texts {
			if bytes.Contains(b, text) {
				found = append(found, path)
				break
			}
		}
	}
	return found
}

// TestNoNames: with encrypted metadata nothing on the drives tells what objects are called and what is said of them.
func TestNoNames(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := memfs.New()
		c := openSecretStore(t, fs, true)
		write(t, c, "new")
		read(t, c, "new")
		closed(t, c)
		if found := find(t, fs, "/data", []byte(secretName)); len(found) > 0 {
			t.Errorf("a store that was always encrypted: %q", found)
		}
	})
}

// TestLostKey: without the key of its metadata, and without the copies on the drives, a store does not start, changes
// nothing, and says which file is missing. Who only looks into it leaves it encrypted.
func TestLostKey(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		fs := memfs.New()
		c := openSecretStore(t, fs, true)
		write(t, c, "new")
		closed(t, c)
		const key = "/data/metadata.key"
		if err := fs.Rename(key, "/kept"); err != nil {
			t.Fatal(err)
		}
		for i := range 2 {
			if err := fs.Remove(fmt.Sprintf("/data/zone-a/drive-%d/keys.share", i+1)); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 {
			c, err := harness.Open(t.Context(), harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 2})
			if err == nil || !strings.Contains(err.Error(), "metadata.key: the key of the encrypted metadata is not in the data directory") {
				t.Fatal("without its key:", c, err)
			}
		}
		if _, err := fs.Stat(key); !errors.Is(err, os.ErrNotExist) {
			t.Error("another key took the place of the one that is missing:", err)
		}
		if err := fs.Rename("/kept", key); err != nil {
			t.Fatal(err)
		}
		c = harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 2, Workers: true,
			Env: func(env *core.Env) { env.MustExist = true }})
		read(t, c, "new")
		time.Sleep(10 * time.Minute)
		closed(t, c)
		if found := find(t, fs, "/data", []byte(secretName)); len(found) > 0 {
			t.Errorf("after somebody looked: %q", found)
		}
	})
}

func bucketID(t *testing.T, c *core.Core, name string) (id storage.BucketID) {
	t.Helper()
	if err := c.Meta.Configuration(t.Context(), func(r sysstate.Reader) error {
		b, err := r.BucketByName(name)
		id = storage.BucketID(b.GetId())
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return id
}

func closed(t *testing.T, c *core.Core) {
	t.Helper()
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestNoKeys: with a seal key of the operator's, no file of a store has any encryption key as it is.
func TestNoKeys(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		own := seal.NewKey()
		t.Setenv("CAIRN_SEAL_KEY", hex.EncodeToString(own[:]))
		fs := memfs.New()
		c := openSecretStore(t, fs, false)
		b := makePlainBucket(t, c, "bucket")
		key, err := c.Keys.Create(t.Context(), kms.Spec{Account: config.AccountID("root")})
		if err != nil {
			t.Fatal(err)
		}
		var all [][]byte
		for _, master := range []string{"", key.ARN} {
			k, _, _, err := c.Keys.BucketKey(t.Context(), bucketID(t, c, b.Name), master)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, k[:])
		}
		saved, err := c.Keys.Export(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for part := range strings.SplitSeq(string(saved), `"`) {
			if k, err := base64.StdEncoding.DecodeString(part); err == nil && len(k) == 32 {
				all = append(all, k)
			}
		}
		all = append(all, own[:])
		if len(all) != 6 { // two of the bucket, the ring key, two master keys, the seal key
			t.Fatalf("%d keys", len(all))
		}
		var texts [][]byte
		for _, k := range all {
			texts = append(texts, k, []byte(base64.StdEncoding.EncodeToString(k)), []byte(hex.EncodeToString(k)))
		}
		closed(t, c)
		if found := find(t, fs, "/data", texts...); len(found) > 0 {
			t.Errorf("keys lie in %q", found)
		}
	})
}
