package errs

import (
	"errors"
	"fmt"
	"testing"
)

func TestMessageLeavesOutOperations(t *testing.T) {
	full := New(Other, "drive.append", "/mnt/1", "the drive is full")
	for want, err := range map[string]error{
		"plain":                               errors.New("plain"),
		"/mnt/1: the drive is full":           full,
		"shard 2: /mnt/1: the drive is full.": fmt.Errorf("shard 2: %w.", Wrap(Other, "repair", "", full)),
		`bucket "nope" does not exist`:        New(NoSuchBucket, "bucket", "nope", ""),
	} {
		if got := Message(err); got != want {
			t.Errorf("want %q, got %q", want, got)
		}
	}
}
