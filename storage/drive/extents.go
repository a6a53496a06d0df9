package drive

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage/drive/vfsx"
)

// extentState is the state of one extent file. number and salt never change.
type extentState struct {
	number uint32
	salt   uint64

	// Changed only by the writer (or by Open, before the writer runs), read by any goroutine.
	size       atomic.Int64 // end of the last frame in the index
	live       atomic.Int64 // bytes of frames that the index refers to
	liveFrames atomic.Int64
	others     atomic.Int64 // bytes of frames that are not shards
	othersMS   atomic.Int64 // when the last of them was written or moved here, Unix ms
	sealed     atomic.Bool
	missing    atomic.Bool // the file does not exist, although the index refers to it

	touched bool // used by the writer: the row of this extent is written with the current batch

	uncleared atomic.Int64 // its rows in the clear queue
	holes     atomic.Int64 // bytes of the file that occupy no space, as of the last query
	damaged   atomic.Bool  // a scan has found bytes that are no frame; if they were no shard, only a compaction removes them
	truncated atomic.Bool  // the start or a read has found that the file ends before size

	// Used by the keeper.
	stuckAt   int64     // live bytes when a compaction found frames that it could not move; -1: there was no such compaction
	movedTo   int64     // offset at which a compaction in parts continues; 0: none is in progress
	skipUntil time.Time // the last attempt to compact this extent failed; wait until this time

	// Guarded by extents.mu, except refs and used. file changes only while refs is 0.
	file    vfsx.File     // nil if not open
	opening chan struct{} // not nil while a goroutine opens the file; closed when that is done
	gone    bool          // removed from the table: the last user closes the file
	refs    atomic.Int32
	used    atomic.Bool // used since the last pass of trimLocked
}

func (e *extentState) row() extentRow {
	return extentRow{e.sealed.Load(), e.salt, e.size.Load(), e.live.Load(), e.liveFrames.Load(), e.others.Load(), e.othersMS.Load()}
}

// addOthers counts a frame that is not a shard.
func (e *extentState) addOthers(bytes, nowMS int64) {
	e.others.Add(bytes)
	e.othersMS.Store(nowMS)
}

// extents contains the extents of a drive and their open files: at most max files, plus those in use. It opens and
// closes files without holding its lock, because that may take forever on a drive that hangs. A large drive has tens of
// thousands of extents, so an operation on one extent must never iterate over all of them.
type extents struct {
	open func(number uint32) (vfsx.File, error)
	max  int

	// Totals of all extents. Adding up the individual extents would miss a shard that moves to a new extent at that time.
	live       atomic.Int64 // bytes of live frames
	liveFrames atomic.Int64

	mu struct {
		sync.RWMutex
		byNumber map[uint32]*extentState
		inOrder  []*extentState // ordered by number; elements within its length never change, so readers may keep using the slice
		files    []*extentState // extents whose file is open
		hand     int            // index in files where trimLocked continues
	}
}

func newExtents(max int, open func(uint32) (vfsx.File, error)) *extents {
	t := &extents{open: open, max: max}
	t.mu.byNumber = map[uint32]*extentState{}
	return t
}

// add adds an extent to the table. file may be nil. If it is not, add also acquires the extent for the caller: the file
// stays open until release.
func (t *extents) add(number uint32, row extentRow, file vfsx.File) *extentState {
	e := &extentState{number: number, salt: row.salt, stuckAt: -1, file: file}
	e.size.Store(row.size)
	e.live.Store(row.live)
	e.liveFrames.Store(row.liveFrames)
	e.others.Store(row.others)
	e.othersMS.Store(row.othersMS)
	e.sealed.Store(row.sealed)
	t.count(row.live, row.liveFrames)
	if file != nil {
		e.refs.Store(1) // before another goroutine can find the extent and close its file as idle
	}
	var idle []vfsx.File
	t.mu.Lock()
	t.mu.byNumber[number] = e
	if at := t.searchLocked(number); at == len(t.mu.inOrder) {
		t.mu.inOrder = append(t.mu.inOrder, e)
	} else {
		t.mu.inOrder = slices.Concat(t.mu.inOrder[:at], []*extentState{e}, t.mu.inOrder[at:])
	}
	if file != nil {
		idle = t.openedLocked(e)
	}
	t.mu.Unlock()
	closeFiles(idle)
	return e
}

// count adds to the totals of live data.
func (t *extents) count(bytes, frames int64) {
	t.live.Add(bytes)
	t.liveFrames.Add(frames)
}

// get returns an extent of the table, or nil.
func (t *extents) get(number uint32) *extentState {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.mu.byNumber[number]
}

// all returns the extents in the order of their numbers. The caller must not change the slice.
func (t *extents) all() []*extentState {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.mu.inOrder
}

// searchLocked returns the index in inOrder of the first extent with a number >= number.
func (t *extents) searchLocked(number uint32) int {
	at, _ := slices.BinarySearchFunc(t.mu.inOrder, number, func(e *extentState, n uint32) int { return cmp.Compare(e.number, n) })
	return at
}

// from returns the extent with the lowest number >= number, or nil.
func (t *extents) from(number uint32) *extentState {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if at := t.searchLocked(number); at < len(t.mu.inOrder) {
		return t.mu.inOrder[at]
	}
	return nil
}

// acquire returns an extent whose file stays open until release. It returns nil without an error if the extent does not
// exist or no longer exists.
func (t *extents) acquire(number uint32) (*extentState, error) {
	if e := t.acquireOpen(number); e != nil {
		return e, nil
	}
	return t.acquireClosed(number)
}

// acquireOpen is acquire without I/O. It returns nil unless the file is open.
func (t *extents) acquireOpen(number uint32) *extentState {
	t.mu.RLock()
	defer t.mu.RUnlock()
	e := t.mu.byNumber[number]
	if e == nil || e.file == nil {
		return nil
	}
	if e.refs.Add(1); !e.used.Load() {
		e.used.Store(true)
	}
	return e
}

// acquireClosed opens the file, or waits until another goroutine has opened it.
func (t *extents) acquireClosed(number uint32) (*extentState, error) {
	for {
		t.mu.Lock()
		e := t.mu.byNumber[number]
		if e == nil {
			t.mu.Unlock()
			return nil, nil
		}
		if e.file != nil {
			e.refs.Add(1)
			e.used.Store(true)
			t.mu.Unlock()
			return e, nil
		}
		opening := e.opening
		if opening == nil {
			e.opening = make(chan struct{})
			t.mu.Unlock()
			return t.openFile(e)
		}
		t.mu.Unlock()
		<-opening
	}
}

// openFile opens the file of e. The caller must have set e.opening.
func (t *extents) openFile(e *extentState) (*extentState, error) {
	f, err := t.open(e.number)
	var idle []vfsx.File
	t.mu.Lock()
	close(e.opening)
	e.opening = nil
	switch {
	case err != nil:
		e = nil
	case e.gone:
		e, idle = nil, []vfsx.File{f}
	default:
		e.file = f
		e.refs.Add(1)
		idle = t.openedLocked(e)
	}
	t.mu.Unlock()
	closeFiles(idle)
	return e, err
}

// openedLocked records that the file of e is open, and calls trimLocked.
func (t *extents) openedLocked(e *extentState) (idle []vfsx.File) {
	e.used.Store(true)
	t.mu.files = append(t.mu.files, e)
	return t.trimLocked()
}

// trimLocked removes files from the list while there are too many, and returns them for the caller to close. It
// iterates over the list in a circle and removes the files that were not used since its last pass.
func (t *extents) trimLocked() (idle []vfsx.File) {
	for looks := 2 * len(t.mu.files); looks > 0 && len(t.mu.files) > t.max; looks-- {
		if t.mu.hand >= len(t.mu.files) {
			t.mu.hand = 0
		}
		e := t.mu.files[t.mu.hand]
		if e.refs.Load() > 0 || e.used.Swap(false) {
			t.mu.hand++
			continue
		}
		idle = append(idle, e.file)
		e.file = nil
		t.closedLocked(t.mu.hand)
	}
	return idle
}

// closedLocked removes the entry at index i from files.
func (t *extents) closedLocked(i int) {
	last := len(t.mu.files) - 1
	t.mu.files[i], t.mu.files[last] = t.mu.files[last], nil
	t.mu.files = t.mu.files[:last]
}

// closeFiles closes files that have no unsynced data.
func closeFiles(files []vfsx.File) {
	for _, f := range files {
		_ = f.Close()
	}
}

func (t *extents) release(e *extentState) { closeFiles(t.unreference(e)) }

// releaseLater is release for callers that must not wait for the disk. Closing a deleted file frees its blocks.
func (t *extents) releaseLater(e *extentState) {
	if last := t.unreference(e); last != nil {
		go closeFiles(last)
	}
}

// unreference is release without I/O. The caller must close the returned files.
func (t *extents) unreference(e *extentState) []vfsx.File {
	if e.refs.Add(-1) > 0 {
		return nil
	}
	t.mu.RLock()
	gone := e.gone
	t.mu.RUnlock()
	if !gone {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return e.takeGoneLocked()
}

// takeGoneLocked returns the file of a removed extent for the caller to close, if it is no longer in use.
func (e *extentState) takeGoneLocked() (last []vfsx.File) {
	if e.gone && e.file != nil && e.refs.Load() == 0 {
		last = []vfsx.File{e.file}
		e.file = nil
	}
	return last
}

// drop removes an extent from the table. Callers that have acquired it can still use its file.
func (t *extents) drop(number uint32) {
	t.mu.Lock()
	var last []vfsx.File
	if e := t.mu.byNumber[number]; e != nil {
		at := t.searchLocked(number)
		t.mu.inOrder = slices.Concat(t.mu.inOrder[:at], t.mu.inOrder[at+1:])
		last = t.dropLocked(e)
	}
	t.mu.Unlock()
	closeFiles(last)
}

// dropLocked removes e and returns its file if the caller must close it.
func (t *extents) dropLocked(e *extentState) (last []vfsx.File) {
	delete(t.mu.byNumber, e.number)
	t.count(-e.live.Load(), -e.liveFrames.Load())
	e.gone = true
	if e.file != nil {
		t.closedLocked(slices.Index(t.mu.files, e))
	}
	return e.takeGoneLocked()
}

// closeAll removes all extents from the table.
func (t *extents) closeAll() {
	t.mu.Lock()
	var last []vfsx.File
	for _, e := range t.mu.inOrder {
		last = append(last, t.dropLocked(e)...)
	}
	t.mu.inOrder = nil
	t.mu.Unlock()
	closeFiles(last)
}

// noteHoles records how much of the extent's frames occupies no space. A sealed file may end with a hole.
func (e *extentState) noteHoles(file vfsx.FileID) {
	if e.sealed.Load() {
		file.Bytes = min(file.Bytes, roundUp(e.size.Load(), sectorBytes))
	}
	e.holes.Store(max(0, file.Bytes-file.Allocated))
}

// measureHoles queries the holes of an extent. It ignores an error, which at worst causes a needless compaction.
func (d *Drive) measureHoles(e *extentState) {
	if file, err := d.fs.StatID(d.extentPath(e.number)); err == nil {
		e.noteHoles(file)
	}
}
