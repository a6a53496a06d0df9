package store

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"cairn/server/config"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/harness"
)

func eachDirectory(t *testing.T, top string, fn func(path string, mode fs.FileMode)) {
	t.Helper()
	testkit.Must(t, filepath.Walk(top, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.IsDir() {
			fn(path, info.Mode())
		}
		return err
	}))
}

func startOnDisk(t *testing.T, dataDir string, drives ...config.DriveSpec) {
	t.Helper()
	c := harness.MustOpen(t, harness.Options{FS: vfsx.OS(), Dir: dataDir, Zones: 1, DrivesPerZone: 1,
		Config: func(cfg *config.Config) { cfg.Drives = drives }})
	testkit.Must(t, c.Close())
}

func TestDirectoriesArePrivateInNewAndExistingStores(t *testing.T) {
	dataDir := filepath.Join(t.TempDir(), "data")
	for _, store := range []string{"new", "existing"} {
		startOnDisk(t, dataDir)
		eachDirectory(t, dataDir, func(path string, mode fs.FileMode) {
			if mode.Perm() != 0o700 {
				t.Errorf("%s of the %s store has the mode %o, want 700", path, store, mode.Perm())
			}
			testkit.Must(t, os.Chmod(path, 0o755)) // as earlier releases have left it
		})
	}
}

func TestSharedDataDirectoryKeepsItsMode(t *testing.T) {
	dataDir, drive := t.TempDir(), t.TempDir()
	website := filepath.Join(dataDir, "www")
	testkit.Must(t, os.Mkdir(website, 0o700))
	want := map[string]fs.FileMode{dataDir: 0o755, website: 0o755, drive: 0o700}
	for dir := range want {
		testkit.Must(t, os.Chmod(dir, 0o755))
	}
	startOnDisk(t, dataDir, config.DriveSpec{Path: drive, Zone: "a"})
	for dir, mode := range want {
		info, err := os.Stat(dir)
		testkit.Must(t, err)
		if got := info.Mode().Perm(); got != mode {
			t.Errorf("%s has the mode %o, want %o", dir, got, mode)
		}
	}
}
