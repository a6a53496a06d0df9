package vfsx

import (
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/storage/base/errs"
)

// Fence separates two users of a directory, of which the first may have calls that hang. Such a call cannot be
// cancelled. If it creates, renames or removes a file later, it may hit one of the second user, who has chosen the same
// name. Writes to open files need no fence, as long as the second user writes new files. The zero value is open.
type Fence struct {
	mu      sync.Mutex
	closed  bool
	running int
}

// Wrap returns fs for the first user.
func (f *Fence) Wrap(fs FS) FS {
	return &around{
		FS: fs, run: f.run, at: func(name string) string { return name }, say: func(err error) error { return err },
		file: func(_ string, file vfs.File) vfs.File { return file }, data: func(_ string, file File) File { return file },
	}
}

// Close rejects all later changes of names, and reports whether the earlier ones have returned. It may be repeated.
func (f *Fence) Close() (idle bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	return f.running == 0
}

func (f *Fence) run(name string, changes bool, fn func()) error {
	if changes {
		if !f.enter() {
			return errs.New(errs.DriveFailed, "", name, "the drive was closed")
		}
		defer f.leave()
	}
	fn()
	return nil
}

func (f *Fence) enter() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.closed {
		f.running++
	}
	return !f.closed
}

func (f *Fence) leave() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.running--
}
