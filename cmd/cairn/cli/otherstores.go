package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"cairn/server/config"
	"cairn/server/migration/detect"
)

// driveFile is in every drive of cairn.
const driveFile = "drive.json"

// imageDir is the data directory that the image cairn-minio creates in its volume.
const imageDir = ".cairn"

// rejectOtherStores returns an error if a new store would be created among the data of another product. People replace
// the image in a compose file and keep the volume: an empty store there would look as if their objects were lost. It
// only reads, so call it before anything is written. A store that has a drive always opens, wherever it was created.
func rejectOtherStores(dataDir string, drives []config.DriveSpec) error {
	if slices.ContainsFunc(drives, func(d config.DriveSpec) bool { return exists(d.Path, driveFile) }) {
		return nil
	}
	var dirs []string
	if !exists(dataDir, storeFile) { // the package starts a store before the operator configures drives
		if inner := filepath.Join(dataDir, imageDir); exists(inner, storeFile) {
			return fmt.Errorf("directory %s contains data of the image cairn-minio. Nothing was changed. To open that store, use --data-dir %s", dataDir, inner)
		}
		dirs = append(dirs, dataDir)
	}
	for _, d := range drives {
		dirs = append(dirs, d.Path)
	}
	for _, dir := range dirs {
		if err := detect.Reject(dir); err != nil {
			return err
		}
	}
	return nil
}

func exists(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}
