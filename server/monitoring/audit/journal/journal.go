// Package journal keeps records on a node's own disk until they have been delivered, and for a
// while longer, so that they can be searched.
//
// # Guarantees
//
// Append returns when the record has been synced. If the caller asks for that, it returns
// immediately, and the record is synced within Delay. After a crash, all of these records are read
// again, in their original order, until Shipped confirms their delivery. A record may then come
// twice, and is the same both times: its creator gives it an ID.
//
// # Files
//
// A directory has segments, 0000000000000001.audit and so on, and the file shipped with the
// position up to which they have been delivered. A segment begins with
//
//	"cairnAU1" | random u64 | when it was begun, ms since 1970, u64 | CRC-32C of that u32
//
// and continues with frames, with little-endian numbers:
//
//	0xA0D17EC0 u32 | bytes of the text u32 | CRC-32C of the text u32 | text
//
// The text consists of records of one line each. After a start, nothing is appended to older
// segments. A damaged part is skipped up to the next intact frame.
package journal

import (
	"bytes"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
)

// Delay is the longest time after Append during which a record may not be durable if the caller does not wait for it.
const Delay = time.Second

// recordBytesMax limits the bytes written as one frame. A longer text is divided between two records.
const recordBytesMax = 4 << 20

const (
	gatherEvery     = Delay / 2        // for records that no caller waits for
	gatherBytes     = 1 << 20          // of them are written together: data that fits into the processor's cache costs least, but each write needs a sync
	segmentBytesMax = 8 << 20          // plus one write
	pendingBytesMax = 8 << 20          // of records waiting to be written
	pieceBytesMax   = 512 << 10        // of the buffer that Read keeps: allocating memory costs more than reading the data
	waitMax         = 10 * time.Second // for a disk that accepts no data
	retryAfter      = 500 * time.Millisecond
)

// Config configures a Journal.
type Config struct {
	FS     vfsx.FS
	Dir    string // created with the first record
	Now    func() time.Time
	Logger *slog.Logger
	// Reserve returns the bytes that must stay free on the file system of Dir. Older records that have been delivered are
	// removed first.
	Reserve func() int64
	// Unusable, unless it is nil, says why Dir cannot keep records. Each write then fails with it, as on a dead disk.
	Unusable error
}

// Limits can be changed at any time.
type Limits struct {
	Wait     bool  // for each record to be synced
	Hold     bool  // reject requests when the space is full, instead of dropping records
	BytesMax int64 // of records that have not been delivered
	Keep     int64 // bytes of delivered records to keep for searches
}

// Journal is an open journal. All methods may be called concurrently, except for Read and Advance, which must have a
// single caller.
type Journal struct {
	cfg   Config
	stuck atomic.Pointer[string] // why requests are rejected; nil: they are not

	mu       sync.Mutex
	limits   Limits
	segments []*Segment // oldest first; the last one may be open
	next     uint64     // number of the next segment
	shipped  Pos
	saved    Pos
	savedAt  time.Time
	gather   *group
	rotate   bool // the open segment must be ended
	closing  bool
	trouble  string // of the last write; "": it succeeded
	retrying bool   // that write is being retried. After it has been given up, only the next write shows whether the disk still fails
	full     bool   // undelivered records use all of their space
	records  int64
	dropped  int64
	damaged  int64

	piece []byte // buffer of Read

	poke chan struct{}
	done chan struct{}
}

// group is a batch of records that are written and synced together.
type group struct {
	required bool  // it has a record from AppendRequired
	lost     error // why it was not written; set before it ends

	text    []byte // frames
	records int64
	first   time.Time // when the oldest record was added
	times   span
	waits   bool
	done    chan struct{} // closed when the group is written or callers must stop waiting
	err     error         // valid once done is closed
	once    sync.Once
	timer   *time.Timer // ends the waiting; nil while no caller waits
}

// end reports the result to the waiting callers. Only the first call has an effect.
func (g *group) end(err error) {
	g.once.Do(func() {
		g.err = err
		close(g.done)
	})
}

// Open reads an existing journal. A directory that does not exist counts as empty.
func Open(cfg Config) (*Journal, error) {
	j := &Journal{cfg: cfg, next: 1, gather: newGroup(), poke: make(chan struct{}, 1), done: make(chan struct{})}
	if err := j.load(); err != nil {
		return nil, errs.Wrap(errs.Other, "audit", cfg.Dir, err)
	}
	go j.run()
	return j, nil
}

func newGroup() *group { return &group{done: make(chan struct{})} }

// Set changes the limits.
func (j *Journal) Set(l Limits) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.limits = l
	j.judgeLocked()
}

// Admit returns an error if a request that must be recorded has to be rejected now.
func (j *Journal) Admit() error {
	if why := j.stuck.Load(); why != nil {
		return errs.New(errs.Unavailable, "audit", "", *why)
	}
	return nil
}

// judgeLocked determines the result of Admit.
func (j *Journal) judgeLocked() {
	why := ""
	j.full = j.limits.BytesMax > 0 && j.waitingLocked() >= j.limits.BytesMax
	switch {
	case !j.limits.Hold:
	case j.cfg.Unusable != nil: // otherwise, the first request would take effect without a record
		why = "records of this request could not be kept: " + j.cfg.Unusable.Error()
	case j.retrying:
		why = "records of this request could not be kept: " + j.trouble
	case j.full:
		why = "the space for audit records is full, because they can't be delivered: see 'cairn audit status'"
	}
	if why == "" {
		j.stuck.Store(nil)
	} else if old := j.stuck.Load(); old == nil || *old != why {
		j.stuck.Store(&why)
	}
}

// Append adds text, which consists of complete lines, to the journal. The text has the given number of records and was
// created at the given time. Append does not retain text. An error means that the text may be lost. Dropped records are
// not an error.
func (j *Journal) Append(text []byte, records int, at time.Time) error {
	for len(text) > recordBytesMax { // one DeleteObjects request creates up to 1,000 records
		end := bytes.LastIndexByte(text[:recordBytesMax], '\n') + 1
		if end == 0 {
			return errs.Newf(errs.InvalidArgument, "audit", "", "a record has more than %d bytes", recordBytesMax)
		}
		n := bytes.Count(text[:end], []byte{'\n'})
		if err := j.append(text[:end], n, at, false); err != nil {
			return err
		}
		text, records = text[end:], records-n
	}
	return j.append(text, records, at, false)
}

// AppendRequired is Append for a short, rare text that must not be dropped. Whatever the limits are, it returns nil
// only if the text is durable. It may use the disk's reserve, because its caller may be about to free space.
func (j *Journal) AppendRequired(text []byte, records int, at time.Time) error {
	return j.append(text, records, at, true)
}

func (j *Journal) append(text []byte, records int, at time.Time, required bool) error {
	j.mu.Lock()
	if required && j.closing {
		j.mu.Unlock()
		return errs.New(errs.Unavailable, "audit", "", "the audit journal is closed")
	}
	for !required && len(j.gather.text)+len(text) > pendingBytesMax {
		g, hold := j.gather, j.limits.Hold
		if !hold || j.closing {
			j.dropped += int64(records)
			j.mu.Unlock()
			return nil
		}
		g.limitLocked()
		j.mu.Unlock()
		if err := g.wait(); err != nil {
			return err
		}
		j.mu.Lock()
	}
	if j.closing || !j.limits.Hold && j.full && !required {
		j.dropped += int64(records)
		j.mu.Unlock()
		return nil
	}
	g := j.gather
	if g.records == 0 {
		g.first = time.Now()
	}
	g.text = appendFrame(g.text, text)
	g.records += int64(records)
	g.times.add(at.UnixMilli())
	g.required = g.required || required
	wait := j.limits.Wait || required
	begin := g.records == int64(records) || wait && !g.waits || len(g.text) >= gatherBytes
	if g.waits = g.waits || wait; wait {
		g.limitLocked()
	}
	j.mu.Unlock()
	if begin {
		j.wake()
	}
	if !wait {
		return nil
	}
	if err := g.wait(); err != nil || !required {
		return err
	}
	return g.lost
}

// limitLocked limits how long callers wait, with one timer for all.
func (g *group) limitLocked() {
	if g.timer == nil {
		g.timer = time.AfterFunc(waitMax, func() { g.end(errs.New(errs.Unavailable, "audit", "", "the disk of the audit journal takes nothing")) })
	}
}

func (g *group) wait() error {
	<-g.done
	return g.err
}

func (j *Journal) wake() {
	select {
	case j.poke <- struct{}{}:
	default:
	}
}

// Seal ends the open segment soon if its first record is at least that old, so that the entire segment can be
// delivered.
func (j *Journal) Seal(age time.Duration) {
	j.mu.Lock()
	s := j.openLocked()
	end := s != nil && s.synced > headerBytes && time.Since(s.begun) >= age
	j.rotate = j.rotate || end
	j.mu.Unlock()
	if end {
		j.wake()
	}
}

// Close writes the remaining records and closes the journal. Append must not be called afterwards.
func (j *Journal) Close() error {
	j.mu.Lock()
	j.closing = true
	j.mu.Unlock()
	j.wake()
	<-j.done
	return j.Settle()
}

// Stats is information for operators. The counters start with the process.
type Stats struct {
	Records, Dropped int64
	Damaged          int64  // bytes that were skipped
	Waiting, Kept    int64  // bytes that have not been delivered, and bytes that have
	Trouble          string // of the last write
	Refusing         string // why requests are rejected
}

// Stats returns the current statistics.
func (j *Journal) Stats() Stats {
	j.mu.Lock()
	defer j.mu.Unlock()
	s := Stats{Records: j.records, Dropped: j.dropped, Damaged: j.damaged, Waiting: j.waitingLocked(), Trouble: j.trouble}
	for _, seg := range j.segments {
		s.Kept += seg.synced - headerBytes
	}
	s.Kept -= s.Waiting
	if why := j.stuck.Load(); why != nil {
		s.Refusing = *why
	}
	return s
}

func (j *Journal) path(name string) string { return filepath.Join(j.cfg.Dir, name) }
