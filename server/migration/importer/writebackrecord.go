package importer

import (
	"context"
	"net/http"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/server/replication/s3dest"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// recordWrite records that a write-back starts, and later its result. In this order, a listing cannot find a copy of
// which the key's range knows nothing.
func (s *Service) recordWrite(ctx context.Context, w *s3dest.Write) error {
	b, err := s.cfg.Objects.ImportedBucket(ctx, w.Bucket)
	if err != nil || b.Import.GetRecordedMs() == 0 {
		return err
	}
	record := func(step *metapb.WriteBackStep) error {
		step.ImportId = b.Import.Id
		if err := s.amend(ctx, &b, w.Key, w.Row, &metapb.AmendImportOp{WriteBack: step}); err != nil {
			return errs.Wrap(errs.Unavailable, "import", "", err)
		}
		return nil
	}
	w.Done = func(created *metapb.WriteBackCopy) error {
		if created != nil {
			created.Store, created.VersionId = b.Import.Store, normalizeVersionID(created.VersionId)
		}
		return record(&metapb.WriteBackStep{Copy: created})
	}
	return record(&metapb.WriteBackStep{Start: true})
}

// hasOtherCopy reports whether the recorded copy of a row is not the version of a response. A client that restores an
// older version in the old store creates one with the same mark and data.
func hasOtherCopy(b *objects.Bucket, row *metapb.ObjectRow, a *objectResponse) bool {
	id := rangestate.WrittenBack(b.Import, row).GetVersionId()
	return id != "" && a.version() != "" && id != a.version()
}

// compareCopy returns a problem if the old store has deleted or changed the copy of a version that was written in
// cairn. Other data in its place is a new entry of the listing.
func (c *comparison) compareCopy(ctx context.Context, src *source, key string, row *metapb.ObjectRow, found *findings) (kind, why string, err error) {
	sent := rangestate.WrittenBack(c.bucket.Import, row)
	there := &metapb.ObjectRow{NullVersion: sent.VersionId == "", Origin: &metapb.Origin{VersionId: sent.VersionId}}
	// The state of the write-back is read before the old store, and the row again after it.
	current, err := c.s.row(ctx, c.bucket, storage.Key(key), "")
	if err != nil {
		return "", "", err
	}
	allSent := current.GetSeq() == row.Seq && current.GetSync().GetStatus() == metapb.ReplicationStatus_COMPLETED
	var reported *metapb.Attributes
	a, err := src.head(ctx, src.refOf(c.row.Name, key, there))
	if err == nil {
		replaced := there.NullVersion && (a.etag() != sent.Etag || current.GetSeq() != row.Seq)
		if replaced || row.ModifiedMs < c.job.StartedMS { // see compareEarlierCopy
			return "", "", nil
		}
		reported, err = src.attributes(ctx, a)
	}
	switch {
	case isTemporary(err):
		return "", "", err
	case client.HasStatus(err, http.StatusNotFound):
		why = "it was written in cairn, and its copy was deleted in the old store: delete it in cairn too, or accept the problem"
	case client.HasStatus(err, http.StatusMethodNotAllowed): // a null marker has replaced it
		return "", "", nil
	case err != nil:
		why = "its copy in the old store cannot be compared: " + explain(err)
	case src.copyHasChanged(c.row.Name, row, reported, allSent):
		why = "it was written in cairn, and its copy in the old store has other tags or locks: make them equal"
	default:
		return "", "", nil
	}
	now, err := c.s.version(ctx, c.bucket, storage.Key(key), row.Seq)
	if err != nil || now == nil || now.RemovedMs != 0 {
		return "", "", err
	}
	if now.GetSync().GetChange() != row.Sync.Change { // the write-back may have caused the difference
		found.unsettled = true
	}
	return ProblemDiffers, why, nil
}

// copyHasChanged reports whether a copy has other tags or locks than its original. Unless all changes of clients have
// been sent, it ignores the properties that they have changed.
func (src *source) copyHasChanged(bucket string, row *metapb.ObjectRow, reported *metapb.Attributes, allSent bool) bool {
	here, there := rangestate.PropertiesOf(row.Attributes), rangestate.PropertiesOf(reported)
	for i, changed := range rangestate.ChangedByClients(row) {
		switch {
		case here[i] == there[i], changed && !allSent:
		case i == rangestate.PropertyTags && src.traitsOf(bucket).untagged.Load():
		case i == rangestate.PropertyRetention && !src.retainsLonger(reported, row.Attributes): // an expired one is not sent
		default:
			return true
		}
	}
	return false
}

// retainsLonger reports whether a copy has a retention in force that is stronger than that of its original.
func (src *source) retainsLonger(reported, own *metapb.Attributes) bool {
	longer := reported.LockUntilMs >= own.GetLockUntilMs()+1000 // the write-back rounds up to seconds
	return reported.LockUntilMs > src.nowMS() && (longer || reported.LockMode == "COMPLIANCE" && own.GetLockMode() != reported.LockMode)
}
