package history_test

import (
	"slices"
	"strings"
	"testing"

	"cairn/cluster/meta/rangestate"
	"cairn/s3api/objects"
	"cairn/server/recovery/verify"
	"cairn/storage"
)

// loseData removes the first chunk of the current version from the drives.
func (f *restoreFixture) loseData(key storage.Key) {
	id := storage.BucketID(f.plan(f.moment()).BucketID)
	var segments []rangestate.Segment
	f.must(f.Core.Meta.Read(f.ctx, id, key, func(v rangestate.Reader) error {
		row, err := v.Object(id, key, nil)
		if err == nil {
			segments, err = v.Segments(id, key, row, 0, 1, 1<<10)
		}
		return err
	}))
	_, err := f.Core.Chunks.Remove(f.ctx, segments[0].Chunks)
	f.must(err)
}

func TestLostVersionDoesNotReplaceAReadableOne(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		f.putMultipart("parts")
		f.putWith(objects.PutInput{Key: "plain"})
		f.put("old", "lost later")
		old, q := f.contents(), f.moment()
		f.loseData("parts")
		f.loseData("plain")
		f.put("readable", "parts", "plain")
		f.putWith(objects.PutInput{Key: "lost later"})
		want := f.contents()
		want["lost later"] = old["lost later"]
		f.loseData("lost later")
		job := f.restore(q)
		f.wantNotes(job.Notes, "lost[parts plain]")
		f.wantContents(want)
		if job.Failed != 2 {
			t.Errorf("want 2 failures: %+v", job)
		}
	})
}

func TestLostHiddenVersionIsNotReportedAsTheVisibleObject(t *testing.T) {
	withBucket(t, bucketKind{history: true}, func(t *testing.T, f *restoreFixture) {
		f.putMultipart("parts")
		f.loseData("parts")
		for _, key := range []storage.Key{"both", "both", "plain", "visible"} {
			f.putWith(objects.PutInput{Key: key})
			f.loseData(key)
		}
		f.put("readable", "parts", "plain")
		report, err := f.Core.Checker.Verify(f.ctx, false, nil)
		f.must(err)
		var verified, listed []string
		for _, p := range report.Problems {
			if p.Kind == verify.KindLost && strings.Contains(p.Detail, "in the history") {
				verified = append(verified, p.Key)
			}
		}
		for _, o := range f.Core.Status(f.ctx).Redundancy.Lost {
			if strings.Contains(o.Why, "in the history") {
				listed = append(listed, o.Key)
			}
		}
		if slices.Sort(verified); strings.Join(verified, " ") != "both parts plain" || strings.Join(listed, " ") != "parts plain" {
			t.Errorf("in the history: verify names %v, want both, parts and plain; the status names %v, want parts and plain", verified, listed)
		}
	})
}

func TestLostVersionIsReplacedByAnEqualOne(t *testing.T) {
	withBothMethods(t, func(t *testing.T, f *restoreFixture) {
		write := func() {
			f.putMultipart("parts")
			f.put(strings.Repeat("same", 1000), "plain")
		}
		write()
		want, q := f.contents(), f.moment()
		write()
		f.loseData("parts")
		f.loseData("plain")
		_, err := f.Core.Checker.Verify(f.ctx, false, nil)
		f.must(err)
		for _, reverted := range []int64{2, 0} {
			if job := f.restore(q); job.Reverted != reverted {
				t.Fatalf("want %d reverted keys: %+v", reverted, job)
			}
			f.wantContents(want)
		}
	})
}
