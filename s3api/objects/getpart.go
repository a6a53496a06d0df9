package objects

import (
	"context"
	"io"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/pins"
)

// GetPart returns a part of an upload as GetObject returns an object, and whether the upload is completed.
//
// NoSuchUpload: the upload does not exist, was completed more than a day ago, or its object no longer exists. NotFound:
// the upload does not have this part. *ArchivedError: the object has a storage class from which GetPart cannot read.
func (s *Store) GetPart(ctx context.Context, acct Account, in *GetPartInput) (*Object, bool, error) {
	id, err := storage.ParseUploadID(in.UploadID)
	if err != nil {
		return nil, false, err
	}
	for {
		pin, err := s.beginRead(ctx)
		if err != nil {
			return nil, false, err
		}
		o, completed, err := s.getPart(ctx, acct, in, id, pin)
		if err != nil {
			pin.Release()
			return nil, false, err
		}
		if !lost(pin) {
			return o, completed, nil
		}
		pin.Release()
	}
}

func (s *Store) getPart(ctx context.Context, acct Account, in *GetPartInput, id storage.UploadID, pin *pins.Pin) (o *Object, completed bool, err error) {
	err = s.withBucket(ctx, acct, in.Bucket, in.Key, func(b Bucket) error {
		var row *metapb.ObjectRow
		var upload storage.WriteID
		var segs []rangestate.Segment
		err := s.viewOf(ctx, b, in.Key, func(v rangestate.Reader) (err error) {
			if row, upload, completed, err = findPart(v, b, in, id); err != nil {
				return err
			}
			of, err := v.Bucket(b.ID)
			if err != nil {
				return err
			}
			if o, err = s.resolve(v, b, &GetInput{Key: in.Key, Range: in.Range}, row, of); err != nil {
				return err
			}
			segs, _, err = rangestate.InRow(row, o.Offset, o.Length)
			return err
		})
		if err != nil {
			return err
		}
		if !completed {
			o.VersionID = "" // it gets one when the upload is completed
		}
		enc := row.GetAttributes().GetEncryption()
		if err := checkReader(enc, in.Customer); err != nil {
			return err
		}
		open, err := s.mayOpen(ctx, acct, &b, in.Key, enc, in.Customer)
		if err != nil {
			return err
		}
		for i := range segs { // the row, converted to an object, does not contain this
			segs[i].Part = uint32(in.Number)
		}
		// A part that was replaced is garbage of its own write. A part that was left out or aborted is garbage of the
		// upload's write.
		pin.Hold(storage.WriteID(row.WriteId), upload)
		o.send = func(w io.Writer) error {
			d := download{s: s, bucket: b, key: in.Key, row: row, off: o.Offset, left: o.Length, open: open}
			return d.send(ctx, pin.Writer(s.retrieved.writer(w, row)), segs)
		}
		return nil
	})
	if err != nil {
		return nil, false, err
	}
	o.close, o.pin = pin.Release, pin
	return o, completed, nil
}

// findPart finds a part and converts it to an object that is not multipart. The object has the storage class of its
// upload, whose write ID is returned, too.
func findPart(v rangestate.Reader, b Bucket, in *GetPartInput, id storage.UploadID) (row *metapb.ObjectRow, upload storage.WriteID, completed bool, err error) {
	row = &metapb.ObjectRow{}
	up, err := clientUpload(v, b, in.Key, id)
	switch {
	case errs.Is(err, errs.NoSuchUpload):
		completed = true
		var object *metapb.ObjectRow
		if object, err = completedObject(v, b, in, id); err != nil {
			return nil, upload, true, err
		}
		row.Seq, row.Nonce, row.NullVersion, row.Attributes = object.Seq, object.Nonce, object.NullVersion, object.Attributes
		upload = storage.WriteID(object.WriteId)
	case err != nil:
		return nil, upload, false, err
	default:
		row.Attributes = up.Attributes
		upload = storage.WriteID(up.WriteId)
	}
	row.Attributes = &metapb.Attributes{StorageClass: row.Attributes.GetStorageClass(), Encryption: row.Attributes.GetEncryption()}
	part, err := v.Part(b.ID, in.Key, id.Seq, in.Number)
	if err != nil {
		return nil, upload, completed, err
	}
	row.WriteId, row.ModifiedMs, row.Size, row.Etag, row.Checksums, row.Data = part.WriteId, part.ModifiedMs, part.Size, part.Etag, part.Checksums, part.Data
	return row, upload, completed, nil
}

// completedObject returns the version that an upload was completed to, if it has the part and GetPart can read objects
// of its class.
func completedObject(v rangestate.Reader, b Bucket, in *GetPartInput, id storage.UploadID) (*metapb.ObjectRow, error) {
	done, err := v.Completed(b.ID, in.Key, id)
	if err != nil {
		return nil, err
	}
	row, err := v.VersionBySeq(b.ID, in.Key, storage.Seq(done.VersionSeq))
	if errs.Is(err, errs.NotFound) {
		err = errs.New(errs.NoSuchUpload, "get part", string(in.Key), "")
	}
	if err != nil {
		return nil, err
	}
	switch storage.StorageClass(row.GetAttributes().GetStorageClass()) {
	case storage.Glacier, storage.DeepArchive, storage.IntelligentTiering: // as S3
		return nil, archived("get part", in.Key, row, "GetPart reads no objects of this storage class; GetObject does")
	}
	_, _, err = v.PartExtent(b.ID, in.Key, row, in.Number)
	if errs.Is(err, errs.InvalidRange) { // it was uploaded, but left out of the object
		err = errs.New(errs.NotFound, "get part", string(in.Key), "")
	}
	return row, err
}
