package escrow

import (
	"bytes"
	"errors"
	iofs "io/fs"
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
// secret. It keeps audit records, whose names begin with auditPrefix, and keys that the data directory lacks. It returns
// the paths of what it has kept.
func ClearStandIn(fs vfsx.FS, driveDir, dataDir, auditPrefix string) (kept []string, err error) {
	dir := filepath.Join(driveDir, controller.StandInName)
	names, err := fs.List(dir)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	for _, name := range names {
		path := filepath.Join(dir, name)
		if inside, err := fs.List(path); err == nil && len(inside) == 0 && fs.Remove(path) == nil {
			continue
		}
		if strings.HasPrefix(name, auditPrefix) || filepath.Ext(name) == ".key" && !isSameKey(fs, path, filepath.Join(dataDir, name)) {
			kept = append(kept, path)
			continue
		}
		err = errors.Join(err, fs.RemoveAll(path))
	}
	if err == nil && len(kept) == 0 {
		err = fs.Remove(dir)
	}
	return kept, err
}

func isSameKey(fs vfsx.FS, a, b string) bool {
	first, err1 := ReadKeyFile(fs, a)
	second, err2 := ReadKeyFile(fs, b)
	return err1 == nil && err2 == nil && bytes.Equal(first, second)
}
