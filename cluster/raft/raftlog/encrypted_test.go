package raftlog

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/memfs"
)

const encryptedStore = "drive/store"

// encryptedDrive returns a file system that reads encrypted files, and writes them if write is set.
func encryptedDrive(t *testing.T, mem *memfs.Mem, write bool) *vfsx.Encrypted {
	t.Helper()
	return drivePreparedForEncryption(t, mem, write, nil)
}

// drivePreparedForEncryption is encryptedDrive with vfsx.EncryptedConfig.Ready.
func drivePreparedForEncryption(t *testing.T, mem *memfs.Mem, write bool, ready func(string) bool) *vfsx.Encrypted {
	t.Helper()
	testkit.Must(t, vfsx.MakeDir(mem, "drive"))
	fs, err := vfsx.NewEncrypted(mem, vfsx.EncryptedConfig{
		Dirs: []vfsx.EncryptedDir{{Path: "drive", DirPrefixes: []string{"store"}}}, Write: write, Ready: ready,
		Seals: func() ([]seal.Key, error) { return []seal.Key{{1}}, nil },
	})
	testkit.Must(t, err)
	lock, err := fs.Lock("drive/lock")
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, lock.Close()) })
	return fs
}

func filesWithSuffix(t *testing.T, mem *memfs.Mem, suffix string) []string {
	t.Helper()
	names, err := mem.List(encryptedStore)
	testkit.Must(t, err)
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, suffix) })
}

// forEachDamagedBeginning calls check with copies of a disk, on which a file of the store is damaged.
func forEachDamagedBeginning(t *testing.T, mem *memfs.Mem, file string, check func(*testing.T, *vfsx.Encrypted)) {
	t.Helper()
	path := encryptedStore + "/" + file
	for name, damage := range map[string]func([]byte){
		"a bit of the magic":   func(b []byte) { b[2] ^= 1 },
		"a bit of the counter": func(b []byte) { b[20] ^= 1 },
		"a zeroed sector":      func(b []byte) { clear(b[:min(len(b), 512)]) },
		"a foreign sector":     func(b []byte) { copy(b, testkit.Content(1, 512)) },
	} {
		t.Run(file+" with "+name, func(t *testing.T) {
			clone := mem.KillClone()
			b, err := readFile(clone, path)
			testkit.Must(t, err)
			damage(b)
			testkit.Must(t, vfsx.ReplaceFile(clone, path, b))
			check(t, encryptedDrive(t, clone, true))
		})
	}
}

// crashWithEntries adds 100 entries after an index, of which 90 are only in the WAL. It returns the disk after a crash.
func crashWithEntries(t *testing.T, mem *memfs.Mem, encrypt bool, after uint64) *memfs.Mem {
	t.Helper()
	s, err := Open(Options{FS: encryptedDrive(t, mem, encrypt), Dir: encryptedStore})
	testkit.Must(t, err)
	defer s.Close()
	v := view(t, s, "a")
	if last, _ := v.Last(); last != after {
		t.Fatalf("the log ends at %d, want %d", last, after)
	}
	store(t, v, after+1, after+10, 1)
	testkit.Must(t, s.e.DB().Flush())
	for i := after + 11; i <= after+100; i++ {
		store(t, v, i, i, 1)
	}
	return mem.KillClone()
}

func TestEncryptedFileWithADamagedBeginningIsCorruptAndNotEmpty(t *testing.T) {
	mem := crashWithEntries(t, memfs.New(), true, 0)
	for _, suffix := range []string{".log", ".sst"} {
		forEachDamagedBeginning(t, mem, slices.Max(filesWithSuffix(t, mem, suffix)), func(t *testing.T, fs *vfsx.Encrypted) {
			s, err := Open(Options{FS: fs, Dir: encryptedStore})
			if err == nil {
				defer s.Close()
			}
			if !errs.Is(err, errs.Corrupt) {
				t.Errorf("the start returns %v, want Corrupt", err)
			}
		})
	}
}

func TestDamageOfAnEncryptedWALThatWasFlushedDoesNoHarm(t *testing.T) {
	mem := crashWithEntries(t, memfs.New(), true, 0)
	forEachDamagedBeginning(t, mem, slices.Min(filesWithSuffix(t, mem, ".log")), func(t *testing.T, fs *vfsx.Encrypted) {
		s, err := Open(Options{FS: fs, Dir: encryptedStore})
		testkit.Must(t, err)
		defer s.Close()
		if last, _ := view(t, s, "a").Last(); last != 100 {
			t.Errorf("the log ends at %d, want 100", last)
		}
	})
}

func TestLogSurvivesCrashesWhileEncryptionIsSwitched(t *testing.T) {
	mem := memfs.New()
	for i, encrypt := range []bool{false, true, false, true, true} {
		mem = crashWithEntries(t, mem, encrypt, uint64(100*i))
	}
}

func TestStoreWithoutWALOpensDespiteADamagedEmptyOne(t *testing.T) {
	mem := memfs.New()
	e, err := OpenEngine(EngineOptions{FS: encryptedDrive(t, mem, true), Dir: encryptedStore, DisableWAL: true})
	testkit.Must(t, err)
	testkit.Must(t, errors.Join(e.DB().Set([]byte("key"), nil, pebble.NoSync), e.DB().Flush(), e.Close()))
	forEachDamagedBeginning(t, mem, slices.Max(filesWithSuffix(t, mem, ".log")), func(t *testing.T, fs *vfsx.Encrypted) {
		e, err := OpenEngine(EngineOptions{FS: fs, Dir: encryptedStore, DisableWAL: true})
		testkit.Must(t, err)
		defer e.Close()
		_, closer, err := e.DB().Get([]byte("key"))
		if err != nil {
			t.Fatalf("reading the key returns %v, want its value", err)
		}
		testkit.Must(t, closer.Close())
	})
}

func TestEncryptedLogWithAPartOfItsHeaderIsEmpty(t *testing.T) {
	mem := crashWithEntries(t, memfs.New(), true, 0)
	b, err := readFile(mem, encryptedStore+"/"+slices.Max(filesWithSuffix(t, mem, ".log")))
	testkit.Must(t, err)
	for length := range 64 {
		clone := mem.KillClone()
		testkit.Must(t, vfsx.ReplaceFile(clone, encryptedStore+"/000099.log", b[:length]))
		if got, err := readFile(encryptedDrive(t, clone, true), encryptedStore+"/000099.log"); err != nil || len(got) > 0 {
			t.Errorf("with %d bytes of the header, the log has %d bytes (%v), want none", length, len(got), err)
		}
	}
}

func TestConversionKeepsATableWithADamagedBeginning(t *testing.T) {
	mem := crashWithEntries(t, memfs.New(), true, 0)
	table := slices.Max(filesWithSuffix(t, mem, ".sst"))
	forEachDamagedBeginning(t, mem, table, func(t *testing.T, fs *vfsx.Encrypted) {
		before, err := readFile(fs.FS, encryptedStore+"/"+table)
		testkit.Must(t, err)
		_, err = fs.Rewrite()
		testkit.Must(t, err)
		if after, err := readFile(fs.FS, encryptedStore+"/"+table); err != nil || !bytes.Equal(after, before) {
			t.Errorf("the table has %d bytes (%v), want the same %d as before", len(after), err, len(before))
		}
	})
}

func TestTornFirstWriteOfAClearLogIsNoDamageOnceTheDriveHasKeys(t *testing.T) {
	for _, o := range []Options{{MemTableBytes: 128 << 10}, {MemTableBytes: 128 << 10, Rotating: true}} {
		mem := memfs.New()
		var encrypts atomic.Bool
		fs := drivePreparedForEncryption(t, mem, true, func(string) bool { return encrypts.Load() })
		o.FS, o.Dir = fs, encryptedStore
		s, err := Open(o)
		testkit.Must(t, err)
		encrypts.Store(true)
		testkit.Must(t, vfsx.ReplaceFile(fs, encryptedStore+"/first encrypted file", nil))
		var crashes []*memfs.Mem
		mem.SetHook(func(op memfs.Op, path string) error {
			if op == memfs.OpSync && strings.HasSuffix(path, ".log") {
				for seed := range uint64(6) {
					crashes = append(crashes, mem.CrashClone(seed))
				}
			}
			return nil
		})
		testkit.Must(t, s.SetMeta("first record", testkit.Content(1, 30_000)))
		mem.SetHook(nil)
		testkit.Must(t, s.Close())
		for i, crashed := range crashes {
			o.FS = encryptedDrive(t, crashed, true)
			s, err := Open(o)
			if err != nil {
				t.Fatalf("the start after crash %d (rotating %t) returns %v", i, o.Rotating, err)
			}
			testkit.Must(t, s.Close())
		}
	}
}
