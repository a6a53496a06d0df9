package controller

import (
	"errors"
	"testing"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

// withMounts returns a machine with a Btrfs system disk, a separate disk for /data, and one more mount.
func withMounts(t *testing.T, mount string) *Config {
	m := memfs.New()
	for _, dir := range []string{"/proc/self", "/etc", "/data", "/disk/cairn"} {
		testkit.Must(t, m.MkdirAll(dir, 0o755))
	}
	table := "1 0 0:30 /@ / rw - btrfs /dev/sda rw\n2 1 8:16 / /data rw - ext4 /dev/sdb rw\n3 1 " + mount + " rw - any source rw"
	testkit.Must(t, errors.Join(vfsx.ReplaceFile(m, "/proc/self/mountinfo", []byte(table)),
		vfsx.ReplaceFile(m, fstab, []byte("/dev/sdc /disk/ ext4 defaults 0 0"))))
	return &Config{FS: m, DataDir: "/data"}
}

func TestMissingDiskIsToldFromAnEmptyOne(t *testing.T) {
	for name, c := range map[string]struct {
		before, now string
		missing     bool
	}{
		"emptied":                      {"8:32 / /disk", "8:32 / /disk", false},
		"replaced":                     {"8:32 / /disk", "8:48 / /disk", false},
		"another volume":               {"8:32 /volume1 /disk", "8:32 /volume2 /disk", false},
		"unmounted":                    {"8:32 / /disk", "8:32 / /other", true},
		"the host's mount point":       {"8:32 / /disk", "0:30 /@/mnt/disk /disk", true},
		"below the host's mount point": {"8:32 /store /disk", "0:30 /@/mnt/disk/store /disk", true},
		"the data directory's disk":    {"8:32 /a /disk", "8:16 /b /disk", true},
	} {
		var r driveRecord
		r.recordMount(withMounts(t, c.before), "/disk/cairn")
		if why, _ := r.unmounted(withMounts(t, c.now), "/disk/cairn"); (why != "") != c.missing {
			t.Errorf("%s: got %q, want the disk to count as missing: %v", name, why, c.missing)
		}
	}
}

func TestMountPointInFstabMayEndWithASlash(t *testing.T) {
	for mount, missing := range map[string]bool{"8:32 / /disk": false, "8:32 / /other": true} {
		if why := unmountedByFstab(withMounts(t, mount).FS, "/disk/cairn"); (why != "") != missing {
			t.Errorf("%s: got %q, want the disk to count as missing: %v", mount, why, missing)
		}
	}
}

func TestBareMountPointOnTheRootFileSystemIsNoDiskOfItsOwn(t *testing.T) {
	for mount, want := range map[string]bool{"8:32 / /disk": true, "8:32 / /other": false} {
		if got := isOnOwnDisk(withMounts(t, mount), "/disk/cairn"); got != want {
			t.Errorf("%s: got %v, want the directory to have its own disk: %v", mount, got, want)
		}
	}
}
