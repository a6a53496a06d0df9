package objects

import (
	"context"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// ListVersions returns one page of the bucket's versions. It reads each range linearizably, one after another. All
// versions of a key are in one range.
func (s *Store) ListVersions(ctx context.Context, acct Account, in *ListVersionsInput) (out *ListVersionsOutput, err error) {
	err = s.withBucket(ctx, acct, in.Bucket, "", func(b Bucket) error {
		var marker *storage.VersionID
		if in.VersionMarker != "" {
			id, err := b.parseVersion(in.VersionMarker)
			if err != nil {
				return errs.New(errs.InvalidArgument, "list versions", in.VersionMarker, "the version-id-marker is not a version id")
			}
			marker = &id
		}
		l := Listing{Prefix: in.Prefix, Delimiter: in.Delimiter, After: in.KeyMarker, Versions: true, VersionAfter: in.VersionMarker, Max: in.Max}
		return s.listRefreshed(ctx, &b, l, func() (string, bool, error) {
			out = &ListVersionsOutput{}
			err := s.listVersions(ctx, b, in, marker, out)
			return out.NextKey, out.Truncated, err
		})
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// listVersions fills out from the bucket's rows.
func (s *Store) listVersions(ctx context.Context, b Bucket, in *ListVersionsInput, marker *storage.VersionID, out *ListVersionsOutput) error {
	keyAfter, idAfter := in.KeyMarker, marker
	var page rangestate.VersionPage
	full := false
	return s.eachRange(ctx, b, in.Prefix, in.Delimiter, keyAfter, func(v rangestate.Reader) (_ topology.Bounds, err error) {
		left := in.Max - len(out.Versions) - len(out.CommonPrefixes)
		full = left == 0 && in.Max > 0 // as in ListObjects
		page, err = v.ListVersions(b.ID, in.Prefix, in.Delimiter, keyAfter, idAfter, max(left, btoi(full)))
		return page.Bounds, err
	}, func() (string, bool) {
		if full {
			out.Truncated = len(page.Rows)+len(page.CommonPrefixes) > 0
			return keyAfter, !out.Truncated
		}
		out.Versions = slices.Grow(out.Versions, len(page.Rows))
		for i := range page.Rows {
			row := page.Rows[i].Row
			out.Versions = append(out.Versions, Version{Object: *objectFromRow(&b, page.Rows[i].Key, row, true), Latest: row.NoncurrentMs == 0})
		}
		out.CommonPrefixes = append(out.CommonPrefixes, page.CommonPrefixes...)
		if page.NextKey != "" {
			keyAfter, idAfter = page.NextKey, page.NextVersion
			out.NextKey, out.NextVersion = page.NextKey, ""
			if idAfter != nil {
				out.NextVersion = idAfter.String()
			}
		}
		out.Truncated = page.Truncated
		return keyAfter, !page.Truncated && in.Max > 0
	})
}

// ObjectParts returns the result of HeadObject and one page of the object's parts.
func (s *Store) ObjectParts(ctx context.Context, acct Account, in *GetInput, after, max int) (o *Object, parts []Part, more bool, err error) {
	err = s.withBucket(ctx, acct, in.Bucket, in.Key, func(b Bucket) error {
		if err := s.refreshKey(ctx, &b, in.Key, in.VersionID, RefreshNeed{Attributes: true}); err != nil {
			return err
		}
		var rows []*metapb.PartRow
		err := s.viewOf(ctx, b, in.Key, func(v rangestate.Reader) error {
			row, of, err := s.findRow(v, b, in.Key, in.VersionID)
			if err != nil {
				return err
			}
			if o, err = s.resolve(v, b, in, row, of); err != nil || o.NotModified {
				return err
			}
			number, err := partNumberAt(v, b, in.Key, row, after)
			if err == nil {
				rows, more, err = partsAfter(v, b, in.Key, row, number, max)
			}
			return err
		})
		if err == nil {
			err = checkReader(o.Attributes.GetEncryption(), in.Customer)
		}
		if err != nil {
			return err
		}
		for i, r := range rows {
			parts = append(parts, Part{Number: after + i + 1, ETag: r.Etag, Size: int64(r.Size), Checksums: r.Checksums})
		}
		return nil
	})
	if err != nil {
		return nil, nil, false, err
	}
	return o, parts, more, nil
}

// PutTags replaces a version's tags.
func (s *Store) PutTags(ctx context.Context, acct Account, v VersionRef, tags []*metapb.KV) (string, error) {
	return s.update(ctx, acct, v, &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_Tags{Tags: &metapb.Tags{Tags: tags}}})
}

// DeleteTags removes a version's tags.
func (s *Store) DeleteTags(ctx context.Context, acct Account, v VersionRef) (string, error) {
	return s.update(ctx, acct, v, &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_Tags{Tags: &metapb.Tags{}}, TagsDeleted: true})
}

// PutRetention changes a version's retention. ObjectLocked: its current retention forbids the change.
func (s *Store) PutRetention(ctx context.Context, acct Account, v VersionRef, r Retention, bypass bool) (string, error) {
	pb := &metapb.Retention{Mode: r.Mode, BypassGovernance: bypass}
	if r.Mode != "" {
		pb.UntilMs = r.Until.UnixMilli()
	}
	return s.update(ctx, acct, v, &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_Retention{Retention: pb}})
}

// PutLegalHold changes a version's legal hold.
func (s *Store) PutLegalHold(ctx context.Context, acct Account, v VersionRef, on bool) (string, error) {
	return s.update(ctx, acct, v, &metapb.UpdateVersionOp{Change: &metapb.UpdateVersionOp_LegalHold{LegalHold: on}})
}

// update changes a version in place and returns its ID.
func (s *Store) update(ctx context.Context, acct Account, v VersionRef, op *metapb.UpdateVersionOp) (id string, err error) {
	err = s.withBucket(ctx, acct, v.Bucket, v.Key, func(b Bucket) error {
		res, err := s.updateIn(ctx, acct, b, v, op)
		if err != nil {
			return err
		}
		id = resultVersion(res)
		return nil
	})
	return id, err
}

// updateIn applies op to a version in a bucket. It returns a result even if the range rejects the change.
func (s *Store) updateIn(ctx context.Context, acct Account, b Bucket, v VersionRef, op *metapb.UpdateVersionOp) (*metapb.RangeResult, error) {
	op.Bucket, op.Key = uint64(b.ID), []byte(v.Key)
	if v.VersionID != "" {
		id, err := b.parseVersion(v.VersionID)
		if err != nil {
			return nil, err
		}
		op.HasVersion, op.VersionSeq, op.VersionNonce, op.ForeignId = true, uint64(id.Seq), id.Nonce, id.Foreign
	}
	if err := s.refreshKey(ctx, &b, v.Key, v.VersionID, RefreshNeed{Attributes: true}); err != nil {
		return nil, err
	}
	res, err := s.do(ctx, acct, b, v.Key, nil, &metapb.RangeCommand{Op: &metapb.RangeCommand_UpdateVersion{UpdateVersion: op}})
	switch {
	case errs.Is(err, errs.IsDeleteMarker):
		err = &DeleteMarkerError{VersionID: resultVersion(res), Modified: msTime(res.ModifiedMs), Err: err}
	case errs.Is(err, errs.InvalidObjectState):
		err = &ArchivedError{Class: storage.StorageClass(res.StorageClass), Err: err}
	}
	return res, err
}

// parseVersion parses a version ID. No version can have an ID in another format: NoSuchVersion.
func (b *Bucket) parseVersion(s string) (storage.VersionID, error) {
	parse := storage.ParseVersionID
	if b.ForeignIDs {
		parse = storage.ParseAnyVersionID
	}
	id, err := parse(s)
	if err != nil {
		err = errs.New(errs.NoSuchVersion, "version", s, "")
	}
	return id, err
}
