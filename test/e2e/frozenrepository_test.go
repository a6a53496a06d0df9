//go:build e2e

package e2e

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/test/testkit"
	"cairn/test/testkit/provider"
)

func TestFrozenRepositoryRestores(t *testing.T) {
	withRepositories := slices.DeleteFunc(allReleases(), func(r release) bool { return r.format < 7 })
	sideBySide(t, withRepositories, func(t *testing.T, from release) {
		restoreFrozenRepository(t, frozenFile(frozenDir, from, frozenRepository))
	})
}

// freezeRepository has a release fill a store and back it up, and packs the files of the provider's bucket.
func freezeRepository(t *testing.T, file string, r release) {
	p := startFrozenNodes(t, r, frozenNodes(r, frozenProcess))[0]
	e := &everything{t: t, p: p, content: repeatingBytes, encryptedSize: 1500, frozen: true, small: true}
	e.fill()
	e.bucketWithSettings(frozenRepository)
	e.bucketWithHistory()
	m := manifest{Responses: e.look(), UserAccessKey: e.user.access, UserSecretKey: e.user.secret}

	cloud := startCloud(t, provider.AWS())
	cloud.register(p)
	cloud.attach(p, backupBucket, "backup", "start", "cloud/"+backupBucket)
	p.awaitRound()
	p.stop(startTimeout)
	passphrase, err := os.ReadFile(cloud.passphraseFile(backupBucket))
	testkit.Must(t, err)
	m.Passphrase = string(passphrase)
	packFrozen(t, file, m, map[string]string{string(frozenRepository): cloud.download(backupBucket)})
}

// restoreFrozenRepository restores a store from an archive of freezeRepository, and brings its data home.
func restoreFrozenRepository(t *testing.T, file string) {
	dir := t.TempDir()
	m := unpackFrozen(t, file, dir)
	cloud := startCloud(t, provider.AWS())
	cloud.upload(backupBucket, os.DirFS(filepath.Join(dir, string(frozenRepository))))
	testkit.Must(t, os.WriteFile(cloud.passphraseFile(backupBucket), []byte(m.Passphrase), 0o600))

	p := cloud.restore(backupBucket)
	p.start()
	p.mustAdmin("confirm")
	p.awaitOffsiteBytes(0)
	cloud.disconnect()
	e := &everything{
		t: t, want: m.Responses, frozen: true, content: repeatingBytes, user: endpoint{access: m.UserAccessKey, secret: m.UserSecretKey},
	}
	e.same(p, "after the restore")
}

// download copies the files of a bucket into a new directory, and returns that.
func (c *cloud) download(bucket string) string {
	c.t.Helper()
	dir, client := c.t.TempDir(), c.store.client()
	keys, _ := listKeys(c.t, client, &s3.ListObjectsV2Input{Bucket: &bucket})
	for _, key := range keys {
		got, err := client.GetObject(c.t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: &key})
		testkit.Must(c.t, err)
		content, err := io.ReadAll(got.Body)
		testkit.Must(c.t, err)
		testkit.Must(c.t, got.Body.Close())
		path := filepath.Join(dir, key)
		testkit.Must(c.t, os.MkdirAll(filepath.Dir(path), 0o700))
		testkit.Must(c.t, os.WriteFile(path, content, 0o600))
	}
	return dir
}

// upload creates a bucket with the files.
func (c *cloud) upload(bucket string, files fs.FS) {
	c.t.Helper()
	c.store.mustAdmin("bucket", "create", bucket)
	testkit.Must(c.t, fs.WalkDir(files, ".", func(key string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(files, key)
		if err == nil {
			put(c.t, c.store.client(), bucket, key, content)
		}
		return err
	}))
}
