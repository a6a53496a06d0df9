package escrow

import (
	"bytes"
	"path/filepath"
	"strings"

	"cairn/cluster/controller"
	"cairn/server/config"
	"cairn/storage/vfsx"
)

// CredentialsOfDrives returns the root credentials that the drives have, for a command that cannot read the data
// directory. It writes nothing.
func CredentialsOfDrives(fs vfsx.FS, cfg *config.Config) (keys config.Credentials, found bool) {
	dirs, err := driveDirs(fs, cfg)
	if err != nil {
		return keys, false
	}
	fs = vfsx.WithTimeouts(fs, dirs)
	var files [][]byte
	own, _ := cfg.SealKeys() // without them, no copy opens
	for _, o := range openCopies(readShares(fs, dirs), nil, nil, own) {
		files = append(files, o.saved.Files[config.CredentialsFile])
	}
	for _, dir := range dirs {
		b, _ := ReadKeyFile(fs, filepath.Join(dir, controller.StandInName, config.CredentialsFile)) // one drive has it at most
		files = append(files, b)
	}
	for _, b := range files {
		if keys, err := config.ParseCredentials(config.CredentialsFile, b); err == nil {
			return keys, true
		}
	}
	return keys, false
}

// ClearStandIn removes a former stand-in for the data directory from an open drive, so that the drive alone reveals no
// secret. It keeps the files that begin with auditFile, directories with contents, and keys that the data directory lacks.
// It returns the paths of what is left.
func ClearStandIn(fs vfsx.FS, driveDir, dataDir, auditFile string) (kept []string) {
	dir := filepath.Join(driveDir, controller.StandInName)
	names, err := fs.List(dir)
	if err != nil {
		return nil // there is none, or the drive fails
	}
	for _, name := range names {
		path := filepath.Join(dir, name)
		isOnlyKey := filepath.Ext(name) == ".key" && !isSameKey(fs, path, filepath.Join(dataDir, name))
		if isOnlyKey || strings.HasPrefix(name, auditFile) || fs.Remove(path) != nil {
			kept = append(kept, path)
		}
	}
	if len(kept) == 0 {
		_ = fs.Remove(dir) // an empty one does no harm
	}
	return kept
}

func isSameKey(fs vfsx.FS, a, b string) bool {
	first, err1 := ReadKeyFile(fs, a)
	second, err2 := ReadKeyFile(fs, b)
	return err1 == nil && err2 == nil && bytes.Equal(first, second)
}
