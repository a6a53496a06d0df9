package multiraft

import (
	"bytes"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster"
	"cairn/storage/errs"
)

// A range can be many times larger than the reserve, so a full drive has no space for a second copy. A replica that
// already has the spans of a snapshot therefore spools only the rows that differ from its own. These changes have the
// form of a stream, in which an empty value removes a row, and every other value starts with changeSet.

const changeSet = 'S'

// spooler writes a stream to the spool, as far as the drive has room to install it.
type spooler struct {
	ds   *driveStore
	w    io.Writer
	own  *ownRows // nil: all rows are written
	room int64    // of the drive, less what was written: a drive at its quota notices that only later

	written int64 // also counted in ds.spooled
	rows    uint64
	payload []byte // rows that are not written yet
}

// roomLeft returns how many bytes snapshots may still take on the drive.
func (ds *driveStore) roomLeft() int64 {
	if ds.d.Room != nil {
		if room, err := ds.d.Room(); err == nil { // otherwise, a write will show the problem
			return room
		}
	}
	return math.MaxInt64
}

// write writes a block. It returns DriveFull unless all spools of the drive still fit a second time, as rows of its state.
func (s *spooler) write(payload []byte) error {
	block := appendBlock(nil, payload)
	n := int64(len(block))
	s.written += n
	s.room = min(s.room, s.ds.roomLeft()) - n
	if need := s.ds.spooled.Add(n); need > s.room {
		return errs.Newf(errs.DriveFull, "multiraft.spool", s.ds.d.Dir, "the snapshot needs more than the %d bytes that are left for it",
			max(0, s.room+s.written))
	}
	_, err := s.w.Write(block)
	return err
}

// add adds a row of the stream.
func (s *spooler) add(k, v []byte) error {
	if s.own == nil {
		return s.put(k, v)
	}
	if err := s.removeBefore(s.own.spanOf(k), k); err != nil {
		return err
	}
	if bytes.Equal(s.own.key, k) {
		same := bytes.Equal(s.own.value, v)
		if err := s.own.next(); err != nil || same {
			return err
		}
	}
	return s.put(k, append([]byte{changeSet}, v...))
}

// removeBefore removes the replica's rows that a stream would have had before the key k of a span.
func (s *spooler) removeBefore(span int, k []byte) error {
	for o := s.own; o.key != nil && (o.span < span || o.span == span && bytes.Compare(o.key, k) < 0); {
		if err := s.put(o.key, nil); err != nil {
			return err
		}
		if err := o.next(); err != nil {
			return err
		}
	}
	return nil
}

func (s *spooler) put(k, v []byte) error {
	if len(s.payload) == 0 {
		s.payload = append(s.payload, blockRows)
	}
	s.rows++
	if s.payload = appendRow(s.payload, k, v); len(s.payload) < blockBytes {
		return nil
	}
	return s.flush()
}

func (s *spooler) flush() error {
	if len(s.payload) == 0 {
		return nil
	}
	err := s.write(s.payload)
	s.payload = s.payload[:0]
	return err
}

// end completes the spool, after the stream has turned out to be complete.
func (s *spooler) end() error {
	if s.own != nil {
		if err := s.removeBefore(len(s.own.spans), nil); err != nil {
			return err
		}
	}
	if err := s.flush(); err != nil {
		return err
	}
	return s.write(append([]byte{blockEnd}, encodeRow(streamEnd{s.rows})...))
}

// applyChange adds a row of spooled changes to b.
func applyChange(b *pebble.Batch, k, v []byte) error {
	if len(v) == 0 {
		return b.Delete(k, nil)
	}
	return b.Set(k, v[1:], nil)
}

// ownRows reads a replica's rows in the order of a stream. It keeps nothing of the state open while the stream arrives,
// so the rows are consistent only if the replica applies nothing meanwhile. Restore checks that.
type ownRows struct {
	ds    *driveStore
	spans []cluster.KeySpan

	span       int    // index of the current row's span
	key, value []byte // of the current row; key is nil after the last one
	page       []byte // the next rows of that span
}

// ownRowsIn returns the replica's rows, at the first one, or nil if it has other spans.
func (r *replica) ownRowsIn(spans []cluster.KeySpan) (*ownRows, error) {
	o := &ownRows{ds: r.ds, spans: spans}
	if !r.ds.users.Enter() {
		return nil, errGone("multiraft.spool", r.id)
	}
	defer r.ds.users.Leave()
	own, err := unlessFailed(r.ds, func(db *pebble.DB) ([]cluster.KeySpan, error) { return r.sm.Spans(db) })
	same := func(a, b cluster.KeySpan) bool { return bytes.Equal(a.Start, b.Start) && bytes.Equal(a.End, b.End) }
	if err != nil || !slices.EqualFunc(own, spans, same) {
		return nil, err
	}
	return o, o.next()
}

func (o *ownRows) spanOf(k []byte) int {
	return slices.IndexFunc(o.spans, func(s cluster.KeySpan) bool { return inSpan(s, k) })
}

// next moves to the next row.
func (o *ownRows) next() (err error) {
	for len(o.page) == 0 && o.span < len(o.spans) {
		rest := o.spans[o.span]
		if o.key != nil {
			rest.Start = append(slices.Clone(o.key), 0)
		}
		if o.page, err = o.ds.readPage(rest); err != nil {
			return err
		}
		if len(o.page) == 0 {
			o.span, o.key = o.span+1, nil
		}
	}
	if len(o.page) > 0 {
		o.key, o.value, o.page, err = cutRow(o.page)
	}
	return err
}

// readPage returns the first rows of a span, about as many as a block has.
func (ds *driveStore) readPage(s cluster.KeySpan) ([]byte, error) {
	if !ds.users.Enter() {
		return nil, errs.New(errs.Closed, "multiraft.spool", ds.d.Dir, "the drive is closing")
	}
	defer ds.users.Leave()
	return unlessFailed(ds, func(db *pebble.DB) (page []byte, _ error) {
		it, err := db.NewIter(&pebble.IterOptions{LowerBound: s.Start, UpperBound: s.End})
		if err != nil {
			return nil, err
		}
		for ok := it.First(); ok && len(page) < blockBytes; ok = it.Next() {
			v, err := it.ValueAndErr()
			if err != nil {
				return nil, errors.Join(err, it.Close())
			}
			page = appendRow(page, it.Key(), v)
		}
		return page, it.Close()
	})
}
