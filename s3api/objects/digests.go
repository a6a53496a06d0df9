package objects

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

const (
	// comparedMax is how many rows a comparison reads. It is twice a sender's page, so that tombstones rarely matter.
	comparedMax = 2000
	// comparedPartsMax limits the parts that one call of another site reads, so that it gets its response in time.
	comparedPartsMax    = 200_000
	partListConcurrency = 8
)

// comparePage compares a page of another site's versions with those of a bucket.
func (s *Store) comparePage(ctx context.Context, b *Bucket, in *sitepb.CompareRequest) (*sitepb.CompareResponse, error) {
	rows, more, err := s.cfg.Meta.Versions(ctx, b.ID, in.GetAfter(), in.GetThrough(), comparedMax)
	if err != nil {
		return nil, err
	}
	var parts uint32
	if n := slices.IndexFunc(rows, func(r *metapb.KeyedRow) bool {
		parts += r.Row.GetData().GetParts()
		return parts > comparedPartsMax
	}); n > 0 {
		rows, more = rows[:n], true
	}
	out := &sitepb.CompareResponse{More: more, Detail: min(in.GetDetail(), sitepb.Detail_DETAIL_EXACT), IgnoresAcls: !b.aclsCount()}
	if out.Digests, err = s.digests(ctx, b, rows, out.Detail); err != nil {
		return nil, err
	}
	if out.Equal = !more && bytes.Equal(replication.PageHash(out.Digests), in.GetHash()); out.Equal {
		out.Digests = nil
	}
	return out, nil
}

// Digests returns what sites compare of rows of a bucket. Like OpenOutgoing, it needs no permission.
func (s *Store) Digests(ctx context.Context, id storage.BucketID, name string, rows []*metapb.KeyedRow, detail sitepb.Detail) ([]*sitepb.Digest, error) {
	b, err := s.lookupBucket(ctx, name)
	if err != nil {
		return nil, err
	}
	if b.ID != id {
		return nil, errs.New(errs.NoSuchBucket, "replicate", name, "")
	}
	return s.digests(ctx, &b, rows, detail)
}

func (s *Store) digests(ctx context.Context, b *Bucket, rows []*metapb.KeyedRow, detail sitepb.Detail) ([]*sitepb.Digest, error) {
	all := make([]*sitepb.Digest, len(rows))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(partListConcurrency)
	for i, r := range rows {
		d := replication.DigestOf(r.Key, r.Row)
		if all[i] = d; d.Removed || detail < sitepb.Detail_DETAIL_FULL {
			continue
		}
		d.ModifiedMs, d.DeleteMarker, d.Etag = r.Row.ModifiedMs, r.Row.DeleteMarker, r.Row.Etag
		if at := r.Row.Sync; at != nil {
			d.TagsAt, d.AclAt, d.HoldAt, d.RetentionAt = at.TagsAt, at.AclAt, at.HoldAt, at.RetentionAt
		}
		if b.aclsCount() && !d.DeleteMarker {
			if d.Acl = replication.ACLHash(r.Row.GetAttributes().GetAcl()); r.Row.Owner != b.Owner {
				d.Owner = r.Row.Owner
			}
		}
		if detail >= sitepb.Detail_DETAIL_EXACT {
			d.DefaultRetention = replication.DefaultRetentionHash(r.Row)
			if arn := r.Row.GetAttributes().GetEncryption().GetMaster(); arn != "" && s.cfg.KeyID != nil {
				var err error
				if d.KmsKey, err = s.cfg.KeyID(ctx, arn); err != nil {
					return nil, errors.Join(err, reads.Wait())
				}
			}
		}
		if r.Row.GetData().GetParts() > 0 {
			reads.Go(func() (err error) {
				d.Parts, err = s.partsHash(ctx, b, r)
				return err
			})
		}
	}
	return all, reads.Wait()
}

// partsHash returns the hash of a version's parts, or nil if the version was removed meanwhile.
func (s *Store) partsHash(ctx context.Context, b *Bucket, r *metapb.KeyedRow) (hash []byte, err error) {
	key := storage.Key(r.Key)
	err = s.cfg.Meta.Read(ctx, b.ID, key, func(v rangestate.Reader) error {
		row, err := v.VersionBySeq(b.ID, key, storage.Seq(r.Row.Seq)) // a listed row does not name its upload
		if err != nil {
			return err
		}
		parts, _, err := v.ObjectParts(b.ID, key, row, 0, storage.PartNumberMax)
		hash = replication.PartsHash(parts)
		return err
	})
	if errs.Is(err, errs.NotFound) {
		return nil, nil
	}
	return hash, err
}

// CompareForMerge is CompareReplicas for a caller that is allowed to make this store a secondary.
func (s *Store) CompareForMerge(ctx context.Context, bucket string, in *sitepb.CompareRequest) (*sitepb.CompareResponse, error) {
	if len(in.GetAfter().GetKey()) > storage.KeyBytesMax || len(in.GetThrough().GetKey()) > storage.KeyBytesMax {
		return nil, errs.New(errs.InvalidArgument, "replica", "", "a key has at most 1024 bytes")
	}
	b, err := s.lookupBucket(ctx, bucket)
	if err != nil {
		return nil, err
	}
	return s.comparePage(ctx, &b, in)
}

// DefaultEncryption returns the default encryption of a bucket, or nil.
func DefaultEncryption(b *metapb.SysBucket) *metapb.BucketEncryption {
	return bucketFromRow(b).Encryption
}

// PeerNeedsKey reports whether the other store of a pair must be able to use a KMS key: it works here, and is not an
// account's default key, of which each store has its own.
func (s *Store) PeerNeedsKey(ctx context.Context, owner, arn string) (bool, error) {
	if s.cfg.KeyID == nil {
		return false, nil
	}
	if id, err := s.cfg.KeyID(ctx, arn); id == "" {
		return false, err
	}
	_, err := s.cfg.Keys.Find(ctx, Internal(owner), "kms:Decrypt", arn)
	if errs.Is(err, errs.Unavailable) || errs.Is(err, errs.Busy) {
		return false, err
	}
	return err == nil, ctx.Err()
}
