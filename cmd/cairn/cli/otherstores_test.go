package cli

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"cairn/server/config"
)

// cairn creates no store among the data of another product, and writes nothing there.
func TestNoStoreIsCreatedAmongDataOfOtherProducts(t *testing.T) {
	for _, c := range []struct {
		files []string
		args  string // DIR is the directory with the files
		want  string // the product; "": the server starts
	}{
		{[]string{".minio.sys/format.json", "photos/a.jpg/xl.meta"}, "server --data-dir DIR", "MinIO"},
		{[]string{"disk1/.minio.sys/format.json", "disk2/.minio.sys/format.json"}, "server --data-dir DIR", "MinIO"},
		{[]string{"mnt/disk1/.minio.sys/format.json"}, "server --data-dir DIR/new --drive path=DIR/mnt/disk1", "MinIO"},
		{[]string{"state/drives.json", "disk1/.minio.sys/format.json"}, "server --data-dir DIR/state --drive path=DIR/disk1", "MinIO"},
		{[]string{".minio.sys/format.json"}, "dev --data-dir DIR", "MinIO"},
		{[]string{".rustfs.sys/format.json"}, "server --data-dir DIR", "RustFS"},
		{[]string{"data/garage-marker"}, "server --data-dir DIR", "Garage"},
		{[]string{"meta/cluster_layout"}, "server --data-dir DIR", "Garage"},
		{[]string{"vol_dir.uuid", "1.dat"}, "server --data-dir DIR", "SeaweedFS"},
		{[]string{"filerldb2/00/CURRENT"}, "server --data-dir DIR", "SeaweedFS"},
		{[]string{"ceph-0/ceph_fsid"}, "server --data-dir DIR", "Ceph"},
		{[]string{".cairn/drives.json"}, "server --data-dir DIR", "the image cairn-minio"},
		{[]string{".cairn/drives.json"}, "server --data-dir DIR/.cairn", ""},
		{[]string{"notes.txt", "minio/readme.txt"}, "server --data-dir DIR", ""},
		{[]string{"minio/.minio.sys/format.json"}, "server --data-dir DIR/cairn", ""},
	} {
		dir := t.TempDir()
		for _, name := range c.files {
			writeEmpty(t, filepath.Join(dir, name))
		}
		before, served := tree(t, dir), false
		d := Deps{Executable: "/bin/false", Serve: func(context.Context, config.Config, *slog.Logger) error { served = true; return nil }}
		code, _, errOut := run(t, d, strings.Fields(strings.ReplaceAll(c.args, "DIR", dir))...)
		switch {
		case c.want == "":
			if !served {
				t.Errorf("%s with %q does not start: %s", c.args, c.files, errOut)
			}
		case served || code != ExitUsage || !strings.Contains(errOut, "contains data of "+c.want):
			t.Errorf("%s with %q: started %v, exit code %d: %s", c.args, c.files, served, code, errOut)
		case !slices.Equal(tree(t, dir), before):
			t.Errorf("%s has written among %q: %q", c.args, c.files, tree(t, dir))
		}
	}
}

// Released versions created stores in such directories. They open, even if only their drives
// are left.
func TestExistingStoreOpensBesideAnotherProduct(t *testing.T) {
	for _, own := range []string{storeFile, filepath.Join("drive", driveFile)} {
		dir := t.TempDir()
		writeEmpty(t, filepath.Join(dir, ".minio.sys", "format.json"))
		writeEmpty(t, filepath.Join(dir, own))
		if err := rejectOtherStores(dir, []config.DriveSpec{{Path: filepath.Join(dir, "drive")}}); err != nil {
			t.Errorf("with %s: %v", own, err)
		}
	}
}

func writeEmpty(t *testing.T, path string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

// tree returns the paths of everything in a directory.
func tree(t *testing.T, dir string) (paths []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}
