package core

import (
	"context"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/errs"
	"cairn/storage/repair"
)

// Written implements repair.RelinkMeta and repair.ReencoderMeta.
func (m ranges) Written(ctx context.Context, owner storage.Owner) (w repair.WrittenRow, err error) {
	err = m.meta.Read(ctx, owner.Bucket, owner.Key, func(v rangestate.Reader) error {
		w = repair.WrittenRow{}
		_, holder, err := v.FindHolder(owner, storage.ChunkID{})
		if err != nil || holder == nil {
			return err
		}
		if holder.UploadSeq != 0 {
			part, err := v.Part(owner.Bucket, owner.Key, storage.Seq(holder.UploadSeq), int(holder.Part))
			if err != nil {
				return err
			}
			a, tiering, err := objectOfUpload(v, owner, holder.UploadSeq)
			w = repair.WrittenRow{Row: holder, Data: part.Data, Class: objects.PlacementClass(a, tiering), Size: part.Size, ETag: part.Etag}
			if part.GetData().GetSeal() != nil {
				w.Encryption = a.GetEncryption()
			}
			return err
		}
		row, err := v.VersionBySeq(owner.Bucket, owner.Key, storage.Seq(holder.VersionSeq))
		if err == nil {
			a := row.GetAttributes()
			w = repair.WrittenRow{Row: holder, Data: row.Data, Class: objects.PlacementClass(a, row.GetTiering()), Size: row.Size, ETag: rangestate.ContentETag(row), Encryption: a.GetEncryption()}
		}
		return err
	})
	if isRemoved(err) {
		return repair.WrittenRow{}, nil
	}
	return w, err
}

// isRemoved reports whether a read has failed because its row no longer exists.
func isRemoved(err error) bool {
	switch errs.KindOf(err) {
	case errs.NoSuchKey, errs.NoSuchVersion, errs.NoSuchUpload, errs.NoSuchBucket, errs.InvalidPart, errs.NotFound:
		return err != nil
	}
	return false
}

// objectOfUpload returns the attributes and the tiering of the object that an upload has created or will create.
func objectOfUpload(v rangestate.Reader, owner storage.Owner, upload uint64) (*metapb.Attributes, *metapb.Tiering, error) {
	after := (*storage.VersionID)(nil)
	for key := ""; ; {
		page, err := v.ListVersions(owner.Bucket, string(owner.Key), "", key, after, listedVersions)
		if err != nil {
			return nil, nil, err
		}
		for _, listed := range page.Rows {
			if listed.Key != owner.Key {
				break // those of the key itself come first
			}
			row, err := v.VersionBySeq(owner.Bucket, owner.Key, storage.Seq(listed.Row.Seq))
			if err != nil && !isRemoved(err) { // the caller must not take the object for one without a class
				return nil, nil, err
			}
			if row.GetData().GetUploadSeq() == upload {
				return row.GetAttributes(), row.GetTiering(), nil
			}
		}
		if key, after = page.NextKey, page.NextVersion; !page.Truncated || key != string(owner.Key) {
			break
		}
	}
	page, err := v.ListUploads(owner.Bucket, string(owner.Key), "", "", 0, listedVersions)
	for _, u := range page.Uploads {
		if u.Key == owner.Key && u.Row.Seq == upload {
			return u.Row.GetAttributes(), nil, nil
		}
	}
	return nil, nil, err
}

const listedVersions = 1000
