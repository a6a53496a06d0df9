package raftlog

import (
	"errors"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble reads and writes tables block by block, and these system calls are half of the cost of a compaction. The files
// here combine them.

// tableBufferBytes is the size of one combined read or write.
const tableBufferBytes = 128 << 10

func isTable(name string) bool { return strings.HasSuffix(name, ".sst") }

// tableWriter buffers a new table. Nobody reads a table before it is synced and closed.
type tableWriter struct {
	vfs.File
	buf      []byte // not written yet; it grows with the table, because most tables of a quiet store are tiny
	engine   *Engine
	closed   bool
	synced   bool   // since the last write
	finished func() // is called when the table is complete and durable; may be nil
}

func newTableWriter(f vfs.File, e *Engine) *tableWriter {
	e.pacer.add(e, 1)
	return &tableWriter{File: f, engine: e}
}

func (w *tableWriter) Write(p []byte) (int, error) {
	w.synced = false
	if len(w.buf)+len(p) > tableBufferBytes {
		if err := w.flush(); err != nil {
			return 0, err
		}
		w.engine.pacer.pause()
		if len(p) >= tableBufferBytes {
			return w.File.Write(p)
		}
	}
	if len(w.buf) > 0 && cap(w.buf) < len(w.buf)+len(p) {
		w.buf = append(make([]byte, 0, tableBufferBytes), w.buf...)
	}
	w.buf = append(w.buf, p...)
	return len(p), nil
}

func (w *tableWriter) flush() error {
	if len(w.buf) == 0 {
		return nil
	}
	_, err := w.File.Write(w.buf)
	w.buf = w.buf[:0]
	return err
}

func (w *tableWriter) Sync() error {
	if err := w.flush(); err != nil {
		return err
	}
	err := w.File.Sync()
	w.synced = err == nil
	return err
}

func (w *tableWriter) SyncData() error {
	if err := w.flush(); err != nil {
		return err
	}
	err := w.File.SyncData()
	w.synced = err == nil
	return err
}

func (w *tableWriter) SyncTo(n int64) (bool, error) {
	if err := w.flush(); err != nil {
		return false, err
	}
	return w.File.SyncTo(n)
}

func (w *tableWriter) Close() error {
	if !w.closed {
		w.closed = true
		defer w.engine.pacer.add(w.engine, -1)
	}
	err := errors.Join(w.flush(), w.File.Close())
	if err == nil && w.synced && w.finished != nil {
		w.finished()
	}
	return err
}

// readAheadFS reads ahead in the tables that are opened for sequential reads.
type readAheadFS struct{ vfs.FS }

func (fs readAheadFS) Unwrap() vfs.FS { return fs.FS }

func (fs readAheadFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	if err == nil && isTable(name) && slices.Contains(opts, vfs.SequentialReadsOption) {
		return &tableReader{File: f}, nil
	}
	return f, err
}

// tableReader reads ahead in a table that is read from start to end. Tables never change, so its buffer stays valid.
type tableReader struct {
	vfs.File
	mu   sync.Mutex
	buf  []byte // the file's bytes from at on
	at   int64
	next int64 // end of the last read
}

func (r *tableReader) ReadAt(p []byte, off int64) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	end, follows := off+int64(len(p)), off == r.next && off > 0
	r.next = end
	if off < r.at || end > r.at+int64(len(r.buf)) {
		if !follows || len(p) >= tableBufferBytes {
			return r.File.ReadAt(p, off)
		}
		if r.buf == nil {
			r.buf = make([]byte, tableBufferBytes)
		}
		n, err := r.File.ReadAt(r.buf[:tableBufferBytes], off)
		if err != nil && err != io.EOF {
			r.buf = r.buf[:0]
			return 0, err
		}
		if r.buf, r.at = r.buf[:n], off; n < len(p) {
			return copy(p, r.buf), io.EOF
		}
	}
	return copy(p, r.buf[off-r.at:]), nil
}
