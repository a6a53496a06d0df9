package controller

import (
	"testing"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

// mountedFS returns a file system with a table of mounts and some directories.
func mountedFS(t *testing.T, table string, dirs ...string) *memfs.Mem {
	m := memfs.New()
	for _, dir := range append(dirs, "/proc/self") {
		testkit.Must(t, m.MkdirAll(dir, 0o755))
	}
	testkit.Must(t, vfsx.ReplaceFile(m, "/proc/self/mountinfo", []byte("1 0 0:1 / / rw - overlay overlay rw\n"+table)))
	return m
}

func TestDirectoriesAreCreatedOnlyOnAnEmptyDiskThatIsMounted(t *testing.T) {
	const mounted = "2 1 8:16 / /disk rw - ext4 /dev/sdb rw\n"
	for name, c := range map[string]struct {
		table, content string
		want           int
	}{
		"empty":                 {mounted, "lost+found", 2},
		"with other files":      {mounted, "holiday", 0},
		"with the other drive":  {mounted, "b", 0},
		"not mounted":           {"", "", 0},
		"not mounted by a host": {"2 1 8:0 /mnt/disk /disk rw - ext4 /dev/sda rw\n", "", 0},
	} {
		w := &slotWatcher{env: &env{cfg: Config{FS: mountedFS(t, c.table, "/data", "/disk/"+c.content), DataDir: "/data"}}}
		reg := &registry{Drives: []driveRecord{
			{Path: "/disk/a", MountedAt: "/disk", MountRoot: "/"}, {Path: "/disk/b", MountedAt: "/disk", MountRoot: "/"},
		}}
		if got := w.dirsOnEmptyDisk(&slot{name: "/disk/a"}, reg); len(got) != c.want {
			t.Errorf("%s: got the directories %q, want %d", name, got, c.want)
		}
	}
}

func TestNewDataDirectoryOnABareMountPointOfTheHostGetsNoDrive(t *testing.T) {
	for root, want := range map[string]bool{"/": false, "/mnt/disk1": true} {
		table := "2 1 8:0 " + root + " /data1 rw - ext4 /dev/sda rw\n3 1 8:32 / /data2 rw - ext4 /dev/sdc rw\n"
		ld := &localDrives{env: &env{cfg: Config{FS: mountedFS(t, table, "/data1", "/data2"), DataDir: "/data1"}}}
		if got := ld.dataDirMayLackMount([]SlotState{{Path: "/data2"}}, "sdb"); got != want {
			t.Errorf("with the host's %s: the mount may be missing: %v, want %v", root, got, want)
		}
	}
}
