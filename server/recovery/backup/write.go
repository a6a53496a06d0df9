package backup

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"

	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/codec/seal"
)

// pieceBytes is the length of a piece before compression. Write has it in memory up to three times, and must fit into
// what a server leaves free of its container.
const pieceBytes = 2 << 20

const (
	triesMax = 5 // for one group: its leader may change in the meantime
	tryPause = time.Second
	backsMax = 100 // ranges that are read again because of merges
)

// Options of Write.
type Options struct {
	Compress bool
	Software string
	Now      func() time.Time
	Progress func(Progress) // called after each piece; may be nil
}

// Progress is the progress of writing or reading a backup.
type Progress struct {
	Groups int   // complete ones
	Bytes  int64 // of rows
	Of     int64 // in total; 0: not known
}

// Write creates a backup. It replaces an older one in the same place, which stays unchanged if Write fails.
func Write(ctx context.Context, from Source, to Location, o Options) (*Manifest, error) {
	before, err := findOlderBackups(ctx, to, o.Now())
	if err != nil {
		return nil, err
	}
	key, err := from.BackupKey(ctx)
	if err != nil {
		return nil, err
	}
	plain, err := key.usable()
	if err != nil {
		return nil, err
	}
	own, err := createOwnStoreProbe(ctx, to)
	if err != nil {
		return nil, err
	}
	w := &writer{
		ctx: ctx, to: to, o: &o, key: plain, own: own, before: before,
		began: o.Now().UTC(), label: rand.Text()[:8], names: map[string]bool{},
	}
	m, err := w.write(from, key.Sealed)
	old := before.files
	switch {
	case err != nil && w.sealed: // the new manifest may have been written anyway: the next backup finds the files that are left over
		m, old = nil, nil
	case err != nil:
		m, old = nil, slices.Sorted(maps.Keys(w.names))
	}
	if rerr := remove(ctx, to, append(old, string(own.name))); err == nil && rerr != nil {
		err = fmt.Errorf("the backup is complete, but files of the older one cannot be removed there: %w", rerr)
	}
	return m, err
}

func (w *writer) write(from Source, sealedKeys [][]byte) (*Manifest, error) {
	if w.o.Compress {
		var err error
		w.zstd, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(pieceBytes), zstd.WithLowerEncoderMem(true))
		if err != nil {
			return nil, err
		}
		defer w.zstd.Close()
	}
	m := &Manifest{Format: Format, Software: w.o.Software, Began: w.began, Keys: sealedKeys}
	for next, backs := (&Pos{}), 0; ; {
		g, err := w.group(from, next)
		if err == nil && next != nil && len(m.Groups) > 0 {
			err = Follows(&m.Groups[len(m.Groups)-1].Answer, &g.Answer)
		}
		if errs.Is(err, errs.Conflict) && w.err == nil && len(m.Groups) > 0 && backs < backsMax {
			next, backs = w.back(m), backs+1
			continue
		}
		if err == nil {
			err = w.before.sameStore(g.Store)
		}
		if err != nil {
			return nil, err
		}
		m.Groups = append(m.Groups, g)
		m.Rows, m.Bytes = m.Rows+g.Rows, m.Bytes+g.Bytes
		m.Store, m.StoreFormat = g.Store, g.StoreFormat
		if next == nil {
			break
		}
		next = g.End
	}
	for i := range m.Groups {
		m.Groups[i].Next = 0
	}
	m.Ended = w.o.Now().UTC()
	if err := m.check(); err != nil {
		return nil, err
	}
	m.hideBounds(w.key)
	if err := m.sign(w.key); err != nil {
		return nil, err
	}
	b, err := m.encode()
	if err == nil {
		err = w.before.unchanged(w.ctx)
	}
	if err == nil {
		err = w.complete()
	}
	if err != nil {
		return nil, err
	}
	w.sealed = true
	return m, w.to.Put(w.ctx, ManifestName, b)
}

// Follows returns Conflict unless g is the range that came after another one when that was read. Otherwise, that one
// has since got the counters and garbage of g's keys in a merge, and was split again at the same key.
func Follows(before, g *Answer) error {
	if before.Next != 0 && before.Next != g.Group {
		return errs.New(errs.Conflict, "backup", "", "ranges were merged meanwhile; run it again")
	}
	return nil
}

// back takes the last range out of the manifest and returns its start, because it has taken over the next one since it
// was read. Its new pieces replace the old ones.
func (w *writer) back(m *Manifest) *Pos {
	g := m.Groups[len(m.Groups)-1]
	m.Groups, m.Rows, m.Bytes = m.Groups[:len(m.Groups)-1], m.Rows-g.Rows, m.Bytes-g.Bytes
	w.groups, w.pieces, w.bytes = len(m.Groups), 0, m.Bytes
	for _, kept := range m.Groups {
		w.pieces += len(kept.Pieces)
	}
	return &g.Start
}

// complete returns an error if files of this backup are missing: another backup in the same place considered this one
// interrupted, because it has run for very long or a clock is wrong.
func (w *writer) complete() error {
	there, err := w.to.List(w.ctx)
	if err != nil {
		return err
	}
	slices.Sort(there)
	for name := range w.names {
		if _, found := slices.BinarySearch(there, name); !found {
			return errs.New(errs.Conflict, "backup", w.to.String(), "another backup was started there and removed "+name+": run one at a time")
		}
	}
	return nil
}

// writer divides the rows of a group into pieces.
type writer struct {
	ctx    context.Context
	to     Location
	key    *seal.Key
	own    *own
	before *older
	began  time.Time
	label  string
	names  map[string]bool // of all files written so far
	sealed bool            // the manifest was written, or may have been
	o      *Options
	zstd   *zstd.Encoder
	pieces int   // written, in total
	bytes  int64 // of rows, in total
	groups int
	now    []Piece // of the current group
	buf    []byte
	packed []byte
	err    error // of the place: retrying does not help
}

// group writes a group. If the store interrupts an attempt, the next one starts over and replaces the same pieces.
func (w *writer) group(from Source, start *Pos) (g Group, err error) {
	pieces, bytes := w.pieces, w.bytes
	for try := 1; ; try++ {
		w.pieces, w.bytes, w.now, w.buf = pieces, bytes, nil, w.buf[:0]
		g.Answer, err = from.Rows(w.ctx, start, w)
		if err == nil {
			err = w.flush()
		}
		if err == nil && w.bytes-bytes != g.Bytes {
			err = fmt.Errorf("%d bytes of group %d came, %d were sent", w.bytes-bytes, g.Group, g.Bytes)
		}
		if err == nil {
			w.groups++
			g.Pieces = w.now
			w.tell()
			return g, nil
		}
		if w.err != nil {
			return g, w.err
		}
		if try == triesMax || w.ctx.Err() != nil || errs.Is(err, errs.InvalidArgument) || errs.Is(err, errs.Conflict) {
			return g, err
		}
		if !retry.Sleep(w.ctx, tryPause) {
			return g, err
		}
	}
}

func (w *writer) tell() {
	if w.o.Progress != nil {
		w.o.Progress(Progress{Groups: w.groups, Bytes: w.bytes})
	}
}

// Write implements io.Writer for rows.
func (w *writer) Write(p []byte) (int, error) {
	if w.err = w.own.see(p); w.err != nil {
		return 0, w.err
	}
	for rest := p; len(rest) > 0; {
		n := min(len(rest), pieceBytes-len(w.buf))
		w.buf, rest = append(w.buf, rest[:n]...), rest[n:]
		if len(w.buf) == pieceBytes {
			if err := w.flush(); err != nil {
				return 0, err
			}
		}
	}
	return len(p), nil
}

func (w *writer) flush() error {
	if len(w.buf) == 0 {
		return nil
	}
	w.pieces++
	data, name := w.buf, fmt.Sprintf("%s-%s-%06d%s", w.began.Format(beganLayout), w.label, w.pieces, rowsSuffix)
	if w.zstd != nil {
		w.packed = w.zstd.EncodeAll(w.buf, w.packed[:0])
		data, name = w.packed, name+zstdSuffix
	}
	data = w.key.Seal(data, name)
	w.names[name] = true
	if w.err = w.to.Put(w.ctx, name, data); w.err != nil {
		return w.err
	}
	w.now = append(w.now, Piece{Name: name, Bytes: int64(len(data)), Sum: sum(data)})
	w.bytes += int64(len(w.buf))
	w.buf = w.buf[:0]
	w.tell()
	return nil
}

const (
	rowsSuffix = ".rows"
	zstdSuffix = ".zst"
)
