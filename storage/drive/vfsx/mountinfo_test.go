package vfsx_test

import (
	"slices"
	"testing"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

func TestMakeDirSyncsUpToTheMountPoint(t *testing.T) {
	m := memfs.New()
	testkit.Must(t, m.MkdirAll("/proc/self", 0o755))
	const table = "1 0 7:0 / / ro - squashfs /dev/loop0 ro\n2 1 8:1 / /none/my\\040disk rw - ext4 /dev/sda1 rw"
	testkit.Must(t, vfsx.ReplaceFile(m, "/proc/self/mountinfo", []byte(table)))
	var synced []string
	m.SetHook(func(op memfs.Op, path string) error {
		if op == memfs.OpSyncDir {
			synced = append(synced, path)
		}
		return nil
	})
	testkit.Must(t, vfsx.MakeDir(m, "/none/my disk/a/b"))
	if want := []string{"/none/my disk/a", "/none/my disk"}; !slices.Equal(synced, want) {
		t.Errorf("synced %q, want %q", synced, want)
	}
}
