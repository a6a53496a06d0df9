package rangestate

import (
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/topology"
)

// NewerNoncurrentMax is the maximum of LifecycleRow.NewerNoncurrent. No rule needs a higher number.
const NewerNoncurrentMax = 100

// LifecycleRow is a version, a delete marker or an upload in progress, as Lifecycle returns it. Key, Object and the
// memory that Object refers to are reused for the next row. Only the strings in Object may be kept.
type LifecycleRow struct {
	Key []byte
	// Object is a version or delete marker, or nil for an upload. It contains the sequence, nonce, null and marker flags,
	// write ID, times, size and owner; of the attributes the class, tags, lock and kind of encryption; of the data the
	// generation, upload and number of parts; and the restore and the tiering. Attributes, Data, Restore and Tiering are
	// nil if the row has none. Other fields (ETag, checksums, headers, chunks) are not read.
	Object *metapb.ObjectRow
	Upload *metapb.UploadRow // an upload in progress, or nil; the caller may keep it

	Inline bool // the data of Object is in its row; otherwise it is in its chunks or, if Data.UploadSeq is set, in those of its parts
	Newest bool // Object is the newest of its key: the current version, or a delete marker that hides the key
	Only   bool // Object is the newest and the only version of its key; uploads do not count
	// NewerNoncurrent is the number of noncurrent versions of the key, including noncurrent delete markers, that are newer
	// than Object. It is at most NewerNoncurrentMax.
	NewerNoncurrent int
}

// LifecyclePos is a position in an iteration over a bucket: after the version with this sequence, or, if Upload is
// true, after the upload with this sequence and all versions of its key. If Seq is 0, it is before all rows of Key, and
// Upload has no meaning.
type LifecyclePos struct {
	Key    storage.Key
	Seq    storage.Seq
	Upload bool
}

// LifecycleReader is an additional method of a Reader whose range has its leader in this process. Workers that process
// the ranges led by this process use a type assertion to get it.
type LifecycleReader interface {
	Lifecycle(bucket storage.BucketID, after *LifecyclePos, limit int, fn func(*LifecycleRow) (more bool, err error)) (next *LifecyclePos, err error)
	LifecycleWithHidden(bucket storage.BucketID, after *LifecyclePos, limit int, fn func(*LifecycleRow) (more bool, err error)) (next *LifecyclePos, err error)
}

var _ LifecycleReader = (*View)(nil)

// Lifecycle calls fn for up to limit (at least one) versions, delete markers and uploads of a bucket in this range,
// starting after the position after, or at the first one if after is nil. All rows are from the same point in time.
// They are sorted by key; for each key, first the versions from the newest to the oldest, then the uploads in the order
// of their initiation.
//
// Lifecycle ends early if fn returns false. It returns the position at which to continue, or nil if there are no more
// rows. An error of fn ends the iteration and is returned.
//
// The facts about a key are those at the time of this call, even if it starts in the middle of the key. If a key
// changes between two calls, the second call continues with versions older than the last one, so that a version that
// still exists is neither skipped nor returned twice. A position before the range's start means the start.
func (v *View) Lifecycle(bucket storage.BucketID, after *LifecyclePos, limit int, fn func(*LifecycleRow) (more bool, err error)) (next *LifecyclePos, err error) {
	r, done := v.frozen() // a version that moves between 'c' and 'v' must be seen exactly once
	defer done()
	return (&lifecycleWalk{}).run(v, r, bucket, after, limit, fn)
}

// LifecycleWithHidden is like Lifecycle, and also returns hidden versions, at the positions of their numbers. They are
// never the newest, and do not count for the facts about other versions.
func (v *View) LifecycleWithHidden(bucket storage.BucketID, after *LifecyclePos, limit int, fn func(*LifecycleRow) (more bool, err error)) (next *LifecyclePos, err error) {
	r, done := v.frozen()
	defer done()
	return (&lifecycleWalk{withHidden: true}).run(v, r, bucket, after, limit, fn)
}

// run performs the iteration over r, which must not change.
func (l *lifecycleWalk) run(v *View, r pebble.Reader, bucket storage.BucketID, after *LifecyclePos, limit int, fn func(*LifecycleRow) (more bool, err error)) (next *LifecyclePos, err error) {
	if after == nil {
		after = &LifecyclePos{}
	}
	err = l.open(v, r, bucket, after)
	for n := 0; err == nil; n++ {
		w := l.least()
		if w == nil {
			break
		}
		if n > 0 && n >= limit {
			next = l.pos()
			break
		}
		if err = l.read(w); err != nil {
			break
		}
		var more bool
		if more, err = fn(&l.row); !more {
			next = l.pos()
			break
		}
	}
	if cerr := l.close(); err == nil {
		err = cerr
	}
	if err != nil {
		return nil, err
	}
	return next, nil
}

// lifecycleWalk merges the current versions, the other versions and the uploads of a bucket.
type lifecycleWalk struct {
	full                bool   // for a survey: decode the fields of fillFull too
	prefix              string // only keys with this prefix
	noOthers, noUploads bool   // noOthers: omit all versions except current ones; noUploads: omit uploads
	withHidden          bool

	cur, old, up *walker
	hidden       *walker
	row          LifecycleRow
	newer        int // noncurrent versions of row.Key seen so far, up to NewerNoncurrentMax

	// The memory that row refers to.
	key        []byte
	write      []byte
	object     metapb.ObjectRow
	attributes metapb.Attributes
	encryption metapb.Encryption
	data       metapb.Data
	restore    metapb.Restore
	tiering    metapb.Tiering
	tags       []*metapb.KV // as many as the largest number of tags in a row so far
	owner      string       // of the last row; usually the next one has the same
	class      string
	lockMode   string
}

// open starts the iteration after the position after.
func (l *lifecycleWalk) open(v *View, r pebble.Reader, bucket storage.BucketID, after *LifecyclePos) (err error) {
	versions := string(after.Key)
	if after.Upload && after.Seq != 0 {
		versions += "\x00"
	}
	for _, k := range []struct {
		w     **walker
		kind  byte
		start string
		not   bool
	}{
		{&l.cur, kindCurrent, versions, false}, {&l.old, kindVersion, versions, l.noOthers},
		{&l.hidden, kindHidden, versions, !l.withHidden}, {&l.up, kindUpload, string(after.Key), l.noUploads},
	} {
		span, err := v.listing(k.kind, bucket, &fold{prefix: l.prefix}, max(k.start, l.prefix))
		if err != nil {
			return err
		}
		if k.not {
			span = topology.KeySpan{}
		}
		if *k.w, err = walk(r, k.kind, bucket, span); err != nil {
			return err
		}
	}
	switch {
	case after.Seq == 0:
		return nil
	case after.Upload:
		l.up.skipSeqs(string(after.Key), uint64(after.Seq)+1)
		return nil
	}
	l.hidden.skipSeqs(string(after.Key), ^(uint64(after.Seq) - 1))
	return l.skipSeen(after)
}

// skipSeqs moves to the first row with at least this suffix, if the current row has this key.
func (w *walker) skipSeqs(key string, suffix uint64) {
	if w.key != nil && string(w.key) == key {
		w.seek = binary.BigEndian.AppendUint64(appendRow(w.seek[:0], w.kind, w.bucket, key), suffix)
		w.set(w.it.SeekGE(w.seek))
	}
}

// skipSeen skips the versions of a key from the newest one to the one at after, and counts the noncurrent ones among
// them again.
func (l *lifecycleWalk) skipSeen(after *LifecyclePos) error {
	l.key = append(l.key[:0], after.Key...)
	if l.cur.key != nil && string(l.cur.key) == string(after.Key) {
		if err := l.decode(l.cur); err != nil {
			return err
		}
		if l.object.Seq >= uint64(after.Seq) {
			l.cur.next()
		}
	}
	for l.old.key != nil && string(l.old.key) == string(after.Key) && ^binary.BigEndian.Uint64(l.old.suffix) >= uint64(after.Seq) {
		if l.newer == NewerNoncurrentMax {
			l.old.skipSeqs(string(after.Key), ^(uint64(after.Seq) - 1))
			break
		}
		if err := l.decode(l.old); err != nil {
			return err
		}
		l.count()
		l.old.next()
	}
	return nil
}

// count adds the version that was decoded last to the number of newer noncurrent versions, if it is noncurrent.
func (l *lifecycleWalk) count() {
	if l.object.NoncurrentMs != 0 {
		l.newer = min(l.newer+1, NewerNoncurrentMax)
	}
}

// least returns the walker whose current row is the next one, or nil at the end or after an error (see close).
func (l *lifecycleWalk) least() *walker {
	w := l.cur
	for _, o := range [...]*walker{l.old, l.up} {
		if o.err != nil {
			return nil
		}
		if w.key == nil || o.key != nil && string(o.key) < string(w.key) {
			w = o
		}
	}
	if l.hidden.key != nil && l.hiddenIsBefore(w) {
		w = l.hidden
	}
	if l.cur.err != nil || l.hidden.err != nil || w.key == nil {
		return nil
	}
	return w
}

// hiddenIsBefore reports whether the next hidden version comes before the current row of w.
func (l *lifecycleWalk) hiddenIsBefore(w *walker) bool {
	if w == l.up || string(w.key) != string(l.hidden.key) {
		return w.key == nil || string(l.hidden.key) <= string(w.key)
	}
	hidden, err1 := l.hidden.seq()
	visible, err2 := w.seq()
	l.hidden.err = errors.Join(err1, err2)
	return hidden > visible
}

// read fills the row from the walker's current row, and moves the walker to the next one.
func (l *lifecycleWalk) read(w *walker) error {
	if string(l.key) != string(w.key) {
		l.key = append(l.key[:0], w.key...)
		l.newer = 0
	}
	l.row = LifecycleRow{Key: l.key}
	if w == l.up {
		l.row.Upload = &metapb.UploadRow{}
		if err := decode(w.it.Key(), w.value, l.row.Upload); err != nil {
			return err
		}
		w.next()
		return nil
	}
	if err := l.decode(w); err != nil {
		return err
	}
	l.row.Object = &l.object
	if w == l.hidden {
		w.next()
		return nil
	}
	l.row.Newest = l.object.NoncurrentMs == 0
	l.row.NewerNoncurrent = l.newer
	l.count()
	w.next()
	l.row.Only = l.row.Newest && string(l.old.key) != string(l.key)
	return nil
}

func (l *lifecycleWalk) decode(w *walker) error {
	value, err := w.value()
	if err != nil {
		return err
	}
	if !l.fill(value) {
		return corrupt(w.it.Key(), errMalformed)
	}
	return nil
}

// fill decodes the fields of an ObjectRow that LifecycleRow describes. It returns false if the row is malformed.
func (l *lifecycleWalk) fill(value []byte) bool {
	row := &l.object
	row.Seq, row.Nonce, row.NullVersion, row.DeleteMarker, row.ModifiedMs, row.Size, row.NoncurrentMs = 0, 0, false, false, 0, 0, 0
	row.Owner, row.WriteId, row.Attributes, row.Data, row.Restore, row.Tiering, row.ClassSinceMs = "", nil, nil, nil, nil, nil, 0
	row.Origin, row.History = nil, nil
	if l.full {
		row.Etag, row.Checksums = "", nil
	}
	l.row.Inline = false
	w := wire{b: value}
	for w.next() {
		switch w.num {
		case 1:
			row.Format = uint32(w.val)
		case 2:
			row.Seq = w.val
		case 3:
			row.Nonce = w.val
		case 4:
			row.NullVersion = w.val != 0
		case 5:
			row.DeleteMarker = w.val != 0
		case 6:
			l.write = append(l.write[:0], w.buf...)
			row.WriteId = l.write
		case 7:
			row.ModifiedMs = int64(w.val)
		case 8:
			row.Size = w.val
		case 10:
			row.Owner = same(&l.owner, w.buf)
		case 11:
			w.bad = !l.fillAttributes(w.buf) || w.bad
		case 13:
			w.bad = !l.fillData(w.buf) || w.bad
		case 14:
			row.NoncurrentMs = int64(w.val)
		case 15:
			l.restore.Reset()
			row.Restore = &l.restore
			w.bad = row.Restore.UnmarshalVT(w.buf) != nil || w.bad
		case 16:
			l.tiering.Reset()
			row.Tiering = &l.tiering
			w.bad = row.Tiering.UnmarshalVT(w.buf) != nil || w.bad
		case 17:
			row.ClassSinceMs = int64(w.val)
		case 20:
			row.Origin = &metapb.Origin{}
			w.bad = row.Origin.UnmarshalVT(w.buf) != nil || w.bad
		case 22:
			row.History = &metapb.VersionHistory{}
			w.bad = row.History.UnmarshalVT(w.buf) != nil || w.bad
		default:
			if l.full {
				w.bad = !l.fillFull(&w) || w.bad
			}
		}
	}
	return !w.bad
}

func (l *lifecycleWalk) fillAttributes(value []byte) bool {
	a := &l.attributes
	a.StorageClass, a.LockMode, a.LockUntilMs, a.LegalHold, a.Tags, a.Encryption = "", "", 0, false, nil, nil
	l.object.Attributes = a
	n := 0
	w := wire{b: value}
	for w.next() {
		switch w.num {
		case 4:
			a.StorageClass = same(&l.class, w.buf)
		case 5:
			if n == len(l.tags) {
				l.tags = append(l.tags, &metapb.KV{})
			}
			w.bad = !fillTag(l.tags[n], w.buf) || w.bad
			n++
		case 6:
			a.LockMode = same(&l.lockMode, w.buf)
		case 7:
			a.LockUntilMs = int64(w.val)
		case 8:
			a.LegalHold = w.val != 0
		case 12:
			a.Encryption = &l.encryption
			w.bad = !fillEncryption(a.Encryption, w.buf) || w.bad
		}
	}
	a.Tags = l.tags[:n:n]
	return !w.bad
}

// fillEncryption decodes only the kind of encryption.
func fillEncryption(e *metapb.Encryption, value []byte) bool {
	e.Mode = metapb.Encryption_NONE
	w := wire{b: value}
	for w.next() {
		if w.num == 1 {
			e.Mode = metapb.Encryption_Mode(w.val)
		}
	}
	return !w.bad
}

// fillTag decodes a tag into an existing one, because it is often the same as in the previous row.
func fillTag(kv *metapb.KV, value []byte) bool {
	var name, val []byte
	w := wire{b: value}
	for w.next() {
		switch w.num {
		case 1:
			name = w.buf
		case 2:
			val = w.buf
		}
	}
	same(&kv.Name, name)
	same(&kv.Value, val)
	return !w.bad
}

func (l *lifecycleWalk) fillData(value []byte) bool {
	d := &l.data
	d.Generation, d.UploadSeq, d.Parts = 0, 0, 0
	l.object.Data = d
	w := wire{b: value}
	for w.next() {
		switch w.num {
		case 1:
			d.Generation = w.val
		case 2:
			l.row.Inline = len(w.buf) > 0
		case 4:
			d.UploadSeq = w.val
		case 5:
			d.Parts = uint32(w.val)
		}
	}
	return !w.bad
}

// pos returns the position after the row that was read last.
func (l *lifecycleWalk) pos() *LifecyclePos {
	p := &LifecyclePos{Key: storage.Key(l.row.Key)}
	if l.row.Upload != nil {
		p.Seq, p.Upload = storage.Seq(l.row.Upload.Seq), true
	} else {
		p.Seq = storage.Seq(l.row.Object.Seq)
	}
	return p
}

// close ends the iteration and returns the error that stopped it early, if any.
func (l *lifecycleWalk) close() error {
	var all []error
	for _, w := range [...]*walker{l.cur, l.old, l.hidden, l.up} {
		if w != nil {
			all = append(all, w.close())
		}
	}
	return errors.Join(all...)
}
