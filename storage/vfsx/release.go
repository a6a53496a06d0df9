package vfsx

import (
	"io"
	"sync"

	"cairn/storage/errs"
)

// Release closes the directory of a result of Hold, or of a wrapper around it, so that its disk can be unmounted. Later
// calls with a path fail. Release does not wait for calls in progress: the last of them closes the directory.
func Release(fs FS) {
	switch f := fs.(type) {
	case *Encrypted:
		Release(f.FS)
	case *around:
		if f.pin == nil {
			Release(f.FS)
		} else {
			f.pin.update(func() { f.pin.released = true })
		}
	}
}

// pin keeps a directory open while calls use its alias. Once it is closed, the alias can refer to another drive.
type pin struct {
	mu       sync.Mutex
	handle   any // of a Pinner
	running  int
	released bool
}

func (p *pin) run(name string, _ bool, fn func()) error {
	var released bool
	p.update(func() { released, p.running = p.released, p.running+1 })
	defer p.update(func() { p.running-- })
	if released {
		return errs.New(errs.DriveFailed, "", name, "the drive was closed")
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
