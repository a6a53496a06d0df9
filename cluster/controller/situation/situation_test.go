package situation

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"cairn/storage/base/errs"
)

func TestEveryRowGivesWholeSentences(t *testing.T) {
	for kind := range table() {
		d := Drive{Kind: kind}
		for _, text := range []string{d.State(), d.StateSince("since noon", "at noon"), d.Remedy(false), d.Remedy(true)} {
			if text == "" || strings.Contains(text, "%") || strings.HasSuffix(text, ".") {
				t.Errorf("%s: got %q, want words without a last period", kind, text)
			}
		}
		if text := d.Remedy(false); strings.Contains(text, "empty") {
			t.Errorf("%s: got %q, want no new disk for a drive that cannot be rebuilt", kind, text)
		}
	}
}

func TestReasonIsTheInnermostCause(t *testing.T) {
	open := &fs.PathError{Op: "open", Path: "/mnt/1/drive.json", Err: syscall.EIO}
	for want, err := range map[string]error{
		syscall.EIO.Error():            errs.Wrap(errs.DriveFailed, "drive", "/mnt/1", errors.Join(errors.New("close"), open)),
		"bad checksum":                 fmt.Errorf("index: %w", errs.New(errs.Corrupt, "drive.read", "/mnt/1", "bad checksum")),
		"broken":                       fmt.Errorf("sync: %w", errors.New("broken\n  -- stack trace:")),
		strings.Repeat("é", reasonMax): errors.New(strings.Repeat("é", 500)),
	} {
		if got := Reason(err); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
