package objects

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"hash"
	"io"
	"slices"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/replication"
	"cairn/storage"
	"cairn/storage/checksum"
	"cairn/storage/errs"
)

// toReplicate returns the account with the request to store a row from another site. A permanent deletion also needs
// the usual permission for that. So a site that is only a backup can refuse to delete anything.
func (a Account) toReplicate(row *metapb.ObjectRow) Account {
	a.Request.Action, a.Request.Also = "s3:ReplicateObject", nil
	switch {
	case row.GetRemovedMs() != 0:
		a.Request.Action, a.Request.Also = "s3:ReplicateDelete", []string{"s3:DeleteObjectVersion"}
	case row.GetDeleteMarker():
		a.Request.Action = "s3:ReplicateDelete"
	case row.GetSync().GetTagsAt() != 0 || len(row.GetAttributes().GetTags()) > 0:
		a.Request.Also = []string{"s3:ReplicateTags"}
	}
	return a
}

// withReplica checks a version from another site and the permission to store it. Then it calls fn with the row that the
// version is to have here, still without data and encryption.
func (s *Store) withReplica(ctx context.Context, acct Account, bucket string, v *sitepb.Version, fn func(b Bucket, row *metapb.ObjectRow) error) error {
	if err := s.takesReplicas(bucket); err != nil {
		return err
	}
	if detail := replication.CheckVersion(v); detail != "" {
		return errs.New(errs.InvalidArgument, "replica", "", detail)
	}
	key := storage.Key(v.Key)
	return s.withBucket(ctx, acct.toReplicate(v.Row), bucket, key, func(b Bucket) error {
		if err := s.mayReplaceNull(ctx, acct, b, key, v.Row); err != nil {
			return err
		}
		if v.Row.GetOrigin().GetVersionId() != "" && !b.ForeignIDs {
			op := &metapb.SetBucketConfigOp{Setting: &metapb.SetSetting{Name: ForeignIDsSetting, Value: []byte{1}}}
			if err := s.configure(ctx, Internal(b.Owner), b.Name, op); err != nil {
				return err
			}
		}
		b = s.current(ctx, b)
		row := replication.Portable(v.Row)
		row.Owner = b.Owner
		if row.DeleteMarker || row.RemovedMs != 0 {
			return fn(b, row)
		}
		row.Attributes = cmp.Or(row.Attributes, &metapb.Attributes{})
		if a := row.Attributes; !b.aclsCount() || publicACL(a.Acl) && b.Forbids().BlockPublicAcls {
			a.Acl = nil
		}
		class := putClass(v.Row.GetAttributes())
		if !class.Supported() {
			return errs.New(errs.InvalidStorageClass, "replica", "", "the destination does not have this storage class")
		}
		if class != storage.Standard {
			row.Attributes.StorageClass = string(class)
		}
		return fn(b, row)
	})
}

// mayReplaceNull returns AccessDenied if a null version would replace another one, and the caller may not delete
// versions.
func (s *Store) mayReplaceNull(ctx context.Context, acct Account, b Bucket, key storage.Key, row *metapb.ObjectRow) error {
	if !row.NullVersion || row.RemovedMs != 0 {
		return nil
	}
	var have *metapb.ObjectRow
	err := s.viewOf(ctx, b, key, func(v rangestate.Reader) (err error) {
		if have, err = v.Object(b.ID, key, &storage.VersionID{}); errs.Is(err, errs.NoSuchVersion) || errs.Is(err, errs.IsDeleteMarker) {
			return nil
		}
		return err
	})
	if err != nil || have == nil || have.Seq == row.Seq {
		return err
	}
	return s.authorize(ctx, acct.toDelete(&DeleteItem{VersionID: "null"}), &b, key)
}

// replicaEncryption returns the encryption that a version from another site asks for. A version that is encrypted at
// its source is always encrypted here.
func replicaEncryption(acct Account, b *Bucket, v *sitepb.Version) *EncryptionInput {
	switch enc := v.Row.GetAttributes().GetEncryption(); {
	case enc.GetMode() == metapb.Encryption_SSE_KMS:
		return &EncryptionInput{Mode: enc.Mode, Master: enc.Master}
	case acct.internal && b.Encryption.GetMode() == metapb.Encryption_SSE_KMS:
		// In a whole store, the users who can read a version must be able to read its replica, without a further key.
		return &EncryptionInput{Mode: metapb.Encryption_SSE_S3}
	case enc.GetMode() != metapb.Encryption_NONE && b.Encryption.GetMode() == metapb.Encryption_NONE:
		return &EncryptionInput{Mode: metapb.Encryption_SSE_S3}
	}
	return nil
}

// PutReplica merges a version, delete marker or tombstone from another site into a bucket. If v has data, body must end
// after it. For a multipart object that is missing here, the result names an upload for PutReplicaPart.
func (s *Store) PutReplica(ctx context.Context, acct Account, bucket string, v *sitepb.Version, body io.Reader) (out *sitepb.Result, err error) {
	key := storage.Key(v.GetKey())
	err = s.withReplica(ctx, acct, bucket, v, func(b Bucket, row *metapb.ObjectRow) error {
		if v.WithData {
			if body == nil {
				return errOtherBucket("replica", &b)
			}
			from := body
			body = nil
			if err := s.writeReplica(ctx, acct, &b, v, row, from); err != nil {
				return err
			}
		}
		res, err := s.do(ctx, acct, b, key, &metapb.RangeCommand{Op: &metapb.RangeCommand_PutReplica{PutReplica: &metapb.PutReplicaOp{Bucket: uint64(b.ID), Key: v.Key, Row: row}}})
		if out, err = replicaResult(res, err); err == nil && out.Outcome == metapb.ReplicaOutcome_REPLICA_NEEDS_DATA && v.Parts > 0 {
			err = s.replicaUpload(ctx, acct, b, v, row, out)
		}
		return err
	})
	return out, err
}

func replicaResult(res *metapb.RangeResult, err error) (*sitepb.Result, error) {
	if err != nil && res.GetReplica() != metapb.ReplicaOutcome_REPLICA_AHEAD {
		return nil, err
	}
	return &sitepb.Result{Outcome: res.Replica, Error: res.Detail}, nil
}

// writeReplica stores the data of a version, and adds it to its row.
func (s *Store) writeReplica(ctx context.Context, acct Account, b *Bucket, v *sitepb.Version, row *metapb.ObjectRow, body io.Reader) error {
	key := storage.Key(v.Key)
	enc, seal, err := s.encrypt(ctx, acct, b, key, replicaEncryption(acct, b, v))
	if err != nil {
		return err
	}
	to := target{owner: storage.Owner{Bucket: b.ID, Key: key, Write: s.cfg.Meta.NewWriteID()}, class: putClass(row.Attributes), seal: seal}
	st, err := s.writeBody(ctx, to, newReplicaBody(body, row.Checksums), int64(row.Size), nil)
	if err != nil {
		return err
	}
	row.WriteId, row.Data, row.Attributes.Encryption = to.owner.Write[:], st.data, enc
	return nil
}

// replicaBody verifies the data of a replica against the checksum that its client has left at the source.
type replicaBody struct {
	r    io.Reader
	sum  hash.Hash // nil: the version has no checksum of all its data
	want []byte
}

func newReplicaBody(r io.Reader, sums []*metapb.Checksum) *replicaBody {
	b := &replicaBody{r: r}
	if i := slices.IndexFunc(sums, func(c *metapb.Checksum) bool { return !c.Composite }); i >= 0 {
		b.sum, b.want = checksum.New(sums[i].Algorithm), sums[i].Value
	}
	return b
}

// ContentMD5 keeps writeBody from computing an MD5: a replica has the ETag of its source.
func (*replicaBody) ContentMD5() []byte { return make([]byte, md5.Size) }

func (b *replicaBody) Read(p []byte) (int, error) {
	n, err := b.r.Read(p)
	if b.sum == nil {
		return n, err
	}
	_, _ = b.sum.Write(p[:n]) // never fails
	if err == io.EOF && !bytes.Equal(b.sum.Sum(nil), b.want) {
		return 0, errs.New(errs.BadDigest, "replica", "", "the data does not match the checksum of its version")
	}
	return n, err
}
