package journal

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/storage/drive/vfsx"
)

const (
	suffix      = ".audit"
	shippedName = "shipped"
	segmentSign = "cairnAU1"
	headerBytes = 28
	frameMagic  = 0xA0D17EC0
	frameBytes  = 12
)

// Pos is a position in the journal: the start of a frame, or the end of a segment. The zero value is the start of the
// journal.
type Pos struct {
	Segment uint64 `json:"segment"`
	Offset  int64  `json:"offset"`
}

// Segment is one file of the journal.
type Segment struct {
	Number uint64
	Unique [8]byte   // differs from that of every other segment of any journal
	Begun  time.Time // by the wall clock at that time

	// The remaining fields are protected by Journal.mu.
	begun  time.Time // by the monotonic clock
	open   bool
	synced int64 // bytes, including the header
	times  span  // of its records
	known  bool  // times is known
}

// span is the time from the oldest to the newest record, in ms since 1970. Clocks jump, so the first record need not be
// the oldest.
type span struct {
	from, to int64
	any      bool
}

func (s *span) add(ms int64) { s.join(span{ms, ms, true}) }

func (s *span) join(o span) {
	switch {
	case !o.any:
	case !s.any:
		*s = o
	default:
		s.from, s.to = min(s.from, o.from), max(s.to, o.to)
	}
}

func sum(p []byte) uint32 { return crc32.Checksum(p, crc32.MakeTable(crc32.Castagnoli)) }

func (s *Segment) name() string { return fmt.Sprintf("%016x%s", s.Number, suffix) }

func (s *Segment) header() []byte {
	b := append([]byte(segmentSign), s.Unique[:]...)
	b = binary.LittleEndian.AppendUint64(b, uint64(s.Begun.UnixMilli()))
	return binary.LittleEndian.AppendUint32(b, sum(b))
}

// load finds the segments and the position up to which they were delivered.
func (j *Journal) load() error {
	names, err := j.cfg.FS.List(j.cfg.Dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, name := range names {
		number, err := strconv.ParseUint(strings.TrimSuffix(name, suffix), 16, 64)
		if err != nil || !strings.HasSuffix(name, suffix) {
			continue
		}
		s := &Segment{Number: number}
		if err := j.look(s); err != nil {
			return err
		}
		j.segments = append(j.segments, s)
		j.next = max(j.next, number+1)
	}
	slices.SortFunc(j.segments, func(a, b *Segment) int { return int(a.Number) - int(b.Number) })
	b, err := j.readFile(shippedName)
	if err == nil {
		err = json.Unmarshal(b, &j.shipped)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		j.cfg.Logger.Warn("delivery position of audit records lost, sending all retained records again with the same IDs", "err", err)
		j.shipped = Pos{}
	}
	j.saved = j.shipped
	j.next = max(j.next, j.shipped.Segment+1)
	return nil
}

func (j *Journal) readFile(name string) ([]byte, error) {
	f, err := j.cfg.FS.Open(j.path(name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// look reads a segment's size and header. A segment whose header was cut off by a crash has no records.
func (j *Journal) look(s *Segment) error {
	f, err := j.cfg.FS.Open(j.path(s.name()))
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	s.synced = info.Size()
	var h [headerBytes]byte
	if _, err := f.ReadAt(h[:], 0); err == nil && binary.LittleEndian.Uint32(h[24:]) == sum(h[:24]) && string(h[:8]) == segmentSign {
		copy(s.Unique[:], h[8:16])
		s.Begun = time.UnixMilli(int64(binary.LittleEndian.Uint64(h[16:])))
		return nil
	}
	s.Begun = info.ModTime()
	binary.BigEndian.PutUint64(s.Unique[:], s.Number^uint64(s.Begun.UnixNano()))
	return nil
}

// openLocked returns the segment that is being written, or nil.
func (j *Journal) openLocked() *Segment {
	if n := len(j.segments); n > 0 && j.segments[n-1].open {
		return j.segments[n-1]
	}
	return nil
}

// waitingLocked returns the number of bytes that have not been delivered.
func (j *Journal) waitingLocked() (n int64) {
	for _, s := range slices.Backward(j.segments) {
		if s.Number < j.shipped.Segment {
			break
		}
		n += s.synced - headerBytes
		if s.Number == j.shipped.Segment {
			n -= max(j.shipped.Offset-headerBytes, 0)
		}
	}
	return max(n, 0)
}

// Shipped returns the position up to which records have been delivered.
func (j *Journal) Shipped() Pos {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.shipped
}

// Advance records that everything before a position has been delivered. The position is saved about once a second, see
// Settle.
func (j *Journal) Advance(to Pos) error {
	j.mu.Lock()
	j.shipped = to
	j.judgeLocked()
	save := to.Segment != j.saved.Segment || time.Since(j.savedAt) >= time.Second
	keep := j.limits.Keep
	j.mu.Unlock()
	if !save {
		return nil
	}
	err := j.Settle()
	for j.dropOldest(keep) { // only after the position is saved: otherwise, a crash could leave a saved position whose segment no longer exists
	}
	return err
}

// Settle saves the position set by Advance durably.
func (j *Journal) Settle() error {
	j.mu.Lock()
	to := j.shipped
	if to == j.saved {
		j.mu.Unlock()
		return nil
	}
	j.mu.Unlock()
	b, err := json.Marshal(to)
	if err == nil {
		err = vfsx.ReplaceFile(j.cfg.FS, j.path(shippedName), b)
	}
	if err == nil {
		j.mu.Lock()
		j.saved, j.savedAt = to, time.Now()
		j.mu.Unlock()
	}
	return err
}

// Batch is a part of the journal, with records as they were appended.
type Batch struct {
	Segment Segment
	Text    []byte // complete lines
	Next    Pos    // position of the next records
	First   bool   // it begins with the segment's first record
	Last    bool   // it ends with the segment's last record
}

// Read returns records of one segment that start at a position: at least one frame and at most about bytesMax, or none
// if there are no more yet. With ended, it returns no records of a segment that is still being written. The text is
// valid until the next call, so there must be a single caller.
func (j *Journal) Read(from Pos, bytesMax int64, ended bool) (b Batch, err error) {
	for {
		s, last := j.find(from.Segment)
		if s == nil {
			return Batch{Next: from}, nil
		}
		if s.Number != from.Segment {
			from = Pos{s.Number, headerBytes}
		}
		from.Offset = max(from.Offset, headerBytes)
		if s.open && (ended || from.Offset >= s.synced) {
			return Batch{Next: from}, nil
		}
		if from.Offset >= s.synced {
			if last {
				return Batch{Next: Pos{s.Number + 1, 0}}, nil
			}
			from = Pos{s.Number + 1, 0}
			continue
		}
		b, err := j.read(s, from.Offset, min(s.synced, from.Offset+bytesMax), bytesMax, j.piece)
		if err == nil && b.Next == from { // the frame is longer
			b, err = j.read(s, from.Offset, min(s.synced, from.Offset+frameBytes+recordBytesMax), bytesMax, nil)
		}
		if cap(b.Text) <= pieceBytesMax {
			j.piece = b.Text[:0]
		}
		if err != nil || len(b.Text) > 0 || b.Next == from {
			return b, err
		}
		from = b.Next // all of that was damaged
	}
}

// find returns a copy of the segment with that number, or of the first one after it.
func (j *Journal) find(number uint64) (s *Segment, last bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for i, one := range j.segments {
		if one.Number >= number {
			copied := *one
			return &copied, i == len(j.segments)-1
		}
	}
	return nil, true
}

// read reads frames between two offsets of a segment until it has bytesMax. It uses room as its buffer if room is large
// enough.
func (j *Journal) read(s *Segment, from, to, bytesMax int64, room []byte) (Batch, error) {
	b := Batch{Segment: *s, Next: Pos{s.Number, to}, First: from == headerBytes, Last: !s.open && to == s.synced}
	f, err := j.cfg.FS.Open(j.path(s.name()))
	if errors.Is(err, os.ErrNotExist) {
		return b, nil // it was removed in the meantime
	}
	if err != nil {
		return b, err
	}
	defer f.Close()
	raw := slices.Grow(room[:0], int(to-from))[:to-from]
	n, err := f.ReadAt(raw, from)
	if err != nil && err != io.EOF {
		return b, err
	}
	raw = raw[:n]
	gathered := 0
	used, damaged := frames(raw, to == s.synced, func(text []byte) bool {
		gathered += copy(raw[gathered:], text) // overwrites data that was already processed
		return int64(gathered) < bytesMax
	})
	b.Text = raw[:gathered]
	b.Next.Offset = from + int64(used)
	b.Last = !s.open && b.Next.Offset >= s.synced
	if damaged > 0 {
		j.mu.Lock()
		j.damaged += int64(damaged)
		j.mu.Unlock()
		j.cfg.Logger.Warn("skipped damaged part of audit journal, possibly left by a power failure", "file", j.path(s.name()), "bytes", damaged)
	}
	return b, nil
}

// frames calls fn with the text of each intact frame until fn returns false. It returns the number of bytes that it has
// processed. It leaves a frame that is cut off at the end for later, unless all is true, which means that no more data
// follows.
func frames(raw []byte, all bool, fn func(text []byte) bool) (used, damaged int) {
	magic := binary.LittleEndian.AppendUint32(nil, frameMagic)
	for more := true; more && len(raw)-used >= frameBytes; {
		at := raw[used:]
		n := int64(binary.LittleEndian.Uint32(at[4:]))
		if bytes.HasPrefix(at, magic) && n <= recordBytesMax {
			if n > int64(len(at)-frameBytes) {
				if !all {
					return used, damaged
				}
			} else if text := at[frameBytes : frameBytes+n]; sum(text) == binary.LittleEndian.Uint32(at[8:]) {
				used += frameBytes + int(n)
				more = fn(text)
				continue
			}
		}
		next := bytes.Index(at[1:], magic)
		if next < 0 {
			next = len(at) - 1
			if !all {
				next = max(len(at)-len(magic), 0)
			}
		}
		used, damaged = used+next+1, damaged+next+1
	}
	if all && len(raw)-used < frameBytes {
		damaged += len(raw) - used
		used = len(raw)
	}
	return used, damaged
}

// Search calls fn with the text of each segment that may have records between from and to, newest segment first. fn
// returns the times of the oldest and the newest record. With these, later searches for other times can skip a segment
// from before the process started. fn also returns floor: no records before that time are needed any longer.
func (j *Journal) Search(from, to time.Time, fn func(text []byte) (oldest, newest, floor time.Time)) error {
	j.mu.Lock()
	look := make([]Segment, len(j.segments))
	for i, s := range j.segments {
		look[i] = *s
	}
	j.mu.Unlock()
	for i := range slices.Backward(look) {
		s := &look[i]
		if s.synced <= headerBytes || s.known && (!s.times.any || s.times.from > to.UnixMilli() || s.times.to < from.UnixMilli()) {
			continue
		}
		b, err := j.read(s, headerBytes, s.synced, math.MaxInt64, nil)
		if err != nil {
			return err
		}
		if len(b.Text) == 0 {
			continue
		}
		oldest, newest, floor := fn(b.Text)
		if !s.known {
			j.learn(s.Number, span{oldest.UnixMilli(), newest.UnixMilli(), true})
		}
		if floor.After(from) {
			from = floor
		}
	}
	return nil
}

func (j *Journal) learn(number uint64, times span) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, s := range j.segments {
		if s.Number == number && !s.open {
			s.times, s.known = times, true
		}
	}
}
