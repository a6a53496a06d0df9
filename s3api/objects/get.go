package objects

import (
	"context"
	"io"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/chunkio/pins"
)

// segmentBytes bounds the part rows of a multipart object that a download holds at a time.
const segmentBytes = 64 << 10

// GetObject returns a version's metadata and access to its data, or an *ArchivedError if the version cannot be read
// now. The caller must Close the object. Until then, the chunks that it reads are kept, even if the object is
// overwritten or deleted meanwhile (design rule 17).
func (s *Store) GetObject(ctx context.Context, acct Account, in *GetInput) (*Object, error) {
	for {
		pin, err := s.beginRead(ctx)
		if err != nil {
			return nil, err
		}
		o, err := s.getObject(ctx, acct, in, pin)
		if err != nil {
			pin.Release()
			return nil, err
		}
		if !o.Lost() {
			return o, nil
		}
		pin.Release()
	}
}

// beginRead creates a pin. It must be called before the metadata is read. If this node has just lost its session,
// beginRead waits for the next one. After a loss of the system group's leader, this takes some seconds.
func (s *Store) beginRead(ctx context.Context) (*pins.Pin, error) {
	for {
		pin := s.cfg.Pins.Begin()
		if s.cfg.MayRead == nil || s.cfg.MayRead() { // checked only now: if it changes later, the pin is aborted
			return pin, nil
		}
		pin.Release()
		if err := s.cfg.AwaitRead(ctx); err != nil {
			return nil, err
		}
	}
}

// lost reports whether the session has ended since the pin was created. Then the data that was found may be gone, and
// must be looked up again.
func lost(pin *pins.Pin) bool {
	select {
	case <-pin.Aborted():
		return true
	default:
		return false
	}
}

func (s *Store) getObject(ctx context.Context, acct Account, in *GetInput, pin *pins.Pin) (*Object, error) {
	var o, remote *Object
	err := s.withBucket(ctx, acct, in.Bucket, in.Key, func(b Bucket) error {
		if b.Import != nil {
			var err error
			if remote, err = s.fromOldStore(ctx, b, in, true); remote != nil || err != nil {
				return err
			}
		}
		var row *metapb.ObjectRow
		var of *metapb.BucketRow
		var segs []rangestate.Segment
		err := s.viewOf(ctx, b, in.Key, func(v rangestate.Reader) (err error) {
			if row, of, err = s.findRow(v, b, in.Key, in.VersionID); err != nil {
				return err
			}
			o, err = s.resolve(v, b, in, row, of)
			if err != nil || o.NotModified {
				return err
			}
			if !rangestate.Readable(row, s.cfg.Meta.NowMS()) {
				return archived("get", in.Key, row, "the version is archived; it can be read after a restore")
			}
			segs, err = v.Segments(b.ID, in.Key, row, o.Offset, o.Length, segmentBytes)
			if err == nil && in.forCopy {
				o.known, err = digestsOfSource(v, b, row, o, segs)
			}
			return err
		})
		if err != nil {
			return err
		}
		if in.VersionID == "" {
			o.Lifecycle = s.rulesAt(ctx, b, of.Generation)
		}
		enc := row.GetAttributes().GetEncryption()
		if err := checkReader(enc, in.Customer); err != nil {
			return err
		}
		if !o.NotModified {
			open, err := s.mayOpen(ctx, acct, &b, in.Key, enc, in.Customer)
			if err != nil {
				return err
			}
			s.noteAccess(b, in.Key, row)
			pin.Hold(storage.WriteID(row.WriteId)) // after the last attempt of the read
			o.send = func(w io.Writer) error {
				d := download{s: s, bucket: b, key: in.Key, row: row, off: o.Offset, left: o.Length, open: open}
				return d.send(ctx, pin.Writer(s.retrieved.writer(w, row)), segs)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if remote != nil {
		pin.Release()
		return remote, nil
	}
	o.close, o.pin = pin.Release, pin
	return o, nil
}

// HeadObject returns a version's metadata.
func (s *Store) HeadObject(ctx context.Context, acct Account, in *GetInput) (o *Object, err error) {
	err = s.withBucket(ctx, acct, in.Bucket, in.Key, func(b Bucket) error {
		if b.Import != nil {
			var err error
			if o, err = s.fromOldStore(ctx, b, in, false); o != nil || err != nil {
				return err
			}
		}
		var of *metapb.BucketRow
		err := s.viewOf(ctx, b, in.Key, func(v rangestate.Reader) (err error) {
			var row *metapb.ObjectRow
			if row, of, err = s.findRow(v, b, in.Key, in.VersionID); err != nil {
				return err
			}
			if rangestate.LacksAttributes(row) {
				return notImported(in.Key)
			}
			o, err = s.resolve(v, b, in, row, of)
			return err
		})
		if err == nil {
			err = checkReader(o.Attributes.GetEncryption(), in.Customer)
		}
		if err == nil && in.VersionID == "" {
			o.Lifecycle = s.rulesAt(ctx, b, of.Generation)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return o, nil
}

// findRow returns the row of the requested version and the bucket's row, or a *DeleteMarkerError if the version is a
// delete marker. It reads the bucket's row second, because that one comes with the object's.
func (s *Store) findRow(v rangestate.Reader, b Bucket, key storage.Key, version string) (*metapb.ObjectRow, *metapb.BucketRow, error) {
	var id *storage.VersionID
	if version != "" {
		parsed, err := b.parseVersion(version)
		if err != nil {
			return nil, nil, err
		}
		id = &parsed
	}
	row, err := v.Object(b.ID, key, id)
	if errs.Is(err, errs.IsDeleteMarker) { // which only a versioned bucket has
		err = &DeleteMarkerError{VersionID: objectFromRow(&b, key, row, true).VersionID, Modified: msTime(row.ModifiedMs), Err: err}
	}
	if err != nil {
		return nil, nil, err
	}
	bucket, err := v.Bucket(b.ID)
	if err != nil {
		return nil, nil, err
	}
	return row, bucket, nil
}

// resolve applies the conditions and the range or part of a request to a version's row.
func (s *Store) resolve(v rangestate.Reader, b Bucket, in *GetInput, row *metapb.ObjectRow, of *metapb.BucketRow) (*Object, error) {
	o := objectFromRow(&b, in.Key, row, of.Versioning != metapb.Versioning_VERSIONING_NEVER) // otherwise, version IDs are not shown
	notModified, err := checkRead(in.Conditions, row, msTime(s.cfg.Meta.NowMS()))
	if err != nil {
		return nil, err
	}
	if notModified {
		o.NotModified = true
		return o, nil
	}
	switch {
	case in.PartNumber > 0:
		o.Partial = true
		var number int
		if number, err = partNumberAt(v, b, in.Key, row, in.PartNumber); err != nil {
			return nil, err
		}
		o.Offset, o.Length, err = v.PartExtent(b.ID, in.Key, row, number)
		switch {
		case err == nil:
			o.PartChecksums, err = partChecksums(v, b, in.Key, row, number)
		case errs.Is(err, errs.InvalidRange):
			err = &PartError{Parts: max(1, o.Parts), Err: err}
		}
	case in.Range != nil:
		err = in.Range.Select(o)
	default:
		o.Length = o.Size
	}
	if err != nil {
		return nil, err
	}
	return o, nil
}

// partChecksums returns the checksums of a part that have the object's algorithm. Clients use them to verify the part.
func partChecksums(v rangestate.Reader, b Bucket, key storage.Key, row *metapb.ObjectRow, number int) ([]*metapb.Checksum, error) {
	switch {
	case row.GetData().GetParts() == 0: // the one part is the whole object
		return row.Checksums, nil
	case len(row.Checksums) == 0:
		return nil, nil
	}
	parts, _, err := partsAfter(v, b, key, row, number-1, 1)
	if err != nil || len(parts) == 0 || int(parts[0].Number) != number {
		return nil, err
	}
	alg := row.Checksums[0].Algorithm
	return slices.DeleteFunc(slices.Clone(parts[0].Checksums), func(c *metapb.Checksum) bool { return c.Algorithm != alg }), nil
}

// checkRead evaluates the If-* headers of a read in the order of RFC 9110 13.2.2. The error PreconditionFailed means
// 412, and notModified means 304.
func checkRead(c Conditions, row *metapb.ObjectRow, now time.Time) (notModified bool, err error) {
	// HTTP dates have whole seconds.
	modified := msTime(row.ModifiedMs).Truncate(time.Second)
	failed := errs.New(errs.PreconditionFailed, "get", "", "")
	switch {
	case len(c.IfMatch) > 0:
		if !rangestate.MatchesETag(c.IfMatch, row.Etag) {
			return false, failed
		}
	case !c.IfUnmodifiedSince.IsZero() && modified.After(c.IfUnmodifiedSince):
		return false, failed
	}
	switch {
	case len(c.IfNoneMatch) > 0:
		return rangestate.MatchesETag(c.IfNoneMatch, row.Etag), nil
	case c.IfModifiedSince.After(now) && !c.IfModifiedSince.Equal(modified): // S3 ignores dates in the future. The clock that dated the object may be ahead
	case !c.IfModifiedSince.IsZero() && !modified.After(c.IfModifiedSince):
		return true, nil
	}
	return false, nil
}

func objectFromRow(b *Bucket, key storage.Key, row *metapb.ObjectRow, versioned bool) *Object {
	o := &Object{
		Key: key, Size: int64(row.Size), ETag: row.Etag, DeleteMarker: row.DeleteMarker, Modified: msTime(row.ModifiedMs),
		Attributes: row.Attributes, Checksums: row.Checksums, Owner: b.ownerOf(row.Owner), Parts: int(row.GetData().GetParts()),
		Restore: row.Restore, Tiering: row.Tiering, Replication: row.GetSync().GetStatus(), HoldChanged: row.GetSync().GetHoldAt() != 0,
	}
	if b.aclsCount() {
		o.ACL = row.GetAttributes().GetAcl()
	}
	if versioned {
		o.VersionID = rangestate.IDOf(row).String()
	}
	return o
}

// download is the data of an object that is still to be sent.
type download struct {
	s      *Store
	bucket Bucket
	key    storage.Key
	row    *metapb.ObjectRow
	off    int64
	left   int64
	open   *opener
}

// send writes the object's bytes to w, in order. It starts with those of segs and then reads the following segments as
// needed. The object's write must be held by a pin.
func (d *download) send(ctx context.Context, w io.Writer, segs []rangestate.Segment) error {
	return d.eachSegment(ctx, segs, func(seg *rangestate.Segment) error { return d.sendSegment(ctx, w, seg) })
}

// eachSegment calls fn with segs, and then with the remaining segments of the download.
func (d *download) eachSegment(ctx context.Context, segs []rangestate.Segment, fn func(*rangestate.Segment) error) error {
	for {
		for i := range segs {
			if err := fn(&segs[i]); err != nil {
				return err
			}
			d.off, d.left = d.off+segs[i].Length, d.left-segs[i].Length
		}
		if d.left <= 0 {
			return nil
		}
		err := d.s.viewOf(ctx, d.bucket, d.key, func(v rangestate.Reader) (err error) {
			segs, err = v.Segments(d.bucket.ID, d.key, d.row, d.off, d.left, segmentBytes)
			return err
		})
		if err == nil && len(segs) == 0 {
			err = errs.Newf(errs.Corrupt, "get", string(d.key), "no part holds the bytes from %d on", d.off)
		}
		if err != nil {
			return err
		}
	}
}

func (d *download) sendSegment(ctx context.Context, w io.Writer, seg *rangestate.Segment) error {
	owner := storage.Owner{Bucket: d.bucket.ID, Key: d.key, Write: seg.Write}
	inline, plane := seg.Inline, d.s.cfg.Chunks
	if d.open.enc != nil || seg.Seal != nil {
		key, err := d.open.key(ctx, seg.Seal, crypt.KeyBinding{Owner: owner, Part: seg.Part, Size: seg.Size})
		if err == nil && len(inline) > 0 {
			inline, err = key.OpenInline(inline)
		}
		if err == nil {
			err = crypt.Follow(seg.Chunks)
		}
		if err != nil {
			return err
		}
		plane = d.s.plane(key, nil)
	}
	if len(inline) > 0 {
		_, err := w.Write(inline[seg.Offset : seg.Offset+seg.Length])
		return err
	}
	return plane.Read(ctx, w, owner, seg.Chunks, seg.Offset, seg.Length)
}
