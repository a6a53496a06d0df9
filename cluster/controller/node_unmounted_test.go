package controller

import (
	"strings"
	"testing"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

func TestNodeWithoutTheDiskOfItsDataDirectoryDoesNotJoin(t *testing.T) {
	cfg := &Config{FS: memfs.New(), DataDir: "/srv/cairn", Node: "a1", Cluster: &Cluster{}}
	testkit.Must(t, vfsx.MakeDir(cfg.FS, "/etc"))
	testkit.Must(t, vfsx.MakeDir(cfg.FS, cfg.DataDir))
	testkit.Must(t, vfsx.ReplaceFile(cfg.FS, fstab, []byte("/dev/sdb1 /srv ext4 nofail 0 2\n")))
	if _, err := inspectNode(cfg); err == nil || !strings.Contains(err.Error(), "nothing is mounted at /srv") {
		t.Errorf("want a refusal that names the mount point, got %v", err)
	}
}
