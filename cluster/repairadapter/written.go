package repairadapter

import (
	"context"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/repair"
)

// Written implements repair.RelinkMeta and repair.ReencoderMeta.
func (m Meta) Written(ctx context.Context, owner storage.Owner) (w repair.WrittenRow, err error) {
	err = m.Client.Read(ctx, owner.Bucket, owner.Key, func(v rangestate.Reader) error {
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
			w = repair.WrittenRow{Row: holder, Data: part.Data, Class: placement.ClassOfRow(a, tiering), Size: part.Size, ETag: part.Etag}
			if part.GetData().GetSeal() != nil {
				w.Encryption = a.GetEncryption()
			}
			return err
		}
		row, err := v.StoredVersion(owner.Bucket, owner.Key, storage.Seq(holder.VersionSeq))
		if err == nil {
			a := row.GetAttributes()
			w = repair.WrittenRow{
				Row: holder, Data: row.Data, Class: placement.ClassOfRow(a, row.GetTiering()), Size: row.Size,
				ETag: rangestate.ContentETag(row), Encryption: a.GetEncryption(),
			}
		}
		return err
	})
	if isRemoved(err) {
		return repair.WrittenRow{}, nil
	}
	return w, err
}

// objectOfUpload returns the attributes and the tiering of the object that an upload has created or will create.
func objectOfUpload(v rangestate.Reader, owner storage.Owner, upload uint64) (*metapb.Attributes, *metapb.Tiering, error) {
	if row, err := versionOfUpload(v, owner, upload); row != nil || err != nil {
		return row.GetAttributes(), row.GetTiering(), err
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

// versionOfUpload returns the visible or hidden version that an upload has created, or nil.
func versionOfUpload(v rangestate.Reader, owner storage.Owner, upload uint64) (*metapb.ObjectRow, error) {
	for q := (rangestate.SurveyQuery{Bucket: owner.Bucket, Prefix: string(owner.Key), Hidden: true, Limit: listedVersions}); ; {
		page, err := v.Survey(&q)
		if err != nil {
			return nil, err
		}
		for _, listed := range page.Rows {
			if storage.Key(listed.Key) != owner.Key {
				break // those of the key itself come first
			}
			row, err := v.StoredVersion(owner.Bucket, owner.Key, storage.Seq(listed.Object.Seq))
			if err != nil && !isRemoved(err) { // the caller must not take the object for one without a class
				return nil, err
			}
			if row.GetData().GetUploadSeq() == upload {
				return row, nil
			}
		}
		if q.After = page.Next; q.After == nil || q.After.Key != owner.Key {
			return nil, nil
		}
	}
}

// VersionOf returns the visible or hidden version that has the data of a write, or nil.
func (m Meta) VersionOf(ctx context.Context, owner storage.Owner) (row *metapb.ObjectRow, err error) {
	err = m.Client.Read(ctx, owner.Bucket, owner.Key, func(v rangestate.Reader) error {
		_, holder, err := v.FindHolder(owner, storage.ChunkID{})
		switch {
		case err != nil || holder == nil:
			row = nil
		case holder.UploadSeq != 0:
			row, err = versionOfUpload(v, owner, holder.UploadSeq)
		default:
			row, err = v.StoredVersion(owner.Bucket, owner.Key, storage.Seq(holder.VersionSeq))
		}
		return err
	})
	if isRemoved(err) {
		return nil, nil
	}
	return row, err
}

// Holder implements repair.ReencoderMeta.
func (m Meta) Holder(ctx context.Context, owner storage.Owner, chunk storage.ChunkID) (holder *metapb.RepairRow, err error) {
	err = m.Client.Read(ctx, owner.Bucket, owner.Key, func(v rangestate.Reader) (err error) {
		_, holder, err = v.FindHolder(owner, chunk)
		return err
	})
	return holder, err
}
