package raftlog

import (
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A compaction keeps its inputs until it has written all outputs, and nothing else frees the space of deleted rows. So a
// small drive gets small tables and levels, whose compactions fit into its reserve.
//
// Other programs can take that space, and earlier releases have left larger levels. If a compaction took the last byte,
// the drive would fail, and the next start would repeat it. So it is canceled before that, and tried again later. Reads
// and deletes continue meanwhile, and deletes make its outputs smaller.

const (
	compactionWrites   = vfs.DiskWriteCategory("pebble-compaction")
	spaceCheckBytes    = 1 << 20 // of a compaction between two checks
	compactionSpareMax = 8 << 20 // what a large compaction leaves free: enough for a flush and a WAL
	compactionRetry    = 10 * time.Second
	shortageLasts      = 2 * compactionRetry // after a cancellation; a small compaction that succeeds says nothing about the large one
)

// The sizes of a small drive, as parts of its reserve. A compaction takes 8 to 24 memtables with the base level, or a table
// with about ten of the next level. Half of the reserve may be in the ballast.
const (
	memTableParts  = 48
	tableParts     = 48
	baseLevelParts = 6

	memTableBytesMin  = 128 << 10
	baseLevelBytesMax = 64 << 20 // Pebble's default
)

// fitToReserve lowers the sizes in po if the drive's reserve is too small for them. space may be nil.
func fitToReserve(po *pebble.Options, space func() (free, reserve int64, err error)) {
	if space == nil {
		return
	}
	_, reserve, err := space()
	if err != nil || reserve <= 0 { // a write will show the problem
		return
	}
	reserve = max(reserve, memTableParts*memTableBytesMin)
	po.MemTableSize = min(po.MemTableSize, uint64(reserve/memTableParts))
	po.LBaseMaxBytes = min(baseLevelBytesMax, reserve/baseLevelParts)
	for i, size := range po.TargetFileSizes {
		po.TargetFileSizes[i] = min(size, reserve/tableParts)
	}
}

// compactionOutput is a table that a compaction writes.
type compactionOutput struct {
	vfs.File
	engine *Engine
}

func (f compactionOutput) Write(p []byte) (int, error) {
	if err := f.engine.admitCompacted(int64(len(p))); err != nil {
		return 0, err
	}
	return f.File.Write(p)
}

// admitCompacted returns an error that cancels a compaction if the drive has too little space for it to continue. A small
// compaction needs less, because it may be the one that frees space on a full drive.
func (e *Engine) admitCompacted(n int64) error {
	written := e.compacted.Add(n)
	if written/spaceCheckBytes == (written-n)/spaceCheckBytes {
		return nil
	}
	usage, err := e.disk.GetDiskUsage(e.dir)
	if err != nil || usage.TotalBytes == 0 || usage.AvailBytes >= uint64(min(2*written, compactionSpareMax)) {
		return nil
	}
	if !e.sched.c.lackSpace() {
		e.fs.log.Warn("no space to compact metadata, retrying: delete objects, or give the drive more space", "dir", e.dir)
	}
	e.canceledAt.Store(new(time.Now()))
	e.sched.awaitSpace()
	e.keeper.requestCopyRemoval(written + compactionSpareMax) // the next attempt gets about twice as far
	return fmt.Errorf("the drive is too full: %w", pebble.ErrCancelledCompaction)
}

// LacksSpace reports whether a compaction was recently canceled for lack of space. The engine must not grow meanwhile,
// or new rows would take the space that its second copies have given up.
func (e *Engine) LacksSpace() bool {
	at := e.canceledAt.Load()
	return at != nil && time.Since(*at) < shortageLasts
}

// compactionEnded is called with Pebble's mutex.
func (e *Engine) compactionEnded(info pebble.CompactionInfo) {
	e.compactionFailed.Store(info.Err != nil && !errors.Is(info.Err, pebble.ErrCancelledCompaction))
	e.compacted.Store(0)
}

// awaitSpace holds the compactions of the engine back for a while.
func (s *dbCompactions) awaitSpace() {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.paused, s.c.mu.canceledAt = true, time.Now()
	time.AfterFunc(compactionRetry, func() {
		s.c.mu.Lock()
		defer s.c.mu.Unlock()
		s.paused, s.waiting = false, true
		s.c.grantLocked()
	})
}

// lackSpace reports whether a compaction of any engine was recently canceled for lack of space.
func (c *Compactions) lackSpace() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.mu.canceledAt) < shortageLasts
}
