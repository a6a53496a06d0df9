package vfsx

import (
	"io"
	"sync"
	"time"

	"cairn/storage/base/errs"
)

// Release closes the directory and all files of a result of Hold, or of a wrapper around it, so that its disk can be
// unmounted. That includes the files of databases that were abandoned after a failure. Later calls fail. Release does not
// wait for calls in progress: the last of them closes its file, or the directory.
func Release(fs FS) {
	if p := pinOf(fs); p != nil {
		p.release()
	}
}

// Stalled returns how long a result of Hold, or a wrapper around it, has been writing without completing any sync. A
// disk that hangs shows only here as long as the kernel answers reads from its caches.
func Stalled(fs FS) time.Duration {
	p := pinOf(fs)
	if p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.writing == 0 {
		return 0
	}
	return time.Since(p.progress)
}

func pinOf(fs FS) *pin {
	switch f := fs.(type) {
	case *Encrypted:
		return pinOf(f.FS)
	case *around:
		if f.pin == nil {
			return pinOf(f.FS)
		}
		return f.pin
	}
	return nil
}

// pin keeps a directory open while calls use its alias. Once it is closed, the alias can refer to another drive.
type pin struct {
	mu       sync.Mutex
	handle   any // of a Pinner
	running  int // calls with a path
	released bool

	files    map[*heldFile]bool // that are open
	writing  int                // writes and syncs in progress
	progress time.Time          // when writing last rose from 0, or a sync ended
}

func errReleased(name string) error {
	return errs.New(errs.DriveFailed, "", name, "the drive was closed")
}

func (p *pin) run(name string, _ bool, fn func()) error {
	var released bool
	p.update(func() { released, p.running = p.released, p.running+1 })
	defer p.update(func() { p.running-- })
	if released {
		return errReleased(name)
	}
	fn()
	return nil
}

// update changes the state, and closes the directory if it is no longer needed.
func (p *pin) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	if dir, open := p.handle.(io.Closer); open && p.released && p.running == 0 {
		p.handle = nil
		_ = dir.Close() // nothing was written through it
	}
}

func (p *pin) release() {
	var idle []*heldFile
	p.update(func() {
		p.released = true
		for f := range p.files {
			if f.running == 0 {
				idle = append(idle, f)
			}
		}
	})
	for _, f := range idle {
		_ = f.Close() // its owner has synced all that it relies on
	}
}

// add records a file that was just opened.
func (p *pin) add(f *heldFile) *heldFile {
	var released bool
	if p.update(func() { released, p.files[f] = p.released, true }); released {
		_ = f.Close() // nothing was written
	}
	return f
}

// forget reports whether a file was still open. The caller must close it then.
func (p *pin) forget(f *heldFile) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	open := p.files[f]
	delete(p.files, f)
	return open
}

func (p *pin) beginCall(f *heldFile, kind fileCall) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.released {
		return errReleased(f.name)
	}
	if f.running++; kind != otherCall {
		if p.writing++; p.writing == 1 {
			p.progress = time.Now()
		}
	}
	return nil
}

func (p *pin) endCall(f *heldFile, kind fileCall) {
	p.mu.Lock()
	if f.running--; kind != otherCall {
		p.writing--
	}
	if kind == syncCall {
		p.progress = time.Now()
	}
	last := p.released && f.running == 0
	p.mu.Unlock()
	if last {
		_ = f.Close() // as in release
	}
}
