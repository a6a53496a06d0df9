package vfsx

import (
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/codec/seal"
)

// EncryptedConfig defines what an Encrypted file system encrypts.
type EncryptedConfig struct {
	Dirs []EncryptedDir
	// Write enables encryption for new files. If it is false, new files are not encrypted, but existing encrypted files
	// can be read.
	Write bool
	Ready func(dir string) bool // whether a directory may have encrypted files yet, because older versions would treat them as damaged. nil: all directories may
	// Seals returns the keys that encrypt the keys of files, newest first. The older ones decrypt keys that were encrypted
	// earlier.
	Seals func() ([]seal.Key, error)
}

// EncryptedDir is a directory that contains metadata and the keys for it.
type EncryptedDir struct {
	Path        string
	DirPrefixes []string // a directory below it whose name begins with one of these contains only metadata
	Files       []string // files in it whose names begin with one of these are metadata
	Aside       string   // exception: a subdirectory whose name begins with this was put aside and is not changed. Empty: there is none
	Drive       bool     // one of several drives: if its keys cannot be decrypted, the others are used without it
	Foreign     bool     // the drive belongs to another node, so its keys do not show whether the seal keys are right
}

// Encrypted is a file system that encrypts metadata with AES-256 in counter mode. Each drive has its own key, and each
// file begins at a random position of the key stream. The first bytes of a file indicate that it is encrypted, and with
// which key, so that old and new files can be in the same directory.
//
// The durability guarantees of the underlying file system also apply here. These first bytes are synced together with
// the rest of the file. A file that has lost them had no synced data, so it is treated as empty. Encrypted does not
// prevent an attacker with write access to the drive from changing bits. The layers above have checksums.
//
// The keys of a directory are read when the directory is locked, and written only by a process that holds a lock on it.
// So a process that opens a drive must first lock it through this file system.
//
// Files of FS (CreateFile, OpenFile) are not changed: they are extents.
type Encrypted struct {
	FS
	cfg   EncryptedConfig
	dirs  []*fileKeys // the longest paths first, because one directory may be in another
	begun *atomic.Bool
}

// over returns the same Encrypted on top of another file system, which must provide the same files.
func (e *Encrypted) over(fs FS) *Encrypted { return &Encrypted{fs, e.cfg, e.dirs, e.begun} }

// fileNames records the files of a directory that are being written. Each drive has its own, because a drive that hangs
// must not block the others.
type fileNames struct {
	ioMutex   // also held while a file is removed or replaces another one
	writing   map[string]int
	beginning int // files that have a key, but not their first bytes yet
	moves     int // number of files and directories that were renamed
}

// ioMutex is a mutex that is held during I/O. It is a channel, because time in a test's bubble does not advance while a
// goroutine waits for a sync.Mutex, so a drive that hangs there would hang forever.
type ioMutex chan struct{}

func (m ioMutex) Lock()   { m <- struct{}{} }
func (m ioMutex) Unlock() { <-m }

// NewEncrypted returns an Encrypted on top of fs. It changes nothing on the drives. It returns an error if encrypted
// files have keys that cannot be decrypted, because such files would otherwise be treated as damaged. It does not
// if the keys of any drive can be decrypted: the other drives then stay closed, and other directories get new keys.
func NewEncrypted(fs FS, cfg EncryptedConfig) (*Encrypted, error) {
	e := &Encrypted{FS: fs, cfg: cfg, begun: new(atomic.Bool)}
	for _, dir := range cfg.Dirs {
		dir.Path = filepath.Clean(dir.Path)
		e.dirs = append(e.dirs, &fileKeys{
			fs: fs, dir: dir, seals: cfg.Seals, begun: e.begun, mu: make(ioMutex, 1),
			files: fileNames{ioMutex: make(ioMutex, 1), writing: map[string]int{}},
		})
	}
	slices.SortFunc(e.dirs, func(a, b *fileKeys) int { return cmp.Compare(len(b.dir.Path), len(a.dir.Path)) })
	if err := e.check(); err != nil {
		return nil, err
	}
	return e, nil
}

// check reads the keys of all directories.
func (e *Encrypted) check() error {
	failed := make([]error, len(e.dirs))
	var wg sync.WaitGroup
	for i, k := range e.dirs {
		wg.Go(func() { failed[i] = k.load() })
	}
	wg.Wait()
	var sealed error
	var outsideDrives []*fileKeys
	opened := false
	for i, k := range e.dirs {
		switch err := failed[i]; {
		case k.dir.Foreign:
		case errors.As(err, new(*sealedError)):
			if !k.dir.Drive {
				outsideDrives = append(outsideDrives, k)
			}
			sealed = cmp.Or(sealed, err)
		case k.dir.Drive && !k.none():
			opened = true
		}
	}
	if !opened {
		return sealed
	}
	for _, k := range outsideDrives {
		k.dispensable = true
	}
	return nil
}

// Begun reports whether a key file was found or written in any of the directories, even if its keys cannot be
// decrypted.
func (e *Encrypted) Begun() bool { return e.begun.Load() }

// HasFileKeys reports whether a directory has, or had, encrypted files.
func HasFileKeys(fs FS, dir string) bool {
	if _, err := fs.Stat(fs.PathJoin(dir, FileKeysName)); err == nil {
		return true
	}
	mirrors, _ := listMirrors(fs, dir) // none after an error
	return len(mirrors) > 0
}

// dirOf returns the keys of the drive that a file or directory is on, and its path there; nil: it is on none.
func (e *Encrypted) dirOf(name string) (k *fileKeys, rest string) {
	name = filepath.Clean(name)
	for _, k := range e.dirs {
		if rest, ok := strings.CutPrefix(name, k.dir.Path); ok && (rest == "" || rest[0] == filepath.Separator) {
			return k, strings.TrimPrefix(rest, string(filepath.Separator))
		}
	}
	return nil, ""
}

// keysOf returns the keys of the drive that contains a file, or nil if the file is not metadata.
func (e *Encrypted) keysOf(name string) *fileKeys {
	if k, rest := e.dirOf(name); k != nil && rest != "" && k.dir.has(rest) {
		return k
	}
	return nil
}

// has reports whether a file below the directory is metadata.
func (d *EncryptedDir) has(rest string) bool {
	folder, file := filepath.Split(rest)
	begins := func(name string) func(string) bool {
		return func(with string) bool { return strings.HasPrefix(name, with) }
	}
	if folder == "" {
		return slices.ContainsFunc(d.Files, begins(file))
	}
	if d.isAside(rest) {
		return false
	}
	return slices.ContainsFunc(strings.Split(folder, string(filepath.Separator)), func(elem string) bool { return slices.ContainsFunc(d.DirPrefixes, begins(elem)) })
}

// isAside reports whether a file below the directory was put aside.
func (d *EncryptedDir) isAside(rest string) bool {
	return d.Aside != "" && strings.HasPrefix(rest, d.Aside)
}

// Unwrap implements vfs.FS.
func (e *Encrypted) Unwrap() vfs.FS { return e.FS }

func (e *Encrypted) createPrivate(name string) (File, error) { return createPrivate(e.FS, name) }

// Lock implements vfs.FS. It fails if the keys of the directory cannot be read or decrypted, because its files must not
// be evaluated then.
func (e *Encrypted) Lock(name string) (io.Closer, error) {
	l, err := e.FS.Lock(name)
	k, rest := e.dirOf(name)
	if err != nil || k == nil || e.FS.PathBase(rest) != rest {
		return l, err
	}
	held, err := k.hold(e.FS, l, name)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return held, nil
}

// Create implements vfs.FS.
func (e *Encrypted) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	keys := e.keysOf(name)
	if keys == nil || !e.cfg.Write && keys.none() {
		return e.FS.Create(name, c)
	}
	return e.create(keys, name, func() (vfs.File, error) { return e.FS.Create(name, c) })
}

// writes reports whether new files in a directory are encrypted.
func (e *Encrypted) writes(keys *fileKeys) bool {
	return e.cfg.Write && (e.cfg.Ready == nil || e.cfg.Ready(keys.dir.Path))
}

// create opens a new file, or an existing one that is overwritten from its beginning, and writes the first bytes.
func (e *Encrypted) create(keys *fileKeys, name string, open func() (vfs.File, error)) (_ vfs.File, err error) {
	files := &keys.files
	files.begins(name)
	defer func() {
		files.began()
		if err != nil {
			files.ends(name)
		}
	}()
	var key *fileKey
	if e.writes(keys) {
		if key, err = keys.current(e.FS.PathDir(name)); err != nil {
			return nil, err
		}
	}
	f, err := open()
	if err != nil {
		return nil, err
	}
	out := &encryptedFile{File: f, files: files, name: name, written: true}
	if key == nil && isLog(name) {
		return &clearLog{File: &plainFile{out}}, nil
	}
	if key == nil {
		return &plainFile{out}, nil
	}
	out.header = newFileHeader(key)
	if err = keys.confirm(e.FS, key); err == nil {
		_, err = f.Write(out.header.encode())
	}
	if err == nil && isLog(name) {
		err = f.Sync() // see checkHeaderlessLog
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return out, nil
}

func (n *fileNames) begins(name string) {
	n.Lock()
	defer n.Unlock()
	n.writing[filepath.Clean(name)]++
	n.beginning++
}

func (n *fileNames) began() {
	n.Lock()
	defer n.Unlock()
	n.beginning--
}

func (n *fileNames) ends(name string) {
	n.Lock()
	defer n.Unlock()
	name = filepath.Clean(name)
	if n.writing[name]--; n.writing[name] <= 0 {
		delete(n.writing, name)
	}
}

// isWritten reports whether a file is being written.
func (n *fileNames) isWritten(name string) bool {
	n.Lock()
	defer n.Unlock()
	return n.writing[filepath.Clean(name)] > 0
}

// Open implements vfs.FS.
func (e *Encrypted) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := e.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	return e.decrypt(name, f)
}

// decrypt returns a file that reads f, which has the bytes of the file name. It closes f after an error.
func (e *Encrypted) decrypt(name string, f vfs.File) (vfs.File, error) {
	keys := e.keysOf(name)
	if keys == nil || (isTable(name) && keys.none()) {
		return f, nil
	}
	h, kind, err := readFileHeader(f, keys)
	switch {
	case err != nil || kind == isEncrypted || keys.none():
	case isTable(name) && kind == isPlain:
		err = checkHeaderlessTable(f)
	case isLog(name) && e.writes(keys): // otherwise, a power failure can have torn the first record in clear text
		err = checkHeaderlessLog(f, name)
	}
	if isLog(name) && errors.Is(err, errHeaderDamaged) && hasNoRecord(f) {
		kind, err = isLost, nil
	}
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: name, Err: errors.Join(err, f.Close())}
	}
	switch kind {
	case isPlain:
		return f, nil
	case isLost:
		return &lostFile{f}, nil
	}
	return &encryptedFile{File: f, files: &keys.files, name: name, header: h}, nil
}

// isTable reports whether a file is a Pebble table. Tables never change after they were written. Most files are tables,
// so drives without keys do not need to check their first bytes.
func isTable(name string) bool { return strings.HasSuffix(name, ".sst") }

// OpenReadWrite implements vfs.FS. For metadata, this call means that a new log overwrites an old one. If both are
// encrypted, the file gets a new position in the key stream, because no part of a key stream may be used twice. If only
// one of them is encrypted, the old file is replaced, because the old log would remain readable after the end of the
// new one.
func (e *Encrypted) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	keys := e.keysOf(name)
	if keys == nil {
		return e.FS.OpenReadWrite(name, c, opts...)
	}
	kind := isPlain
	if old, err := e.FS.Open(name); err == nil {
		_, kind, err = readFileHeader(old, keys)
		if err = errors.Join(err, old.Close()); err != nil {
			kind = isLost
		}
	}
	encrypts := e.writes(keys)
	if !encrypts && kind == isPlain {
		return e.FS.OpenReadWrite(name, c, opts...)
	}
	if !encrypts || kind != isEncrypted {
		return e.Create(name, c)
	}
	return e.create(keys, name, func() (vfs.File, error) { return e.FS.OpenReadWrite(name, c, opts...) })
}

// ReuseForWrite implements vfs.FS.
func (e *Encrypted) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if e.keysOf(name) == nil {
		return e.FS.ReuseForWrite(old, name, c)
	}
	if err := e.Rename(old, name); err != nil {
		return nil, err
	}
	return e.OpenReadWrite(name, c)
}

// change runs a function that changes names. During this time, no copy replaces a file on the same drive.
func (e *Encrypted) change(name string, moves int, fn func() error) error {
	k, rest := e.dirOf(name)
	if k == nil {
		return fn()
	}
	k.files.Lock()
	k.files.moves += moves
	err := fn()
	k.files.Unlock()
	if err == nil && rest == FileKeysName {
		k.drop()
	}
	return err
}

// Remove implements vfs.FS.
func (e *Encrypted) Remove(name string) error {
	return e.change(name, 0, func() error { return e.FS.Remove(name) })
}

// RemoveAll implements vfs.FS.
func (e *Encrypted) RemoveAll(name string) error {
	return e.change(name, 0, func() error { return e.FS.RemoveAll(name) })
}

// Rename implements vfs.FS.
func (e *Encrypted) Rename(old, name string) error {
	return e.change(old, 1, func() error { return e.FS.Rename(old, name) })
}

// Link implements vfs.FS.
func (e *Encrypted) Link(old, name string) error {
	return e.change(old, 1, func() error { return e.FS.Link(old, name) })
}

// Stat implements vfs.FS.
func (e *Encrypted) Stat(name string) (vfs.FileInfo, error) {
	fi, err := e.FS.Stat(name)
	if err != nil || fi.IsDir() || fi.Size() == 0 {
		return fi, err
	}
	if keys := e.keysOf(name); keys == nil || isTable(name) && keys.none() {
		return fi, err
	}
	f, err := e.Open(name)
	if isLog(name) && (errors.Is(err, errHeaderDamaged) || IsUnreadable(err)) {
		return fi, nil // Pebble also asks about logs that it no longer needs, or that have a second copy
	}
	if err != nil {
		return nil, err
	}
	fi, err = f.Stat()
	return fi, errors.Join(err, f.Close())
}

// Names returns the Names of a drive, or nil if the drive is not in the configuration.
func (e *Encrypted) Names(dir string) *Names {
	if k, rest := e.dirOf(dir); k != nil && rest == "" {
		return &Names{keys: k, hide: func() bool { return e.writes(k) }}
	}
	return nil
}
