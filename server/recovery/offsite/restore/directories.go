package restore

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"cairn/server/keys/escrow"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
)

// Files in the data directory.
const (
	// unfinishedName exists from before the first file of a restored store until it is complete.
	unfinishedName = "unfinished-restore.json"
	lockName       = "unfinished-restore.lock"
	drillName      = "drill" // marks the store of a drill for good
)

// unfinished is the content of unfinishedName.
type unfinished struct {
	Store  string   `json:"store"`
	Drives []string `json:"drives"` // that were empty
}

// CheckFinished returns an error if a restore into a data directory was interrupted.
func CheckFinished(fsys vfsx.FS, dataDir string) error {
	if _, err := fsys.Stat(filepath.Join(dataDir, unfinishedName)); err != nil {
		return nil // the start reports a directory that cannot be read
	}
	return errs.New(errs.InvalidArgument, "start", dataDir,
		"the restore of this store has not finished: run the same 'cairn restore store' again, or empty the data directory and the drives")
}

// IsDrill reports whether the store in a data directory was created by a drill.
func IsDrill(fsys vfsx.FS, dataDir string) bool {
	_, err := fsys.Stat(filepath.Join(dataDir, drillName))
	return err == nil
}

// Directories are those of the store that is being restored.
type Directories struct {
	FS      vfsx.FS // without encryption
	DataDir string
	Drives  []string

	lock io.Closer
}

func (d *Directories) path(name string) string { return filepath.Join(d.DataDir, name) }

// isStoreFile reports whether a name in the data directory belongs to the identity or the keys of a store.
func isStoreFile(name string) bool {
	prefixes := []string{
		"drives.json", "bootstrap.json", "restore.json", "node.json", escrow.IdentityFile, vfsx.FileKeysName,
		escrow.UsersKey().Name, escrow.EventsKey().Name, escrow.MetadataKey().Name,
	}
	return name == drillName || slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// Begin removes what an interrupted restore has left, checks that the directories are empty, and keeps servers from starting
// there until Finish. The caller must call Close, also after an error.
func (d *Directories) Begin(store string, drill bool) error {
	if CheckFinished(d.FS, d.DataDir) == nil {
		if err := d.checkEmpty(); err != nil { // before anything is created
			return err
		}
	}
	err := vfsx.MakeDir(d.FS, d.DataDir)
	if err == nil {
		d.lock, err = d.FS.Lock(d.path(lockName))
	}
	if err != nil && vfsx.IsLockHeld(err) {
		return errs.New(errs.Busy, operation, d.DataDir, "another restore is using this directory: wait for it, or stop it")
	}
	if err != nil {
		return errs.Wrap(errs.AccessDenied, operation, d.DataDir, err)
	}
	if err := d.removeAttempt(); err != nil {
		return err
	}
	if err := d.checkEmpty(); err != nil {
		return err
	}
	text, err := json.Marshal(unfinished{Store: store, Drives: d.Drives})
	if err == nil {
		err = vfsx.ReplaceFile(d.FS, d.path(unfinishedName), text)
	}
	if err == nil && drill {
		err = vfsx.ReplaceFile(d.FS, d.path(drillName), []byte("This store is a drill, and stays read-only.\n"))
	}
	return err
}

func (d *Directories) checkEmpty() error {
	names, err := d.FS.List(d.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errs.Wrap(errs.AccessDenied, operation, d.DataDir, err)
	}
	if i := slices.IndexFunc(names, isStoreFile); i >= 0 {
		return errs.Newf(errs.InvalidArgument, operation, d.DataDir,
			"the data directory has files of a store, such as %s: choose an empty one with --data-dir", names[i])
	}
	for _, dir := range d.Drives {
		state, _, err := drive.Inspect(d.FS, dir)
		if err != nil {
			return err
		}
		if state != drive.Empty && state != drive.Missing {
			return errs.New(errs.InvalidArgument, operation, dir, "the drive is not empty, and a restore overwrites nothing: choose empty drives")
		}
	}
	return nil
}

// removeAttempt removes the store of an unfinished restore, if there is one. That store has never served a request.
func (d *Directories) removeAttempt() error {
	text, err := escrow.ReadKeyFile(d.FS, d.path(unfinishedName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var attempt unfinished
	if err == nil {
		err = json.Unmarshal(text, &attempt)
	}
	if err != nil {
		return errs.Newf(errs.Corrupt, operation, d.path(unfinishedName), "it cannot be read (%v): empty the data directory and the drives", err)
	}
	for _, dir := range attempt.Drives {
		if d.isDriveOf(attempt.Store, dir) {
			if err := d.emptyDrive(dir); err != nil {
				return err
			}
		}
	}
	return d.removeFrom(d.DataDir, isStoreFile)
}

// isDriveOf reports whether an unfinished restore has created a drive. A drive with shares of keys has served requests,
// because only a server writes these.
func (d *Directories) isDriveOf(store, dir string) bool {
	state, id, err := drive.Inspect(d.FS, dir)
	if err != nil || state != drive.Formatted || id.StoreID != store {
		return false
	}
	_, err = d.FS.Stat(filepath.Join(dir, "keys.share"))
	return errors.Is(err, fs.ErrNotExist)
}

// emptyDrive removes the identity last, so that it can be repeated.
func (d *Directories) emptyDrive(dir string) error {
	isIdentity := func(name string) bool { return strings.HasPrefix(name, "drive.json") }
	isOwn := func(name string) bool {
		return !isIdentity(name) && name != "lost+found" && !strings.HasPrefix(name, aside.Prefix) // an empty drive may have these
	}
	if err := d.removeFrom(dir, isOwn); err != nil {
		return err
	}
	return d.removeFrom(dir, isIdentity)
}

func (d *Directories) removeFrom(dir string, matches func(name string) bool) error {
	names, err := d.FS.List(dir)
	for _, name := range names {
		if err == nil && matches(name) {
			err = d.FS.RemoveAll(filepath.Join(dir, name))
		}
	}
	if err == nil {
		err = vfsx.SyncDir(d.FS, dir)
	}
	return errs.Wrap(errs.DriveFailed, operation, dir, err)
}

// DropReplaced removes the metadata of the empty store, which the round has replaced. entry is where it was set aside.
func (d *Directories) DropReplaced(entry string) error {
	for _, dir := range d.Drives {
		if err := d.removeFrom(dir, func(name string) bool { return name == entry }); err != nil {
			return err
		}
	}
	return nil
}

// Undo empties the directories again.
func (d *Directories) Undo() error {
	if err := d.removeAttempt(); err != nil {
		return err
	}
	return d.Finish()
}

// Finish lets servers start.
func (d *Directories) Finish() error {
	return d.removeFrom(d.DataDir, func(name string) bool { return name == unfinishedName || name == lockName })
}

// Close lets other restores use the directories.
func (d *Directories) Close() {
	if d.lock != nil {
		_ = d.lock.Close() // the end of the process releases it too
	}
}
