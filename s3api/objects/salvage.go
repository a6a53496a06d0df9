package objects

import (
	"bytes"
	"context"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// This file leaves on the drives what package salvage needs to tell whole objects from fragments.

// newOwner returns the owner of a new write, whose ID describes it.
func (s *Store) newOwner(b *Bucket, key storage.Key, info storage.WriteInfo) storage.Owner {
	return storage.Owner{Bucket: b.ID, Key: key, Write: info.ID(s.cfg.Meta.Random64())}
}

// objectWrite describes the write of a version that a client creates now.
func (s *Store) objectWrite(size int64) storage.WriteInfo {
	return storage.WriteInfo{Kind: storage.WriteObject, Size: size, TimeMS: s.cfg.Meta.NowMS()}
}

// bodyWrite is objectWrite for a body whose size may be unknown.
func (s *Store) bodyWrite(body Body) storage.WriteInfo {
	if late, ok := body.(LateBody); ok && late.MinSize() > 0 {
		return storage.WriteInfo{Kind: storage.WriteForm, Size: late.MinSize(), TimeMS: s.cfg.Meta.NowMS()}
	}
	return s.objectWrite(body.Size())
}

// receivedWrite describes the write of a version from another store. Such versions can arrive in any order.
func receivedWrite(row *metapb.ObjectRow) storage.WriteInfo {
	return storage.WriteInfo{Kind: storage.WriteObject, Size: int64(row.Size), TimeMS: row.ModifiedMs}
}

// partWrite describes the write of a part.
func partWrite(up *metapb.UploadRow, number int, size int64) storage.WriteInfo {
	return storage.WriteInfo{Kind: storage.WritePart, Size: size, Upload: storage.WriteID(up.WriteId).UploadTag(), Part: number}
}

// isInline reports whether data is stored in its row. The small last part of a large object must be on the drives, like
// its other parts. part is 0 for an object.
func isInline(part int, size int64) bool {
	return size == 0 || (size <= storage.InlineBytesMax && part <= 1)
}

// partListTimeout limits how long the response to a completed upload waits for its part list.
const partListTimeout = 10 * time.Second

// storePartList stores the storage.PartList of an upload that was just completed. It follows the completion, so that the
// drives never have the list of an upload that has not become an object. The object exists even if this fails, so the
// request still succeeds, and salvage returns the parts one by one.
func (s *Store) storePartList(ctx context.Context, b *Bucket, key storage.Key, id storage.UploadID) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), partListTimeout)
	defer cancel()
	switch err := s.tryStorePartList(ctx, b, key, id); {
	case err == nil:
	case errs.Is(err, errs.NoSuchUpload), errs.Is(err, errs.NotFound), errs.Is(err, errs.NoSuchBucket): // the version is gone
	default:
		s.cfg.Logger.Warn("part list for salvage not stored", "bucket", b.Name, "key", string(key), "err", err)
	}
}

func (s *Store) tryStorePartList(ctx context.Context, b *Bucket, key storage.Key, id storage.UploadID) error {
	row, parts, err := s.partsWithoutList(ctx, b, key, id)
	if err != nil || len(parts) == 0 {
		return err
	}
	if len(parts) == 1 && isInline(int(parts[0].Number), int64(parts[0].Size)) {
		return nil
	}
	list := storage.PartList{Upload: storage.WriteID(row.WriteId).UploadTag()}
	for _, p := range parts {
		list.Parts = append(list.Parts, storage.ListedPart{Write: storage.WriteID(p.WriteId), Size: int64(p.Size)})
	}
	encoded := list.Encode()
	size := int64(len(encoded))
	owner := s.newOwner(b, key, storage.WriteInfo{Kind: storage.WritePartList, Size: size, TimeMS: row.ModifiedMs})
	// Transitions leave the list where it is, so it gets the class that is always readable.
	to := target{owner: owner, class: storage.Standard, part: storage.PartListNumber}
	st, err := s.storeBody(ctx, to, bytes.NewReader(encoded), nil, size, nil)
	if err != nil {
		return err
	}
	defer st.close()
	_, err = s.cfg.Meta.Do(ctx, b.ID, key, putPartCommand(owner, id, storage.PartListNumber, st, nil))
	return err
}

// partsWithoutList returns the version that an upload has become, and its parts. It returns no parts if their list is
// stored already.
func (s *Store) partsWithoutList(
	ctx context.Context, b *Bucket, key storage.Key, id storage.UploadID,
) (row *metapb.ObjectRow, parts []*metapb.PartRow, err error) {
	err = s.viewOf(ctx, *b, key, func(v rangestate.Reader) error {
		parts = nil
		if _, err := v.Part(b.ID, key, id.Seq, storage.PartListNumber); !errs.Is(err, errs.NotFound) {
			return err
		}
		done, err := v.Completed(b.ID, key, id)
		if err != nil {
			return err
		}
		if row, err = v.StoredVersion(b.ID, key, storage.Seq(done.VersionSeq)); err != nil {
			return err
		}
		parts, _, err = v.ObjectParts(b.ID, key, row, 0, storage.PartNumberMax)
		return err
	})
	return row, parts, err
}
