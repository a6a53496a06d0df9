package memfs

import (
	"path"
	"strings"
	"sync"
	"time"
)

// Op is a kind of operation on a Mem. It is one bit of a set.
type Op uint16

// The operations that can be affected by faults.
const (
	OpCreate Op = 1 << iota
	OpOpen
	OpRead
	OpWrite
	OpSync    // of a file
	OpSyncDir // of a directory
	OpPunch
	OpRemove
	OpRename
	OpLink
	OpMkdir
	OpList
	OpStat // by path or of an open file (Stat by path, StatID, ID)
	OpLock // only for faults that name it: neither OpAny nor the hook includes it

	OpAny = OpStat<<1 - 1
	// OpMutate contains all operations that can change the state after a crash.
	OpMutate = OpCreate | OpWrite | OpSync | OpSyncDir | OpPunch | OpRemove | OpRename | OpLink | OpMkdir
)

// Fault defines which operations of a Mem fail, and how.
//
// An affected write stores the first half of its bytes, or none with EROFS. An affected sync loses the data that it
// should have synced.
type Fault struct {
	Ops   Op            // the affected kinds; 0 is OpAny
	Path  string        // only paths that contain it, or match it as a path.Match pattern; empty: all
	After int           // number of matching operations that succeed first
	Times int           // number of operations after these that are affected; 0: all
	Err   error         // the error to return
	Delay time.Duration // the delay before the operation
}

// faults contains the injected faults of a Mem and its hook.
type faults struct {
	mu   sync.RWMutex
	list []*injected
	hook func(Op, string) error
}

type injected struct {
	Fault
	mu   sync.Mutex
	seen int
}

// Inject makes operations fail or wait until remove is called.
func (m *Mem) Inject(f Fault) (remove func()) {
	if f.Ops == 0 {
		f.Ops = OpAny
	}
	in := &injected{Fault: f}
	m.faults.mu.Lock()
	defer m.faults.mu.Unlock()
	m.faults.list = append(m.faults.list, in)
	return func() {
		m.faults.mu.Lock()
		defer m.faults.mu.Unlock()
		for i, o := range m.faults.list {
			if o == in {
				m.faults.list = append(m.faults.list[:i:i], m.faults.list[i+1:]...)
				return
			}
		}
	}
}

// SetHook sets a function that is called before every operation, without holding a lock. fn may block, create a
// CrashClone, or return an error, which the operation then returns. nil removes the hook.
func (m *Mem) SetHook(fn func(op Op, path string) error) {
	m.faults.mu.Lock()
	defer m.faults.mu.Unlock()
	m.faults.hook = fn
}

// check runs the hook and the faults for one operation.
func (f *faults) check(op Op, name string) error {
	f.mu.RLock()
	hook, list := f.hook, f.list
	f.mu.RUnlock()
	if hook != nil && op != OpLock {
		if err := hook(op, name); err != nil {
			return err
		}
	}
	for _, in := range list {
		if in.Ops&op == 0 || !in.fits(name) {
			continue
		}
		if in.Delay > 0 {
			time.Sleep(in.Delay)
		}
		if in.Err != nil {
			return in.Err
		}
	}
	return nil
}

// fits reports whether an operation on name is affected, and counts it.
func (in *injected) fits(name string) bool {
	if in.Path != "" && !strings.Contains(name, in.Path) {
		if ok, err := path.Match(in.Path, name); err != nil || !ok {
			return false
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.seen++
	return in.seen > in.After && (in.Times == 0 || in.seen <= in.After+in.Times)
}
