package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"cairn/storage/drive/vfsx"
)

// FoundingFile is an empty file in the data directory that lets the next start create a cluster. Unlike the setting
// cluster-init, it is not there when the node has lost its data, or returns to an earlier snapshot.
const FoundingFile = "cluster-init"

// PermitFounding creates FoundingFile.
func PermitFounding(dir string) error {
	if err := vfsx.MakeDir(vfsx.OS(), dir); err != nil {
		return err
	}
	return vfsx.ReplacePrivateFile(vfsx.OS(), filepath.Join(dir, FoundingFile), nil)
}

// FoundingPermitted reports whether FoundingFile exists, and the settings are those of a node that joins no cluster.
func (c *Config) FoundingPermitted() bool {
	_, err := os.Stat(filepath.Join(c.DataDir, FoundingFile))
	return err == nil && c.InCluster() && c.JoinToken == "" && len(c.Peers) == 0
}

// EndFounding removes FoundingFile. Call it when the node belongs to a cluster.
func EndFounding(dir string) error {
	path := filepath.Join(dir, FoundingFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return os.Remove(path)
}
