package rangestate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// ListRow is a version in a listing. Its row contains only the fields that listings return: sequence, nonce, null and
// marker flags, times, size, ETag and owner; of the attributes only the storage class, of the checksums not the value,
// of the data only the number of parts. Attributes and Data are nil if they would be empty.
type ListRow struct {
	Key storage.Key
	Row *metapb.ObjectRow
}

// Page is one page of a listing, in the byte order of keys and common prefixes.
type Page struct {
	Rows           []ListRow
	CommonPrefixes []string
	Truncated      bool            // there are more in this range
	Next           string          // the last key or common prefix of the page, which is the after of the next page; "" if the page is empty
	Bounds         topology.Bounds // bounds of the range: if Truncated is false, the listing continues in the range that begins at Bounds.End
}

// VersionPage is one page of a listing of versions. It is sorted by key, with the newest version of each key first. The
// latest version of a key is the one whose row has a noncurrent_ms of zero.
type VersionPage struct {
	Rows           []ListRow
	CommonPrefixes []string
	Truncated      bool
	NextKey        string             // key marker of the next page
	NextVersion    *storage.VersionID // version marker of the next page; nil after a common prefix
	Bounds         topology.Bounds
}

// UploadItem is an upload in progress in a listing.
type UploadItem struct {
	Key storage.Key
	Row *metapb.UploadRow
}

// UploadPage is one page of a listing of uploads, sorted by key and then by sequence, which is the order of their
// initiation.
type UploadPage struct {
	Uploads        []UploadItem
	CommonPrefixes []string
	Truncated      bool
	NextKey        string
	NextSeq        storage.Seq // with NextKey: the page's last upload; 0 after a common prefix
	Bounds         topology.Bounds
}

// fold defines how a listing selects and groups keys: only keys with the prefix are listed, and those that contain the
// delimiter after the prefix are folded into common prefixes.
type fold struct{ prefix, delimiter string }

// common returns the common prefix into which the key is folded, or nil. The key must have the prefix.
func (f *fold) common(key []byte) []byte {
	if f.delimiter == "" {
		return nil
	}
	i := -1
	if rest := key[len(f.prefix):]; len(f.delimiter) == 1 {
		i = bytes.IndexByte(rest, f.delimiter[0])
	} else {
		i = bytes.Index(rest, []byte(f.delimiter))
	}
	if i < 0 {
		return nil
	}
	return key[:len(f.prefix)+i+len(f.delimiter)]
}

// folded reports whether after is a common prefix or is folded into one, and returns the smallest key after that
// prefix.
func (f *fold) folded(after string) (behind string, ok bool) {
	if !strings.HasPrefix(after, f.prefix) {
		return "", false
	}
	cp := f.common([]byte(after))
	if cp == nil {
		return "", false
	}
	return string(prefixEnd(cp)), true
}

// start returns the smallest key that may be listed after after. ok is false if there is none.
func (f *fold) start(after string) (start string, ok bool) {
	if after < f.prefix || after == "" {
		return f.prefix, true
	}
	if behind, ok := f.folded(after); ok {
		return behind, behind != ""
	}
	return after + "\x00", true
}

// ListStart returns the smallest key that a listing after after can contain. ok is false if there is none.
func ListStart(prefix, delimiter, after string) (start string, ok bool) {
	f := fold{prefix, delimiter}
	return f.start(after)
}

// listing prepares a listing of a bucket: it checks the bucket and returns the raw span of a kind that contains the
// keys from start on. The span is empty (End is nil) if it cannot contain any row.
func (v *View) listing(kind byte, bucket storage.BucketID, f *fold, start string) (topology.KeySpan, error) {
	if _, err := v.Bucket(bucket); err != nil {
		return topology.KeySpan{}, err
	}
	in := v.config.bounds.within(uint64(bucket))
	span := in.span(kind)
	if lower := seekKey(nil, kind, uint64(bucket), start); bytes.Compare(lower, span.Start) > 0 {
		span.Start = lower
	}
	if end := prefixEnd([]byte(f.prefix)); end != nil {
		if upper := seekKey(nil, kind, uint64(bucket), string(end)); bytes.Compare(upper, span.End) < 0 {
			span.End = upper
		}
	}
	if bytes.Compare(span.Start, span.End) >= 0 {
		return topology.KeySpan{}, nil
	}
	return span, nil
}

// seekKey appends the smallest raw key of a kind for object keys from key on.
func seekKey(dst []byte, kind byte, bucket uint64, key string) []byte {
	if rawKind(kind) {
		return appendRaw(dst, kind, bucket, key)
	}
	if key == "" {
		return binary.BigEndian.AppendUint64(append(dst, kind), bucket)
	}
	return appendRow(dst, kind, bucket, key)
}

// walker is an iterator over the rows of one kind in a listing. It decodes the key of its current row.
type walker struct {
	it      *pebble.Iterator
	kind    byte
	bucket  uint64
	key     []byte // of the current row; nil at the end
	suffix  []byte
	scratch []byte
	seek    []byte
	err     error
}

func walk(r pebble.Reader, kind byte, bucket storage.BucketID, span topology.KeySpan) (*walker, error) {
	w := &walker{kind: kind, bucket: uint64(bucket)}
	if span.End == nil {
		return w, nil
	}
	it, err := r.NewIter(&pebble.IterOptions{LowerBound: span.Start, UpperBound: span.End})
	if err != nil {
		return nil, errs.Wrap(errs.DriveFailed, "rangestate.list", "", err)
	}
	w.it = it
	w.set(it.First())
	return w, nil
}

func (w *walker) set(ok bool) {
	w.key, w.suffix = nil, nil
	if !ok {
		if err := w.it.Error(); err != nil {
			w.err = errs.Wrap(errs.DriveFailed, "rangestate.list", "", err)
		}
		return
	}
	raw := w.it.Key()
	if rawKind(w.kind) {
		w.key = raw[headLen:]
		return
	}
	w.scratch = w.scratch[:0]
	if _, w.key, w.suffix, ok = cutRow(raw, w.scratch); !ok {
		w.key, w.err = nil, corrupt(raw, errMalformed)
	}
}

func (w *walker) next() { w.set(w.it.Next()) }

// skip moves past all keys with a common prefix of the current key. behind is the smallest key after them, or "" if
// there is none.
func (w *walker) skip(behind string) {
	if behind == "" {
		w.key = nil
		return
	}
	w.seek = seekKey(w.seek[:0], w.kind, w.bucket, behind)
	w.set(w.it.SeekGE(w.seek))
}

// skipTo moves to the first key that is not below key, unless the walker is there or after it already.
func (w *walker) skipTo(key string) {
	if w.key != nil && (key == "" || string(w.key) < key) {
		w.skip(key)
	}
}

func (w *walker) value() ([]byte, error) {
	b, err := w.it.ValueAndErr()
	return b, errs.Wrap(errs.DriveFailed, "rangestate.list", "", err)
}

// close ends the iteration and returns the error that stopped it early, if any.
func (w *walker) close() error {
	if w.it != nil {
		if err := w.it.Close(); err != nil && w.err == nil {
			w.err = errs.Wrap(errs.DriveFailed, "rangestate.list", "", err)
		}
	}
	return w.err
}

// ListCurrent returns a page of current versions and common prefixes of a bucket in this range, at most limit together.
// It contains the keys after after that have the prefix, in byte order, folded at the first delimiter after the prefix.
// Common prefixes up to and including after are not listed, nor are the keys that are folded into them. The cost
// depends on the size of the page: each common prefix is skipped with one seek.
//
// If after is before the range's start, the page begins at the start. The caller must have listed everything before it,
// and must have checked that the page's bounds contain the position at which it continues. If limit is 0, the page is
// empty and not truncated.
func (v *View) ListCurrent(bucket storage.BucketID, prefix, delimiter, after string, limit int) (Page, error) {
	page := Page{Bounds: v.Bounds()}
	f := fold{prefix, delimiter}
	start, ok := f.start(after)
	if !ok {
		_, err := v.Bucket(bucket)
		return page, err
	}
	span, err := v.listing(kindCurrent, bucket, &f, start)
	if err != nil || limit <= 0 {
		return page, err
	}
	w, err := walk(v.r, kindCurrent, bucket, span)
	if err != nil {
		return page, err
	}
	var slab rowSlab
	for n := 0; w.key != nil && w.err == nil; n++ {
		if n == limit {
			page.Truncated = true
			break
		}
		if cp := f.common(w.key); cp != nil {
			page.Next = string(cp)
			page.CommonPrefixes = append(page.CommonPrefixes, page.Next)
			w.skip(string(prefixEnd(bytes.Clone(cp))))
			continue
		}
		if page.Rows == nil {
			page.Rows = make([]ListRow, 0, min(limit, 128))
		}
		var row ListRow
		row, w.err = slab.row(w)
		page.Rows = append(page.Rows, row)
		page.Next = string(row.Key)
		w.next()
	}
	if err := w.close(); err != nil {
		return Page{}, err
	}
	return page, nil
}

// row decodes the current row of the walker.
func (s *rowSlab) row(w *walker) (ListRow, error) {
	value, err := w.value()
	if err != nil {
		return ListRow{}, err
	}
	key, row, ok := s.decode(w.key, value)
	if !ok {
		return ListRow{}, corrupt(w.it.Key(), errMalformed)
	}
	return ListRow{storage.Key(key), row}, nil
}

// ListVersions returns a page of versions, including delete markers, and common prefixes of a bucket in this range, at
// most limit together. It starts after the version of keyAfter that versionAfter names, or after all versions of
// keyAfter if versionAfter is nil.
//
// If that version no longer exists, its sequence still determines where to continue. The null version has no sequence
// in its ID, so in this case all versions of keyAfter are listed again. For the start and the end of the range, the
// same applies as for ListCurrent.
func (v *View) ListVersions(bucket storage.BucketID, prefix, delimiter, keyAfter string, versionAfter *storage.VersionID, limit int) (page VersionPage, err error) {
	page.Bounds = v.Bounds()
	f := fold{prefix, delimiter}
	start, ok := f.start(keyAfter)
	if !ok {
		_, err := v.Bucket(bucket)
		return page, err
	}
	var below uint64 // if not 0, list only versions of keyAfter with lower sequences
	if _, folded := f.folded(keyAfter); versionAfter != nil && keyAfter >= prefix && keyAfter != "" && !folded {
		start = keyAfter
		if below, err = v.seqOf(bucket, storage.Key(keyAfter), *versionAfter); err != nil {
			return page, err
		}
	}
	current, err := v.listing(kindCurrent, bucket, &f, start)
	if err != nil || limit <= 0 {
		return page, err
	}
	versions, err := v.listing(kindVersion, bucket, &f, start)
	if err != nil {
		return page, err
	}
	m := versionWalk{f: f, keyAfter: keyAfter, below: below}
	r, done := v.frozen() // a version that moves between 'c' and 'v' must be listed exactly once
	defer done()
	if m.cur, err = walk(r, kindCurrent, bucket, current); err != nil {
		return page, err
	}
	if m.old, err = walk(r, kindVersion, bucket, versions); err != nil {
		_ = m.cur.close()
		return page, err
	}
	m.skipListed()
	m.fill(&page, limit)
	if err := errors.Join(m.cur.close(), m.old.close()); err != nil {
		return VersionPage{}, err
	}
	return page, nil
}

// seqOf returns the sequence of a version. For a null or imported version that does not exist, it returns the highest
// possible sequence.
func (v *View) seqOf(bucket storage.BucketID, key storage.Key, id storage.VersionID) (uint64, error) {
	if !id.IsNull() {
		alias, err := aliasOf(v.r, uint64(bucket), key, id.String())
		if seq := cmp.Or(alias.GetSeq(), uint64(id.Seq)); seq != 0 || err != nil {
			return seq, err
		}
		return math.MaxUint64, nil
	}
	row, err := v.Object(bucket, key, &id)
	switch errs.KindOf(err) {
	case errs.NoSuchVersion, errs.WrongRange: // WrongRange: the key is in an earlier range
		return math.MaxUint64, nil
	case errs.IsDeleteMarker:
		return row.Seq, nil
	}
	if err != nil {
		return 0, err
	}
	return row.Seq, nil
}

// versionWalk merges current and other versions.
type versionWalk struct {
	f        fold
	cur, old *walker
	keyAfter string
	below    uint64
	slab     rowSlab
}

// skipListed skips the versions of keyAfter that an earlier page contained.
func (m *versionWalk) skipListed() {
	if m.below == 0 {
		return
	}
	if m.cur.key != nil && string(m.cur.key) == m.keyAfter {
		var row ListRow
		if row, m.cur.err = m.slab.row(m.cur); m.cur.err == nil && row.Row.Seq >= m.below {
			m.cur.next()
		}
	}
	if m.old.key != nil && string(m.old.key) == m.keyAfter {
		m.old.seek = appendSeqRow(m.old.seek[:0], kindVersion, m.old.bucket, m.keyAfter, m.below-1)
		m.old.set(m.old.it.SeekGE(m.old.seek))
	}
}

func (m *versionWalk) fill(page *VersionPage, limit int) {
	for n := 0; m.cur.err == nil && m.old.err == nil; n++ {
		w := m.cur
		if w.key == nil || m.old.key != nil && string(m.old.key) < string(w.key) {
			w = m.old
		}
		if w.key == nil {
			return
		}
		if n == limit {
			page.Truncated = true
			return
		}
		if cp := m.f.common(w.key); cp != nil {
			page.NextKey, page.NextVersion = string(cp), nil
			page.CommonPrefixes = append(page.CommonPrefixes, page.NextKey)
			behind := string(prefixEnd(bytes.Clone(cp)))
			m.cur.skipTo(behind)
			m.old.skipTo(behind)
			continue
		}
		var row ListRow
		row, w.err = m.slab.row(w)
		if w.err != nil {
			return
		}
		if page.Rows == nil {
			page.Rows = make([]ListRow, 0, min(limit, 128))
		}
		page.Rows = append(page.Rows, row)
		page.NextKey, page.NextVersion = string(row.Key), new(IDOf(row.Row))
		w.next()
	}
}

// ListUploads returns a page of uploads in progress and common prefixes of a bucket in this range, at most limit
// together. It contains the uploads of keys after keyAfter and, if seqAfter is not 0, those of keyAfter with higher
// sequences. For the start and the end of the range, the same applies as for ListCurrent.
func (v *View) ListUploads(bucket storage.BucketID, prefix, delimiter, keyAfter string, seqAfter storage.Seq, limit int) (UploadPage, error) {
	page := UploadPage{Bounds: v.Bounds()}
	f := fold{prefix, delimiter}
	start, ok := f.start(keyAfter)
	if !ok {
		_, err := v.Bucket(bucket)
		return page, err
	}
	_, folded := f.folded(keyAfter)
	within := seqAfter != 0 && keyAfter >= prefix && keyAfter != "" && !folded
	if within {
		start = keyAfter
	}
	span, err := v.listing(kindUpload, bucket, &f, start)
	if err != nil || limit <= 0 {
		return page, err
	}
	w, err := walk(v.r, kindUpload, bucket, span)
	if err != nil {
		return page, err
	}
	if within && w.key != nil && string(w.key) == keyAfter && seqAfter < math.MaxUint64 {
		w.seek = appendSeqRow(w.seek[:0], kindUpload, w.bucket, keyAfter, uint64(seqAfter)+1)
		w.set(w.it.SeekGE(w.seek))
	}
	for n := 0; w.key != nil && w.err == nil; n++ {
		if n == limit {
			page.Truncated = true
			break
		}
		if cp := f.common(w.key); cp != nil {
			page.NextKey, page.NextSeq = string(cp), 0
			page.CommonPrefixes = append(page.CommonPrefixes, page.NextKey)
			w.skip(string(prefixEnd(bytes.Clone(cp))))
			continue
		}
		row := &metapb.UploadRow{}
		if w.err = decode(w.it.Key(), w.value, row); w.err != nil {
			break
		}
		page.Uploads = append(page.Uploads, UploadItem{storage.Key(w.key), row})
		page.NextKey, page.NextSeq = string(w.key), storage.Seq(row.Seq)
		w.next()
	}
	if err := w.close(); err != nil {
		return UploadPage{}, err
	}
	return page, nil
}
