package extent

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"cairn/storage/drive/vfsx"
)

// Source is the input of a Scanner: an open file. SeekData returns the first offset >= off that is not known to be in a
// hole, or io.EOF if there is none.
type Source interface {
	io.ReaderAt
	SeekData(off int64) (int64, error)
}

// Frame is a result of a Scanner: a frame or, if Damage is not nil, a range that contains neither frames nor zeros.
type Frame struct {
	Off    int64
	Bytes  int64  // length of the entire frame or range
	Header Header // valid until the next call of Next
	Raw    []byte // the bytes of the header, valid until the next call of Next
	Damage error  // the reason why the range cannot be read
}

const (
	windowBytes    = 64 << 10
	blockBytes     = 4096
	stepwiseErrors = 64   // number of failed reads after which a scan no longer tries every block
	readErrorsMax  = 1024 // number of failed reads after which a scan gives up
)

// Scanner returns the frames of an extent one by one. It skips holes and zeros silently. After damage, it continues at
// the next valid frame. It does not read payloads. It is not safe for concurrent use.
type Scanner struct {
	src      Source
	salt     uint64
	off, end int64
	buf      []byte
	win      []byte // bytes of the file, starting at winOff
	winOff   int64
	errors   int
}

// NewScanner returns a Scanner for src, an extent with this salt. It scans from offset from, where a frame or zeros
// must begin, to offset end.
func NewScanner(src Source, salt uint64, from, end int64) *Scanner {
	return &Scanner{src: src, salt: salt, off: from, end: end}
}

// Next returns the next frame or damaged range, or io.EOF after the last one. Any other error means that the file
// cannot be read, either permanently or currently (vfsx.IsShortage).
func (s *Scanner) Next() (f Frame, err error) {
	if err := s.skipZeros(); err != nil {
		return f, err
	}
	h, raw, err := s.parse(s.off)
	if err == nil {
		return s.take(h, raw), nil
	}
	if !isDamage(err) {
		return f, err
	}
	return s.damage(err)
}

func (s *Scanner) take(h Header, raw []byte) Frame {
	f := Frame{Off: s.off, Bytes: h.FrameBytes(), Header: h, Raw: raw}
	s.off += f.Bytes
	return f
}

// blockError means that a block cannot be read. The scan continues after it.
type blockError struct{ err error }

func (e blockError) Error() string { return "extent: can't be read: " + e.err.Error() }
func (e blockError) Unwrap() error { return e.err }

func isDamage(err error) bool {
	var be blockError
	return errors.Is(err, ErrDamaged) || errors.As(err, &be)
}

// parse parses the header at off.
func (s *Scanner) parse(off int64) (h Header, raw []byte, err error) {
	w, err := s.window(off, commonBytes)
	if err != nil {
		return h, nil, err
	}
	h, err = ParseHeader(w, s.salt, off)
	if errors.Is(err, ErrShort) {
		if w, err = s.window(off, headerBytes(w)); err != nil {
			return h, nil, err
		}
		h, err = ParseHeader(w, s.salt, off)
	}
	if errors.Is(err, ErrShort) {
		err = fmt.Errorf("%w: cut off", ErrDamaged)
	}
	if err == nil && off+int64(h.Bytes+h.PayloadLen) > s.end {
		err = fmt.Errorf("%w: payload cut off", ErrDamaged)
	}
	if err != nil {
		return h, nil, err
	}
	return h, w[:h.Bytes], nil
}

// headerBytes returns the length that the header at the start of w claims, within the possible ones.
func headerBytes(w []byte) int {
	if len(w) < commonBytes {
		return commonBytes
	}
	return int(min(max(binary.LittleEndian.Uint32(w[8:]), commonBytes), HeaderBytesMax))
}

// damage finds the start of the next valid frame, or the end if there is none.
func (s *Scanner) damage(cause error) (Frame, error) {
	start, last := s.off, s.off // last: end of the last nonzero bytes
	for off := start; ; off += Align {
		w, err := s.window(off, Align)
		var be blockError
		switch {
		case errors.As(err, &be):
			cause = err
			next, err := s.afterUnreadable(off)
			if err != nil {
				return Frame{}, err
			}
			off, last = next-Align, min(next, s.end) // frames begin at multiples of 8, and so do blocks
			continue
		case errors.Is(err, io.EOF):
			s.off = s.end
			return Frame{Off: start, Bytes: last - start, Damage: cause}, nil
		case err != nil:
			return Frame{}, err
		}
		if off > start && len(w) >= 4 && binary.LittleEndian.Uint32(w) == frameMagic {
			if _, _, err := s.parse(off); err == nil {
				s.off = off
				return Frame{Off: start, Bytes: min(last, off) - start, Damage: cause}, nil
			}
		}
		if w := w[:min(len(w), Align)]; !allZero(w) {
			last = off + int64(len(w))
		}
	}
}

// afterUnreadable returns the block at which to continue if the one at off is unreadable. ZFS and Btrfs lose many blocks
// at once, and each failed read can take seconds. So after stepwiseErrors, it searches for the end of the range in
// growing and then in shrinking steps. That may pass over readable blocks between unreadable ones.
func (s *Scanner) afterUnreadable(off int64) (int64, error) {
	bad, good := off/blockBytes, (s.end+blockBytes-1)/blockBytes
	if s.errors <= stepwiseErrors {
		good = bad + 1
	}
	for step := int64(1); bad+1 < good; step *= 2 {
		try := bad + min(step, (good-bad)/2)
		_, err := s.window(try*blockBytes, Align)
		switch {
		case isDamage(err):
			bad = try
		case err == nil || errors.Is(err, io.EOF):
			good = try
		default:
			return 0, err
		}
	}
	return good * blockBytes, nil
}

var zeros [windowBytes]byte

func allZero(b []byte) bool { return bytes.Equal(b, zeros[:len(b)]) }

// skipZeros advances to the next nonzero word.
func (s *Scanner) skipZeros() error {
	for s.off < s.end {
		w, err := s.window(s.off, 1)
		if _, ok := errors.AsType[blockError](err); ok {
			return nil // Next finds the same error and reports it
		}
		if err != nil {
			return err
		}
		if !allZero(w[:min(len(w), Align)]) {
			return nil
		}
		if !allZero(w) {
			for len(w) >= Align && allZero(w[:Align]) {
				w, s.off = w[Align:], s.off+Align
			}
			if len(w) >= Align {
				return nil
			}
			continue
		}
		next := s.off + int64(len(w)+Align-1)&^(Align-1)
		if next < s.end {
			switch at, err := s.src.SeekData(next); { // after other errors, the reads decide whether there is damage
			case err == nil:
				next = max(next, at&^(Align-1))
			case errors.Is(err, io.EOF):
				next = s.end
			}
		}
		s.off = next
	}
	return io.EOF
}

// window returns bytes of the file, starting at off: at least n, unless the file (up to end) is shorter. It returns
// io.EOF if off is at the end. The result is valid until the next call.
func (s *Scanner) window(off int64, n int) ([]byte, error) {
	if off >= s.end {
		return nil, io.EOF
	}
	n = int(min(int64(n), s.end-off))
	if at := off - s.winOff; at >= 0 && at+int64(n) <= int64(len(s.win)) {
		return s.win[at:], nil
	}
	if s.buf == nil {
		s.buf = make([]byte, windowBytes)
	}
	s.win, s.winOff = nil, off
	b := s.buf[:min(int64(len(s.buf)), s.end-off)]
	got, err := s.src.ReadAt(b, off)
	if err != nil && !errors.Is(err, io.EOF) {
		// A later block may be unreadable, so read only what is needed.
		b = s.buf[:min(int64(len(b)), max(int64(n), blockBytes-off%blockBytes))]
		got, err = s.src.ReadAt(b, off)
	}
	if vfsx.IsShortage(err) {
		return nil, err // the error does not concern the block
	}
	if err != nil && !errors.Is(err, io.EOF) {
		if s.errors++; s.errors > readErrorsMax || (s.errors > stepwiseErrors && !vfsx.IsLoss(err)) {
			return nil, err
		}
		return nil, blockError{err}
	}
	if got == 0 {
		return nil, io.EOF
	}
	s.win = b[:got]
	return s.win, nil
}
