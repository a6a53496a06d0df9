package objects

import (
	"bytes"
	"cmp"
	"context"
	"hash"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/auth/policy"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/checksum"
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

// IsInternal reports whether the account is one of Internal.
func (a Account) IsInternal() bool { return a.internal }

// replicaPermissions returns what the caller may do to a version that exists here. A change that weakens a lock needs
// the permissions of the request with the same effect. Only the range knows whether it does.
func (s *Store) replicaPermissions(ctx context.Context, acct Account, b *Bucket, key storage.Key, row *metapb.ObjectRow) (*metapb.ReplicaRights, error) {
	if acct.internal { // only the other store of a pair sends replicas with such an account
		return &metapb.ReplicaRights{ReleaseHold: true, ShortenRetention: true, BypassGovernance: true, Exact: true, Owner: row.Owner != b.Owner}, nil
	}
	const bypass = "s3:BypassGovernanceRetention"
	rights, sync := &metapb.ReplicaRights{}, row.GetSync()
	for _, r := range []struct {
		right     *bool
		requested bool
		actions   []string
	}{
		{&rights.ReleaseHold, sync.GetHoldAt() != 0, []string{"s3:PutObjectLegalHold"}},
		{&rights.ShortenRetention, sync.GetRetentionAt() != 0, []string{"s3:PutObjectRetention", bypass}},
		{&rights.BypassGovernance, sync.GetBypassAt() != 0 && row.RemovedMs != 0, []string{bypass}},
	} {
		if !r.requested || !b.Lock.Enabled {
			continue
		}
		acct.Request.Action, acct.Request.Also = r.actions[0], r.actions[1:]
		err := s.authorize(ctx, acct, b, key)
		if err != nil && !errs.Is(err, errs.AccessDenied) {
			return nil, err
		}
		*r.right = err == nil
	}
	return rights, nil
}

// replicaKeys contains the condition keys that a client's request for a version would have.
type replicaKeys struct {
	policy.Keys
	row   *metapb.ObjectRow
	nowMS int64
}

// Condition implements policy.Keys.
func (k replicaKeys) Condition(name string) []string {
	a := k.row.GetAttributes()
	if tag, is := strings.CutPrefix(name, "s3:requestobjecttag/"); is {
		return policy.TagValue(a.GetTags(), TagOf, tag)
	}
	switch retained := a.GetLockMode() != ""; {
	case name == "s3:requestobjecttagkeys":
		var names []string
		for _, t := range a.GetTags() {
			names = append(names, t.Name)
		}
		return names
	case name == "s3:versionid":
		return []string{rangestate.IDOf(k.row).String()}
	case name == "s3:object-lock-legal-hold" && a.GetLegalHold():
		return []string{"ON"}
	case name == "s3:object-lock-legal-hold" && k.row.GetSync().GetHoldAt() != 0:
		return []string{"OFF"}
	case name == "s3:object-lock-mode" && retained:
		return []string{a.LockMode}
	case name == "s3:object-lock-retain-until-date" && retained:
		return []string{msTime(a.LockUntilMs).UTC().Format(time.RFC3339)}
	case name == "s3:object-lock-remaining-retention-days" && retained:
		return []string{strconv.FormatFloat(math.Ceil(float64(a.LockUntilMs-k.nowMS)/float64(24*time.Hour/time.Millisecond)), 'f', 0, 64)}
	case k.Keys == nil:
		return nil
	}
	return k.Keys.Condition(name)
}

// withReplica checks a version from another site and the permission to store it. Then it calls fn with the row that the
// version is to have here, still without data and encryption, and with the caller's rights.
func (s *Store) withReplica(ctx context.Context, acct Account, bucket string, v *sitepb.Version, fn func(Bucket, *metapb.ObjectRow, *metapb.ReplicaRights) error) error {
	if detail := replication.CheckVersion(v); detail != "" {
		return errs.New(errs.InvalidArgument, "replica", "", detail)
	}
	key := storage.Key(v.Key)
	acct.Request.Keys = replicaKeys{acct.Request.Keys, v.Row, s.cfg.Meta.NowMS()}
	acct.Request.VersionID = rangestate.IDOf(v.Row).String()
	return s.withBucket(ctx, acct.toReplicate(v.Row), bucket, key, func(b Bucket) error {
		if v.Row.GetOrigin().GetVersionId() != "" && v.Row.RemovedMs == 0 {
			if err := s.markForeign(ctx, &b); err != nil {
				return err
			}
		}
		b = s.current(ctx, b)
		row := replication.Portable(v.Row)
		if row.Owner = b.Owner; acct.internal { // only a whole store has the same accounts
			row.Owner = cmp.Or(v.Row.Owner, b.Owner)
		}
		rights, err := s.replicaPermissions(ctx, acct, &b, key, row)
		if err != nil {
			return err
		}
		rights.Undelete = v.Undelete
		if row.DeleteMarker || row.RemovedMs != 0 {
			return fn(b, row, rights)
		}
		row.Attributes = cmp.Or(s.storableAttributes(&b, row.Attributes), &metapb.Attributes{})
		if rights.Exact {
			replication.CopyDefaultRetention(row, v.Row)
		}
		if a := row.Attributes; !rights.Exact && (!b.aclsCount() || publicACL(a.Acl) && b.Forbids().BlockPublicAcls) {
			a.Acl = nil
		}
		class := putClass(v.Row.GetAttributes())
		if !class.Supported() {
			return errs.New(errs.InvalidStorageClass, "replica", "", "the destination does not have this storage class")
		}
		if class != storage.Standard {
			row.Attributes.StorageClass = string(class)
		}
		return fn(b, row, rights)
	})
}

// replicaEncryption returns the encryption that a version from another site asks for. A version that is encrypted at
// its source is always encrypted here.
func (s *Store) replicaEncryption(acct Account, b *Bucket, v *sitepb.Version) *EncryptionInput {
	switch enc := v.Row.GetAttributes().GetEncryption(); {
	case enc.GetMode() == metapb.Encryption_SSE_KMS && acct.internal && v.SourceKey != "":
		// A whole store has the keys of its peer. Their policies may depend on the context.
		return &EncryptionInput{Mode: enc.Mode, Master: v.SourceKey, Context: enc.Context, BucketKey: &enc.BucketKey}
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
	err = s.withReplica(ctx, acct, bucket, v, func(b Bucket, row *metapb.ObjectRow, rights *metapb.ReplicaRights) error {
		var held reservation
		if v.WithData {
			if body == nil {
				return errOtherBucket("replica", &b)
			}
			from := body
			body = nil
			st, err := s.writeReplica(ctx, acct, &b, v, row, from)
			if err != nil {
				return err
			}
			defer st.close()
			held = st.quota
		}
		res, err := s.do(ctx, acct, b, key, held, &metapb.RangeCommand{Op: &metapb.RangeCommand_PutReplica{PutReplica: &metapb.PutReplicaOp{Bucket: uint64(b.ID), Key: v.Key, Row: row, Rights: rights}}})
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
	return &sitepb.Result{Outcome: res.Replica, Error: res.Detail, ByDate: res.ByDate}, nil
}

// writeReplica stores the data of a version, and adds it to its row.
func (s *Store) writeReplica(ctx context.Context, acct Account, b *Bucket, v *sitepb.Version, row *metapb.ObjectRow, body io.Reader) (*stored, error) {
	key := storage.Key(v.Key)
	enc, seal, err := s.encrypt(ctx, acct, b, key, s.replicaEncryption(acct, b, v))
	if err != nil {
		return nil, err
	}
	to := target{owner: s.newOwner(b, key, receivedWrite(row)), class: putClass(row.Attributes), seal: seal, keepsETag: true, replica: row}
	st, err := s.writeBody(ctx, &acct, b, to, newReplicaBody(body, row.Checksums), int64(row.Size), nil)
	if err != nil {
		return nil, err
	}
	row.WriteId, row.Data, row.Attributes.Encryption = to.owner.Write[:], st.data, enc
	return st, nil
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
