package importer

import (
	"context"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
)

// compareAmbiguous accounts for an entry that may be the copy of a write in cairn. It is a problem if nothing in cairn
// explains its data, or if clients of the two stores see different states of its key.
func (c *comparison) compareAmbiguous(ctx context.Context, src *source, e *entry, found *findings) (kind, why string, err error) {
	if !e.marker && (e.id != "" || !e.latest) { // a write in cairn may have replaced a current null version
		if explained, err := c.isAccountedFor(ctx, src, e); err != nil {
			return "", "", err
		} else if !explained {
			return ProblemDiffers, "cairn lacks this version, and does not import it because it may be the copy of a write in cairn: copy it yourself if you need it", nil
		}
	}
	switch agrees, err := c.isConsistent(ctx, src, e); {
	case agrees || err != nil:
		found.Changed++
		return "", "", err
	case e.marker:
		found.unsettled = true // the write-back may be between a marker and its removal
		return ProblemDiffers, "the key was changed in both stores. The old store shows it as deleted, and cairn keeps it", nil
	}
	return ProblemDiffers, "the key was written in both stores, and cairn keeps its own version", nil
}

// compareEarlierCopy returns a problem if an entry is a copy that an earlier import has written back, and has a lock or
// a tag that its original lacks. Clients that had gone back could change it only in the old store.
func (c *comparison) compareEarlierCopy(ctx context.Context, src *source, e *entry) (kind, why string, err error) {
	if e.marker || e.modifiedMS-src.skewMS.Load() > c.job.StartedMS+skewMinMS {
		return "", "", nil
	}
	a, err := src.head(ctx, src.refOf(c.row.Name, e.key, &metapb.ObjectRow{NullVersion: e.id == "", Origin: &metapb.Origin{VersionId: e.id}}))
	if isTemporary(err) {
		return "", "", err
	} else if err != nil || a.markedSeq() == 0 {
		return "", "", nil
	}
	row, err := c.s.version(ctx, c.bucket, storage.Key(e.key), a.markedSeq())
	if err != nil || row == nil || row.RemovedMs != 0 || row.Origin != nil || row.ModifiedMs >= c.job.StartedMS {
		return "", "", err
	}
	reported, err := src.attributes(ctx, a)
	if isTemporary(err) {
		return "", "", err
	} else if err != nil {
		return ProblemDiffers, "its tags and locks cannot be compared: " + explain(err), nil
	}
	own := row.GetAttributes()
	tagged := slices.ContainsFunc(reported.Tags, func(tag *metapb.KV) bool { return !metapb.Contains(own.GetTags(), tag) })
	if src.retainsLonger(reported, own) || tagged || reported.LegalHold && !own.GetLegalHold() {
		return ProblemDiffers, "it was written in cairn before this import, and its copy in the old store has further tags or locks: set them in cairn", nil
	}
	return "", "", nil
}

// isAccountedFor reports whether cairn has an entry's data, or a client has removed its original during this import.
func (c *comparison) isAccountedFor(ctx context.Context, src *source, e *entry) (bool, error) {
	a, err := src.head(ctx, src.refOf(c.row.Name, e.key, &metapb.ObjectRow{NullVersion: e.id == "", Origin: &metapb.Origin{VersionId: e.id}}))
	if isTemporary(err) {
		return false, err
	}
	var marked uint64
	if err == nil {
		marked = a.markedSeq()
	}
	if storage.NumberMS(storage.Seq(marked)) > c.job.StartedMS && marked != 0 { // its tombstone may have expired
		return true, nil
	}
	row, err := c.newestRow(ctx, e.key, func(row *metapb.ObjectRow) bool {
		switch {
		case row.RemovedMs == 0:
			return !row.DeleteMarker && row.Etag == e.etag
		case marked != 0:
			return row.Seq == marked && row.RemovedMs > c.job.StartedMS
		}
		return c.removedOriginal(src, e, row)
	})
	return row != nil, err
}

// removedOriginal reports whether a row is the tombstone of a version that existed at an entry's date, and was removed
// during this import. Tombstones have no ETags.
func (c *comparison) removedOriginal(src *source, e *entry, row *metapb.ObjectRow) bool {
	at := e.modifiedMS - src.skewMS.Load()
	return row.RemovedMs > c.job.StartedMS && row.DeleteMarker == e.marker && row.ModifiedMs-skewMinMS <= at && at <= row.RemovedMs+skewMinMS
}

// isConsistent reports whether an entry is consistent with the current state of its key in cairn.
func (c *comparison) isConsistent(ctx context.Context, src *source, e *entry) (bool, error) {
	if !e.latest {
		return true, nil
	}
	// Some tombstones count as well: the old store gets no permanent deletes.
	row, err := c.newestRow(ctx, e.key, func(row *metapb.ObjectRow) bool {
		return row.RemovedMs == 0 || !e.marker && row.RemovedMs > c.job.StartedMS || c.removedOriginal(src, e, row)
	})
	if row == nil || row.RemovedMs != 0 || e.marker && row.DeleteMarker || !e.marker && row.Etag == e.etag {
		return true, err
	}
	return c.isSourceBehind(ctx, src, e, row)
}

// newestRow returns the newest version, delete marker or tombstone of a key that matches, or nil.
func (c *comparison) newestRow(ctx context.Context, key string, matches func(*metapb.ObjectRow) bool) (*metapb.ObjectRow, error) {
	for after := rangestate.Before([]byte(key)); ; {
		rows, more, err := c.s.cfg.Meta.Versions(ctx, c.bucket.ID, after, &metapb.VersionPos{Key: []byte(key)}, firstPage)
		for _, r := range rows {
			if matches(r.Row) {
				return r.Row, nil
			}
			after = &metapb.VersionPos{Key: r.Key, Seq: r.Row.Seq}
		}
		if err != nil || !more {
			return nil, err
		}
	}
}

// isSourceBehind reports whether the old store's latest version of a key comes before cairn's newest row: that is dated
// later, is still on its way there, or has arrived since the listing.
func (c *comparison) isSourceBehind(ctx context.Context, src *source, e *entry, newest *metapb.ObjectRow) (bool, error) {
	if newest.ModifiedMs >= e.modifiedMS-src.skewMS.Load() {
		return true, nil
	}
	row, err := c.s.row(ctx, c.bucket, storage.Key(e.key), "")
	if err != nil || row.GetSeq() != newest.Seq {
		return true, err
	}
	a, err := src.head(ctx, versionRef{bucket: c.row.Name, key: e.key})
	switch status := row.GetSync().GetStatus(); {
	case isTemporary(err):
		return false, err
	case err == nil && a.markedSeq() > row.Seq: // a restore has lost that write, or a client has made it just now
		now, err := c.s.row(ctx, c.bucket, storage.Key(e.key), "")
		return now.GetSeq() != row.Seq, err
	case row.Origin == nil && (status == metapb.ReplicationStatus_PENDING || status == metapb.ReplicationStatus_FAILED):
		return true, nil
	}
	return err == nil && (e.marker || a.etag() != e.etag), nil
}
