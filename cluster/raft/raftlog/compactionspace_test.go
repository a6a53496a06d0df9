package raftlog

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

const (
	overlappingTables = 8 // start a compaction
	overlappingBytes  = 400 << 10
)

// beginLargeCompaction opens an engine whose last flush starts a compaction of 3 MiB. Only 2 MiB are free for it.
func beginLargeCompaction(t *testing.T, mem *memfs.Mem, duplicate bool) *Engine {
	t.Helper()
	e, err := OpenEngine(EngineOptions{FS: mem, Dir: encryptedStore, DisableWAL: true, Duplicate: duplicate})
	testkit.Must(t, err)
	return beginLargeCompactionIn(t, mem, e)
}

func beginLargeCompactionIn(t *testing.T, mem *memfs.Mem, e *Engine) *Engine {
	t.Helper()
	e.sched.awaitSpace() // so that no compaction begins early
	e.sched.c.mu.canceledAt = time.Time{}
	for i := range overlappingTables {
		for _, end := range []string{"a", "z"} {
			testkit.Must(t, e.DB().Set(fmt.Append(nil, end, i), testkit.Content(uint64(i), overlappingBytes/2), pebble.NoSync))
		}
		testkit.Must(t, e.DB().Flush())
	}
	mem.SetCapacity(mem.Used() + 2<<20)
	time.Sleep(compactionRetry + time.Second)
	synctest.Wait()
	testkit.Must(t, e.Err())
	return e
}

func isCompacted(e *Engine) bool { return e.DB().Metrics().Levels[0].TablesCount == 0 }

func TestCompactionThatDoesNotFitWaitsForSpace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := memfs.New()
		e := beginLargeCompaction(t, mem, false)
		if usage, _ := mem.GetDiskUsage(""); isCompacted(e) || usage.AvailBytes < 1<<20 {
			t.Errorf("%d bytes are free, want the compaction to be canceled, and its outputs removed", usage.AvailBytes)
		}
		if !e.LacksSpace() {
			t.Error("the engine reports no lack of space while its compaction waits")
		}
		for i := range overlappingTables {
			testkit.Must(t, e.DB().DeleteRange(fmt.Append(nil, "a", i), fmt.Append(nil, "a", i, "!"), pebble.NoSync))
			testkit.Must(t, e.DB().Delete(fmt.Append(nil, "z", i), pebble.NoSync))
		}
		testkit.Must(t, e.DB().Flush())
		time.Sleep(2 * compactionRetry)
		if used := mem.Used(); used > 1<<20 {
			t.Errorf("%d bytes are in use after all rows were deleted, want their space back", used)
		}
		testkit.Must(t, e.Close())
	})
}

func TestCopiesOfIntactTablesYieldToACompaction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := memfs.New()
		e := beginLargeCompaction(t, mem, true)
		defer e.Close()
		if !e.LacksCopies() {
			t.Error("the engine reports no lack of copies while its compaction waits")
		}
		mem.SetCapacity(mem.Used() + 10<<20)
		time.Sleep(shortageLasts + 2*compactionRetry)
		if !isCompacted(e) || e.LacksCopies() {
			t.Errorf("compacted: %t, lacks copies: %t; want the compaction first, and then the copies", isCompacted(e), e.LacksCopies())
		}
		wantIntactTables(t, &Store{e: e})

		files, err := e.Files()
		testkit.Must(t, err)
		table := files[slices.IndexFunc(files, isTable)]
		testkit.Must(t, mem.XorByte(table, 10, 1))
		e.keeper.removeCopy(table)
		testkit.Must(t, checkTable(mem, copyOf(mem, table)))
	})
}

func TestSmallCompactionLeavesMostCopiesAlone(t *testing.T) {
	tier.CI(t)
	bubble.Test(t, func(t *testing.T) {
		const coldBytes = 24 << 20
		mem := memfs.New()
		e, err := OpenEngine(EngineOptions{FS: mem, Dir: encryptedStore, DisableWAL: true, Duplicate: true})
		testkit.Must(t, err)
		defer e.Close()
		for i := range coldBytes >> 20 {
			testkit.Must(t, e.DB().Set(fmt.Appendf(nil, "0cold%03d", i), testkit.Content(uint64(100+i), 1<<20), pebble.NoSync))
		}
		testkit.Must(t, e.DB().Compact(t.Context(), []byte("0"), []byte("1"), false))
		time.Sleep(time.Minute)
		beginLargeCompactionIn(t, mem, e)
		time.Sleep(2 * compactionRetry)
		if copied := mem.UsedBelow(encryptedStore + "/" + copiesDir); !isCompacted(e) || copied < coldBytes/3 {
			t.Errorf("compacted: %t, with %d bytes of copies left; want it to take only the space that it needs", isCompacted(e), copied)
		}
	})
}

func TestCompactionsOfASmallDriveFitIntoItsReserve(t *testing.T) {
	tier.CI(t)
	bubble.Test(t, func(t *testing.T) {
		const reserve, rows = 6 << 20, 24_000
		mem := memfs.New()
		e, err := OpenEngine(EngineOptions{FS: mem, Dir: encryptedStore, DisableWAL: true, MemTableBytes: 2 << 20,
			Space: func() (int64, int64, error) { return reserve, reserve, nil }})
		testkit.Must(t, err)
		defer e.Close()
		random := rand.New(rand.NewPCG(1, 2))
		for row := range uint64(rows) {
			testkit.Must(t, e.DB().Set(fmt.Append(nil, random.Uint64()), testkit.Content(row, 1000), pebble.NoSync))
			if row%100 == 0 { // the drive is always just full
				time.Sleep(time.Second)
				mem.SetCapacity(mem.Used() + reserve)
			}
			if e.LacksSpace() {
				t.Fatalf("after %d rows, a compaction needs more than the reserve", row)
			}
		}
	})
}

func TestLogOpensWithMoreTablesThanStallItsWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := memfs.New()
		closeStore(t, mustOpenLog(t, Options{FS: mem}))
		e, err := OpenEngine(EngineOptions{FS: mem, Dir: encryptedStore, idle: true})
		testkit.Must(t, err)
		for range 30 { // each table overlaps the others
			testkit.Must(t, e.DB().Delete([]byte("\xff"), pebble.Sync))
			testkit.Must(t, e.DB().Flush())
		}
		testkit.Must(t, e.Close())
		closeStore(t, mustOpenLog(t, Options{FS: mem}))
	})
}

func TestLeftoversLeaveAFullDriveUnlessTheManifestIsDamaged(t *testing.T) {
	mem := crashWithEntries(t, memfs.New(), false, 0)
	leftover := encryptedStore + "/000999.sst"
	testkit.Must(t, vfsx.ReplaceFile(mem, leftover, testkit.Content(1, 1<<20)))
	mem.SetCapacity(mem.Used())

	damaged := mem.KillClone()
	names, err := damaged.List(encryptedStore)
	testkit.Must(t, err)
	for _, name := range names {
		manifest := encryptedStore + "/" + name
		if mirror, ok := mirrorOf(damaged, manifest); ok {
			testkit.Must(t, damaged.XorByte(manifest, 10, 1))
			testkit.Must(t, damaged.XorByte(mirror, 10, 1))
		}
	}
	if err := RemoveLeftovers(damaged, encryptedStore); err == nil || damaged.Used() < mem.Used() {
		t.Errorf("with a damaged manifest, the removal returns %v, want an error, and all files kept", err)
	}

	testkit.Must(t, RemoveLeftovers(mem, encryptedStore))
	s := mustOpenLog(t, Options{FS: mem})
	defer closeStore(t, s)
	if last, _ := view(t, s, "a").Last(); last != 100 {
		t.Errorf("the log ends at %d, want 100", last)
	}
}
