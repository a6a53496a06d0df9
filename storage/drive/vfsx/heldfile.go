package vfsx

import (
	"github.com/cockroachdb/pebble/v2/vfs"
)

// heldFile is a file that was opened through Hold. Its errors contain the original path, and Release closes it.
//
// Many calls pass the number of the descriptor to the kernel, which gives it to another file after a close. So every
// call is counted, and none begins after Release.
type heldFile struct {
	file    vfs.File
	name    string
	h       *around
	running int // calls in progress; protected by the mutex of the pin
}

// fileCall says how a call counts for Stalled.
type fileCall uint8

const (
	otherCall fileCall = iota
	writeCall
	syncCall
)

// useHeld runs fn, which accesses the file, unless that was closed.
func useHeld[T any](f *heldFile, kind fileCall, fn func() (T, error)) (result T, err error) {
	if err := f.h.pin.beginCall(f, kind); err != nil {
		return result, err
	}
	defer f.h.pin.endCall(f, kind)
	if result, err = fn(); err != nil {
		err = f.h.say(err)
	}
	return result, err
}

// do is useHeld for a function without a result.
func (f *heldFile) do(kind fileCall, fn func() error) error {
	_, err := useHeld(f, kind, func() (struct{}, error) { return struct{}{}, fn() })
	return err
}

func (f *heldFile) Read(p []byte) (int, error) {
	return useHeld(f, otherCall, func() (int, error) { return f.file.Read(p) })
}

func (f *heldFile) ReadAt(p []byte, off int64) (int, error) {
	return useHeld(f, otherCall, func() (int, error) { return f.file.ReadAt(p, off) })
}

func (f *heldFile) Write(p []byte) (int, error) {
	return useHeld(f, writeCall, func() (int, error) { return f.file.Write(p) })
}

func (f *heldFile) WriteAt(p []byte, off int64) (int, error) {
	return useHeld(f, writeCall, func() (int, error) { return f.file.WriteAt(p, off) })
}

func (f *heldFile) Preallocate(off, n int64) error {
	return f.do(writeCall, func() error { return f.file.Preallocate(off, n) })
}

func (f *heldFile) Prefetch(off, n int64) error {
	return f.do(otherCall, func() error { return f.file.Prefetch(off, n) })
}

func (f *heldFile) Stat() (vfs.FileInfo, error) { return useHeld(f, otherCall, f.file.Stat) }
func (f *heldFile) Sync() error                 { return f.do(syncCall, f.file.Sync) }
func (f *heldFile) SyncData() error             { return f.do(syncCall, func() error { return syncData(f.file) }) }

func (f *heldFile) SyncTo(n int64) (bool, error) {
	return useHeld(f, syncCall, func() (bool, error) { return f.file.SyncTo(n) })
}

// Fd returns a descriptor that a concurrent Release can close. So it is only fit for advice, and for verified reads.
func (f *heldFile) Fd() uintptr {
	fd, err := useHeld(f, otherCall, func() (uintptr, error) { return f.file.Fd(), nil })
	if err != nil {
		return vfs.InvalidFd
	}
	return fd
}

func (f *heldFile) Close() error {
	if !f.h.pin.forget(f) {
		return nil // Release has closed it
	}
	return f.file.Close()
}

// heldData is the same as heldFile for a File.
type heldData struct {
	*heldFile
	data File
}

func (f *heldData) WriteV(off int64, bufs [][]byte) (int64, error) {
	return useHeld(f.heldFile, writeCall, func() (int64, error) { return f.data.WriteV(off, bufs) })
}

func (f *heldData) PunchHole(off, n int64) error {
	return f.do(otherCall, func() error { return f.data.PunchHole(off, n) })
}

func (f *heldData) SeekData(off int64) (int64, error) {
	return useHeld(f.heldFile, otherCall, func() (int64, error) { return f.data.SeekData(off) })
}

func (f *heldData) SyncData() error     { return f.do(syncCall, f.data.SyncData) }
func (f *heldData) ID() (FileID, error) { return useHeld(f.heldFile, otherCall, f.data.ID) }

func (f *heldData) Forget(off, n int64) {
	_ = f.do(otherCall, func() error { f.data.Forget(off, n); return nil }) // a closed file needs no advice
}
