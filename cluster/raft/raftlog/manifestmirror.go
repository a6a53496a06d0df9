package raftlog

import (
	"bytes"
	"errors"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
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

// isNeededMirror reports whether path is the mirror of a manifest that still exists.
func isNeededMirror(fs vfs.FS, path string) bool {
	number, ok := strings.CutPrefix(strings.TrimSuffix(fs.PathBase(path), ".dbtmp"), "temporary.")
	if !ok {
		return false
	}
	_, err := fs.Stat(fs.PathJoin(fs.PathDir(path), "MANIFEST-"+number))
	return !errors.Is(err, os.ErrNotExist)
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

func repairManifest(o EngineOptions, path string) error {
	// Without a WAL, a lost record does no harm that the store's user would not notice.
	mayBeTorn := o.Duplicate && (o.crashed || o.DisableWAL)
	repaired, err := repairedManifest(o.FS, path, mayBeTorn)
	if repaired == nil {
		return err
	}
	if err := vfsx.ReplaceFile(o.FS, path, repaired); err != nil {
		return err
	}
	o.Logger.Warn("repaired damaged metadata manifest from its spare copy", "file", path)
	return nil
}

// repairedManifest returns the intact beginning of a manifest's mirror, followed by the rest of the manifest. It
// returns nil if that would repair nothing.
//
// If one of the two is lost, an invalid last record of the other may be damage or an interrupted write. With mayBeTorn,
// it counts as the latter, because that needs only one lost sector, and no other replica could replace the store.
func repairedManifest(fs vfs.FS, path string, mayBeTorn bool) ([]byte, error) {
	mirrorPath, _ := mirrorOf(fs, path)
	mirror, mirrorErr := readFileRetrying(fs, mirrorPath)
	manifest, readErr := readFileRetrying(fs, path)
	if mayBeTorn && vfsx.IsUnreadable(mirrorErr) && readErr == nil && nextManifestRecord(manifest) < 0 {
		return nil, nil
	}
	end := min(manifestEnd(mirror), len(mirror))
	if mayBeTorn && end > 0 && nextManifestRecord(mirror) < 0 {
		mirror = mirror[:end]
	}
	shared := min(end, manifestEnd(manifest), len(manifest))
	switch err := errors.Join(mirrorErr, readErr); {
	case errors.Is(mirrorErr, os.ErrNotExist):
		return nil, nil
	case vfsx.IsShortage(err), errs.Is(err, errs.Timeout), mirrorErr != nil && manifestEnd(manifest) < len(manifest):
		return nil, err // a later start may be able to read both
	case mirrorErr != nil, bytes.HasPrefix(manifest, mirror[:end]):
		return nil, nil
	case !bytes.Equal(manifest[:shared], mirror[:shared]): // valid records differ, so it is another store's mirror
		return nil, nil
	case end < len(mirror) && readErr != nil && !errors.Is(readErr, os.ErrNotExist):
		return nil, readErr
	case end < len(mirror) && len(manifest) < len(mirror):
		return nil, errs.New(errs.Corrupt, "", path, "the file and its spare copy are both damaged")
	}
	return append(mirror[:end], manifest[min(end, len(manifest)):]...), nil
}

// readFileRetrying tries twice, so that a passing error does not count as damage.
func readFileRetrying(fs vfs.FS, path string) ([]byte, error) {
	if b, err := readFile(fs, path); err == nil {
		return b, nil
	}
	return readFile(fs, path)
}

// StateView shows a read-only Pebble the files that OpenEngine would use for the store in dir, which has no WAL. It
// changes nothing.
func StateView(fs vfs.FS, dir string) vfs.FS {
	tables := tableCopiesFS{FS: fs, dir: fs.PathJoin(dir), hasCopies: func() bool { return true }, suspect: func(string) {}}
	return RepairedView{walFS{FS: tables, unused: true}}
}

// RepairedView shows the manifest and markers that OpenEngine would use. It changes nothing.
type RepairedView struct{ vfs.FS }

// Open implements vfs.FS.
func (v RepairedView) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
	if _, isManifest := mirrorOf(v, path); isManifest {
		if repaired, err := repairedManifest(v.FS, path, false); err != nil {
			return nil, err
		} else if repaired != nil {
			return vfs.NewMemFile(repaired), nil
		}
	}
	return v.FS.Open(path, opts...)
}
