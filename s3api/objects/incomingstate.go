package objects

import (
	"context"
	"fmt"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Hello describes this store to another site.
func (s *Store) Hello() *sitepb.Hello {
	return &sitepb.Hello{Store: s.cfg.Meta.StoreID(), TimeMs: s.cfg.Meta.NowMS(), ClockMs: s.cfg.Meta.ClockMS(), Format: s.cfg.Meta.CommandVersion()}
}

// MayReplicate returns an error if no policy could allow a user to send any version to a bucket. It spares the server
// from decoding a large call. Each version must still be authorized. Accounts pass, because root sends to all buckets.
func (s *Store) MayReplicate(ctx context.Context, acct Account, bucket string) error {
	id := acct.Identity
	if id == nil || id.Root {
		return nil
	}
	b, err := s.lookupBucket(ctx, bucket)
	if err != nil || b.Policy != nil || b.Owner == acct.ID && (id.Names("s3:ReplicateObject") || id.Names("s3:ReplicateDelete")) {
		return err
	}
	acct.Request.Action = "s3:ReplicateObject"
	return denied(&acct, &b, "", "no policy allows s3:ReplicateObject or s3:ReplicateDelete")
}

// ReplicaState describes a bucket to another site. It returns AccessDenied unless the caller is allowed to send all
// that needs names. There must be at least one.
func (s *Store) ReplicaState(ctx context.Context, acct Account, bucket string, needs []*sitepb.Need) (*sitepb.BucketState, error) {
	if len(needs) == 0 {
		return nil, errs.New(errs.InvalidArgument, "replica", bucket, "the request names nothing to replicate")
	}
	b, err := s.lookupBucket(ctx, bucket)
	if err != nil {
		return nil, err
	}
	for _, n := range needs {
		if err := s.mayReceive(ctx, acct, &b, n); err != nil {
			return nil, err
		}
	}
	return &sitepb.BucketState{
		Store: s.cfg.Meta.StoreID(), Mark: s.mark(&b), TimeMs: s.cfg.Meta.NowMS(), ClockMs: s.cfg.Meta.ClockMS(),
		Versioning: b.Versioning == metapb.Versioning_VERSIONING_ENABLED, ObjectLock: b.Lock.Enabled, Home: b.Home,
	}, nil
}

// mark returns sitepb.BucketState.Mark. A range that is recovered by itself begins no era.
// rangestate.SendsDelete needs the ID of the store before the first hyphen.
func (s *Store) mark(b *Bucket) string {
	mark := fmt.Sprintf("%s-%d-%d", s.cfg.Meta.StoreID(), s.cfg.Meta.Era(), b.ID)
	if recovery := s.cfg.Meta.Recovery(); recovery != 0 {
		return fmt.Sprintf("%s-%d", mark, recovery)
	}
	return mark
}

// mayReceive returns an error unless the caller is allowed to send what a rule needs.
func (s *Store) mayReceive(ctx context.Context, acct Account, b *Bucket, n *sitepb.Need) error {
	key := storage.Key(n.GetPrefix() + "*")
	rows := []*metapb.ObjectRow{{}}
	if n.GetDeleteMarkers() {
		rows = append(rows, &metapb.ObjectRow{DeleteMarker: true})
	}
	if n.GetVersionDeletes() {
		rows = append(rows, &metapb.ObjectRow{RemovedMs: 1})
	}
	for _, row := range rows {
		if err := s.authorize(ctx, acct.toReplicate(row), b, key); err != nil {
			return err
		}
	}
	if n.GetKmsKey() == "" {
		return nil
	}
	_, _, err := s.encrypt(ctx, acct, b, key, &EncryptionInput{Mode: metapb.Encryption_SSE_KMS, Master: n.KmsKey})
	return err
}

// CompareReplicas compares a page of another site's versions with those of a bucket.
func (s *Store) CompareReplicas(ctx context.Context, acct Account, bucket string, in *sitepb.CompareRequest) (out *sitepb.CompareResponse, err error) {
	if len(in.GetAfter().GetKey()) > storage.KeyBytesMax || len(in.GetThrough().GetKey()) > storage.KeyBytesMax {
		return nil, errs.New(errs.InvalidArgument, "replica", "", "a key has at most 1024 bytes")
	}
	acct.Request.Action, acct.Request.Also = "s3:ListBucketVersions", nil
	err = s.withBucket(ctx, acct, bucket, "", func(b Bucket) error {
		out, err = s.comparePage(ctx, &b, in)
		return err
	})
	return out, err
}
