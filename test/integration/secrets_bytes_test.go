//go:build integration

package integration

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// text stands in all bodies here, everywhere.
const text = "what nobody may read "

// secretSizes of bodies: copied, in one stripe and in several. What lies in rows is in the metadata's files until those are
// written anew (docs/guides/encryption.md).
var secretSizes = [...]int{5000, 300_000, 2_500_000}

func bodies(t *testing.T, c *core.Core, what string, read bool) {
	t.Helper()
	b := harness.Bucket{Core: c, Name: "bucket"}
	for i, n := range secretSizes {
		for _, class := range []string{"", "GLACIER"} {
			key := fmt.Sprintf("%s-%s-%d", what, class, i)
			body := bytes.Repeat([]byte(text), n/len(text))
			if !read {
				in := &objects.PutInput{Bucket: b.Name, Key: storage.Key(key), Body: harness.NewBody(body), Attributes: &metapb.Attributes{StorageClass: class}}
				if _, err := c.Objects.PutObject(t.Context(), harness.Account, in); err != nil {
					t.Fatal(err)
				}
			} else if class == "" {
				if got, err := b.Get(t.Context(), key); err != nil || !bytes.Equal(got, body) {
					t.Fatalf("%s: %d bytes, %v", key, len(got), err)
				}
			}
		}
	}
}

// TestNoBytes: once a bucket was encrypted where it lies, no file on any drive has a byte of it, also not after a drive
// was lost and filled again, and after objects went to an archive.
func TestNoBytes(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		fs := memfs.New()
		start := func() *core.Core {
			return harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 3, DrivesPerZone: 1, Workers: true,
				Config: func(cfg *config.Config) { cfg.LifecycleDay = time.Minute }})
		}
		c := start()
		makePlainBucket(t, c, "bucket")
		bodies(t, c, "old", false)
		if found := find(t, fs, "/data", []byte(text)); len(found) == 0 {
			t.Fatal("the search finds nothing where there is something")
		}
		none := func(when string) {
			t.Helper()
			bodies(t, c, "old", true)
			if found := find(t, fs, "/data", []byte(text)); len(found) > 0 {
				t.Errorf("%s: %q", when, found)
			}
		}
		if _, err := c.EncryptAll(t.Context(), "bucket", false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(15 * time.Minute)
		wait.Met(time.Hour, func() bool { return len(find(t, fs, "/data", []byte(text))) == 0 })
		none("after it was encrypted")
		bodies(t, c, "new", false)
		none("after more was written")

		closed(t, c)
		drives, err := fs.List("/data/zone-a")
		if err != nil || len(drives) != 1 {
			t.Fatal(drives, err)
		}
		drive := "/data/zone-a/" + drives[0]
		if err := fs.RemoveAll(drive); err != nil {
			t.Fatal(err)
		}
		if err := vfsx.MakeDir(fs, drive); err != nil {
			t.Fatal(err)
		}
		c = start()
		time.Sleep(15 * time.Minute)
		waitRebuilt(t, c)
		none("after a drive was filled again")

		rules := &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{{Id: "cold", Filter: &metapb.LifecycleFilter{Prefix: "new"}, Transitions: []*metapb.LifecycleTransition{{Days: 1, StorageClass: "GLACIER"}}}}}
		if err := c.Objects.PutBucketLifecycle(t.Context(), harness.Account, "bucket", rules); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Minute)
		wait.Until(t, 30*time.Minute, "the object is archived", func() bool {
			o, err := c.Objects.HeadObject(t.Context(), harness.Account, &objects.GetInput{Bucket: "bucket", Key: "new--2"})
			testkit.Must(t, err)
			return o.Attributes.StorageClass == "GLACIER"
		})
		none("after objects were archived")
		closed(t, c)
	})
}
