package raftlog

import (
	"bytes"
	"errors"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"cairn/storage/vfsx"
)

// Pebble takes a damaged record for the end of its manifest, and deletes the tables of that record and all later ones.
// The file alone cannot tell a damaged end from an interrupted write. So each manifest has a mirror, which gets every
// record after the manifest has synced it, and before Pebble acts on it.

// mirrorOf returns the path of a manifest's mirror, and whether path is a manifest. The name is that of a temporary
// file, which Pebble removes once it has read the manifest. So earlier releases leave no outdated mirror behind.
func mirrorOf(fs vfs.FS, path string) (string, bool) {
	number, ok := strings.CutPrefix(fs.PathBase(path), "MANIFEST-")
	return fs.PathJoin(fs.PathDir(path), "temporary."+number+".dbtmp"), ok
}

// mirroredManifest is a manifest that is being written.
type mirroredManifest struct {
	vfs.File
	mirror   vfs.File
	unsynced []byte // one record, or two in a new manifest
}

func (f *mirroredManifest) Write(p []byte) (int, error) {
	f.unsynced = append(f.unsynced, p...)
	return f.File.Write(p)
}

func (f *mirroredManifest) Sync() error {
	if err := f.File.Sync(); err != nil {
		return err
	}
	if _, err := f.mirror.Write(f.unsynced); err != nil {
		return err
	}
	f.unsynced = nil
	return f.mirror.Sync()
}

func (f *mirroredManifest) SyncData() error { return f.Sync() }

func (f *mirroredManifest) Close() error { return errors.Join(f.File.Close(), f.mirror.Close()) }

// prepareManifest repairs the current manifest of a store that is not open. If it stays damaged, a store with a WAL is
// Corrupt. One without opens with the intact records, because its user can replay the rest from a log.
func prepareManifest(o EngineOptions) error {
	name, err := atomicfs.ReadMarker(o.FS, o.Dir, "manifest")
	if name == "" {
		return err
	}
	path := o.FS.PathJoin(o.Dir, name)
	if err = repairManifest(o, path); err == nil && !o.DisableWAL {
		err = checkManifest(o.FS, path)
	}
	if errors.Is(err, os.ErrNotExist) {
		return nil // Pebble reports it
	}
	return err
}

// repairManifest makes a manifest begin with its mirror, if that is intact. It keeps the records that follow.
func repairManifest(o EngineOptions, path string) error {
	mirrorPath, _ := mirrorOf(o.FS, path)
	mirror, mirrorErr := readFile(o.FS, mirrorPath)
	manifest, readErr := readFile(o.FS, path)
	if err := errors.Join(mirrorErr, readErr); vfsx.IsShortage(err) {
		return err
	}
	if mirrorErr != nil || manifestEnd(mirror) < len(mirror) || bytes.HasPrefix(manifest, mirror) {
		return nil
	}
	if err := vfsx.ReplaceFile(o.FS, path, append(mirror, manifest[min(len(mirror), len(manifest)):]...)); err != nil {
		return err
	}
	o.Logger.Warn("repaired damaged metadata manifest from its mirror", "file", path)
	return nil
}
