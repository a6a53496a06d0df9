//go:build !linux

package vfsx

// ReadAhead does nothing here, because these systems read ahead on their own.
func ReadAhead(File, int64, int64) {}

// Load does nothing here, because ReadCached would fail anyway.
func Load(File, int64, int64) {}

// Cached returns true, so that callers do not try to read ahead.
func Cached(File, int64) bool { return true }

// ReadCached returns false, because any read may wait for a disk here.
func ReadCached(File, []byte, int64) bool { return false }
