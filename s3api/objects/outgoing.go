package objects

import (
	"context"
	"io"
	"math"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/pins"
)

// Outgoing is a version, delete marker or tombstone that replication reads. Its data is kept until Close.
type Outgoing struct {
	Key   storage.Key
	Row   *metapb.ObjectRow
	Rules *metapb.ReplicationConfig // of the bucket, read after Row; read-only

	s      *Store
	bucket Bucket
	pin    *pins.Pin
}

// Newest selects the newest version or delete marker of a key in OpenOutgoing.
const Newest = 0

// OpenOutgoing returns the version of a key with this number, or its tombstone. It needs no permission: the rules are
// the permission. It also reads archived versions, whose drives are online. NotFound: there is no such row.
func (s *Store) OpenOutgoing(ctx context.Context, id storage.BucketID, name string, key storage.Key, seq storage.Seq) (*Outgoing, error) {
	return s.openVersion(ctx, Bucket{ID: id, Name: name}, key, func(v rangestate.Reader) (*metapb.ObjectRow, error) {
		return outgoingRow(v, id, key, seq)
	})
}

// openVersion returns the version of a key that find selects.
func (s *Store) openVersion(ctx context.Context, bucket Bucket, key storage.Key, find func(rangestate.Reader) (*metapb.ObjectRow, error)) (*Outgoing, error) {
	pin, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	o := &Outgoing{Key: key, s: s, bucket: bucket, pin: pin}
	err = s.cfg.Meta.Read(ctx, bucket.ID, key, func(v rangestate.Reader) (err error) {
		if o.Row, err = find(v); err != nil {
			return err
		}
		b, err := v.Bucket(bucket.ID)
		o.Rules = b.GetReplication()
		return err
	})
	if err != nil {
		pin.Release()
		return nil, err
	}
	var write storage.WriteID
	copy(write[:], o.Row.WriteId)
	pin.Hold(write)
	return o, nil
}

func outgoingRow(v rangestate.Reader, id storage.BucketID, key storage.Key, seq storage.Seq) (*metapb.ObjectRow, error) {
	if seq == Newest {
		row, err := v.Object(id, key, nil)
		switch errs.KindOf(err) {
		case errs.IsDeleteMarker:
			return row, nil
		case errs.NoSuchKey:
			return nil, errs.New(errs.NotFound, "replicate", string(key), "")
		}
		return row, err
	}
	row, err := v.VersionBySeq(id, key, seq)
	if !errs.Is(err, errs.NotFound) || seq == math.MaxUint64 {
		return row, err
	}
	// A version becomes a tombstone and never the reverse, so reading them in this order misses neither.
	page, verr := v.Versions(&metapb.VersionsQuery{
		Bucket: uint64(id), After: &metapb.VersionPos{Key: []byte(key), Seq: uint64(seq) + 1}, Through: &metapb.VersionPos{Key: []byte(key), Seq: uint64(seq)}, Limit: 1,
	})
	switch {
	case verr != nil:
		return nil, verr
	case len(page.Rows) == 0 || page.Rows[0].Row.RemovedMs == 0:
		return nil, err
	}
	return page.Rows[0].Row, nil
}

// Close releases the version's data.
func (o *Outgoing) Close() { o.pin.Release() }

// OrderByDate gives the key's versions from before format 3 the order that a destination has chosen for them.
func (o *Outgoing) OrderByDate(ctx context.Context) error {
	for more := true; more; {
		op := &metapb.OrderByDateOp{Bucket: uint64(o.bucket.ID), Key: []byte(o.Key)}
		res, err := o.s.cfg.Meta.Do(ctx, o.bucket.ID, o.Key, &metapb.RangeCommand{Op: &metapb.RangeCommand_OrderByDate{OrderByDate: op}})
		if err != nil {
			return err
		}
		more = res.More
	}
	return nil
}

// Parts returns the parts of a multipart object, without their data.
func (o *Outgoing) Parts(ctx context.Context) (parts []*metapb.PartRow, err error) {
	err = o.s.viewOf(ctx, o.bucket, o.Key, func(v rangestate.Reader) (err error) {
		parts, _, err = v.ObjectParts(o.bucket.ID, o.Key, o.Row, 0, storage.PartNumberMax)
		return err
	})
	return parts, err
}

// Readable returns NotImplemented if only a client can decrypt the version, and Unavailable if its data has not been
// imported yet.
func (o *Outgoing) Readable() error {
	if rangestate.Remote(o.Row) {
		return errs.New(errs.Unavailable, "replicate", "", "the version has not been copied from the old store yet")
	}
	if o.Row.GetAttributes().GetEncryption().GetMode() == metapb.Encryption_SSE_C {
		return errs.New(errs.NotImplemented, "replicate", "", "the object is encrypted with a customer key (SSE-C), which cairn does not have")
	}
	return nil
}

// Send writes n bytes of the version from off on to w, decrypted and verified.
func (o *Outgoing) Send(ctx context.Context, w io.Writer, off, n int64) error {
	if err := o.Readable(); err != nil {
		return err
	}
	segs, _, err := rangestate.InRow(o.Row, off, n)
	if err != nil {
		return err
	}
	open, err := o.s.opener(ctx, &o.bucket, o.Key, o.Row.GetAttributes().GetEncryption(), nil)
	if err != nil {
		return err
	}
	d := download{s: o.s, bucket: o.bucket, key: o.Key, row: o.Row, off: off, left: n, open: open}
	return d.send(ctx, o.pin.Writer(w), segs)
}
