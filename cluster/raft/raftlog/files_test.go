package raftlog

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/wait"
)

func checkFiles(e *Engine) error {
	files, err := e.Files()
	for _, path := range files {
		err = errors.Join(err, e.CheckFile(path))
	}
	return err
}

func TestCheckFileFindsDamageOfEachKindOfFile(t *testing.T) {
	for _, kind := range []string{".sst", ".log", "MANIFEST-", ".dbtmp"} {
		t.Run(kind, func(t *testing.T) {
			fs := memfs.New()
			e, err := OpenEngine(EngineOptions{FS: fs, Dir: "log"})
			testkit.Must(t, err)
			defer e.Close()
			for i := range byte(4) {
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

func TestLogContinuesAfterTheLossOfItsWAL(t *testing.T) {
	fs := memfs.New()
	s := open(t, fs, Options{})
	defer closeStore(t, s)
	v := view(t, s, "a")
	store(t, v, 1, 1, 1)
	testkit.Must(t, fs.Remove(slices.Min(s.e.fs.appending.paths())))
	if err := checkFiles(s.e); !errs.Is(err, errs.Corrupt) {
		t.Errorf("got %v, want Corrupt", err)
	}
	for index := uint64(2); index < 8; index++ { // until Pebble would recycle the file
		store(t, v, index, index, 1)
		testkit.Must(t, errors.Join(checkFiles(s.e), s.e.Do("flush", (*pebble.DB).Flush)))
	}
}

func TestUnreadableFileIsDamageAndStopsNothing(t *testing.T) {
	fs := memfs.New()
	s := open(t, fs, Options{})
	defer closeStore(t, s)
	v := view(t, s, "a")
	store(t, v, 1, 5, 1)
	fs.SetHook(func(op memfs.Op, path string) error {
		if op == memfs.OpRead && strings.Contains(path, "MANIFEST") {
			return syscall.EIO
		}
		return nil
	})
	if err := checkFiles(s.e); !errs.Is(err, errs.Corrupt) {
		t.Errorf("got %v, want Corrupt", err)
	}
	store(t, v, 6, 10, 1)
}

// Each file of a running store is damaged in turn. Either the check finds that, or the store starts again with all its
// entries. A start that fails must keep the tables.
func TestDamageThatTheCheckMissesIsHarmless(t *testing.T) {
	for _, remove := range []bool{false, true} {
		for i, more := 0, true; more; i++ {
			fs := memfs.New()
			s := open(t, fs, Options{})
			v, dir := view(t, s, "a"), s.e.dir
			for index := uint64(1); index <= 10; index++ {
				if store(t, v, index, index, 1); index == 3 || index == 6 { // the second flush recycles a WAL
					testkit.Must(t, s.e.DB().Flush())
				}
			}
			s.e.DB().TestOnlyWaitForCleaning()
			wait.Until(t, time.Minute, "Pebble has read the new table", func() bool {
				m := s.e.DB().Metrics().Table
				return m.InitialStatsCollectionComplete && m.PendingStatsCollectionCount == 0
			})
			names, err := fs.List(dir)
			testkit.Must(t, err)
			slices.Sort(names)
			path := fs.PathJoin(dir, names[i])
			if more = i+1 < len(names); remove {
				testkit.Must(t, fs.Remove(path))
			} else {
				_ = fs.XorByte(path, 0, 1) // some files are empty
			}
			found, killed := checkFiles(s.e), fs.KillClone()
			_ = s.Close() // the clone is what counts
			if found != nil && isTable(path) {
				continue
			}
			s, err = Open(Options{FS: killed, Dir: dir})
			if err != nil {
				t.Fatalf("the check accepts or repairs %s, but the start fails with %v", path, err)
			}
			v = view(t, s, "a")
			for index := uint64(1); index <= 10; index++ {
				if err := v.GetLog(index, new(raft.Log)); err != nil {
					t.Errorf("after the damage of %s, want entry %d, got %v", path, index, err)
				}
			}
			closeStore(t, s)
		}
	}
}

func TestDamagedManifestWithoutMirrorNeverShortensTheLog(t *testing.T) {
	const entries = 8
	fs := memfs.New()
	s := open(t, fs, Options{})
	v, dir := view(t, s, "a"), s.e.dir
	for index := range uint64(entries) {
		store(t, v, index+1, index+1, 1)
		testkit.Must(t, s.e.DB().Flush())
	}
	closeStore(t, s)
	manifest, mirror := currentManifest(t, fs, dir)
	testkit.Must(t, fs.Remove(mirror))
	info, err := fs.Stat(manifest)
	testkit.Must(t, err)
	for offset := int64(0); offset < info.Size(); offset += 7 {
		damaged := fs.KillClone()
		testkit.Must(t, damaged.XorByte(manifest, offset, 1))
		s, err := Open(Options{FS: damaged, Dir: dir})
		if errs.Is(err, errs.Corrupt) {
			continue
		}
		testkit.Must(t, err)
		if last, err := view(t, s, "a").LastIndex(); last != entries {
			t.Errorf("with damage at %d, the log ends at %d (%v), want %d or Corrupt", offset, last, err, entries)
		}
		closeStore(t, s)
	}
}

func TestIntactOrTornManifestIsAccepted(t *testing.T) {
	for left := range 2 * manifestHeader { // in the first block, after the first record
		var text bytes.Buffer
		w := record.NewWriter(&text)
		for _, size := range []int{walBlock - manifestHeader - left, 10, 2 * walBlock} {
			_, err := w.WriteRecord(make([]byte, size))
			testkit.Must(t, err)
		}
		testkit.Must(t, w.Close())
		b, fs := text.Bytes(), memfs.New()
		for range 2 {
			testkit.Must(t, vfsx.ReplaceFile(fs, "/MANIFEST-1", b))
			testkit.Must(t, checkManifest(fs, "/MANIFEST-1"))
			b[walBlock+1000]++ // in the last record
		}
	}
}
