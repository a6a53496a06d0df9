package objects

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/topology"
)

// AuthorizeRevert returns AccessDenied unless a user may do with S3 requests what a restore to a point in time does
// with a key or, unless exact is set, with all keys that begin with it. Accounts themselves need no permission, so
// that a policy that an attacker has left cannot stop them. It returns the requester that events name.
func (s *Store) AuthorizeRevert(ctx context.Context, acct Account, bucket string, key storage.Key, exact, public bool) (*metapb.Requester, error) {
	if acct.Identity == nil || acct.itself(acct.ID) {
		return s.requester(acct), nil
	}
	acct.Request = Request{
		Action: "s3:PutObject", Also: []string{"s3:DeleteObject"}, Keys: acct.Request.Keys,
		undenied: []string{"s3:GetObjectVersion", "s3:DeleteObjectVersion"},
	}
	if public {
		acct.Request.undenied = append(acct.Request.undenied, "s3:PutObjectAcl")
	}
	if !exact {
		acct.Request.allBelow = &metapb.LifecycleFilter{}
	}
	return s.requester(acct), s.Authorize(ctx, acct, bucket, key)
}

// Reverter restores keys of a bucket by copying their earlier versions. It checks no permissions.
type Reverter struct {
	Bucket Bucket
	s      *Store
}

// Reverter returns the Reverter of a bucket, with its present settings.
func (s *Store) Reverter(ctx context.Context, bucket string) (*Reverter, error) {
	b, err := s.lookupBucket(ctx, bucket)
	return &Reverter{b, s}, err
}

// Writable returns an error if this site accepts no writes to the bucket.
func (r *Reverter) Writable(ctx context.Context) error {
	if err := rangestate.Closed(&metapb.BucketRow{Home: r.Bucket.Home}); err != nil {
		return err
	}
	return r.s.mayWrite(ctx, &r.Bucket)
}

// ChunkCheck returns an error if a chunk cannot be read.
type ChunkCheck func(context.Context, storage.Owner, *metapb.ChunkRef) error

// CheckReadable opens the data keys of a visible or hidden version as a read does, unless only the client can, and
// checks each of its chunks.
func (r *Reverter) CheckReadable(ctx context.Context, key storage.Key, seq storage.Seq, check ChunkCheck) error {
	o, err := r.openStored(ctx, key, seq)
	if err != nil {
		return err
	}
	defer o.Close()
	enc := o.Row.GetAttributes().GetEncryption()
	open, err := r.s.mayOpen(ctx, Internal(r.Bucket.Owner), &r.Bucket, key, enc, nil)
	if err != nil {
		return err
	}
	size := int64(o.Row.Size)
	segs, _, err := rangestate.InRow(o.Row, 0, size)
	if err != nil {
		return err
	}
	d := download{s: r.s, bucket: r.Bucket, key: key, row: o.Row, left: size}
	return d.eachSegment(ctx, segs, func(seg *rangestate.Segment) (err error) {
		owner := storage.Owner{Bucket: r.Bucket.ID, Key: key, Write: seg.Write}
		if seg.Seal != nil && enc.GetMode() != metapb.Encryption_SSE_C {
			_, err = open.key(ctx, seg.Seal, crypt.KeyBinding{Owner: owner, Part: seg.Part, Size: seg.Size})
		}
		for i := 0; i < len(seg.Chunks) && err == nil; i++ {
			err = check(ctx, owner, seg.Chunks[i])
		}
		return err
	})
}

func (r *Reverter) openStored(ctx context.Context, key storage.Key, seq storage.Seq) (*Outgoing, error) {
	return r.s.openVersion(ctx, r.Bucket, key, func(v rangestate.Reader) (*metapb.ObjectRow, error) {
		return v.StoredVersion(r.Bucket.ID, key, seq)
	})
}

// PrivateACL returns an ACL without its public grants: acl itself if it has none.
func PrivateACL(acl *metapb.ACL) *metapb.ACL {
	if !publicACL(acl) {
		return acl
	}
	acl = proto.CloneOf(acl)
	if acl.Grants = slices.DeleteFunc(acl.Grants, rangestate.PublicGrant); len(acl.Grants) == 0 {
		return nil
	}
	return acl
}

// RevertInput selects the version that Reverter.Copy copies.
type RevertInput struct {
	Key        storage.Key
	Seq        storage.Seq
	Conditions *metapb.Conditions
	KeepPublic bool
	ACL        *metapb.ACL // replaces that of the version; may be nil
	RestoreID  uint64      // marks the uploads for AbortUploads
	By         *metapb.Requester
}

// Copy writes a visible or hidden version again as the current one, with the same ETag, parts, checksums, owner and
// attributes, except for its lock. NotFound: the version is gone.
func (r *Reverter) Copy(ctx context.Context, in *RevertInput) error {
	s, b := r.s, &r.Bucket
	src, err := r.openStored(ctx, in.Key, in.Seq)
	if err != nil {
		return err
	}
	defer src.Close()
	if err := src.Readable(); err != nil {
		return err
	}
	if src.Row.GetSync().GetReplica() { // the copy is no replica, but keeps the sender's digests: see hasOwnDigests
		if err := s.markForeign(ctx, b); err != nil {
			return err
		}
	}
	c := &reversion{Reverter: r, in: in, src: src, owner: Account{ID: b.Owner}}
	if err := c.setAttributes(ctx); err != nil {
		return err
	}
	if src.Row.GetData().GetParts() > 0 {
		if err := r.CheckQuota(ctx, newVersion(int64(src.Row.Size)).adds); err != nil { // before any part is copied
			return err
		}
		return c.copyMultipart(ctx)
	}
	owner, st, err := c.copyData(ctx, s.objectWrite(int64(src.Row.Size)), 0)
	if err != nil {
		return err
	}
	defer st.close()
	_, err = c.commit(ctx, st.quota, &metapb.RangeCommand{Op: &metapb.RangeCommand_PutObject{PutObject: &metapb.PutObjectOp{
		Bucket: uint64(b.ID), Key: []byte(in.Key), Conditions: in.Conditions, Event: uint32(notification.ObjectCreatedCopy),
		Row: &metapb.ObjectRow{
			Format: 1, Nonce: s.cfg.Meta.Random64(), WriteId: owner.Write[:], Size: src.Row.Size, Etag: src.Row.Etag,
			Owner: src.Row.Owner, Attributes: c.attrs, Checksums: src.Row.Checksums, Data: st.data,
		},
	}}})
	return err
}

// reversion is one call of Reverter.Copy.
type reversion struct {
	*Reverter
	in    *RevertInput
	src   *Outgoing
	owner Account // not Internal, because quotas apply
	attrs *metapb.Attributes
	seal  *sealer
}

func (c *reversion) setAttributes(ctx context.Context) (err error) {
	a := proto.CloneOf(c.src.Row.Attributes)
	if a == nil {
		a = &metapb.Attributes{}
	}
	a.LockMode, a.LockUntilMs, a.LegalHold, a.LegalHoldOff = "", 0, false, false
	if a.Acl = cmp.Or(c.in.ACL, a.Acl); !c.in.KeepPublic {
		a.Acl = PrivateACL(a.Acl)
	}
	var enc *EncryptionInput
	if old := a.Encryption; old != nil {
		enc = &EncryptionInput{Mode: old.Mode, Master: old.Master, Context: old.Context, BucketKey: &old.BucketKey}
	} else if c.Bucket.Encryption.GetMode() == metapb.Encryption_SSE_KMS { // an attacker may have chosen the default key
		enc = &EncryptionInput{Mode: metapb.Encryption_SSE_S3}
	}
	c.attrs = a
	a.Encryption, c.seal, err = c.s.encrypt(ctx, Internal(c.Bucket.Owner), &c.Bucket, c.in.Key, enc)
	return err
}

func (c *reversion) commit(ctx context.Context, held reservation, cmd *metapb.RangeCommand) (*metapb.RangeResult, error) {
	if err := c.Writable(ctx); err != nil {
		return nil, err
	}
	cmd.Requester = c.in.By
	return c.s.commit(ctx, &c.owner, &c.Bucket, c.in.Key, held, cmd)
}

func (c *reversion) copyData(ctx context.Context, info storage.WriteInfo, offset int64) (storage.Owner, *stored, error) {
	to := target{owner: c.s.newOwner(&c.Bucket, c.in.Key, info), class: putClass(c.attrs), part: info.Part, seal: c.seal, keepsETag: true}
	from := &Object{Length: info.Size, send: func(w io.Writer) error {
		return c.src.Send(chunkio.Copying(ctx), w, offset, info.Size)
	}}
	st, _, err := c.s.copyBytes(ctx, &c.owner, &c.Bucket, to, from, metapb.ChecksumAlgorithm_CHECKSUM_NONE, nil)
	return to.owner, st, err
}

// abortTimeout limits the cleanup after a copy that has failed.
const abortTimeout = 5 * time.Second

// copyMultipart uses an ordinary upload. Its nonce is the ID of the restore, so that one that a crash leaves is found.
func (c *reversion) copyMultipart(ctx context.Context) error {
	write := c.s.cfg.Meta.NewWriteID()
	up := &metapb.UploadRow{Format: 1, Nonce: c.in.RestoreID, WriteId: write[:], Owner: c.src.Row.Owner, Attributes: c.attrs}
	if err := c.AbortUploads(ctx, c.in.Key, true, up.Nonce); err != nil {
		return err
	}
	res, err := c.commit(ctx, nil, &metapb.RangeCommand{Op: &metapb.RangeCommand_CreateUpload{CreateUpload: &metapb.CreateUploadOp{
		Bucket: uint64(c.Bucket.ID), Key: []byte(c.in.Key), Row: up,
	}}})
	if err == nil {
		err = c.copyParts(ctx, storage.UploadID{Seq: storage.Seq(res.VersionSeq), Nonce: up.Nonce})
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		if err := c.AbortUploads(ctx, c.in.Key, true, up.Nonce); err != nil {
			c.s.cfg.Logger.Warn("upload of failed restore not aborted", "bucket", c.Bucket.Name, "key", string(c.in.Key), "err", err)
		}
	}
	return err
}

// AbortUploads aborts the uploads that a restore has begun for a key or, unless exact is set, for all keys that begin
// with it.
func (r *Reverter) AbortUploads(ctx context.Context, key storage.Key, exact bool, restoreID uint64) error {
	var page rangestate.UploadPage
	for {
		keyAfter, seqAfter := page.NextKey, page.NextSeq
		err := r.s.eachRange(ctx, r.Bucket, string(key), "", keyAfter, func(v rangestate.Reader) (_ topology.Bounds, err error) {
			page, err = v.ListUploads(r.Bucket.ID, string(key), "", keyAfter, seqAfter, abandonPage)
			return page.Bounds, err
		}, func() (string, bool) { return keyAfter, len(page.Uploads) == 0 && !exact })
		if err != nil || len(page.Uploads) == 0 {
			return err
		}
		for _, u := range page.Uploads {
			if exact && u.Key != key {
				return nil
			}
			if page.NextKey, page.NextSeq = string(u.Key), storage.Seq(u.Row.Seq); u.Row.Nonce != restoreID || u.Row.Imported {
				continue
			}
			if err := r.s.abort(ctx, r.Bucket, u.Key, u.Row); err != nil {
				return err
			}
		}
	}
}

func (c *reversion) copyParts(ctx context.Context, id storage.UploadID) error {
	up, err := c.s.readUpload(ctx, c.Bucket, c.in.Key, id)
	if err != nil {
		return err
	}
	parts, err := c.src.Parts(ctx)
	if err != nil {
		return err
	}
	op := &metapb.CompleteUploadOp{
		Bucket: uint64(c.Bucket.ID), Key: []byte(c.in.Key), UploadSeq: up.Seq, UploadNonce: up.Nonce, PartsDigest: partsDigest(nil),
		Conditions: c.in.Conditions, VersionNonce: c.s.cfg.Meta.Random64(), Etag: c.src.Row.Etag, Checksums: c.src.Row.Checksums,
		UploadGeneration: up.Generation + uint64(len(parts)), // a part from a client makes it fail
	}
	var offset uint64
	for _, p := range parts {
		owner, st, err := c.copyData(ctx, partWrite(up, int(p.Number), int64(p.Size)), int64(offset))
		if err != nil {
			return err
		}
		st.etag = p.Etag
		_, err = c.s.commitPart(ctx, c.owner, c.Bucket, owner, id, int(p.Number), st, p.Checksums, up)
		if st.close(); err != nil {
			return err
		}
		op.Parts, offset = append(op.Parts, &metapb.ManifestPart{Number: p.Number, Size: p.Size}), offset+p.Size
	}
	if offset != c.src.Row.Size {
		return errs.Newf(errs.Corrupt, "restore", string(c.in.Key), "the parts have %d of %d bytes", offset, c.src.Row.Size)
	}
	_, err = c.commit(ctx, nil, &metapb.RangeCommand{Op: &metapb.RangeCommand_CompleteUpload{CompleteUpload: op}})
	if err == nil {
		c.s.storePartList(ctx, &c.Bucket, c.in.Key, id)
	}
	return err
}
