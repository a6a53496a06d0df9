package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"cairn/server/config"
)

// driveFile is in every drive of cairn.
const driveFile = "drive.json"

// subdirectoriesMax limits the entries of a directory in which cairn looks for another store's drives.
const subdirectoriesMax = 256

// otherStore is a product, and a file or directory that only its data directories contain.
type otherStore struct{ product, mark string }

func otherStores() []otherStore {
	return []otherStore{
		{"MinIO", ".minio.sys"}, {"RustFS", ".rustfs.sys"}, {"Garage", "garage-marker"}, {"Garage", "cluster_layout"},
		{"SeaweedFS", "vol_dir.uuid"}, {"SeaweedFS", "filerldb2"}, {"Ceph", "ceph_fsid"},
	}
}

// rejectOtherStores returns an error if a new store would be created among the data of another product. People replace
// the image in a compose file and keep the volume: an empty store there would look as if their objects were lost. It
// only reads, so call it before anything is written. A store that has a drive always opens, wherever it was created.
func rejectOtherStores(dataDir string, drives []config.DriveSpec) error {
	if slices.ContainsFunc(drives, func(d config.DriveSpec) bool { return exists(d.Path, driveFile) }) {
		return nil
	}
	var dirs []string
	if !exists(dataDir, storeFile) { // the package starts a store before the operator configures drives
		dirs = append(dirs, dataDir)
	}
	for _, d := range drives {
		dirs = append(dirs, d.Path)
	}
	for _, dir := range dirs {
		if product, mark := otherStoreIn(dir); product != "" {
			return fmt.Errorf("directory %s contains data of %s (%s), which cairn cannot read. Nothing was changed. "+
				"Start cairn with an empty directory, keep %[2]s running on this one, and copy the objects over S3 (docs/install.md)", dir, product, mark)
		}
	}
	return nil
}

// otherStoreIn returns the product whose data is in a directory or directly below it, and the path that shows it. It
// leaves errors to the start of the store, which explains them.
func otherStoreIn(dir string) (product, mark string) {
	places := []string{"."}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() { // opening a named pipe would block
		return "", ""
	}
	if f, err := os.Open(dir); err == nil {
		names, _ := f.Readdirnames(subdirectoriesMax)
		f.Close()
		slices.Sort(names)
		places = append(places, names...)
	}
	for _, place := range places {
		for _, s := range otherStores() {
			if mark := filepath.Join(place, s.mark); exists(dir, mark) {
				return s.product, mark
			}
		}
	}
	return "", ""
}

func exists(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}
