// Package detect recognizes the data directories of other object stores.
package detect

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// subdirectoriesMax limits the entries of a directory in which cairn looks for another store's drives.
const subdirectoriesMax = 256

// signature is a product, and a file or directory that only its data directories contain.
type signature struct{ product, mark string }

func signatures() []signature {
	return []signature{
		{"MinIO", ".minio.sys"}, {"RustFS", ".rustfs.sys"}, {"Garage", "garage-marker"}, {"Garage", "cluster_layout"},
		{"SeaweedFS", "vol_dir.uuid"}, {"SeaweedFS", "filerldb2"}, {"Ceph", "ceph_fsid"},
	}
}

// Reject returns an error that explains how to migrate if another product has data in a directory or directly below it.
// It only reads.
func Reject(dir string) error {
	if product, mark := find(dir); product != "" {
		return fmt.Errorf("directory %s contains data of %s (%s), which cairn cannot read. Nothing was changed. "+
			"Start cairn with an empty directory, keep %[2]s running on this one, and migrate it over S3: see "+
			"'cairn import --help' and docs/guides/migration.md", dir, product, mark)
	}
	return nil
}

// find returns the product whose data is in a directory or directly below it, and the path that shows it. It leaves
// errors to the start of the store, which explains them.
func find(dir string) (product, mark string) {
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
		for _, s := range signatures() {
			mark := filepath.Join(place, s.mark)
			if _, err := os.Lstat(filepath.Join(dir, mark)); err == nil {
				return s.product, mark
			}
		}
	}
	return "", ""
}
