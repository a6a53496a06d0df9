package vfsx

import "os"

// descriptorOwner is a File whose bytes are exactly those of a file of the operating system. A wrapper must declare the
// method itself, so one that changes the bytes or injects faults is never bypassed by accident.
type descriptorOwner interface {
	ownDescriptor() (*os.File, error)
}

// OwnDescriptor returns a new descriptor for f, which the caller must close. Unlike the result of Fd, it cannot come to
// mean another file when f is closed or released. It returns ErrUnsupported if f has none.
func OwnDescriptor(f File) (*os.File, error) {
	if owner, ok := f.(descriptorOwner); ok {
		return owner.ownDescriptor()
	}
	return nil, ErrUnsupported
}

func (f *heldData) ownDescriptor() (*os.File, error) {
	return useHeld(f.heldFile, otherCall, func() (*os.File, error) { return OwnDescriptor(f.data) })
}
