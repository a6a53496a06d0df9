package vfsx

import "github.com/cockroachdb/pebble/v2/vfs"

// Observer learns when a file system is in use. Its methods are called concurrently, and must not block.
type Observer interface {
	BeginCall()
	EndCall()
}

// Observe returns fs with an Observer of every call that may wait for the disk, including those on open files.
func Observe(fs FS, o Observer) FS {
	return &around{
		FS: fs, at: func(name string) string { return name }, say: func(err error) error { return err },
		run: func(_ string, _ bool, fn func()) error {
			o.BeginCall()
			defer o.EndCall()
			fn()
			return nil
		},
		file: func(_ string, f vfs.File) vfs.File { return &observedFile{f, o} },
		data: func(_ string, f File) File { return &observedData{observedFile{f, o}, f} },
	}
}

type observedFile struct {
	vfs.File
	observer Observer
}

func (f *observedFile) Read(p []byte) (int, error) {
	f.observer.BeginCall()
	defer f.observer.EndCall()
	return f.File.Read(p)
}

func (f *observedFile) ReadAt(p []byte, off int64) (int, error) {
	f.observer.BeginCall()
	defer f.observer.EndCall()
	return f.File.ReadAt(p, off)
}

func (f *observedFile) Write(p []byte) (int, error) {
	f.observer.BeginCall()
	defer f.observer.EndCall()
	return f.File.Write(p)
}

func (f *observedFile) WriteAt(p []byte, off int64) (int, error) {
	f.observer.BeginCall()
	defer f.observer.EndCall()
	return f.File.WriteAt(p, off)
}

func (f *observedFile) Sync() error {
	f.observer.BeginCall()
	defer f.observer.EndCall()
	return f.File.Sync()
}

func (f *observedFile) SyncData() error {
	f.observer.BeginCall()
	defer f.observer.EndCall()
	return f.File.SyncData()
}

func (f *observedFile) SyncTo(n int64) (bool, error) {
	f.observer.BeginCall()
	defer f.observer.EndCall()
	return f.File.SyncTo(n)
}

type observedData struct {
	observedFile
	data File
}

func (f *observedData) WriteV(off int64, bufs [][]byte) (int64, error) {
	f.observer.BeginCall()
	defer f.observer.EndCall()
	return f.data.WriteV(off, bufs)
}

func (f *observedData) PunchHole(off, n int64) error {
	f.observer.BeginCall()
	defer f.observer.EndCall()
	return f.data.PunchHole(off, n)
}

func (f *observedData) SeekData(off int64) (int64, error) {
	f.observer.BeginCall()
	defer f.observer.EndCall()
	return f.data.SeekData(off)
}

func (f *observedData) ID() (FileID, error) {
	f.observer.BeginCall()
	defer f.observer.EndCall()
	return f.data.ID()
}

func (f *observedData) Forget(off, n int64) { f.data.Forget(off, n) }
