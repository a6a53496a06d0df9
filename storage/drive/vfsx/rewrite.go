package vfsx

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	rewriteMax    = 16       // files per drive in one call of Rewrite
	rewriteSpare  = 32 << 20 // bytes that a copy leaves free, because a log that cannot grow stops its store
	depthMax      = 6        // of directories with metadata below a drive
	rewriteSuffix = ".rewritten"
	hangPatience  = 30 * time.Second
	extentsFolder = "extents" // subdirectory of a drive with many files, but no metadata
)

// Rewrite converts some files on all drives in use to the form of new files, encrypted or not, and returns their
// number. It converts tables, and all other files in clear text except logs and those that are being written. These
// never change, so a copy can replace them while they are being read. The next start replaces the rest. When all files
// are converted, Rewrite removes keys that are no longer used by any file. It skips a drive that hangs until the drive
// responds, and a file until there is space for its copy.
func (e *Encrypted) Rewrite() (done int, err error) {
	return e.RewriteExcept(func(string) bool { return false })
}

// RewriteExcept is Rewrite without any access to the directories that skip selects.
func (e *Encrypted) RewriteExcept(skip func(dir string) bool) (done int, err error) {
	var all atomic.Int64
	_, err = e.onEach(func(k *fileKeys) error {
		if skip(k.dir.Path) || !k.rewriting.CompareAndSwap(false, true) {
			return nil
		}
		defer k.rewriting.Store(false)
		n, err := e.rewriteSome(k)
		all.Add(int64(n))
		return err
	})
	return int(all.Load()), err
}

// Clear says which metadata files of a node are not encrypted. The values are sent to other nodes.
type Clear string

// Values of Clear, in the order in which they end.
const (
	ClearTables  Clear = "tables"  // Rewrite has found files that it has yet to convert
	ClearUnknown Clear = "unknown" // Rewrite has not checked all files yet
	ClearLogs    Clear = "logs"    // and other files that are being written: the next start replaces them
	ClearAside   Clear = "aside"   // files that were set aside, which nothing changes
	ClearNone    Clear = "none"
)

// Clear returns what the last passes of Rewrite have found on the drives in use. It does no I/O.
func (e *Encrypted) Clear() Clear {
	var found []Clear
	for _, k := range e.dirs {
		if c := k.clear.Load(); c != nil {
			found = append(found, *c)
		} else if k.dir.Drive {
			found = append(found, ClearUnknown)
		}
	}
	return firstClear(found)
}

func firstClear(found []Clear) Clear {
	for _, c := range []Clear{ClearTables, ClearUnknown, ClearLogs, ClearAside} {
		if slices.Contains(found, c) {
			return c
		}
	}
	return ClearNone
}

// Rotate makes new files on all drives use another encryption key. After that, Rewrite converts the old files. A drive
// that is not in use or hangs keeps its keys, and Rotate returns an error.
func (e *Encrypted) Rotate() error {
	late, err := e.onEach((*fileKeys).rotate)
	for _, dir := range late {
		err = errors.Join(err, fmt.Errorf("%s does not respond: rotate its keys again when it does", dir))
	}
	return err
}

// onEach runs fn for all directories at the same time. It waits at most hangPatience for drives that hang, and returns
// the directories for which fn has not finished.
func (e *Encrypted) onEach(fn func(*fileKeys) error) (late []string, err error) {
	type result struct {
		dir string
		err error
	}
	results := make(chan result, len(e.dirs))
	for _, k := range e.dirs {
		late = append(late, k.dir.Path)
		go func() { results <- result{k.dir.Path, fn(k)} }()
	}
	patience := time.NewTimer(hangPatience)
	defer patience.Stop()
	for len(late) > 0 {
		select {
		case r := <-results:
			err = errors.Join(err, r.err)
			late = slices.DeleteFunc(late, func(dir string) bool { return dir == r.dir })
		case <-patience.C:
			return late, err
		}
	}
	return nil, err
}

// pass is one pass over all files of a drive.
type pass struct {
	*Encrypted
	keys  *fileKeys
	ring  keyRing
	seen  Seen
	moves int
	quiet bool // no file was being created when the pass began
	used  map[fileKeyID]bool
	logs  []string // files that may have been overwritten from their beginning
	dirs  []string
	want  *fileKey // key for new files, if it was needed already; nil: new files are not encrypted
	knows bool     // whether want is set
	done  int
	clear []Clear // of the unencrypted files
}

func (e *Encrypted) rewriteSome(keys *fileKeys) (done int, err error) {
	if !keys.held() {
		keys.clear.Store(new(ClearNone)) // the drive is not in use, which its owner reports
		return 0, nil
	}
	if !e.writes(keys) && keys.none() {
		keys.clear.Store(nil)
		return 0, nil
	}
	if err := keys.reseal(); err != nil {
		return 0, err
	}
	p := &pass{Encrypted: e.over(keys.at()), keys: keys, used: map[fileKeyID]bool{}}
	keys.files.Lock()
	p.moves, p.quiet = keys.files.moves, keys.files.beginning == 0
	keys.files.Unlock()
	keys.mu.Lock()
	p.ring, p.seen = keys.ring, keys.seen
	keys.mu.Unlock()
	err = p.folder(keys.dir.Path, 0)
	if err != nil || p.done == rewriteMax { // it has not seen all files
		p.clear = append(p.clear, ClearUnknown)
	}
	keys.clear.Store(new(firstClear(p.clear)))
	if err == nil && p.done == 0 && p.quiet {
		err = p.forget()
	}
	if errors.Is(err, errDriveAway) {
		err = nil
	}
	return p.done, err
}

// errDriveAway ends a pass, because files that the pass did not find may still exist.
var errDriveAway = errors.New("the drive is missing")

// folder processes every file below a directory. It removes incomplete copies.
func (p *pass) folder(dir string, depth int) error {
	there := p.keys.held()
	names, err := p.FS.List(dir)
	if !there || !p.keys.held() {
		return errDriveAway
	}
	if errors.Is(err, os.ErrPermission) && p.isForeign(dir) {
		return nil
	}
	if err != nil {
		return err
	}
	p.dirs = append(p.dirs, dir)
	for _, n := range names {
		name := p.FS.PathJoin(dir, n)
		fi, err := p.FS.Stat(name)
		switch {
		case err != nil:
		case fi.IsDir():
			if k, _ := p.dirOf(name); k == p.keys && n != extentsFolder && depth < depthMax && len(k.dir.DirPrefixes) > 0 {
				err = p.folder(name, depth+1)
			}
		case strings.HasSuffix(n, rewriteSuffix):
			err = p.FS.Remove(name)
		case p.done < rewriteMax:
			err = p.file(name, fi.Size())
		}
		if errors.Is(err, os.ErrNotExist) { // removed in the meantime
			err = nil
			if !p.keys.held() {
				err = errDriveAway
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isForeign reports whether cairn keeps no metadata in a folder of the drive, such as lost+found, which only root may read.
func (p *pass) isForeign(dir string) bool {
	_, rest := p.dirOf(p.FS.PathJoin(dir, "file"))
	return dir != p.keys.dir.Path && !p.keys.dir.has(rest) && !p.keys.dir.isAside(rest)
}

// file records the key that a file needs. If the file never changes and its form differs from new files, it also
// rewrites the file.
func (p *pass) file(name string, size int64) error {
	_, rest := p.dirOf(name)
	metadata := p.keys.dir.has(rest)
	if !metadata && !p.keys.dir.isAside(rest) {
		return nil
	}
	f, err := p.FS.Open(name)
	if err != nil {
		return err
	}
	b, kind, err := firstBytes(f, p.keys.none)
	if err = errors.Join(err, f.Close()); errors.Is(err, errHeaderDamaged) {
		p.quiet = false // the file may be repaired manually
		return nil
	}
	if err != nil && !metadata && IsLoss(err) { // that is often why it was set aside, and it must not stop the pass
		p.quiet = false
		p.clear = append(p.clear, ClearAside)
		return nil
	}
	if err != nil {
		return err
	}
	isClear := kind == isPlain && size > 0
	changes := isLog(name) || p.keys.files.isWritten(name)
	switch {
	case !isClear:
	case !metadata:
		if isTable(name) || isLog(name) { // the others need not be metadata
			p.clear = append(p.clear, ClearAside)
		}
	case changes && !isTable(name):
		p.clear = append(p.clear, ClearLogs)
	default:
		p.clear = append(p.clear, ClearTables)
	}
	var by *fileKey
	if kind == isEncrypted {
		id := fileKeyID(b[8:16])
		p.used[id] = true
		if by, err = p.keys.find(id); by == nil {
			p.quiet = false // its key may be restored
			return err
		}
	}
	if converts := isTable(name) || (isClear && !changes); !converts || !metadata || kind == isLost {
		p.logs = append(p.logs, name)
		return nil
	}
	if !p.knows && p.writes(p.keys) {
		if p.want, err = p.keys.current(p.FS.PathDir(name)); err != nil {
			return err
		}
	}
	if p.knows = true; by == p.want {
		return nil
	}
	did, err := p.rewrite(name, size)
	if errors.Is(err, errHeaderDamaged) { // it only looked like a table in clear text
		p.quiet = false
		return nil
	}
	if did {
		p.done++
	}
	return err
}

// rewrite replaces a file with a copy that has the form of new files.
func (p *pass) rewrite(name string, size int64) (bool, error) {
	files := &p.keys.files
	original, err := p.FS.StatID(name)
	if err != nil || files.isWritten(name) {
		return false, err
	}
	if usage, err := p.FS.GetDiskUsage(p.keys.dir.Path); err == nil && usage.AvailBytes < uint64(size)+rewriteSpare {
		return false, nil
	}
	from, err := p.Open(name, vfs.SequentialReadsOption)
	if err != nil {
		return false, err
	}
	defer from.Close()
	tmp := name + rewriteSuffix
	to, err := p.create(p.keys, tmp, func() (vfs.File, error) { return p.FS.Create(tmp, vfs.WriteCategoryUnspecified) })
	if err != nil {
		return false, err
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, 256<<10))
	if err == nil {
		err = to.Sync()
	}
	if err = errors.Join(err, to.Close()); err != nil {
		return false, errors.Join(err, p.FS.Remove(tmp))
	}
	files.Lock()
	defer files.Unlock()
	now, err := p.FS.StatID(name)
	unchanged := err == nil && now.Same(original) && files.writing[filepath.Clean(name)] == 0
	if !unchanged || !p.keys.held() { // a file that was removed or replaced in the meantime must not reappear
		return true, p.FS.Remove(tmp)
	}
	if err := p.FS.Rename(tmp, name); err != nil {
		return false, err
	}
	return true, SyncDir(p.FS, p.FS.PathDir(name))
}

// forget removes keys that are no longer used by any file. After a power failure, files that were overwritten, removed
// or replaced could reappear. So these changes must be durable first.
func (p *pass) forget() error {
	keep := p.ring
	keep.keys = slices.DeleteFunc(slices.Clone(p.ring.keys), func(k *fileKey) bool { return k != p.ring.now() && !p.used[k.id] })
	if len(keep.keys) == len(p.ring.keys) {
		return nil
	}
	for _, name := range slices.Concat(p.logs, p.dirs) {
		if err := p.sync(name); err != nil {
			return err
		}
	}
	k := p.keys
	k.files.Lock()
	moved := k.files.moves != p.moves
	k.files.Unlock()
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.refreshLocked(); err != nil || moved || !p.seen.There() || !k.seen.same(p.seen) {
		return err // the information from this pass is not sufficient: the next one will try again
	}
	return k.writeLocked(keep, k.path())
}

// sync makes a file or directory durable, unless it was removed in the meantime.
func (p *pass) sync(name string) error {
	f, err := p.FS.Open(name)
	if !p.keys.held() {
		err = errors.Join(err, errDriveAway)
	}
	if f != nil && err == nil {
		err = f.Sync()
	}
	if f != nil {
		err = errors.Join(err, f.Close())
	}
	if errors.Is(err, os.ErrNotExist) && !errors.Is(err, errDriveAway) {
		return nil
	}
	return err
}
