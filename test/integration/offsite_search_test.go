//go:build integration

package integration

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// startWithTwoObjects returns a store with a backup of "hot", and of "cold", which belongs in a tier.
func startWithTwoObjects(t *testing.T) (*offsiteProvider, *offsiteStore) {
	cloud, s := newProvider(t), startOffsiteStore(t, quickSettings(t.TempDir()))
	_, err := s.s3.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: new("photos")})
	testkit.Must(t, err)
	s.put("hot", 70_000, nil)
	s.put("cold", 70_000, func(in *s3.PutObjectInput) { in.StorageClass = types.StorageClassStandardIa })
	cloud.backUp(s)
	return cloud, s
}

func (p *offsiteProvider) fillTier(s *offsiteStore) {
	p.assignTier(s)
	s.awaitOnlyIn("cloud/acme-cold", true)
}

func (p *offsiteProvider) denyBucket(name string) {
	p.deny.Store(new(func(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/"+name) }))
}

// registerAgain requests a round in each bucket that the store uses.
func (p *offsiteProvider) registerAgain(s *offsiteStore) {
	s.cairn("site", "add", "cloud", "--replace", "--yes", "--endpoint", p.endpoint, "--no-tls", "--access-key", p.root.AccessKey,
		"--secret-key-file", p.secretFile)
}

func (s *offsiteStore) deleteObject(key string) {
	_, err := s.s3.DeleteObject(s.t.Context(), &s3.DeleteObjectInput{Bucket: new("photos"), Key: &key})
	testkit.Must(s.t, err)
}

// wantFound requires that an object is readable when the search has ended.
func (s *offsiteStore) wantFound(key string) {
	s.t.Helper()
	wait.Until(s.t, restorePatience, "the end of the search", func() bool { return !strings.Contains(s.output("verify"), "has not searched") })
	out, err := s.s3.GetObject(s.t.Context(), &s3.GetObjectInput{Bucket: new("photos"), Key: &key})
	if err != nil {
		s.t.Fatalf("a kept round has the data of %s, but: %v\n%s", key, err, s.output("status"))
	}
	testkit.Must(s.t, out.Body.Close())
	if now := s.output("status"); strings.Contains(now, "No bucket has") {
		s.t.Errorf("all data was found, but the status says:\n%s", now)
	}
}

// damage overwrites the files in a folder of the backup, and returns a function that puts them back.
func (p *offsiteProvider) damage(folder string) (repair func()) {
	ctx, bucket, saved := p.t.Context(), new("acme-backup"), map[string][]byte{}
	put := func(key string, data []byte) {
		_, err := p.s3.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: &key, Body: bytes.NewReader(data)})
		testkit.Must(p.t, err)
	}
	list, err := p.s3.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: bucket, Prefix: &folder})
	testkit.Must(p.t, err)
	for _, file := range list.Contents {
		out, err := p.s3.GetObject(ctx, &s3.GetObjectInput{Bucket: bucket, Key: file.Key})
		testkit.Must(p.t, err)
		saved[*file.Key], err = io.ReadAll(out.Body)
		testkit.Must(p.t, err)
		testkit.Must(p.t, out.Body.Close())
		put(*file.Key, make([]byte, *file.Size))
	}
	return func() {
		for key, data := range saved {
			put(key, data)
		}
	}
}

func TestSearchFindsDataThatOnlyAnEarlierBackupRoundHas(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	cloud, original := startWithTwoObjects(t)
	cloud.fillTier(original)
	cloud.denyBucket("acme-cold") // no later tier round
	original.deleteObject("hot")
	original.cairn("backup", "start", "--wait")
	original.Stop()
	cloud.deny.Store(nil)
	cloud.restoreTier().wantFound("hot")
}

func TestSearchFindsDataInABackupThatWasStopped(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	cloud, original := startWithTwoObjects(t)
	original.cairn("backup", "stop")
	cloud.fillTier(original)
	original.Stop()
	cloud.restoreTier().wantFound("hot")
}

func TestSearchClaimsNoAbsenceWhileAFileIsUnreadable(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	for _, folder := range []string{"rounds", "rows"} {
		t.Run(folder, func(t *testing.T) {
			t.Parallel()
			cloud, original := startWithTwoObjects(t)
			cloud.fillTier(original)
			original.Stop()
			repair := cloud.damage(folder + "/")
			restored := cloud.restoreTier()
			restored.awaitStatus("the file cloud/acme-backup/"+folder, "No bucket has")
			if out := restored.output("verify"); strings.Contains(out, "delete the object") {
				t.Errorf("want no advice to delete data that the backup may have, got %s", out)
			}
			restored.awaitStatus("was incomplete", "No bucket has")
			repair()
			restored.output("verify")
			restored.wantFound("hot")
		})
	}
}

func TestRestoredMetadataFindsAnObjectThatWasDeletedAfterItsMoveToATier(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	cloud, original := startWithTwoObjects(t)
	original.cairn("backup", "stop") // a round delays the removal of local copies
	monday := filepath.Join(t.TempDir(), "monday")
	original.cairn("backup", "metadata", "--output", monday)
	cloud.fillTier(original)
	original.awaitNoGarbage()
	original.deleteObject("cold")
	cloud.registerAgain(original)
	original.awaitOnlyIn("cloud/acme-cold", false)
	restored := original.restoreMetadata(monday)
	restored.awaitLoss()
	cloud.assignTier(restored)
	restored.wantFound("cold")
}

// losePacks deletes the data in the bucket of the tier.
func (p *offsiteProvider) losePacks() {
	packs, err := p.s3.ListObjectsV2(p.t.Context(), &s3.ListObjectsV2Input{Bucket: new("acme-cold"), Prefix: new("data/")})
	testkit.Must(p.t, err)
	for _, pack := range packs.Contents {
		_, err := p.s3.DeleteObject(p.t.Context(), &s3.DeleteObjectInput{Bucket: new("acme-cold"), Key: pack.Key})
		testkit.Must(p.t, err)
	}
}

func TestRestoredMetadataFindsDataThatHasComeHomeSince(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	cloud, original := startWithTwoObjects(t)
	original.cairn("backup", "stop") // so that the drives have the only copy
	original.put("sse-c", 70_000, func(in *s3.PutObjectInput) { in.StorageClass = types.StorageClassStandardIa })
	want := describe(t, original.s3)
	cloud.fillTier(original)
	original.awaitNoGarbage()
	monday := filepath.Join(t.TempDir(), "monday")
	original.cairn("backup", "metadata", "--output", monday)
	original.cairn("media", "STANDARD_IA=any", "--yes")
	wait.Until(t, restorePatience, "the return of the data", func() bool { return !strings.Contains(original.output("status"), "acme-cold") })
	cloud.losePacks()
	cloud.denyBucket("acme-")
	restored := original.restoreMetadata(monday)
	restored.cairn("salvage", "relink")
	wantObjects(t, restored.s3, want)
	restored.cairn("media", "STANDARD_IA=any", "--yes")
	restored.cairn("confirm", "--yes")
	wait.Until(t, restorePatience, "the release", func() bool {
		return !strings.Contains(restored.output("salvage", "release", "--yes"), "still searching")
	})
	restored.awaitStatus("healthy", "acme-cold", "salvage release")
	wantObjects(t, restored.s3, want)
}

func TestSearchOnTheDrivesLinksNoLocalCopyThatIsGarbage(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	cloud, original := startWithTwoObjects(t)
	original.cairn("backup", "stop")
	var hasPack atomic.Bool
	cloud.deny.Store(new(func(r *http.Request) bool { // the local copy waits for a round
		if r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, "/acme-cold/data/") {
			hasPack.Store(true)
		}
		return r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, "/acme-cold/rounds/") && hasPack.Load()
	}))
	cloud.assignTier(original)
	wait.Until(t, restorePatience, "the move", func() bool {
		now, err := original.Status(t.Context())
		return err == nil && now.Redundancy.GarbageQueue > 0
	})
	monday := filepath.Join(t.TempDir(), "monday")
	original.cairn("backup", "metadata", "--output", monday)
	restored := original.restoreMetadata(monday)
	wantText(t, restored.cairn("salvage", "relink"), " 0 versions or parts linked")
	cloud.deny.Store(nil)
	restored.cairn("confirm", "--yes")
	cloud.registerAgain(restored)
	restored.awaitNoGarbage()
	restored.wantFound("cold")
}

func TestReleaseKeepsTheDrivesWhileATierLacksData(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	cloud, original := startWithTwoObjects(t)
	original.cairn("backup", "stop") // a round delays the removal of local copies
	cloud.fillTier(original)
	original.awaitNoGarbage()
	monday := filepath.Join(t.TempDir(), "monday")
	original.cairn("backup", "metadata", "--output", monday)
	cloud.losePacks()
	restored := original.restoreMetadata(monday)
	var out string
	wait.Until(t, restorePatience, "the end of the search on the drives", func() bool {
		out = restored.output("salvage", "release", "--yes")
		return !strings.Contains(out, "still searching")
	})
	wantText(t, out, "nothing was released, because the drives may have the only copy")
	cloud.denyBucket("acme-cold")
	if out := restored.output("salvage", "release", "--yes"); !strings.Contains(out, "Try again") || strings.Contains(out, "delete them") {
		t.Errorf("want the advice to wait for a provider that is down, got %s", out)
	}
}

func TestSearchEndsForABackupThatWasRetriedAndThenStopped(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	cloud, original := startWithTwoObjects(t)
	cloud.fillTier(original)
	original.Stop()
	cloud.denyBucket("acme-backup")
	s := cloud.restoreTier()
	s.awaitStatus("has not searched cloud/acme-backup")
	s.cairn("confirm", "--yes")
	cloud.registerAgain(s)
	s.cairn("backup", "stop")
	s.awaitStatus("was incomplete", "has not searched")
}

func TestSiteOfADeletedTierCanBeRemovedAfterARestoreOfMetadata(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	cloud, original := startWithTwoObjects(t)
	original.cairn("backup", "stop")
	cloud.fillTier(original)
	monday := filepath.Join(t.TempDir(), "monday")
	original.cairn("backup", "metadata", "--output", monday)
	cloud.denyBucket("acme-cold")
	s := original.restoreMetadata(monday)
	s.cairn("confirm", "--yes")
	s.deleteObject("cold")
	s.cairn("media", "STANDARD_IA=any", "--yes")
	cloud.registerAgain(s)
	s.awaitStatus("healthy", "acme-cold")
	s.cairn("site", "remove", "cloud", "--yes")
}

func TestTierWhoseSiteARestoreHasRenamedCountsAsTheSamePlace(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	cloud, original := startWithTwoObjects(t)
	cloud.fillTier(original)
	original.cairn("backup", "start", "--wait")
	original.Stop()
	cloud.denyBucket("acme-backup") // so the given key reaches only the tier
	s := cloud.restoreTier()
	cloud.deny.Store(nil)
	cloud.registerAgain(s)
	s.cairn("confirm", "--yes")
	s.cairn("backup", "start", "--wait")
	out := s.output("status") + s.output("verify") + s.output("backup", "list")
	if !strings.Contains(out, "restored-1/acme-cold") || strings.Contains(out, "cloud/acme-cold") {
		t.Errorf("want the tier only under its new name, got:\n%s", out)
	}
}

func TestRestoredMetadataFindsDataThatHasMovedFromOneTierToAnother(t *testing.T) {
	tier.Integration(t)
	t.Parallel()
	cloud, original := startWithTwoObjects(t)
	original.cairn("backup", "stop")
	cloud.fillTier(original)
	monday, secret := filepath.Join(t.TempDir(), "monday"), filepath.Join(t.TempDir(), "passphrase")
	testkit.Must(t, os.WriteFile(secret, []byte("the passphrase of the new tier"), 0o600))
	original.cairn("backup", "metadata", "--output", monday)
	assign := []string{"media", "STANDARD_IA=cloud/acme-new", "--passphrase", "@" + secret, "--yes"}
	original.cairn(assign...)
	original.awaitOnlyIn("cloud/acme-new", true)
	cloud.denyBucket("acme-cold")
	restored := original.restoreMetadata(monday)
	restored.cairn(assign...)
	restored.awaitOnlyIn("cloud/acme-new", true)
	restored.wantFound("cold")
}
