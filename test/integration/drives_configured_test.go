//go:build integration

package integration

import (
	"bytes"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// TestFirstDrivesAreConfigured begins with a store in a directory of the data directory, as after an installation of
// the package, and then adds its first configured drive. The store must keep its data, even if a drive is removed from
// the configuration again.
func TestFirstDrivesAreConfigured(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		fs := memfs.New()
		open := func(drives ...string) *core.Core {
			t.Helper()
			return harness.MustOpen(t, harness.Options{FS: fs, Dir: "/data", Zones: 1, DrivesPerZone: 1, Workers: true,
				Config: func(cfg *config.Config) {
					for _, path := range drives {
						cfg.Drives = append(cfg.Drives, config.DriveSpec{Path: path})
					}
				}})
		}
		data := bytes.Repeat([]byte("first"), 50_000)
		c := open()
		b, err := harness.MakeBucket(t.Context(), c, "bucket")
		if err == nil {
			err = b.Put(t.Context(), "first", data)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, dir := range []string{"/mnt/disk1", "/mnt/disk2"} {
			if err := vfsx.MakeDir(fs, dir); err != nil {
				t.Fatal(err)
			}
		}
		for i, drives := range [][]string{{"/mnt/disk1"}, {"/mnt/disk1", "/mnt/disk2"}, {"/mnt/disk2"}} {
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
			c = open(drives...)
			time.Sleep(10 * time.Minute) // no drive may be dropped meanwhile
			waitDrives(t, c, 30*time.Minute, min(i+2, 3))
			b.Core = c
			if got, err := b.Get(t.Context(), "first"); err != nil || !bytes.Equal(got, data) {
				t.Errorf("with %q the first object can't be read: %v", drives, err)
			}
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	})
}
