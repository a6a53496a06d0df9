package vfsx

import (
	"errors"
	"log/slog"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	shortagePause = 20 * time.Millisecond // between two attempts of Outlast
	shortageEvery = time.Minute           // minimum interval between two log messages of LogResourceShortage, for all users of a file system
)

// IsShortage reports whether err means a lack of file descriptors or memory. Such an error is temporary and does not
// concern the file. Errors of a sync never count as a shortage: it is unknown which data the sync has lost, and it must
// not be repeated.
func IsShortage(err error) bool {
	var pe *os.PathError
	if errors.As(err, &pe) && (pe.Op == "sync" || pe.Op == "fdatasync") {
		return false
	}
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}

// Outlast runs fn, and repeats it while it fails because of a shortage and over returns false. So fn must be safe to
// repeat and must not sync. Outlast waits between two attempts, and so do all goroutines that wait for the caller's
// locks.
func Outlast(fs vfs.FS, log *slog.Logger, over func() bool, fn func() error) error {
	for {
		err := fn()
		if err == nil || !IsShortage(err) {
			return err
		}
		LogResourceShortage(fs, log, err)
		if over() {
			return err
		}
		time.Sleep(shortagePause)
	}
}

// LogResourceShortage logs what is missing and how to fix it, at most once per minute for all users of the file system
// below fs.
func LogResourceShortage(fs vfs.FS, log *slog.Logger, err error) {
	if told := toldOf(fs); told != nil {
		last, now := told.Load(), time.Now().UnixNano()
		if last != 0 && now-last < int64(shortageEvery) || !told.CompareAndSwap(last, now) {
			return
		}
	}
	what, do := "the process has no file descriptor left", "raise its limit of open files (ulimit -n, LimitNOFILE= of a systemd unit)"
	switch {
	case errors.Is(err, syscall.ENFILE):
		what, do = "the system has no file descriptor left", "raise fs.file-max, or end what holds so many files open"
	case errors.Is(err, syscall.ENOMEM):
		what, do = "the system has no memory left", "give the machine more, or take load or other processes off it"
	}
	log.Error(what+": rejecting requests as busy and pausing background work, no drive is marked as failed", "do", do, "err", err)
}

// ShortageLog is the time of the last log message of LogResourceShortage, in Unix ns; 0: never. A file system embeds
// it to limit these messages.
type ShortageLog struct{ atomic.Int64 }

func (t *ShortageLog) toldAt() *atomic.Int64 { return &t.Int64 }

// toldOf returns the state of LogResourceShortage in fs or in a file system below it, or nil if there is none.
func toldOf(fs vfs.FS) *atomic.Int64 {
	for ; fs != nil; fs = fs.Unwrap() {
		if t, ok := fs.(interface{ toldAt() *atomic.Int64 }); ok {
			return t.toldAt()
		}
	}
	return nil
}
