package vfsx

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
)

// How long a call to a drive may take before its caller continues without the result. A disk that spins up may need
// longer, and is used when it responds.
const (
	readTimeout   = 5 * time.Second
	changeTimeout = 30 * time.Second // a change may have to wait for many others to be synced
)

// WithTimeouts is fs for callers that must not wait for a drive that hangs: a call that names a path in one of dirs, or
// uses a file opened there, fails as errs.Timeout if it takes too long. While such a call still runs, all others in
// that directory fail immediately. So what a caller leaves behind is what a crash could leave: nothing follows the call
// that did not return.
//
// It costs a goroutine for each call. To open a drive, use Hold, which has no such limit.
func WithTimeouts(fs FS, dirs []string) FS {
	a := &timeoutFS{}
	for _, dir := range dirs {
		a.dirs = append(a.dirs, &timeoutDir{path: fs.PathJoin(dir)})
	}
	out := &around{
		FS: fs, at: func(name string) string { return name }, run: a.run, say: func(err error) error { return err },
		file: func(name string, f vfs.File) vfs.File {
			if d := a.dirOf(name); d != nil {
				return &timeoutFile{f, name, d}
			}
			return f
		},
		data: func(name string, f File) File {
			if d := a.dirOf(name); d != nil {
				return &timeoutDataFile{timeoutFile{f, name, d}, f}
			}
			return f
		},
	}
	// Try all at the same time, so that several drives that hang take no longer than one.
	var wg sync.WaitGroup
	for _, d := range a.dirs {
		wg.Go(func() {
			if _, err := out.List(d.path); err == nil {
				_, _, _ = ReadSeen(out, fs.PathJoin(d.path, "drive.json"), fileKeysBytesMax)
			}
		})
	}
	wg.Wait()
	return out
}

type timeoutFS struct{ dirs []*timeoutDir }

type timeoutDir struct {
	path string
	late atomic.Int32 // calls that timed out and are still running
}

func (a *timeoutFS) dirOf(name string) *timeoutDir {
	i := slices.IndexFunc(a.dirs, func(d *timeoutDir) bool {
		rest, ok := strings.CutPrefix(name, d.path)
		return ok && (rest == "" || rest[0] == '/')
	})
	if i < 0 {
		return nil
	}
	return a.dirs[i]
}

func (a *timeoutFS) run(name string, changes bool, fn func()) error {
	if d := a.dirOf(name); d != nil {
		return d.run(name, changes, fn)
	}
	fn()
	return nil
}

func (d *timeoutDir) run(name string, changes bool, fn func()) error {
	if d.late.Load() == 0 {
		done := make(chan struct{})
		var state atomic.Int32 // 1: it returned; 2: its caller has left
		go func() {
			fn()
			if state.Swap(1) == 2 {
				d.late.Add(-1)
			}
			close(done)
		}()
		within := readTimeout
		if changes {
			within = changeTimeout
		}
		patience := time.NewTimer(within)
		defer patience.Stop()
		select {
		case <-done:
			return nil
		case <-patience.C:
		}
		d.late.Add(1)
		if !state.CompareAndSwap(0, 2) { // it returned at the last moment
			d.late.Add(-1)
			return nil
		}
	}
	return errs.New(errs.Timeout, "", name, "the drive does not respond")
}

// timeoutFile is a file that was opened through WithTimeouts. It copies buffers, because a call that does not return
// may continue to use them.
type timeoutFile struct {
	vfs.File
	name string
	d    *timeoutDir
}

// use runs fn, which accesses a file.
func use[T any](f *timeoutFile, changes bool, fn func() (T, error)) (T, error) {
	var got struct {
		value T
		err   error
	}
	if err := f.d.run(f.name, changes, func() { got.value, got.err = fn() }); err != nil {
		var none T
		return none, err
	}
	return got.value, got.err
}

func (f *timeoutFile) read(p []byte, fn func([]byte) (int, error)) (int, error) {
	b := make([]byte, len(p))
	n, err := use(f, false, func() (int, error) { return fn(b) })
	return copy(p, b[:n]), err
}

func (f *timeoutFile) change(fn func() error) error {
	_, err := use(f, true, func() (struct{}, error) { return struct{}{}, fn() })
	return err
}

func (f *timeoutFile) Read(p []byte) (int, error) { return f.read(p, f.File.Read) }

func (f *timeoutFile) ReadAt(p []byte, off int64) (int, error) {
	return f.read(p, func(b []byte) (int, error) { return f.File.ReadAt(b, off) })
}

func (f *timeoutFile) Write(p []byte) (int, error) {
	b := slices.Clone(p)
	return use(f, true, func() (int, error) { return f.File.Write(b) })
}

func (f *timeoutFile) WriteAt(p []byte, off int64) (int, error) {
	b := slices.Clone(p)
	return use(f, true, func() (int, error) { return f.File.WriteAt(b, off) })
}

func (f *timeoutFile) Stat() (vfs.FileInfo, error) { return use(f, false, f.File.Stat) }

func (f *timeoutFile) Sync() error                  { return f.change(f.File.Sync) }
func (f *timeoutFile) SyncData() error              { return f.change(f.File.SyncData) }
func (f *timeoutFile) SyncTo(int64) (bool, error)   { return true, f.SyncData() }
func (f *timeoutFile) Preallocate(_, _ int64) error { return nil }
func (f *timeoutFile) Prefetch(_, _ int64) error    { return nil }
func (f *timeoutFile) Close() error                 { return f.change(f.File.Close) }

// timeoutDataFile is a File that was opened through WithTimeouts.
type timeoutDataFile struct {
	timeoutFile
	data File
}

func (f *timeoutDataFile) WriteV(off int64, bufs [][]byte) (int64, error) {
	b := slices.Concat(bufs...)
	return use(&f.timeoutFile, true, func() (int64, error) { return f.data.WriteV(off, [][]byte{b}) })
}

func (f *timeoutDataFile) PunchHole(off, n int64) error {
	return f.change(func() error { return f.data.PunchHole(off, n) })
}

func (f *timeoutDataFile) SeekData(off int64) (int64, error) {
	return use(&f.timeoutFile, false, func() (int64, error) { return f.data.SeekData(off) })
}

func (f *timeoutDataFile) ID() (FileID, error) { return use(&f.timeoutFile, false, f.data.ID) }

func (f *timeoutDataFile) Forget(off, n int64) {
	_ = f.change(func() error { f.data.Forget(off, n); return nil }) // errors do not matter
}
