package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"cairn/storage/base/errs"
)

func TestReasonIsTheInnermostCause(t *testing.T) {
	open := &fs.PathError{Op: "open", Path: "/mnt/1/drive.json", Err: syscall.EIO}
	for want, err := range map[string]error{
		syscall.EIO.Error():            errs.Wrap(errs.DriveFailed, "drive", "/mnt/1", errors.Join(errors.New("close"), open)),
		"bad checksum":                 fmt.Errorf("index: %w", errs.New(errs.Corrupt, "drive.read", "/mnt/1", "bad checksum")),
		"broken":                       fmt.Errorf("sync: %w", errors.New("broken\n  -- stack trace:")),
		strings.Repeat("é", reasonMax): errors.New(strings.Repeat("é", 500)),
	} {
		if got := innermostCause(err); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
