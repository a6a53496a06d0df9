package replicate

import (
	"testing"

	"cairn/proto/metapb"
)

func TestHoldsAndReleasesKeepTheirStoredForm(t *testing.T) {
	held := &metapb.QueueEntry{Error: "the delete waits for 'cairn confirm'"}
	if !isHeld(held) || effectOfHeld(held) != "delete" || heldText("delete") != held.Error {
		t.Errorf("a hold is stored as %q, want %q", heldText("delete"), held.Error)
	}
	const stored = "the delete was confirmed at 1970-01-01T00:00:01.5Z"
	want := release{"delete", 1500}
	got := releaseOf(&metapb.QueueEntry{Error: stored + ", but: the site is full"})
	if got != want || want.String() != stored {
		t.Errorf("read the release %q, and wrote %q, want %q", got, want, stored)
	}
}
