package vfsx

// directReader is a File that can read without the page cache. As with descriptorOwner, a wrapper must declare the
// method itself.
type directReader interface {
	readDirect(p []byte, off int64) bool
}

// ReadDirect fills p with the bytes at off without the page cache, and reports whether that was possible. If not, p has
// arbitrary contents, and ReadAt must be used, which reports any error. With an empty p, it reads nothing, and reports
// whether f supports such reads.
func ReadDirect(f File, p []byte, off int64) bool {
	reader, ok := f.(directReader)
	return ok && reader.readDirect(p, off)
}

func (f *heldData) readDirect(p []byte, off int64) bool {
	ok, _ := useHeld(f.heldFile, otherCall, func() (bool, error) { return ReadDirect(f.data, p, off), nil }) // ReadAt reports a closed file
	return ok
}
