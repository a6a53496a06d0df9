package s3err

import (
	"testing"

	"cairn/storage/base/errs"
)

// Most clients show only the message, so it must not tell them to delete versions that do not exist.
func TestBucketWithUnsentChangesHasItsOwnMessage(t *testing.T) {
	if got := From(errs.New(errs.BucketNotEmpty, "bucket", "b", "changes of the bucket have not been replicated yet")).Text(); got != changesLeft {
		t.Errorf("got the message %q, want %q", got, changesLeft)
	}
}
