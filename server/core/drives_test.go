package core

import (
	"errors"
	iofs "io/fs"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// TestNamedDriveIsNotMade: a configured directory that does not exist may belong to a disk that is not mounted. Neither
// a first start nor a node that is about to join creates it. The data directory belongs to the server and is created.
func TestNamedDriveIsNotMade(t *testing.T) {
	for name, set := range map[string]func(*config.Config){
		"one process": func(*config.Config) {},
		"first node":  func(c *config.Config) { c.Node, c.Zone, c.ClusterInit = "a1", "a", true },
		"joining": func(c *config.Config) {
			c.Node, c.Zone, c.Join, c.JoinToken = "b1", "a", []string{"127.0.0.1:1"}, "a token"
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := memfs.New()
			if err := fs.MkdirAll("/mnt", 0o755); err != nil {
				t.Fatal(err)
			}
			cfg := config.Default()
			cfg.DataDir, cfg.Drives = "/data", []config.DriveSpec{{Path: "/mnt/disk1"}}
			cfg.ClusterListen, cfg.ClusterAdvertise = "127.0.0.1:0", "127.0.0.1:9002"
			set(&cfg)
			if cfg.Node == "" {
				cfg.ClusterListen, cfg.ClusterAdvertise = "", ""
			}
			c, err := Open(t.Context(), cfg, Env{FS: fs})
			if err == nil {
				c.Close()
				t.Fatal("opened")
			}
			if !strings.Contains(err.Error(), "/mnt/disk1") || !strings.Contains(err.Error(), "Mount the missing disk") {
				t.Errorf("it does not say what to do: %v", err)
			}
			if _, err := fs.Stat("/mnt/disk1"); !errors.Is(err, iofs.ErrNotExist) {
				t.Errorf("the folder was made: %v", err)
			}
		})
	}
}

// TestDriveStaysWithoutItsRecord: a store that began in the data directory keeps that drive after others were
// configured, even if the record of all drives is lost, as after a restore.
func TestDriveStaysWithoutItsRecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := memfs.New()
		if err := fs.MkdirAll("/mnt/disk1", 0o755); err != nil {
			t.Fatal(err)
		}
		c, err := openAdopted(t, fs, false)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		for _, record := range []string{"there", "lost"} {
			if c, err = openAdopted(t, fs, false, config.DriveSpec{Path: "/mnt/disk1", Zone: "a"}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute) // the new drive is created
			for _, d := range c.Controller.DriveStatus() {
				if !d.Open {
					t.Errorf("with the record %s: %s: %s", record, d.Path, d.Trouble)
				}
			}
			if n := len(c.Controller.DriveStatus()); n != 2 {
				t.Errorf("with the record %s: %d drives", record, n)
			}
			if err := errors.Join(c.Close(), fs.Remove("/data/drives.json")); err != nil {
				t.Fatal(err)
			}
		}
	})
}
