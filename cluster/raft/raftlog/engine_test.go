package raftlog

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/base/errs"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

func TestOnlyAShortenedTableCountsAsCorrupt(t *testing.T) {
	for size, want := range map[int]errs.Kind{100: errs.Corrupt, 100_000: errs.DriveFailed} {
		o := EngineOptions{FS: memfs.New(), Dir: "/state", DisableWAL: true}
		e, err := OpenEngine(o)
		testkit.Must(t, err)
		testkit.Must(t, e.DB().Set([]byte("key"), nil, pebble.NoSync))
		testkit.Must(t, e.Close())
		names, err := o.FS.List(o.Dir)
		testkit.Must(t, err)
		for _, name := range names {
			if strings.HasSuffix(name, ".sst") {
				f, err := o.FS.Create(o.Dir+"/"+name, "")
				testkit.Must(t, err)
				_, err = f.Write(make([]byte, size))
				testkit.Must(t, err)
				testkit.Must(t, f.Close())
			}
		}
		if _, err := OpenEngine(o); errs.KindOf(err) != want {
			t.Errorf("a table of %d bytes gives %v, want the kind %v", size, err, want)
		}
	}
}
