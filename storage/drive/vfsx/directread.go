package vfsx

// DirectRead is a range of a file, and the memory for its bytes.
type DirectRead struct {
	Off  int64
	Into []byte // not empty
}

// directReader is a File that can read without the page cache. As with descriptorOwner, a wrapper must declare the
// method itself.
type directReader interface {
	readDirect(reads []DirectRead) bool
}

// ReadDirect reads ranges without the page cache, and reports whether that was possible for all of them. If not, their
// memory has arbitrary contents, and ReadAt must be used, which reports any error. The disk gets the ranges at the same
// time if the system allows that. ReadDirect returns only when the disk no longer accesses the memory. Without ranges, it
// reports whether f supports such reads.
func ReadDirect(f File, reads ...DirectRead) bool {
	reader, ok := f.(directReader)
	return ok && reader.readDirect(reads)
}

func (f *heldData) readDirect(reads []DirectRead) bool {
	ok, _ := useHeld(f.heldFile, otherCall, func() (bool, error) { return ReadDirect(f.data, reads...), nil }) // ReadAt reports a closed file
	return ok
}
