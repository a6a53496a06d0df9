package config

import (
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
)

// MakePrivate takes the permissions for a file with secrets away from all but its owner. It reports whether others had
// any, and whether they still do. That is no error: SMB shares and inherited ACLs choose the mode and ignore or refuse
// changes, and Kubernetes adds the group's permissions at every mount.
func MakePrivate(path string) (wasOpen, isOpen bool) { return makePrivate(path, os.Chmod) }

func makePrivate(path string, chmod func(string, os.FileMode) error) (wasOpen, isOpen bool) {
	if !othersHaveAccess(path) {
		return false, false
	}
	_ = chmod(path, 0o600) // only the result counts
	return true, othersHaveAccess(path)
}

func othersHaveAccess(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().Perm()&0o077 != 0 && runtime.GOOS != "windows" // which has no such modes
}

// ProtectCredentials calls MakePrivate for CredentialsFile, and logs a warning if it was not private.
func (c *Config) ProtectCredentials(logger *slog.Logger) {
	path := filepath.Join(c.DataDir, CredentialsFile)
	switch wasOpen, isOpen := MakePrivate(path); {
	case isOpen:
		logger.Warn("file with the root credentials is open to other users, and its mode cannot be changed; "+
			"limit access to the file system", "file", path)
	case wasOpen:
		logger.Warn("file with the root credentials was open to other users, changed its mode to 600", "file", path)
	}
}
