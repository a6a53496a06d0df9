//go:build integration

package restore

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"testing"
	"time"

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
	cfg := settings(dir)
	cfg.LifecycleDay = 10 * time.Second
	return cfg
}

// startWithBackup returns a filled store with a backup, and its objects.
func startWithBackup(t *testing.T) (cloud *provider, s *store, want string) {
	cloud, s = newProvider(t), start(t, quickSettings(t.TempDir()))
	s.fill()
	cloud.backUp(s)
	return cloud, s, describe(t, s.s3)
}

func (p *provider) assignTier(s *store) {
	s.cairn("media", "STANDARD_IA=cloud/acme-cold", "--passphrase", p.passphrase, "--yes")
}

// awaitOnlyIn waits until the store has data that is only in a bucket, or no longer has any.
func (s *store) awaitOnlyIn(location string, want bool) {
	s.t.Helper()
	reached := func() bool {
		now, err := s.Status(s.t.Context())
		return err == nil && slices.ContainsFunc(now.Offsite, func(b status.OffsiteBucket) bool {
			return b.Location == location && b.OnlyBytes > 0 == want
		})
	}
	if !wait.Poll(patience, 200*time.Millisecond, reached) {
		s.t.Fatalf("want %t for data only in %s", want, location)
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
	cfg := settings(t.TempDir())
	cairn(t, "restore", "store", "s3://acme-backup", "--endpoint", cloud.endpoint, "--access-key", key.AccessKey,
		"--secret-key-file", file(t, key.SecretKey), "--passphrase", cloud.passphrase, "--data-dir", cfg.DataDir)
	wantObjects(t, start(t, cfg).s3, want)
}

func TestRestoredMetadataFindsDataThatHasMovedToATierSince(t *testing.T) {
	t.Parallel()
	cloud, original, want := startWithBackup(t)
	original.cairn("backup", "stop") // a round delays the removal of local copies
	monday := filepath.Join(t.TempDir(), "monday")
	original.cairn("backup", "metadata", "--output", monday)
	cloud.assignTier(original)
	original.awaitOnlyIn("cloud/acme-cold", true)
	wait.Until(t, patience, "the removal of the local copy", func() bool {
		now, err := original.Status(t.Context())
		return err == nil && now.Redundancy.GarbageQueue == 0
	})
	original.Stop()

	d := deps()
	d.RestoreMetadata = func(
		ctx context.Context, cfg config.Config, from *backup.Backup, o backup.RestoreOptions, progress func(backup.Progress),
	) (backup.Restored, error) {
		return server.RestoreMetadata(ctx, cfg, server.Env{}, from, o, progress)
	}
	code, out, why := clitest.Run(t.Context(), d, "restore", "metadata", "--from", monday, "--replace", "--yes", "--data-dir", original.dir)
	if code != 0 {
		t.Fatalf("the restore has failed: %s%s", out, why)
	}
	restored := start(t, quickSettings(original.dir))
	cloud.assignTier(restored)
	restored.awaitOnlyIn("cloud/acme-cold", true)
	wantObjects(t, restored.s3, want)
}

func TestStoreFromATierGetsTheOtherDataFromItsBackup(t *testing.T) {
	t.Parallel()
	cloud, original, want := startWithBackup(t)
	cloud.assignTier(original)
	original.awaitOnlyIn("cloud/acme-cold", true)
	original.Stop()
	cfg := quickSettings(t.TempDir())
	command := cloud.restore("--data-dir", cfg.DataDir)
	command[slices.Index(command, "s3://acme-backup")] = "s3://acme-cold"
	wantText(t, cairn(t, command...), "is no backup")
	restored := start(t, cfg)
	restored.awaitOnlyIn("cloud/acme-backup", true)
	wantObjects(t, restored.s3, want)
}
