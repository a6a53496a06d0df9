package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// sector is a page of a file.
type sector struct {
	file   string
	offset int64
}

// sectorFaults returns the ways in which a sector gets lost.
func sectorFaults() map[string]func(*memfs.Mem, sector) error {
	return map[string]func(*memfs.Mem, sector) error{
		"zeroed":  func(m *memfs.Mem, s sector) error { return m.ZeroSector(s.file, s.offset) },
		"changed": func(m *memfs.Mem, s sector) error { return m.XorByte(s.file, s.offset, 4) },
		"unreadable": func(m *memfs.Mem, s sector) error {
			_, err := m.BreakSector(s.file, s.offset)
			return err
		},
	}
}

// usedSectors returns the sectors of all files below dir, except for holes.
func usedSectors(t *testing.T, mem *memfs.Mem, dir string) (all []sector) {
	t.Helper()
	names, err := mem.List(dir)
	testkit.Must(t, err)
	for _, name := range names {
		file := path.Join(dir, name)
		info, err := mem.Stat(file)
		testkit.Must(t, err)
		if info.IsDir() {
			all = append(all, usedSectors(t, mem, file)...)
			continue
		}
		f, err := mem.OpenFile(file)
		testkit.Must(t, err)
		for offset, err := f.SeekData(0); err == nil; offset, err = f.SeekData(offset + memfs.PageBytes) {
			all = append(all, sector{file, offset})
		}
		testkit.Must(t, f.Close())
	}
	return all
}

func tableSectors(t *testing.T, mem *memfs.Mem) []sector {
	t.Helper()
	return slices.DeleteFunc(usedSectors(t, mem, encryptedStore), func(s sector) bool { return !isTable(s.file) })
}

func largeEntry(index uint64) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Data: testkit.Content(index, 900)}
}

func appendLargeEntries(t *testing.T, s *Store, count uint64) {
	t.Helper()
	v := view(t, s, "a")
	last, _ := v.Last()
	for i := range count {
		testkit.Must(t, v.StoreLog(largeEntry(last+1+i)))
	}
}

// readLargeEntries reads from the database, because a view would answer from memory.
func readLargeEntries(s *Store, count uint64) error {
	v, err := s.View("a")
	if err != nil {
		return err
	}
	for index := uint64(1); index <= count; index++ {
		value, closer, err := s.e.DB().Get(v.logKey(nil, index))
		if err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
		same := bytes.Equal(value, encodeLog(nil, largeEntry(index)))
		if err := closer.Close(); err != nil || !same {
			return fmt.Errorf("entry %d differs: %v", index, err)
		}
	}
	return nil
}

func mustOpenLog(t *testing.T, o Options) *Store {
	t.Helper()
	o.Dir = encryptedStore
	s, err := Open(o)
	testkit.Must(t, err)
	return s
}

func flushLog(t *testing.T, s *Store) {
	t.Helper()
	testkit.Must(t, s.e.Do("flush", (*pebble.DB).Flush))
}

// wantIntactTables checks both copies of each table.
func wantIntactTables(t *testing.T, s *Store) {
	t.Helper()
	files, err := s.e.Files()
	testkit.Must(t, err)
	for _, table := range slices.DeleteFunc(files, func(file string) bool { return !isTable(file) }) {
		testkit.Must(t, checkTable(s.e.disk, table))
		testkit.Must(t, checkTable(s.e.disk, copyOf(s.e.disk, table)))
	}
}

func TestDuplicatedLogSurvivesAnyLostSector(t *testing.T) {
	tier.CI(t)
	for _, setup := range []struct{ encrypted, rotating bool }{{false, false}, {true, false}, {true, true}} {
		mem := memfs.New()
		s := mustOpenLog(t, Options{FS: encryptedDrive(t, mem, setup.encrypted), Duplicate: true, Rotating: setup.rotating})
		for range 3 { // the last WAL is a recycled one
			appendLargeEntries(t, s, 5)
			flushLog(t, s)
		}
		appendLargeEntries(t, s, 10)
		crashed := mem.CrashClone(1)
		closeStore(t, s)
		for end, image := range map[string]*memfs.Mem{"crash": crashed, "stop": mem} {
			for fault := range sectorFaults() {
				t.Run(fmt.Sprintf("%+v %s after a %s", setup, fault, end), func(t *testing.T) {
					wantSurvivesEachSector(t, image, setup.encrypted, 25, fault)
				})
			}
		}
	}
}

func TestReadOfADamagedTableSucceedsAndRepairsIt(t *testing.T) {
	for fault, damage := range sectorFaults() {
		t.Run(fault, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem := memfs.New()
				s := mustOpenLog(t, Options{FS: encryptedDrive(t, mem, true), Duplicate: true})
				defer closeStore(t, s)
				appendLargeEntries(t, s, 40)
				flushLog(t, s)
				synctest.Wait()
				lost := tableSectors(t, mem)
				testkit.Must(t, damage(mem, lost[slices.IndexFunc(lost, func(s sector) bool { return path.Dir(s.file) == encryptedStore })+3]))
				testkit.Must(t, readLargeEntries(s, 40))
				synctest.Wait()
				wantIntactTables(t, s)
			})
		})
	}
}

func TestMissingOrTruncatedTableIsRestoredFromItsCopy(t *testing.T) {
	for fault, damage := range map[string]func(*memfs.Mem, string) error{
		"missing":   (*memfs.Mem).Remove,
		"truncated": func(m *memfs.Mem, file string) error { return vfsx.ReplaceFile(m, file, nil) },
	} {
		t.Run(fault, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem := memfs.New()
				s := mustOpenLog(t, Options{FS: mem, Duplicate: true})
				appendLargeEntries(t, s, 10)
				closeStore(t, s)
				testkit.Must(t, damage(mem, path.Join(encryptedStore, filesWithSuffix(t, mem, ".sst")[0])))
				s = mustOpenLog(t, Options{FS: mem, Duplicate: true})
				defer closeStore(t, s)
				testkit.Must(t, readLargeEntries(s, 10))
				synctest.Wait()
				wantIntactTables(t, s)
			})
		})
	}
}

func TestDamageOfBothCopiesIsReported(t *testing.T) {
	mem := memfs.New()
	s := mustOpenLog(t, Options{FS: mem, Duplicate: true})
	defer closeStore(t, s)
	appendLargeEntries(t, s, 40)
	crashed := mem.KillClone()
	flushLog(t, s)
	table := path.Join(encryptedStore, filesWithSuffix(t, mem, ".sst")[0])
	testkit.Must(t, errors.Join(mem.ZeroSector(table, 4<<10), mem.ZeroSector(copyOf(mem, table), 20<<10)))
	if err := s.e.CheckFile(table); !errs.Is(err, errs.Corrupt) {
		t.Errorf("the check returns %v, want Corrupt", err)
	}
	testkit.Must(t, readLargeEntries(s, 40)) // each block is intact in one of them

	wal := path.Join(encryptedStore, filesWithSuffix(t, crashed, ".log")[0])
	testkit.Must(t, errors.Join(crashed.ZeroSector(wal, 4<<10), crashed.ZeroSector(wal, 16<<20+4<<10)))
	if _, err := Open(Options{FS: crashed, Dir: encryptedStore, Duplicate: true}); !errs.Is(err, errs.Corrupt) {
		t.Errorf("a start without any copy of a record returns %v, want Corrupt", err)
	}
}

func TestCheckReplacesAWALWithOneDamagedCopy(t *testing.T) {
	for _, offset := range []int64{0, 16 << 20} {
		mem := memfs.New()
		s := mustOpenLog(t, Options{FS: mem, Duplicate: true})
		appendLargeEntries(t, s, 10)
		wal := slices.Min(s.e.fs.appending.paths())
		testkit.Must(t, mem.ZeroSector(wal, offset))
		testkit.Must(t, checkFiles(s.e))
		if slices.Contains(s.e.fs.appending.paths(), wal) {
			t.Errorf("the WAL is still in use after damage at %d", offset)
		}
		closeStore(t, s)
	}
}

func TestExistingTablesGetCopiesWhenThereIsSpace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := memfs.New()
		s := mustOpenLog(t, Options{FS: mem})
		appendLargeEntries(t, s, 10)
		closeStore(t, s)
		const reserve = 1 << 20
		var free atomic.Int64
		free.Store(reserve / 4 * 3)
		s = mustOpenLog(t, Options{FS: mem, Duplicate: true, Space: func() (int64, int64, error) { return free.Load(), reserve, nil }})
		defer closeStore(t, s)
		synctest.Wait()
		testkit.Must(t, checkFiles(s.e))
		if copies, err := mem.List(path.Join(encryptedStore, copiesDir)); err != nil || len(copies) > 0 || !s.e.LacksCopies() {
			t.Errorf("a full drive has got the copies %v, and reports a lack: %t, %v", copies, s.e.LacksCopies(), err)
		}
		free.Store(reserve) // still too little for clients
		time.Sleep(copyRetryPause)
		synctest.Wait()
		wantIntactTables(t, s)
		if s.e.LacksCopies() {
			t.Error("the engine still reports a lack of copies")
		}
	})
}

func TestRunningStoreBeginsToDuplicate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := memfs.New()
		s := mustOpenLog(t, Options{FS: encryptedDrive(t, mem, true)})
		defer closeStore(t, s)
		for range 3 { // the duplicated WAL is a recycled one
			appendLargeEntries(t, s, 5)
			flushLog(t, s)
		}
		testkit.Must(t, s.BeginDuplicating())
		appendLargeEntries(t, s, 5)
		synctest.Wait()
		wantIntactTables(t, s)
		wantSurvivesEachSector(t, mem.CrashClone(1), true, 20, "zeroed")
	})
}

// wantSurvivesEachSector opens copies of a disk, each of which has lost another sector.
func wantSurvivesEachSector(t *testing.T, image *memfs.Mem, encrypted bool, entries uint64, fault string) {
	t.Helper()
	for _, lost := range usedSectors(t, image, encryptedStore) {
		if inCopy := lost.offset % (16 << 20); inCopy > 16<<10 && inCopy < 1<<20 && inCopy%(128<<10) != 0 {
			continue // more of the filler
		}
		clone := image.KillClone()
		testkit.Must(t, sectorFaults()[fault](clone, lost))
		s, err := Open(Options{FS: encryptedDrive(t, clone, encrypted), Dir: encryptedStore, Duplicate: true})
		if err != nil {
			t.Fatalf("%s %+v: %v", fault, lost, err)
		}
		if err := errors.Join(readLargeEntries(s, entries), checkFiles(s.e)); err != nil {
			t.Fatalf("%s %+v: %v", fault, lost, err)
		}
		wantIntactTables(t, s)
		closeStore(t, s)
	}
}

func TestDuplicatedLogSurvivesALostSectorAfterATornManifest(t *testing.T) {
	tier.CI(t)
	for _, encrypted := range []bool{false, true} {
		mem := memfs.New()
		s := mustOpenLog(t, Options{FS: encryptedDrive(t, mem, encrypted), Duplicate: true})
		appendLargeEntries(t, s, 3)
		images := make(chan *memfs.Mem, 10)
		mem.SetHook(func(op memfs.Op, file string) error {
			if op == memfs.OpSync && (strings.Contains(file, "MANIFEST") || path.Ext(file) == ".dbtmp") {
				for seed := range uint64(5) {
					images <- mem.CrashClone(seed + 1)
				}
			}
			return nil
		})
		flushLog(t, s)
		mem.SetHook(nil)
		closeStore(t, s)
		for range cap(images) {
			image := <-images
			wantSurvivesEachSector(t, image, encrypted, 3, "zeroed")
			wantSurvivesEachSector(t, image, encrypted, 3, "unreadable")
		}
	}
}

func TestRecordsOfAWALComeFromWhicheverCopyHasThem(t *testing.T) {
	mem := memfs.New()
	s := mustOpenLog(t, Options{FS: mem, Duplicate: true})
	appendLargeEntries(t, s, 40)
	wal, crashed := slices.Min(s.e.fs.appending.paths()), mem.KillClone()
	closeStore(t, s)
	info, err := crashed.Stat(wal)
	testkit.Must(t, errors.Join(err, crashed.ZeroSector(wal, 4<<10)))
	testkit.Must(t, crashed.ZeroSector(wal, info.Size()-1))
	s = mustOpenLog(t, Options{FS: crashed, Duplicate: true})
	defer closeStore(t, s)
	testkit.Must(t, readLargeEntries(s, 40))
}

// A hard disk takes seconds for each attempt.
func TestBadSectorOfAnOpenTableIsReadOnlyOnce(t *testing.T) {
	mem := memfs.New()
	s := mustOpenLog(t, Options{FS: mem, Duplicate: true, Cache: pebble.NewCache(0)})
	defer closeStore(t, s)
	appendLargeEntries(t, s, 40)
	flushLog(t, s)
	testkit.Must(t, readLargeEntries(s, 40))
	s.e.keeper.close() // its repair would read the table too
	table := path.Join(encryptedStore, filesWithSuffix(t, mem, ".sst")[0])
	var attempts atomic.Int64
	mem.SetHook(func(op memfs.Op, file string) error {
		if op == memfs.OpRead && file == table {
			attempts.Add(1)
			return syscall.EIO
		}
		return nil
	})
	testkit.Must(t, readLargeEntries(s, 40))
	if got := attempts.Load(); got != 1 {
		t.Errorf("the damaged file was read %d times", got)
	}
}

func TestCopyThatCannotBeWrittenIsRepeatedAndStopsNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := memfs.New()
		s := mustOpenLog(t, Options{FS: mem, Duplicate: true})
		defer closeStore(t, s)
		mem.SetHook(func(op memfs.Op, file string) error {
			if op == memfs.OpWrite && path.Ext(file) == partialSuffix {
				return syscall.ENOSPC
			}
			return nil
		})
		appendLargeEntries(t, s, 10)
		flushLog(t, s)
		synctest.Wait()
		mem.SetHook(nil)
		time.Sleep(copyRetryPause)
		synctest.Wait()
		wantIntactTables(t, s)
	})
}

func TestCopiesLeaveWithTheirTables(t *testing.T) {
	for _, duplicate := range []bool{true, false} {
		mem := memfs.New()
		s := mustOpenLog(t, Options{FS: mem, Duplicate: true})
		appendLargeEntries(t, s, 10)
		closeStore(t, s)
		// Release 0.6.0 removes tables without their copies.
		orphan := path.Join(encryptedStore, copiesDir, "000900.sst")
		testkit.Must(t, vfsx.ReplaceFile(mem, orphan, []byte("obsolete")))
		s = mustOpenLog(t, Options{FS: mem, Duplicate: duplicate})
		testkit.Must(t, view(t, s, "a").DeleteRange(1, 10))
		testkit.Must(t, s.e.DB().Compact(t.Context(), []byte{0}, []byte{0xff}, false))
		closeStore(t, s)
		if left := tableSectors(t, mem); len(left) > 0 {
			t.Errorf("with Duplicate %t, an empty store has %v", duplicate, left)
		}
	}
}

// Release 0.6.0 reads a WAL from its beginning to its end.
func TestDuplicatedWALIsAnOrdinaryOneToEarlierReleases(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		mem := memfs.New()
		s := mustOpenLog(t, Options{FS: encryptedDrive(t, mem, encrypted), Duplicate: true})
		appendLargeEntries(t, s, 50)
		fs := encryptedDrive(t, mem.KillClone(), encrypted)
		wal := slices.Min(s.e.fs.appending.paths())
		closeStore(t, s)
		b, err := readFile(fs, wal)
		testkit.Must(t, err)
		num, _ := walNumber(path.Base(wal))
		if end, next := walDamage(b, uint32(num)); end < 50*900 || next >= 0 {
			t.Errorf("the records end at %d, and a later one begins at %d", end, next)
		}
	}
}

func TestLargestAppendFitsIntoADuplicatedWAL(t *testing.T) {
	tier.CI(t)
	mem := memfs.New()
	testkit.Must(t, vfsx.MakeDir(mem, encryptedStore))
	s := mustOpenLog(t, Options{FS: mem, Duplicate: true})
	var logs []*raft.Log
	for index := range uint64(8) {
		logs = append(logs, &raft.Log{Index: index + 1, Term: 1, Data: make([]byte, 4<<20)})
	}
	testkit.Must(t, view(t, s, "a").StoreLogs(logs))
	crashed := mem.CrashClone(1)
	closeStore(t, s)
	s = mustOpenLog(t, Options{FS: crashed, Duplicate: true})
	defer closeStore(t, s)
	if last, _ := view(t, s, "a").Last(); last != 8 {
		t.Errorf("the log ends at %d, want 8", last)
	}
}

func TestDuplicatedCommitNeedsOneSync(t *testing.T) {
	mem := memfs.New()
	s := mustOpenLog(t, Options{FS: mem, Duplicate: true})
	defer closeStore(t, s)
	var syncs atomic.Int64
	mem.SetHook(func(op memfs.Op, _ string) error {
		if op == memfs.OpSync {
			syncs.Add(1)
		}
		return nil
	})
	appendLargeEntries(t, s, 10)
	if got := syncs.Load(); got != 10 {
		t.Errorf("ten commits need %d syncs", got)
	}
}

func TestStateViewReadsADamagedTableFromItsCopy(t *testing.T) {
	mem := memfs.New()
	e := mustOpenEngine(t, EngineOptions{FS: mem, Dir: encryptedStore, DisableWAL: true, Duplicate: true})
	testkit.Must(t, errors.Join(e.DB().Set([]byte("key"), []byte("value"), pebble.NoSync), e.Close()))
	testkit.Must(t, mem.ZeroSector(path.Join(encryptedStore, filesWithSuffix(t, mem, ".sst")[0]), 0))
	db, err := pebble.Open(encryptedStore, &pebble.Options{FS: StateView(mem, encryptedStore), ReadOnly: true})
	testkit.Must(t, err)
	_, closer, err := db.Get([]byte("key"))
	testkit.Must(t, err)
	testkit.Must(t, errors.Join(closer.Close(), db.Close()))
}
