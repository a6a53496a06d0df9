package s3err

import (
	"slices"
	"testing"

	"cairn/storage/base/errs"
)

// Most clients show only the message, so it must not tell them to delete versions that do not exist.
func TestBucketWithUnsentChangesHasItsOwnMessage(t *testing.T) {
	got := From(errs.New(errs.BucketNotEmpty, "bucket", "b", "any words").Because(errs.UnsentChanges)).Text()
	if got != changesLeft {
		t.Errorf("got the message %q, want %q", got, changesLeft)
	}
}

func TestBucketWithHistoryNamesItsCause(t *testing.T) {
	got := From(errs.New(errs.BucketNotEmpty, "bucket", "b", "any words").Because(errs.HistoryLeft))
	if got.Text() != historyLeft || !slices.Contains(got.Fields, Field{"Cause", "history"}) {
		t.Errorf("got the message %q and the fields %v, want %q and the cause", got.Text(), got.Fields, historyLeft)
	}
}
