package raftlog

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/errs"
	"cairn/storage/vfsx"
	"cairn/test/testkit"
)

func checkFiles(e *Engine) error {
	files, err := e.Files()
	for _, path := range files {
		err = errors.Join(err, e.CheckFile(path))
	}
	return err
}

func TestCheckFileFindsDamageOfEachKindOfFile(t *testing.T) {
	for _, kind := range []string{".sst", ".log", "MANIFEST-"} {
		t.Run(kind, func(t *testing.T) {
			fs := vfsx.NewMem()
			e, err := OpenEngine(EngineOptions{FS: fs, Dir: "log"})
			testkit.Must(t, err)
			defer e.Close()
			for i := range byte(4) { // the last WAL is a recycled one
				testkit.Must(t, e.DB().Flush())
				testkit.Must(t, e.DB().Set([]byte{i}, make([]byte, 100), pebble.Sync))
			}
			files, err := e.Files()
			testkit.Must(t, errors.Join(err, checkFiles(e)))
			i := slices.IndexFunc(files, func(path string) bool { return strings.Contains(path, kind) })
			if i < 0 {
				t.Fatalf("the files are %v, want one of this kind", files)
			}
			testkit.Must(t, fs.XorByte(files[i], 30, 1))
			if err := e.CheckFile(files[i]); !errs.Is(err, errs.Corrupt) || e.Err() != nil {
				t.Errorf("got %v and the engine's failure %v, want Corrupt and none", err, e.Err())
			}
		})
	}
}

// A false finding would make the scrub discard an intact store.
func TestCheckFileAcceptsFilesThatAreBeingWritten(t *testing.T) {
	e, err := OpenEngine(EngineOptions{FS: prefillFS{FS: vfsx.OS()}, Dir: t.TempDir(), MemTableBytes: 256 << 10})
	testkit.Must(t, err)
	defer e.Close()
	written := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < 200 && err == nil; i++ {
			err = e.DB().Set([]byte{byte(i % 7)}, make([]byte, 400*i), pebble.Sync)
		}
		written <- err
	}()
	for len(written) == 0 && err == nil {
		err = checkFiles(e)
	}
	if err = errors.Join(err, <-written, checkFiles(e)); err != nil {
		t.Errorf("got %v, want no damage", err)
	}
}
