//go:build integration

package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/clitest"
	"cairn/test/testkit/wait"
)

// quickSettings are those of a store whose mover does not pause.
func quickSettings(dir string) config.Config {
	cfg := offsiteConfig(dir)
	cfg.LifecycleDay = 10 * time.Second
	return cfg
}

// startWithBackup returns a filled store with a backup, and its objects.
func startWithBackup(t *testing.T) (cloud *offsiteProvider, s *offsiteStore, want string) {
	cloud, s = newProvider(t), startOffsiteStore(t, quickSettings(t.TempDir()))
	s.fill()
	cloud.backUp(s)
	return cloud, s, describe(t, s.s3)
}

func (p *offsiteProvider) assignTier(s *offsiteStore) {
	s.cairn("media", "STANDARD_IA=cloud/acme-cold", "--passphrase", p.passphrase, "--yes")
}

// awaitOnlyIn waits until the store has data that is only in a bucket, or no longer has any.
func (s *offsiteStore) awaitOnlyIn(location string, want bool) {
	s.t.Helper()
	reached := func() bool {
		now, err := s.Status(s.t.Context())
		return err == nil && slices.ContainsFunc(now.Offsite, func(b status.OffsiteBucket) bool {
			return b.Location == location && b.OnlyBytes > 0 == want
		})
	}
	if !wait.Poll(restorePatience, 200*time.Millisecond, reached) {
		s.t.Fatalf("want %t for data only in %s: %s", want, location, s.output("status"))
	}
}

func TestKeyForOnlyTheBackupLeavesTheTierItsOwn(t *testing.T) {
	t.Parallel()
	cloud, original, want := startWithBackup(t)
	cloud.assignTier(original)
	original.awaitOnlyIn("cloud/acme-cold", true)
	original.cairn("backup", "start", "--wait")
	original.Stop()
	var key admin.UserKey
	testkit.Must(t, json.Unmarshal([]byte(cloud.cairn("user", "create", "safe", "--bucket", "acme-backup", "--read-write", "--json")), &key))
	cfg := offsiteConfig(t.TempDir())
	cairn(t, "restore", "store", "s3://acme-backup", "--endpoint", cloud.endpoint, "--access-key", key.AccessKey,
		"--secret-key-file", file(t, key.SecretKey), "--passphrase", cloud.passphrase, "--data-dir", cfg.DataDir)
	restored := startOffsiteStore(t, cfg)
	cloud.registerAgain(restored)
	wantObjects(t, restored.s3, want)
}

func TestRestoredStoreUsesItsIntactTierAgainWithoutATransfer(t *testing.T) {
	t.Parallel()
	cloud, original, want := startWithBackup(t)
	cloud.assignTier(original)
	original.awaitOnlyIn("cloud/acme-cold", true)
	original.awaitNoGarbage()
	original.cairn("backup", "start", "--wait")
	original.Stop()
	cloud.deny.Store(new(func(r *http.Request) bool {
		return r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, "/acme-cold/data/")
	}))
	cfg := quickSettings(t.TempDir())
	cairn(t, cloud.restore("--data-dir", cfg.DataDir)...)
	restored := startOffsiteStore(t, cfg)
	wantText(t, restored.cairn("confirm", "--yes"), "downloads from the backup what they lack")
	restored.awaitOnlyIn("cloud/acme-cold", true)
	restored.awaitOnlyIn("cloud/acme-backup", false)
	cloud.denyBucket("acme-backup")
	wantObjects(t, restored.s3, want)
}

func TestRestoredMetadataFindsDataThatHasMovedToATierSince(t *testing.T) {
	t.Parallel()
	cloud, original, want := startWithBackup(t)
	original.cairn("backup", "stop") // a round delays the removal of local copies
	monday := filepath.Join(t.TempDir(), "monday")
	original.cairn("backup", "metadata", "--output", monday)
	cloud.assignTier(original)
	original.awaitOnlyIn("cloud/acme-cold", true)
	original.awaitNoGarbage()
	restored := original.restoreMetadata(monday)
	restored.awaitLoss()
	wantText(t, restored.output("verify"), "repeat that 'cairn media' command")
	restored.awaitStatus("repeat that 'cairn media' command", "DATA LOST")
	cloud.assignTier(restored)
	restored.awaitOnlyIn("cloud/acme-cold", true)
	wantObjects(t, restored.s3, want)
	wait.Until(t, 15*time.Second, "no lost objects, before their records are due", func() bool {
		now, err := restored.Status(t.Context())
		return err == nil && now.Redundancy.LostObjects == 0
	})
}

func (s *offsiteStore) awaitNoGarbage() {
	t := s.t
	wait.Until(t, restorePatience, "the removal of the local copy", func() bool {
		now, err := s.Status(t.Context())
		return err == nil && now.Redundancy.GarbageQueue == 0
	})
}

// restoreMetadata puts a backup in place of the metadata, and starts the store again.
func (s *offsiteStore) restoreMetadata(from string) *offsiteStore {
	t := s.t
	s.Stop()

	d := deps()
	d.RestoreMetadata = func(
		ctx context.Context, cfg config.Config, b *backup.Backup, o backup.RestoreOptions, progress func(backup.Progress),
	) (backup.Restored, error) {
		return server.RestoreMetadata(ctx, cfg, server.Env{}, b, o, progress)
	}
	code, out, why := clitest.Run(t.Context(), d, "restore", "metadata", "--from", from, "--replace", "--yes", "--data-dir", s.dir)
	if code != 0 {
		t.Fatalf("the restore has failed: %s%s", out, why)
	}
	return startOffsiteStore(t, quickSettings(s.dir))
}

func (s *offsiteStore) awaitLoss() {
	wait.Until(s.t, restorePatience, "the end of the search on the drives", func() bool {
		return strings.Contains(s.output("verify"), status.KindLost)
	})
}

// output returns what a command prints, whatever its exit code.
func (s *offsiteStore) output(args ...string) string {
	_, out, why := clitest.Run(s.t.Context(), deps(), append(args, "--data-dir", s.dir)...)
	return out + why
}

// awaitStatus waits until the status has one text, and none of the others.
func (s *offsiteStore) awaitStatus(want string, unwanted ...string) {
	s.t.Helper()
	wait.NoError(s.t, restorePatience, func() error {
		out := s.output("status")
		if !strings.Contains(out, want) || slices.ContainsFunc(unwanted, func(text string) bool { return strings.Contains(out, text) }) {
			return fmt.Errorf("want %q and none of %q in:\n%s", want, unwanted, out)
		}
		return nil
	})
}

// restoreTier starts a store from the bucket of the tier.
func (p *offsiteProvider) restoreTier() *offsiteStore {
	cfg := quickSettings(p.t.TempDir())
	command := p.restore("--data-dir", cfg.DataDir)
	command[slices.Index(command, "s3://acme-backup")] = "s3://acme-cold"
	wantText(p.t, cairn(p.t, command...), "is no backup")
	return startOffsiteStore(p.t, cfg)
}

func TestStoreFromATierGetsTheOtherDataFromItsBackup(t *testing.T) {
	t.Parallel()
	cloud, original, want := startWithBackup(t)
	cloud.assignTier(original)
	original.awaitOnlyIn("cloud/acme-cold", true)
	original.Stop()
	cloud.deny.Store(new(func(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/acme-backup") }))
	restored := cloud.restoreTier()
	restored.awaitStatus("has not searched cloud/acme-backup", "bringing data home", "delete the object")
	if out := restored.output("verify"); strings.Contains(out, "delete the object") || !strings.Contains(out, "has not searched") {
		t.Errorf("want no advice to delete data that the backup may have, got %s", out)
	}
	cloud.deny.Store(nil)
	cloud.registerAgain(restored) // the round has no secret key for the backup's site
	restored.awaitOnlyIn("cloud/acme-backup", true)
	wantObjects(t, restored.s3, want)
	restored.awaitStatus("cloud/acme-backup", "No bucket has", "has not searched")
}

func TestStoreFromATierWithoutABackupSaysThatNoBucketHasTheOtherData(t *testing.T) {
	t.Parallel()
	cloud, original := newProvider(t), startOffsiteStore(t, quickSettings(t.TempDir()))
	original.fill()
	original.cairn("site", "add", "cloud", "--endpoint", cloud.endpoint, "--no-tls", "--access-key", cloud.root.AccessKey,
		"--secret-key-file", cloud.secretFile)
	cloud.assignTier(original)
	original.awaitOnlyIn("cloud/acme-cold", true)
	original.Stop()
	restored := cloud.restoreTier()
	restored.awaitStatus("No bucket has", "still comes from", "bringing data home")
	wantText(t, restored.output("verify"), "delete the object")
}

func TestSiteKeepsItsEndpointIfTheNewOneLacksTheDataOfATier(t *testing.T) {
	t.Parallel()
	cloud, s, want := startWithBackup(t)
	cloud.assignTier(s)
	s.awaitOnlyIn("cloud/acme-cold", true)
	replace := func(p *offsiteProvider, endpoint string) []string {
		return []string{
			"site", "add", "cloud", "--replace", "--yes", "--endpoint", endpoint, "--no-tls", "--access-key", p.root.AccessKey,
			"--secret-key-file", p.secretFile, "--data-dir", s.dir,
		}
	}
	other := newProvider(t)
	refused(t, "the bucket does not exist", replace(other, other.endpoint)...)
	_, err := other.s3.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: new("acme-cold")})
	testkit.Must(t, err)
	refused(t, "the new place is not this bucket", replace(other, other.endpoint)...)
	cairn(t, replace(cloud, cloud.newEndpoint())...)
	wantObjects(t, s.s3, want)
}
