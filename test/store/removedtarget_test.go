package store

import (
	"errors"
	"testing"

	"cairn/cluster/meta/rangestate"
	"cairn/storage/base/errs"
	"cairn/test/testkit/harness"
)

// TestTargetWithEventsToCome removes a target before a change of a notification configuration has reached the bucket's
// ranges: they still write events for the target. Without --force it must stay, or these events are dropped.
func TestTargetWithEventsToCome(t *testing.T) {
	c, b := openWith(t, harness.Options{}) // without workers, which would finish the change
	ctx := t.Context()
	putTargets(t, c, "mine")
	if err := c.Objects.PutBucketNotification(ctx, acct, b.Name, telling("mine", "r")); err != nil {
		t.Fatal(err)
	}
	f := &failing{Groups: c.Groups}
	f.left.Store(1) // the decision, which reaches no range yet
	if err := over(c, f).PutBucketNotification(ctx, acct, b.Name, nil); !errors.Is(err, errDied) {
		t.Fatal(err)
	}
	err := c.Events.RemoveTarget(ctx, "mine", false)
	if errs.Is(err, errs.Conflict) {
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Put(ctx, "k", []byte("body")); err != nil {
		t.Fatal(err)
	}
	bucket, err := c.Objects.HeadBucket(ctx, acct, b.Name)
	if err != nil {
		t.Fatal(err)
	}
	err = c.Meta.Read(ctx, bucket.ID, "k", func(r rangestate.Reader) error {
		st, err := r.EventState()
		for _, target := range st.Targets {
			if target.Row.Queued > 0 {
				t.Errorf("%d event(s) of acknowledged writes wait for target %s, which was removed without --force: they will be dropped", target.Row.Queued, target.Name)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
