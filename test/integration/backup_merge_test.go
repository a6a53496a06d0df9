//go:build integration

package integration

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"cairn/server/recovery/backup"
	"cairn/storage"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// mergingSource is a source whose first two ranges are merged just before the group at a position is read; nil is the system
// group.
type mergingSource struct {
	source
	t    *testing.T
	at   *storage.Key
	done bool
}

func (s *mergingSource) Rows(ctx context.Context, from *backup.Pos, w io.Writer) (backup.Answer, error) {
	if !s.done && (from == nil || s.at != nil && string(from.Key) == string(*s.at)) {
		s.done = true
		var err error
		if !wait.Met(time.Minute, func() bool { err = s.c.Splits.Merge(ctx, topology.FirstRange); return err == nil }) { // a replica may lag
			s.t.Error(err)
		}
	}
	return s.source.Rows(ctx, from, w)
}

// A backup has every key and every counter once, whether a range is merged away before or after it is read.
func TestBackupOverAMergeHasEveryKeyOnce(t *testing.T) {
	tier.Integration(t)
	for name, at := range map[string]*storage.Key{"before": new(storage.Key("m")), "after": nil} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := &backupWorld{t: t, fs: memfs.New()}
				w.open()
				for i, key := range []storage.Key{"t", "m"} {
					if _, err := w.c.Splits.Split(t.Context(), topology.FirstRange, topology.Pos{Bucket: 1, Key: key}); err != nil {
						t.Fatal(err)
					}
					wait.Until(t, time.Minute, "the new range is published", func() bool { return len(w.c.Meta.AllRanges()) == i+2 })
				}
				keys := []string{"a", "n", "z"}
				for _, key := range keys {
					w.put(key, []byte(key))
				}
				if _, err := backup.Write(t.Context(), &mergingSource{source: source{w.c}, t: t, at: at}, folder(w.fs, "/backup"),
					backup.Options{Now: time.Now}); err != nil {
					t.Fatal(err)
				}
				w.close()
				if err := w.restore(w.fs, "/backup", true); err != nil {
					t.Fatal(err)
				}
				w.open()
				defer w.close()
				wait.NoError(t, time.Minute, func() error {
					if n := len(w.c.Meta.AllRanges()); n > 1 {
						return fmt.Errorf("%d ranges, and a merge returns: %v", n, w.c.Splits.Merge(t.Context(), topology.FirstRange))
					}
					return nil
				})
				for _, key := range keys {
					w.want(key, []byte(key))
				}
				usage, _, err := w.c.Reports.BucketUsage(t.Context(), 1)
				if err != nil || len(usage) != 1 || usage[0].Classes[0].Objects != int64(len(keys)) {
					t.Errorf("got the usage %v (%v), want one bucket with %d objects", usage, err, len(keys))
				}
			})
		})
	}
}
