//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

// leftoverName stands in the keys, tags and metadata of all objects of TestUpgradeLeavesNothing.
const leftoverName = "Heuhaufennadel"

// leftovers are the texts there, by what they are: what objects say, by where the released binary puts it, and what
// they are called.
var leftovers = map[string]string{
	"called":                 leftoverName,
	"in a row":               "Feuerwehrhauptmann",
	"copied":                 "Milchmaedchenrechnung",
	"in stripes":             "Donaudampfschifffahrt",
	"in an archive":          "Kaltmamsellenzeugnis",
	"in parts":               "Vierteilungsurteil",
	"overwritten":            "Tintenkillerverbrauch",
	"overwritten in its row": "Radiergummivorrat",
	"of an upload given up":  "Abbruchkantenschutz",
	"of an old version":      "Vorgestrigenverein",
	"of one in its row":      "Ewiggestrigenzirkel",
	"deleted":                "Papierkorbleerung",
	"deleted from its row":   "Aschenbecherinhalt",
}

// lying names the files of the data folder that have one of leftovers, by which.
func (p *process) lying() map[string][]string {
	p.t.Helper()
	found := map[string][]string{}
	err := filepath.WalkDir(p.data, func(path string, f os.DirEntry, err error) error {
		if err == nil && f.IsDir() {
			return nil
		}
		var b []byte
		if err == nil {
			b, err = os.ReadFile(path)
		}
		for what, text := range leftovers {
			if bytes.Contains(b, []byte(text)) {
				found[what] = append(found[what], strings.TrimPrefix(path, p.data))
			}
		}
		if errors.Is(err, os.ErrNotExist) { // removed meanwhile
			return nil
		}
		return err
	})
	if err != nil {
		p.t.Fatal(err)
	}
	return found
}

// leave puts an object of each kind into the store.
func leave(t *testing.T, p *process) {
	t.Helper()
	c := p.client()
	for _, b := range []string{"bucket", "versions"} {
		_, err := c.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &b})
		testkit.Must(t, err)
	}
	_, err := c.PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{Bucket: aws.String("versions"), VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}})
	testkit.Must(t, err)
	body := func(kind string, n int) *bytes.Reader {
		text := leftovers[kind] + " "
		return bytes.NewReader([]byte(strings.Repeat(text, n/len(text)+1)[:n]))
	}
	put := func(bucket, key, kind string, n int, class types.StorageClass) {
		t.Helper()
		_, err := c.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &bucket, Key: aws.String(leftoverName + "/" + key), Body: body(kind, n), StorageClass: class,
			Metadata: map[string]string{"for": leftoverName}, Tagging: aws.String("of=" + leftoverName)})
		testkit.Must(t, err)
	}
	remove := func(key string) {
		t.Helper()
		_, err := c.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: aws.String("bucket"), Key: aws.String(leftoverName + "/" + key)})
		testkit.Must(t, err)
	}
	for i := range 20 {
		n := func(key string) string { return fmt.Sprint(key, i) }
		put("bucket", n("row"), "in a row", 100+i*40, "")
		put("bucket", n("copied"), "copied", 2_000+i*500, "")
		put("bucket", n("archive"), "in an archive", 1000+30_000*i, types.StorageClassGlacier)
		put("bucket", n("over"), "overwritten", 30_000*(i+1), "")
		put("bucket", n("over"), "copied", 5_000, "")
		put("bucket", n("over-row"), "overwritten in its row", 500, "")
		put("bucket", n("over-row"), "in a row", 500, "")
		put("bucket", n("deleted"), "deleted", 30_000*(i+1), "")
		put("bucket", n("deleted-row"), "deleted from its row", 500, "")
		remove(n("deleted"))
		remove(n("deleted-row"))
	}
	for i := range 3 {
		put("bucket", fmt.Sprint("striped", i), "in stripes", 1_500_000*(i+1), "")
		put("versions", "key", "of an old version", 40_000, "")
		put("versions", "row", "of one in its row", 300, "")
	}
	for _, done := range []bool{true, false} {
		kind := map[bool]string{true: "in parts", false: "of an upload given up"}[done]
		key := aws.String(leftoverName + "/" + kind)
		up, err := c.CreateMultipartUpload(t.Context(), &s3.CreateMultipartUploadInput{Bucket: aws.String("bucket"), Key: key})
		testkit.Must(t, err)
		var parts []types.CompletedPart
		for n, size := range []int{5 << 20, 700} {
			o, err := c.UploadPart(t.Context(), &s3.UploadPartInput{Bucket: aws.String("bucket"), Key: key, UploadId: up.UploadId, PartNumber: aws.Int32(int32(n + 1)), Body: body(kind, size)})
			testkit.Must(t, err)
			parts = append(parts, types.CompletedPart{ETag: o.ETag, PartNumber: aws.Int32(int32(n + 1))})
		}
		if done {
			_, err = c.CompleteMultipartUpload(t.Context(), &s3.CompleteMultipartUploadInput{Bucket: aws.String("bucket"), Key: key, UploadId: up.UploadId, MultipartUpload: &types.CompletedMultipartUpload{Parts: parts}})
		} else {
			_, err = c.AbortMultipartUpload(t.Context(), &s3.AbortMultipartUploadInput{Bucket: aws.String("bucket"), Key: key, UploadId: up.UploadId})
		}
		testkit.Must(t, err)
	}
}

// TestUpgradeLeavesNothing: a store that the released binary filled is encrypted where it lies, with its metadata,
// while it runs on. Then no file has a byte of what objects said, were called and were said to be.
func TestUpgradeLeavesNothing(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	p := prepare(t, zones()...).runs(releaseOf(t, "0.1.0").binary)
	p.start()
	leave(t, p)
	p.stop(startTimeout)
	before := p.lying()
	for _, what := range []string{"called", "in a row", "copied", "in stripes", "in parts", "of an old version"} {
		if len(before[what]) == 0 {
			t.Fatalf("the search does not find what is %s", what)
		}
	}
	p.args = append(p.args, "--encrypt-metadata")
	p.runs(build).start()
	p.finalize()
	p.encryptAll()
	const starts = 5
	for n := 1; ; n++ { // tables are written anew while the store runs, logs go with the next start, and the list of tables with the one after that
		p.stop(startTimeout)
		p.start()
		time.Sleep(5 * time.Second)
		left := p.lying()
		if len(left) == 0 {
			t.Logf("nothing is left after %d starts", n)
			break
		}
		if n == starts {
			t.Fatalf("after %d starts there is still something of what is %v", n, left)
		}
	}
	p.wantClean()
}
