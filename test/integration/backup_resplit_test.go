//go:build integration

package integration

import (
	"context"
	"io"
	"testing"
	"time"

	"cairn/server/recovery/backup"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
)

// resplitting is a source whose two ranges are merged, and split again at the same key, after the first one was read.
type resplitting struct {
	source
	t    *testing.T
	done bool
}

func (s *resplitting) Rows(ctx context.Context, from *backup.Pos, w io.Writer) (backup.Answer, error) {
	if !s.done && from != nil && string(from.Key) == "m" {
		s.done = true
		for try := 0; len(s.c.Meta.AllRanges()) > 1 && try < 30; try++ {
			_ = s.c.Splits.Merge(ctx, topology.FirstRange)
			time.Sleep(time.Second)
		}
		if _, err := s.c.Splits.Split(ctx, topology.FirstRange, topology.Pos{Bucket: 1, Key: "m"}); err != nil {
			s.t.Error(err)
		}
		time.Sleep(time.Second)
	}
	return s.source.Rows(ctx, from, w)
}

// A backup has every counter once, even if a new range has taken the place of a merged one.
func TestBackupOverAMergeAndASplitHasEveryCounterOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		if _, err := w.c.Splits.Split(t.Context(), topology.FirstRange, topology.Pos{Bucket: 1, Key: "m"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		keys := []string{"a", "x", "y", "z"}
		for _, key := range keys {
			w.put(key, []byte(key))
		}
		if _, err := backup.Write(t.Context(), &resplitting{source: source{w.c}, t: t}, folder(w.fs, "/backup"), backup.Options{Now: time.Now}); err != nil {
			t.Fatal(err)
		}
		w.close()
		if err := w.restore(w.fs, "/backup", true); err != nil {
			t.Fatal(err)
		}
		w.open()
		defer w.close()
		for _, key := range keys {
			w.want(key, []byte(key))
		}
		usage, _, err := w.c.Reports.BucketUsage(t.Context(), 1)
		if err != nil || len(usage) != 1 || usage[0].Classes[0].Objects != int64(len(keys)) {
			t.Errorf("%d objects are counted as %+v: %v", len(keys), usage, err)
		}
		if report, err := w.c.Checker.Verify(t.Context(), true, nil); err != nil || report.Found > 0 {
			t.Errorf("verify: %+v, %v", report.Problems, err)
		}
	})
}
