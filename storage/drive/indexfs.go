package drive

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// readPatience is how long the index waits for a file descriptor when it opens a file for reading. After that, the
// caller gets Busy.
const readPatience = 200 * time.Millisecond

// pauseAfterError delays the return of a failed write of a table, because Pebble immediately repeats a failed flush,
// forever. Other changes have no pause: Pebble makes some of them while it holds its mutex.
const pauseAfterError = 100 * time.Millisecond

// indexFS is the file system that the index's Pebble uses. Once the drive has failed, indexFS makes no more changes, so
// that a hanging Pebble cannot disturb the next process or Drive that opens the directory. If a change fails for lack
// of file descriptors or memory, indexFS retries it. If it fails for any other reason except lack of space, indexFS
// fails the drive.
type indexFS struct {
	vfs.FS
	d    *Drive
	name string // of the file whose changes it runs, without its directory; empty: of none
}

// change runs a change of the file system that may be repeated.
func (f *indexFS) change(fn func() error) error {
	return f.once(func() error { return f.d.outlast(fn) })
}

// once runs a change of the file system once, unless the drive has failed.
func (f *indexFS) once(fn func() error) error {
	err := f.d.Failed()
	if err == nil {
		if err = fn(); err == nil {
			return nil
		}
		if !errors.Is(err, os.ErrNotExist) && !vfsx.IsNoSpace(err) && f.d.running.Load() {
			f.d.Fail(errs.Wrap(errs.DriveFailed, "drive.index", f.d.dir, err))
		}
	}
	if strings.HasSuffix(f.name, ".sst") {
		time.Sleep(pauseAfterError)
	}
	if (strings.HasPrefix(f.name, "MANIFEST-") || strings.HasPrefix(f.name, "marker.manifest.")) && !vfsx.IsShortage(err) {
		// Pebble would take its mutex and call Fatalf, so that every other call would wait for the mutex forever.
		f.d.Fail(errs.Wrap(errs.DriveFailed, "drive.index", f.d.dir, err))
		select {}
	}
	return err
}

func (f *indexFS) file(name string, fn func() (vfs.File, error)) (file vfs.File, err error) {
	f = &indexFS{FS: f.FS, d: f.d, name: f.PathBase(name)}
	err = f.change(func() error {
		file, err = fn()
		return err
	})
	if err != nil {
		return nil, err
	}
	return &indexFile{file, f}, nil
}

func (f *indexFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.file(name, func() (vfs.File, error) { return f.FS.Create(name, c) })
}

func (f *indexFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return f.file(name, func() (vfs.File, error) { return f.FS.OpenReadWrite(name, c, o...) })
}

// Open waits for a file descriptor for up to readPatience. It fails once the drive has failed, because the name may
// then belong to a new index. Pebble would take that table for its own, and panic.
func (f *indexFS) Open(name string, opts ...vfs.OpenOption) (file vfs.File, err error) {
	began := time.Now()
	err = vfsx.Outlast(f.FS, f.d.log, func() bool { return time.Since(began) > readPatience }, func() error {
		return readPatiently(func() error { file, err = f.FS.Open(name, opts...); return err })
	})
	if failure := f.d.Failed(); failure != nil {
		if err == nil {
			_ = file.Close() // nothing was written
		}
		time.Sleep(pauseAfterError) // Pebble also repeats its table statistics
		return nil, failure
	}
	if err != nil {
		return nil, err
	}
	return indexReader{file, strings.HasSuffix(name, ".sst")}, nil
}

// Stat may read the beginning of an encrypted file.
func (f *indexFS) Stat(name string) (info vfs.FileInfo, err error) {
	err = readPatiently(func() error { info, err = f.FS.Stat(name); return err })
	return info, err
}

// readPatiently repeats read after pauses while it meets an unreadable block. The last failure is corruption, like a wrong
// checksum. A drive that has failed altogether still keeps its index, because it cannot delete it or mark it for a rebuild.
func readPatiently(read func() error) error {
	err := read()
	for _, pause := range [...]time.Duration{100 * time.Millisecond, 900 * time.Millisecond} {
		if !vfsx.IsUnreadable(err) {
			return err
		}
		time.Sleep(pause)
		err = read()
	}
	if vfsx.IsUnreadable(err) {
		return asCorruption(err)
	}
	return err
}

func asCorruption(err error) error { return fmt.Errorf("%w: %w", pebble.ErrCorruption, err) }

// indexReader is a file of the index that is open for reading.
type indexReader struct {
	vfs.File
	isTable bool
}

func (r indexReader) Read(p []byte) (n int, err error) {
	err = readPatiently(func() error {
		m, err := r.File.Read(p[n:])
		n += m
		return err
	})
	return n, err
}

func (r indexReader) ReadAt(p []byte, off int64) (n int, err error) {
	err = readPatiently(func() error { n, err = r.File.ReadAt(p, off); return err })
	if r.isTable && n < len(p) && errors.Is(err, io.EOF) { // as in an encrypted file whose first sector is zeroed
		err = asCorruption(err)
	}
	return n, err
}

// ReuseForWrite makes two separate changes, because only the second one may be repeated.
func (f *indexFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.Rename(old, name); err != nil {
		return nil, err
	}
	return f.OpenReadWrite(name, c)
}

func (f *indexFS) OpenDir(name string) (vfs.File, error) {
	dir, err := f.file(name, func() (vfs.File, error) { return f.FS.OpenDir(name) })
	if err != nil {
		return nil, err
	}
	return indexDir{dir, f.d}, nil
}

// indexDir is the open directory of the index.
type indexDir struct {
	vfs.File
	d *Drive
}

// Sync fails the drive and blocks forever after an error: Pebble panics if it cannot sync after moving a marker.
func (f indexDir) Sync() error {
	if err := f.File.Sync(); err != nil {
		f.d.Fail(errs.Wrap(errs.DriveFailed, "drive.index", f.d.dir, err))
		select {}
	}
	return nil
}

func (f *indexFS) Link(old, name string) error {
	return f.change(func() error { return f.FS.Link(old, name) })
}

func (f *indexFS) Remove(name string) error {
	return f.change(func() error { return f.FS.Remove(name) })
}

func (f *indexFS) RemoveAll(name string) error {
	return f.change(func() error { return f.FS.RemoveAll(name) })
}

func (f *indexFS) Rename(old, name string) error {
	return f.change(func() error { return f.FS.Rename(old, name) })
}

func (f *indexFS) MkdirAll(name string, perm os.FileMode) error {
	return f.change(func() error { return f.FS.MkdirAll(name, perm) })
}

// Lock does nothing. The drive's own lock covers the index, and can be released even if Pebble hangs.
func (f *indexFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

func (f *indexFS) Unwrap() vfs.FS { return f.FS }

type indexFile struct {
	vfs.File
	fs *indexFS
}

func (f *indexFile) Write(p []byte) (n int, err error) {
	err = f.fs.change(func() error {
		m, err := f.File.Write(p[n:])
		n += m
		return err
	})
	return n, err
}

func (f *indexFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.fs.change(func() error { n, err = f.File.WriteAt(p, off); return err })
	return n, err
}

func (f *indexFile) Sync() error     { return f.fs.once(f.File.Sync) }
func (f *indexFile) SyncData() error { return f.fs.once(f.File.SyncData) }
func (f *indexFile) SyncTo(n int64) (full bool, err error) {
	err = f.fs.once(func() error { full, err = f.File.SyncTo(n); return err })
	return full, err
}

// indexLogger forwards errors of Pebble to the log. A fatal error fails the drive instead of ending the process. Since
// Pebble does not expect Fatalf to return, Fatalf blocks the caller forever.
type indexLogger struct{ d *Drive }

func (l indexLogger) Infof(string, ...any) {}

func (l indexLogger) Errorf(format string, args ...any) {
	l.d.log.Error("drive index: " + fmt.Sprintf(format, args...))
}

func (l indexLogger) Fatalf(format string, args ...any) {
	l.d.Fail(errs.Newf(errs.DriveFailed, "drive.index", l.d.dir, format, args...))
	select {}
}

// scheduler runs one compaction at a time for one Pebble. Pebble's own scheduler wakes up ten times per second, which
// costs one percent of a core with twelve idle drives.
type scheduler struct {
	db pebble.DBForCompaction
	mu struct {
		sync.Mutex
		running bool
		refused bool // a request was denied since the last offer
		gone    bool
		asking  sync.WaitGroup
	}
}

func (s *scheduler) Register(_ int, db pebble.DBForCompaction) { s.db = db }

// Unregister waits until no call to the DB is in progress.
func (s *scheduler) Unregister() {
	s.mu.Lock()
	s.mu.gone = true
	s.mu.Unlock()
	s.mu.asking.Wait()
}

func (s *scheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.gone || s.mu.running {
		s.mu.refused = true
		return false, nil
	}
	s.mu.running = true
	return true, s
}

func (s *scheduler) UpdateGetAllowedWithoutPermission() {}

func (s *scheduler) Started()                                          {}
func (s *scheduler) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (s *scheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}

// Done is called at the end of a compaction. The next waiting compaction may then begin.
func (s *scheduler) Done() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.running = false
	if !s.mu.gone {
		s.mu.asking.Add(1)
		go s.offer() // in a goroutine without s.mu, because the lock of the DB must be taken first
	}
}

// offer asks the DB whether a compaction is waiting. If a request was denied in the meantime, it asks again.
func (s *scheduler) offer() {
	defer s.mu.asking.Done()
	for again := true; again; {
		s.mu.Lock()
		if s.mu.gone || s.mu.running {
			s.mu.Unlock()
			return
		}
		s.mu.running, s.mu.refused = true, false
		s.mu.Unlock()
		if waiting, _ := s.db.GetWaitingCompaction(); waiting && s.db.Schedule(s) {
			return
		}
		s.mu.Lock()
		s.mu.running = false
		again = s.mu.refused
		s.mu.Unlock()
	}
}
