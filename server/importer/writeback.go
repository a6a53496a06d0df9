package importer

import (
	"context"
	"encoding/xml"
	"errors"
	"net/http"
	"slices"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/s3api/replication"
	"cairn/s3api/sigv4"
	"cairn/server/replicate"
	"cairn/server/site"
	"cairn/storage"
)

// writeBackRule returns the rule that sends a bucket's new writes to the old store. Deletes go there only as delete
// markers, and only if these destroy nothing.
func writeBackRule(bucket string, there metapb.Versioning) *metapb.ReplicationRule {
	return &metapb.ReplicationRule{
		Id: "cairn-import", WriteBack: true, Site: SiteName, Bucket: bucket, Arn: replication.ARN(SiteName, bucket), Filter: &metapb.LifecycleFilter{},
		DeleteMarkers: new(there == metapb.Versioning_VERSIONING_ENABLED), KmsObjects: new(true),
	}
}

// Guard returns a bucket of the old store as a destination whose writes replace nothing that cairn still needs.
func (s *Service) Guard(d replicate.Destination) replicate.Destination { return guarded{d, s} }

type guarded struct {
	replicate.Destination
	s *Service
}

// Send implements replicate.Destination.
func (g guarded) Send(ctx context.Context, from *replicate.Source, changes []*replicate.Change) (*sitepb.BucketState, error) {
	b, err := g.s.cfg.Objects.ImportedBucket(ctx, from.Name)
	if err != nil {
		return nil, err
	}
	if b.Import != nil {
		src, err := g.s.source(ctx)
		if err != nil {
			return nil, err
		}
		var looks errgroup.Group
		looks.SetLimit(headsAtOnce)
		for _, c := range changes {
			looks.Go(func() error {
				if c.Err = g.s.secure(ctx, src, &b, storage.Key(c.Key)); temporary(c.Err) {
					return c.Err
				}
				return nil
			})
		}
		if err := looks.Wait(); err != nil {
			return nil, err
		}
	}
	return g.Destination.Send(ctx, from, slices.DeleteFunc(slices.Clone(changes), func(c *replicate.Change) bool { return c.Err != nil }))
}

// secure imports what a write of a key could hide or replace in the old store: a later write of a client that has not
// switched, and a null version that cairn has not copied.
func (s *Service) secure(ctx context.Context, src *source, b *objects.Bucket, key storage.Key) error {
	if b.Import.State != metapb.BucketImport_CLOSED {
		if err := s.refresh(ctx, src, b, key, ""); err != nil {
			return err
		}
	}
	null, err := s.row(ctx, b, key, "null")
	if err != nil || !rangestate.Remote(null) {
		return err
	}
	if err := s.copy(ctx, b, key, null, nil); !errors.As(err, new(*missingError)) {
		return err
	}
	return nil
}

// encrypts checks that the credentials may write, and reports whether the old store can encrypt. It only starts an
// upload and aborts it, so no object appears there.
func (src *source) encrypts(ctx context.Context, bucket string) (bool, error) {
	const key = "cairn-import-test"
	try := func(header http.Header) error {
		_, body, err := src.link.Insist(ctx, &site.Request{Method: http.MethodPost, Bucket: bucket, Key: key, Query: "uploads=", Header: header}, documentBytesMax)
		var upload struct{ UploadId string }
		if err == nil && xml.Unmarshal(body, &upload) == nil && upload.UploadId != "" {
			_, _, err = src.link.Insist(ctx, &site.Request{Method: http.MethodDelete, Bucket: bucket, Key: key, Query: "uploadId=" + sigv4.EscapeQuery(upload.UploadId)}, documentBytesMax)
		}
		return blame(err)
	}
	if err := try(http.Header{encryptionHeader: {"AES256"}}); !hasStatus(err, http.StatusBadRequest, http.StatusNotImplemented) {
		return err == nil, err
	}
	return false, try(nil)
}
