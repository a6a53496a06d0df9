//go:build integration

package integration

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// What objects say: of buckets that encrypt, and of one that does not.
const (
	secret = "Feuerwehrhauptmann"
	plain  = "Milchmaedchenrechnung"
)

// vault is a store on three drives with objects of all shapes.
type vault struct {
	*testing.T
	fs *memfs.Mem
	c  *core.Core
}

const vaultDay = time.Minute // of lifecycle rules and restored copies

func (v *vault) open() {
	v.Helper()
	v.c = harness.MustOpen(v, harness.Options{FS: v.fs, Dir: "/data", Zones: 3, DrivesPerZone: 1, Workers: true,
		Config: func(cfg *config.Config) { cfg.LifecycleDay = vaultDay }})
}

func (v *vault) bucket(name string, encrypted bool) {
	v.Helper()
	if err := v.c.Objects.CreateBucket(v.Context(), harness.Account, name, objects.BucketOptions{Region: "us-east-1", Encrypted: encrypted}); err != nil {
		v.Fatal(err)
	}
}

func body(text string, n int) []byte { return bytes.Repeat([]byte(text+" "), n/len(text)+1)[:n] }

// shapes are in a row, copied, and in stripes.
var shapes = []int{200, 9_000, 1_500_000}

// fill puts objects of all shapes and classes, twice, so that one of each is garbage.
func (v *vault) fill(bucket, prefix, text string) {
	v.Helper()
	for range 2 {
		for i, n := range shapes {
			for _, class := range []string{"", "GLACIER"} {
				in := &objects.PutInput{Bucket: bucket, Key: storage.Key(fmt.Sprint(prefix, class, i)), Body: harness.NewBody(body(text, n)), Attributes: &metapb.Attributes{StorageClass: class}}
				if _, err := v.c.Objects.PutObject(v.Context(), harness.Account, in); err != nil {
					v.Fatal(err)
				}
			}
		}
	}
}

// read reads all that fill has put, what is archived once it is restored.
func (v *vault) read(bucket, prefix, text string) {
	v.Helper()
	b := harness.Bucket{Core: v.c, Name: bucket}
	for i, n := range shapes {
		for _, class := range []string{"", "GLACIER"} {
			key := fmt.Sprint(prefix, class, i)
			got, err := b.Get(v.Context(), key)
			if errs.Is(err, errs.InvalidObjectState) {
				_, err = v.c.Objects.RestoreObject(v.Context(), harness.Account, objects.VersionRef{Bucket: bucket, Key: storage.Key(key)}, objects.RestoreRequest{Days: 100, Tier: "Expedited"})
				if err == nil {
					time.Sleep(vaultDay)
					got, err = b.Get(v.Context(), key)
				}
			}
			if err != nil || !bytes.Equal(got, body(text, n)) {
				v.Fatalf("%s/%s: %d bytes of %d, %v", bucket, key, len(got), n, err)
			}
		}
	}
}

// lies names the files that have a text.
func (v *vault) lies(text string) []string {
	v.Helper()
	return find(v.T, v.fs, "/data", []byte(text))
}

func (v *vault) hidden(when string) {
	v.Helper()
	if found := v.lies(secret); len(found) > 0 {
		v.Errorf("%s, what objects say lies in %q", when, found)
	}
}

// TestNoContent: no file on any drive has a plain byte of an encrypted object, whatever became of it: overwritten,
// archived, restored, made again on an empty drive. What was plain before its bucket was encrypted goes, too.
func TestNoContent(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		v := &vault{T: t, fs: memfs.New()}
		v.open()
		v.bucket("new", true)
		v.bucket("old", false)
		v.fill("new", "a/", secret)
		v.fill("old", "a/", plain)
		if len(v.lies(plain)) == 0 {
			t.Fatal("the search finds nothing where there is something")
		}
		v.hidden("just written")
		v.read("new", "a/", secret)
		v.hidden("restored")
		r := &metapb.LifecycleRule{Id: "cold", Filter: &metapb.LifecycleFilter{}, Transitions: []*metapb.LifecycleTransition{{Days: 1, StorageClass: "GLACIER"}}}
		if err := v.c.Objects.PutBucketLifecycle(t.Context(), harness.Account, "new", &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{r}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(4 * vaultDay)
		v.hidden("archived, with garbage removed")
		const drive = "/data/zone-b/drive-1"
		closed(t, v.c)
		if err := errors.Join(v.fs.RemoveAll(drive), v.fs.MkdirAll(drive, 0o755)); err != nil {
			t.Fatal(err)
		}
		v.open()
		time.Sleep(3 * time.Minute)
		waitRebuilt(t, v.c)
		if len(find(t, v.fs, drive+"/extents", []byte(plain))) == 0 { // of three drives each has all large objects; archived ones are small here, once they are compressed
			t.Error("the drive has nothing minutes after it came back")
		}
		v.hidden("after a repair")
		v.read("new", "a/", secret)
		v.hidden("restored again")
		if _, err := v.c.EncryptAll(t.Context(), "old", false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(15 * time.Minute)
		wait.Met(time.Hour, func() bool {
			return !slices.ContainsFunc(v.lies(plain), func(path string) bool { return strings.HasSuffix(path, ".extent") })
		})
		v.read("old", "a/", plain)
		for range 2 { // the log of before is there until the next start
			closed(t, v.c)
			v.open()
		}
		for _, path := range v.lies(plain) {
			if strings.HasSuffix(path, ".extent") {
				t.Errorf("what was encrypted where it lay is still in %s", path)
			} else {
				t.Logf("of what lay in rows something is left in %s", path)
			}
		}
		closed(t, v.c)
	})
}
