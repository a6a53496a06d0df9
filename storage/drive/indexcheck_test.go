package drive

import (
	"path/filepath"
	"slices"
	"testing"

	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
)

func TestCheckIndexFindsDamageThatTheCacheHidesAndHasItRebuilt(t *testing.T) {
	for name, part := range map[string]string{"table": "*.sst", "manifest": "MANIFEST-*", "marker": "marker.manifest.*"} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				m, id := newMem(t), shardID(1, 1, 0)
				d := told(t, small(m))
				testkit.Must(t, put(d, id, 2000))
				testkit.Must(t, d.Close())
				d = open(t, small(m))
				holds(t, d, id, 2000)
				testkit.Must(t, d.CheckIndex(t.Context()))
				names, err := m.List(testDir + "/index")
				testkit.Must(t, err)
				other := func(n string) bool { ok, _ := filepath.Match(part, n); return !ok }
				path := testDir + "/index/" + slices.Max(slices.DeleteFunc(names, other))
				if name == "marker" {
					testkit.Must(t, m.Remove(path))
				} else {
					testkit.Must(t, m.XorByte(path, 20, 1))
				}
				wantKind(t, d.CheckIndex(t.Context()), errs.Corrupt)
				eventually(t, "failed", func() bool { return d.Failed() != nil })
				testkit.Must(t, d.Close())
				d = open(t, small(m))
				holds(t, d, id, 2000)
				testkit.Must(t, d.CheckIndex(t.Context()))
			})
		})
	}
}

func TestCheckIndexFindsNothingWhileTheIndexChanges(t *testing.T) {
	d := told(t, small(newMem(t)))
	done := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < 40 && err == nil; i++ {
			if err = put(d, shardID(1, uint64(i), 0), 100); err == nil {
				err = d.index.db.Flush()
			}
		}
		done <- err
	}()
	for len(done) == 0 {
		if err := d.CheckIndex(t.Context()); err != nil {
			t.Errorf("got %v, want no damage", err)
			break
		}
	}
	testkit.Must(t, <-done)
}
