package importer

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/server/migration/settings"
	"cairn/server/replication/s3dest"
	"cairn/server/replication/site"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// writeBackRule returns the rule that sends a bucket's new writes to the old store. Deletes go there only as delete
// markers. The old store gets a copy of the version that becomes current when a newer one is removed.
func writeBackRule(bucket string, there metapb.Versioning) *metapb.ReplicationRule {
	versions := there == metapb.Versioning_VERSIONING_ENABLED
	rule := &metapb.ReplicationRule{
		Id: "cairn-import", WriteBack: true, Site: SiteName, Bucket: bucket, Arn: replication.ARN(SiteName, bucket), Filter: &metapb.LifecycleFilter{},
		DeleteMarkers: new(versions), KmsObjects: new(true),
	}
	if versions {
		rule.VersionDeletes = new(true)
	}
	return rule
}

// GuardWrite implements s3dest.Guard. It allows only writes that destroy nothing in the old store, except a null
// version that cairn has copied or that a client has replaced.
func (s *Service) GuardWrite(ctx context.Context, w *s3dest.Write) error {
	if err := s.guard(ctx, w); err != nil {
		return toSenderError(err)
	}
	return s.recordWrite(ctx, w)
}

// GuardProperties implements s3dest.Guard. The old store keeps the tags and locks that were changed there. Changes of
// clients that have arrived there become the version's baseline.
func (s *Service) GuardProperties(ctx context.Context, bucket, key string, row *metapb.ObjectRow) (kept [rangestate.PropertyCount]bool, err error) {
	changed := rangestate.ChangedByClients(row)
	if !slices.Contains(changed[:], true) {
		return kept, nil
	}
	b, err := s.cfg.Objects.ImportedBucket(ctx, bucket)
	if err != nil {
		return kept, err
	}
	src, err := s.source(ctx)
	if err != nil {
		return kept, err
	}
	a, err := src.head(ctx, src.refOf(bucket, key, row))
	if err != nil {
		return kept, toSenderError(err)
	}
	reported, err := src.attributes(ctx, a)
	if err != nil {
		return kept, toSenderError(err)
	}
	var arrived rangestate.Properties
	here, baseline := rangestate.PropertiesOf(row.Attributes), rangestate.Baseline(row)
	for i, there := range rangestate.PropertiesOf(reported) {
		if changed[i] && there == here[i] && there != baseline[i] {
			arrived[i] = there
		}
	}
	if arrived != (rangestate.Properties{}) {
		err = s.amend(ctx, &b, key, row, &metapb.AmendImportOp{Baseline: arrived[:]})
	}
	return conflictingProperties(row, reported), err
}

// toSenderError turns an outage of the old store into an error after which the write-back tries again.
func toSenderError(err error) error {
	if isTemporary(err) {
		return errs.Wrap(errs.Unavailable, "import", "", err)
	}
	return err
}

func (s *Service) guard(ctx context.Context, w *s3dest.Write) error {
	b, err := s.cfg.Objects.ImportedBucket(ctx, w.Bucket)
	if err != nil {
		return err
	}
	if b.Import == nil || b.Import.State == metapb.BucketImport_CLOSED {
		return errs.New(errs.Unavailable, "import", "", "the import is ending")
	}
	src, err := s.source(ctx)
	if err != nil {
		return err
	}
	key := storage.Key(w.Key)
	if err := src.mayWrite(ctx, w); err != nil {
		return err
	}
	if shared(&b) {
		if err := s.refresh(ctx, src, &b, key, ""); err != nil {
			return err
		}
	}
	var unknown error
	if w.Over != nil {
		if unknown = s.mayOverwrite(ctx, src, &b, &objectResponse{versionRef: versionRef{bucket: b.Name, key: w.Key}, header: w.Over, size: w.OverSize}, w.Row); isSourceError(unknown) {
			return unknown
		}
	}
	// This comes last: what mayOverwrite has found to be imported may be newer than the write.
	if newest, err := s.row(ctx, &b, key, ""); err != nil {
		return err
	} else if newest.GetOrigin() != nil && newest.Seq > w.Row.Seq {
		return s3dest.ErrChanged
	}
	if unknown != nil {
		return unknown
	}
	null, err := s.row(ctx, &b, key, "null")
	if err != nil || !rangestate.Remote(null) {
		return err
	}
	if err := s.copy(ctx, &b, key, null, nil); !errors.As(err, new(*missingError)) {
		return err
	}
	return nil
}

// mayWrite checks what a write would do in the old store, apart from covering the current object.
func (src *source) mayWrite(ctx context.Context, w *s3dest.Write) error {
	switch {
	case w.Row == nil: // all versions were removed in cairn
		return s3dest.ErrLeave
	case w.Row.DeleteMarker:
		if keeps, err := src.keepsDeleted(ctx, w.Bucket, w.Key); err != nil || !keeps {
			return cmp.Or(err, s3dest.ErrLeave)
		}
	case w.Row.Origin != nil: // it must not return if it was deleted there
		if _, err := src.head(ctx, src.refOf(w.Bucket, w.Key, w.Row)); client.HasStatus(err, http.StatusNotFound) {
			return s3dest.ErrLeave
		} else if isTemporary(err) {
			return err
		}
	case w.Over == nil && src.product == settings.MinIO && !strings.HasSuffix(w.Key, "/"):
		below, err := src.list(ctx, query{bucket: w.Bucket, prefix: w.Key + "/", max: 1})
		if err != nil && !client.HasStatus(err, http.StatusBadRequest) {
			return err
		}
		if err == nil && len(below.entries) > 0 {
			return errs.New(errs.NotImplemented, "import", "", "MinIO has a folder with this name, and would no longer list its objects: the object stays in cairn only")
		}
	}
	return nil
}

// keepsDeleted reports whether a delete of a key only adds a delete marker. Stores with directories have no versions of
// keys that end with a slash, and MinIO can exclude prefixes from versioning.
func (src *source) keepsDeleted(ctx context.Context, bucket, key string) (bool, error) {
	var doc s3dest.Versioning
	if err := src.getXML(ctx, &site.Request{Bucket: bucket, Query: "versioning="}, &doc); err != nil {
		return false, err
	}
	return doc.Covers(key) && (!strings.HasSuffix(key, "/") || src.product == settings.AWS), nil
}

// mayOverwrite checks that a row may replace or hide the old store's current object. Its error says why it may not.
func (s *Service) mayOverwrite(ctx context.Context, src *source, b *objects.Bucket, a *objectResponse, row *metapb.ObjectRow) error {
	switch echo, err := s.matchWriteBack(ctx, src, b, a); {
	case err != nil:
		return err
	case echo == certainlyWrittenBack, echo == likelyWrittenBack && row.Origin == nil:
		return nil
	}
	have, err := s.row(ctx, b, storage.Key(a.key), cmp.Or(a.version(), "null"))
	if err != nil || have.GetOrigin() != nil && a.matches(have) {
		return err
	}
	e, err := src.find(ctx, a)
	if err != nil {
		return err
	}
	m := s.newMerge(src, b, &page{entries: []entry{e}, listedMS: src.nowMS()}, 0)
	m.checks = true
	if err := m.add(ctx); err != nil {
		return err
	}
	earlier := e.modifiedMS-src.skewMS.Load() <= row.ModifiedMs
	switch res := m.results[0]; {
	case res.GetImported() == metapb.ImportOutcome_IMPORT_KNOWN, res.GetImported() == metapb.ImportOutcome_IMPORT_ADDED:
	case res.GetImported() == metapb.ImportOutcome_IMPORT_NEEDS_WRITER, res.GetImported() == metapb.ImportOutcome_IMPORT_STALE:
		return s3dest.ErrChanged
	case res.GetImported() == metapb.ImportOutcome_IMPORT_DOUBTFUL && row.Origin == nil: // its metadata has no room for the mark
	case earlier && (e.id != "" || res == nil): // it stays as a version, or the range cannot check it
	default:
		return errs.New(errs.Conflict, "import", "", "the old store has a write of this key that cairn has not imported, so it keeps that one: the comparison of the import reports it")
	}
	return nil
}
