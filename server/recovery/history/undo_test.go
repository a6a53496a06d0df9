package history_test

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

func (f *restoreFixture) endHistory() {
	f.t.Helper()
	row, err := f.Core.Meta.BucketNamed(f.ctx, f.Name)
	f.must(err)
	f.must(f.store.ChangeHistory(f.ctx, row, func(h *metapb.BucketHistory) { h.Days = 0 }))
}

func (f *restoreFixture) undo(job *status.RestoreJob) *status.RestoreJob {
	f.t.Helper()
	return f.restore(status.RestoreRequest{Bucket: f.Name, At: job.Started})
}

func TestPlanNamesKeysThatAnUndoCannotRemove(t *testing.T) {
	for _, name := range []string{"no hidden version remains", "one remains", "versioning", "advice followed"} {
		t.Run(name, func(t *testing.T) {
			withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
				f.put("old", "deleted", "replaced")
				old, q := f.contents(), f.moment()
				f.must(f.Delete(f.ctx, "deleted"))
				if name != "no hidden version remains" {
					f.put("new", "replaced")
				}
				if f.endHistory(); name == "versioning" {
					f.setVersioning(true)
				}
				want := f.contents()
				q.Key = "deleted"
				f.wantNotes(f.plan(q).Notes, "undo-impossible[deleted]")
				q.Key = ""
				if name == "advice followed" {
					f.must(f.store.SetHistory(f.ctx, f.Name, 1))
					f.wantNotes(f.plan(q).Notes)
				} else {
					want["deleted"] = old["deleted"]
				}
				job := f.restore(q)
				f.wantContents(old)
				f.undo(job)
				f.wantContents(want)
			})
		})
	}
}

func TestPlanNamesKeysWhoseUndoNeedsVersioning(t *testing.T) {
	withBucket(t, bucketKind{versioning: true}, func(t *testing.T, f *restoreFixture) {
		f.put("old", "replaced", "same")
		q := f.moment()
		f.put("new", "created", "replaced")
		f.setVersioning(false)
		want, job := f.contents(), f.restore(q)
		f.wantNotes(job.Notes, "undo-suspended[created replaced]")
		f.wantNotes(f.undo(job).Notes, "unknown[created replaced]", "suspended[created replaced]")
		f.setVersioning(true)
		f.undo(job)
		f.wantContents(want)
	})
}

func TestEarlierRestoreDoesNotMakeALaterPastKnown(t *testing.T) {
	withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
		f.put("old", "a")
		f.restore(f.moment())
		f.endHistory()
		q := f.moment()
		f.must(f.Delete(f.ctx, "a"))
		if _, err := f.Core.Restores.Plan(f.ctx, q, nil); !errs.Is(err, errs.InvalidState) {
			t.Errorf("got %v, want a refusal because the bucket has neither versioning nor history", err)
		}
	})
}
