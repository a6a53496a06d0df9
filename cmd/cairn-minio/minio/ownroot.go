package minio

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
)

// ownRootName is an empty file in storeDir. It says that the store has had other root credentials than the default.
const ownRootName = "own-root.json"

// ownRootFiles returns the file ownRootName of the data directory and of every volume, because any one can be replaced.
func (p *plan) ownRootFiles() []string {
	files := []string{filepath.Join(p.settings["CAIRN_DATA_DIR"], ownRootName)}
	for _, drive := range p.drives {
		files = append(files, filepath.Join(drive, "..", "..", ownRootName))
	}
	return slices.Compact(files)
}

// checkDefaultRoot keeps a start whose variables were forgotten from opening the store to everyone.
func (p *plan) checkDefaultRoot() error {
	if slices.ContainsFunc(p.ownRootFiles(), exists) {
		return errors.New("this store has had root credentials of its own, and anyone can guess the default ones: " +
			"set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD")
	}
	return nil
}

// markOwnRoot prepares checkDefaultRoot for later starts. Call it after createDrives. It ignores errors, because a store
// must start although one of its volumes is broken or missing, and every start tries again.
func (p *plan) markOwnRoot() {
	if p.settings["CAIRN_ROOT_SECRET_KEY"] == defaultKey {
		return
	}
	if len(p.drives) < 2 {
		_ = os.MkdirAll(p.settings["CAIRN_DATA_DIR"], 0o700)
	}
	for _, file := range p.ownRootFiles() {
		_ = os.WriteFile(file, nil, 0o600)
	}
}
