package vfsx

import (
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// around is a file system that wraps every call that takes a path.
type around struct {
	FS
	at   func(name string) string                         // returns the path to use instead of name
	run  func(name string, changes bool, fn func()) error // runs fn. After an error, fn may still be running, and its results must not be used
	say  func(err error) error                            // returns the error for the caller
	file func(name string, f vfs.File) vfs.File           // returns the file for the caller
	data func(name string, f File) File                   // likewise
	pin  *pin                                             // only of Hold
}

// call runs fn, which accesses the path name. changes means that fn may change something there.
func call[T any](a *around, name string, changes bool, fn func() (T, error)) (T, error) {
	var got struct {
		value T
		err   error
	}
	if err := a.run(name, changes, func() { got.value, got.err = fn() }); err != nil {
		var none T
		return none, err
	}
	return got.value, a.say(got.err)
}

func (a *around) change(name string, fn func() error) error {
	_, err := call(a, name, true, func() (struct{}, error) { return struct{}{}, fn() })
	return err
}

func (a *around) open(name string, changes bool, fn func() (vfs.File, error)) (vfs.File, error) {
	f, err := call(a, name, changes, fn)
	if err != nil {
		return nil, err
	}
	return a.file(name, f), nil
}

func (a *around) openData(name string, changes bool, fn func() (File, error)) (File, error) {
	f, err := call(a, name, changes, fn)
	if err != nil {
		return nil, err
	}
	return a.data(name, f), nil
}

func (a *around) CreateFile(name string) (File, error) {
	return a.openData(name, true, func() (File, error) { return a.FS.CreateFile(a.at(name)) })
}

func (a *around) createPrivate(name string) (File, error) {
	return a.openData(name, true, func() (File, error) { return createPrivate(a.FS, a.at(name)) })
}

func (a *around) OpenFile(name string) (File, error) {
	return a.openData(name, false, func() (File, error) { return a.FS.OpenFile(a.at(name)) })
}

func (a *around) StatID(name string) (FileID, error) {
	return call(a, name, false, func() (FileID, error) { return a.FS.StatID(a.at(name)) })
}

func (a *around) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return a.open(name, true, func() (vfs.File, error) { return a.FS.Create(a.at(name), c) })
}

func (a *around) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return a.open(name, false, func() (vfs.File, error) { return a.FS.Open(a.at(name), opts...) })
}

func (a *around) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return a.open(name, true, func() (vfs.File, error) { return a.FS.OpenReadWrite(a.at(name), c, opts...) })
}

func (a *around) OpenDir(name string) (vfs.File, error) {
	return a.open(name, false, func() (vfs.File, error) { return a.FS.OpenDir(a.at(name)) })
}

func (a *around) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return a.open(name, true, func() (vfs.File, error) { return a.FS.ReuseForWrite(a.at(old), a.at(name), c) })
}

func (a *around) Link(old, name string) error {
	return a.change(name, func() error { return a.FS.Link(a.at(old), a.at(name)) })
}

func (a *around) Remove(name string) error {
	return a.change(name, func() error { return a.FS.Remove(a.at(name)) })
}

func (a *around) RemoveAll(name string) error {
	return a.change(name, func() error { return a.FS.RemoveAll(a.at(name)) })
}

func (a *around) Rename(old, name string) error {
	return a.change(name, func() error { return a.FS.Rename(a.at(old), a.at(name)) })
}

func (a *around) MkdirAll(name string, perm os.FileMode) error {
	return a.change(name, func() error { return a.FS.MkdirAll(a.at(name), perm) })
}

func (a *around) Lock(name string) (io.Closer, error) {
	return call(a, name, false, func() (io.Closer, error) { return lockHeld(a.FS, name, a.at(name)) })
}

func (a *around) List(name string) ([]string, error) {
	return call(a, name, false, func() ([]string, error) { return a.FS.List(a.at(name)) })
}

func (a *around) Stat(name string) (vfs.FileInfo, error) {
	return call(a, name, false, func() (vfs.FileInfo, error) { return a.FS.Stat(a.at(name)) })
}

func (a *around) GetDiskUsage(name string) (vfs.DiskUsage, error) {
	return call(a, name, false, func() (vfs.DiskUsage, error) { return a.FS.GetDiskUsage(a.at(name)) })
}

func (a *around) Unwrap() vfs.FS { return a.FS }
