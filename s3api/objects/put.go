package objects

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/notification"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/codec/checksum"
)

// stored is the result of writing a body: the location of its bytes, and its ETag.
type stored struct {
	data *metapb.Data
	etag string
	size int64

	staging *chunkio.Staging // nil: the data is inline
	quota   reservation
}

// close frees the chunks and their share of the quota, unless a command has named them. None may do so afterwards.
func (st *stored) close() {
	st.quota.release()
	if st.staging != nil {
		st.staging.Close()
	}
}

// errOtherBucket is the error of a request whose bucket was deleted and created again after its body was read, if that
// cannot be read again.
func errOtherBucket(op string, b *Bucket) error {
	return errs.New(errs.Unavailable, op, b.Name, "the bucket was deleted and created again during the request: send it again")
}

// target is the destination of a body's bytes.
type target struct {
	owner storage.Owner
	class storage.StorageClass
	part  int     // part number; 0: an object
	seal  *sealer // nil: they are not encrypted

	keepsETag bool // the caller has the ETag of an earlier copy of the bytes, so no MD5 is computed

	// These identify the part or version that a repeated write replaces.
	upload  storage.Seq
	replica *metapb.ObjectRow
}

// writeBody makes the bytes of a body durable and computes their MD5 at the same time. The metadata does not refer to
// them yet. The caller must close the result, after the command that adds the reference.
func (s *Store) writeBody(ctx context.Context, acct *Account, b *Bucket, to target, body io.Reader, size int64, tee func([]byte)) (*stored, error) {
	certain := size
	late, _ := body.(LateBody)
	if late != nil && late.MinSize() > 0 {
		certain = late.MinSize()
	} else {
		late = nil
	}
	if certain > storage.PutBytesMax {
		return nil, errs.Newf(errs.EntityTooLarge, "put", string(to.owner.Key), "The limit is %d bytes in one request.", int64(storage.PutBytesMax))
	}
	if s.cfg.CheckCapacity != nil {
		if err := s.cfg.CheckCapacity(to.class); err != nil {
			return nil, err
		}
	}
	held, err := s.reserveQuota(ctx, acct, b, to.owner.Key, to.growth(certain))
	if err != nil {
		return nil, err
	}
	st, err := s.storeBody(ctx, to, body, late, size, tee)
	if err != nil {
		held.release()
		return nil, err
	}
	st.quota = held
	return st, nil
}

// storeBody is writeBody after its checks. late is the body if its length is not known yet.
func (s *Store) storeBody(ctx context.Context, to target, body io.Reader, late LateBody, size int64, tee func([]byte)) (st *stored, _ error) {
	owner, class := to.owner, to.class
	showsMD5 := to.seal == nil || !to.seal.opaque || size == 0 // that an object is empty is no secret
	var known []byte
	needsMD5 := showsMD5 && !to.keepsETag
	if needsMD5 {
		known = announcedMD5(body)
		needsMD5 = known == nil
	}
	var later Deferred // a small body verifies itself, so that none of it reaches a drive if it is damaged
	if b, ok := body.(DeferringBody); ok && size >= storage.ReplicateBelow {
		later = b.Defer(needsMD5)
		tee = both(later.Tee, tee)
	}
	var sum etag
	if needsMD5 || later.Verify != nil {
		sum = etag{s.hashes.New(size, later.SHA256)}
		defer sum.Release()
		s.hashed.Add(size)
	}
	var key *crypt.Key
	var spare *crypt.RecoveryKey
	if to.seal != nil {
		key, spare = crypt.NewKey(), to.seal.spare
	}
	if isInline(to.part, size) {
		inline, err := readInline(body, int(size))
		if err != nil {
			return nil, err
		}
		sum.add(inline)
		if tee != nil {
			tee(inline)
		}
		return to.stored(&metapb.Data{Inline: inline}, key, sum.text(known), size), nil
	}
	staging := &chunkio.Staging{}
	defer func() {
		if st == nil {
			staging.Close()
		}
	}()
	var refs []*metapb.ChunkRef
	plane, at := s.plane(key, spare), int64(0)
	write := func(body io.Reader, size int64) error {
		more, err := plane.Write(ctx, chunkio.WriteRequest{
			Owner: owner, Class: class, Size: size, Body: body, BirthMS: s.cfg.Meta.NowMS, At: at, Tee: tee, Digest: sum.digest(),
			Staging: staging, OtherChunks: len(refs),
		})
		refs, at = append(refs, more...), at+size
		return err
	}
	rest := size
	if late != nil { // a chunk has a fixed length from the start: first the certain bytes, then the rest
		// Salvage needs a last chunk that begins at an offset that its ID can hold, and contains a certain byte.
		n := (late.MinSize() - 1) / storage.ChunkAtUnit * storage.ChunkAtUnit
		held := make([]byte, late.MinSize()-n)
		if err := write(io.LimitReader(body, n), n); err != nil {
			return nil, err
		}
		request := chunkio.WriteRequest{Owner: owner, Size: n + int64(len(held)), Body: body}
		if err := request.ReadNext(held, n); err != nil {
			return nil, err
		}
		unread, err := late.Rest()
		if err != nil {
			return nil, err
		}
		body, rest = io.MultiReader(bytes.NewReader(held), body), int64(len(held))+unread
		if size = n + rest; size > storage.PutBytesMax {
			return nil, errs.Newf(errs.EntityTooLarge, "put", string(owner.Key), "The limit is %d bytes in one request.", int64(storage.PutBytesMax))
		}
	}
	if err := write(body, rest); err != nil {
		return nil, err
	}
	if later.Verify != nil {
		if err := later.Verify(sum.Digest); err != nil {
			return nil, err
		}
	}
	st = to.stored(&metapb.Data{Chunks: refs}, key, sum.text(known), size)
	st.staging = staging
	return st, nil
}

// stored returns the written data with its sealed key. It encrypts inline data. Empty data needs no encryption.
func (to *target) stored(data *metapb.Data, key *crypt.Key, etag string, size int64) *stored {
	if to.seal != nil && to.seal.opaque && size > 0 {
		etag = randomETag()
	}
	if key != nil && size > 0 {
		if data.Inline != nil {
			data.Inline = key.SealInline(data.Inline)
		}
		data.Seal = &metapb.Seal{Key: key.Seal(to.seal.by, crypt.KeyBinding{Owner: to.owner, Part: uint32(to.part), Size: size}), By: to.seal.id}
	}
	return &stored{data: data, etag: etag, size: size}
}

// both returns a function that passes bytes to a and to b. Either of them may be nil.
func both(a, b func([]byte)) func([]byte) {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return func(p []byte) {
		a(p)
		b(p)
	}
}

// etag computes the MD5 that becomes an object's ETag; nil if the body's own is used.
type etag struct{ *checksum.Digest }

// announcedMD5 returns the MD5 that the client sent and that is verified anyway, or nil. This avoids a second pass,
// because MD5 is the most expensive part of a large write.
func announcedMD5(body io.Reader) []byte {
	if b, ok := body.(interface{ ContentMD5() []byte }); ok {
		return b.ContentMD5()
	}
	return nil
}

func (e etag) add(p []byte) {
	if e.Digest != nil {
		e.Add(p)
	}
}

// digest returns nil if there is nothing to compute.
func (e etag) digest() chunkio.Digest {
	if e.Digest == nil {
		return nil
	}
	return e.Digest
}

func (e etag) text(known []byte) string {
	if e.Digest != nil {
		sum := e.MD5()
		known = sum[:]
	}
	return hex.EncodeToString(known)
}

// readInline reads exactly size bytes and checks that the body ends after them.
func readInline(body io.Reader, size int) ([]byte, error) {
	buf := make([]byte, size+1)
	n, err := io.ReadFull(body, buf)
	switch {
	case err == nil:
		return nil, errs.New(errs.InvalidRequest, "put", "", "the body is longer than announced")
	case err != io.EOF && !errors.Is(err, io.ErrUnexpectedEOF):
		return nil, err
	case n < size:
		return nil, errs.New(errs.IncompleteBody, "put", "", "")
	}
	return buf[:n:n], nil
}

// putClass returns the storage class whose placement a write uses.
func putClass(a *metapb.Attributes) storage.StorageClass {
	if a.GetStorageClass() == "" {
		return storage.Standard
	}
	return storage.StorageClass(a.StorageClass)
}

// classed returns the attributes of a new object with the bucket's default storage class, if the request specified
// none.
func (b *Bucket) classed(a *metapb.Attributes, byDefault bool) *metapb.Attributes {
	if !byDefault || b.DefaultClass == "" {
		return a
	}
	if a = proto.CloneOf(a); a == nil {
		a = &metapb.Attributes{}
	}
	a.StorageClass = b.DefaultClass
	return a
}

// PutObject stores an object. If the error is nil, the object is durable and visible. The Raft command checks the
// conditions.
func (s *Store) PutObject(ctx context.Context, acct Account, in *PutInput) (out *PutOutput, err error) {
	// If the bucket was deleted and created again, this is done a second time. Nothing that was decided for the old bucket
	// may reach the new one: not its encryption, storage class, owner, ACL or chunks. Only the bytes of a small body stay.
	var body io.Reader = in.Body
	var small []byte
	err = s.withBucket(ctx, acct, in.Bucket, in.Key, func(b Bucket) (err error) {
		if body == nil {
			return errOtherBucket("put", &b)
		}
		ownedBy, acl, err := b.NewObject(&acct, in.ACL)
		if err != nil {
			return err
		}
		if err := s.precheck(ctx, b, in.Key, in.Conditions); err != nil {
			return err
		}
		enc, seal, err := s.encrypt(ctx, acct, &b, in.Key, in.Encryption)
		if err != nil {
			return err
		}
		owner := s.newOwner(&b, in.Key, s.bodyWrite(in.Body))
		attrs := encrypted(with(b.classed(s.storableAttributes(&b, in.Attributes), in.DefaultClass), acl), enc)
		var keep func([]byte)
		if in.Body.Size() <= storage.InlineBytesMax {
			keep = func(p []byte) { small = p }
		}
		st, err := s.writeBody(ctx, &acct, &b, target{owner: owner, class: putClass(attrs), seal: seal}, body, in.Body.Size(), keep)
		if body = nil; small != nil {
			body = bytes.NewReader(small)
		}
		if err != nil {
			return err
		}
		defer st.close()
		event := notification.ObjectCreatedPut
		if in.Form {
			event = notification.ObjectCreatedPost
		}
		out, err = s.commitPut(ctx, b, owner, ownedBy, acct, event, st, attrs, in.Body.Checksums(), in.Conditions)
		return err
	})
	return out, err
}

// precheck rejects a request before its body is stored, if the command would reject it anyway. Only the command's own
// check is decisive.
func (s *Store) precheck(ctx context.Context, b Bucket, key storage.Key, c Conditions) error {
	if len(c.IfMatch) == 0 && len(c.IfNoneMatch) == 0 {
		return nil
	}
	if err := s.mayWrite(ctx, &b); err != nil {
		return err
	}
	if err := s.refreshKey(ctx, &b, key, "", RefreshNeed{Certain: true}); err != nil {
		return err
	}
	return s.viewOf(ctx, b, key, func(v rangestate.Reader) error {
		if b.Home != nil { // only the home site knows the key's current state, so this comes first
			of, err := v.Bucket(b.ID)
			if err = cmp.Or(err, rangestate.Closed(of)); err != nil {
				return err
			}
		}
		row, err := v.Object(b.ID, key, nil)
		if errs.Is(err, errs.NoSuchKey) || errs.Is(err, errs.IsDeleteMarker) {
			row, err = nil, nil
		}
		if err != nil {
			return err
		}
		switch {
		case len(c.IfMatch) > 0 && row == nil:
			return errs.New(errs.NoSuchKey, "put", string(key), "")
		case len(c.IfMatch) > 0 && !rangestate.MatchesETag(c.IfMatch, row.Etag),
			len(c.IfNoneMatch) > 0 && row != nil && rangestate.MatchesETag(c.IfNoneMatch, row.Etag):
			return errs.New(errs.PreconditionFailed, "put", string(key), "")
		}
		return nil
	})
}

// commitPut proposes the single command that makes a written object visible. b is current, ownedBy is the object's
// owner, and event describes how the object was created.
func (s *Store) commitPut(ctx context.Context, b Bucket, owner storage.Owner, ownedBy string, acct Account, event notification.Type, st *stored, attrs *metapb.Attributes, sums []*metapb.Checksum, cond Conditions) (*PutOutput, error) {
	if b.aclsCount() && acct.ID != b.Owner { // the upload may have taken long, and another account may have created the object meanwhile
		if err := s.authorize(ctx, acct, &b, owner.Key); err != nil {
			return nil, err
		}
	}
	// What the old store has now comes before this write, whatever the two clocks say.
	if err := s.refreshKey(ctx, &b, owner.Key, "", RefreshNeed{}); err != nil {
		return nil, err
	}
	id := owner.Write[:] // so that the object's row also records the command's outcome
	res, err := s.do(ctx, acct, b, owner.Key, st.quota, &metapb.RangeCommand{Id: id, Op: &metapb.RangeCommand_PutObject{PutObject: &metapb.PutObjectOp{
		Bucket: uint64(b.ID), Key: []byte(owner.Key), Conditions: conditionsPB(cond), Event: uint32(event),
		Row: &metapb.ObjectRow{
			Format: 1, Nonce: s.cfg.Meta.Random64(), WriteId: owner.Write[:], Size: uint64(st.size), Etag: st.etag,
			Owner: ownedBy, Attributes: attrs, Checksums: sums, Data: st.data,
		},
	}}})
	if err != nil {
		return nil, err
	}
	return &PutOutput{
		ETag: st.etag, VersionID: resultVersion(res), Checksums: sums, Modified: msTime(res.TimeMs), Size: st.size,
		Attributes: attrs, Encryption: attrs.GetEncryption(), Lifecycle: s.rulesAt(ctx, b, 0),
	}, nil
}

// resultVersion returns the version ID to show for a result; "" for a bucket that never was versioned.
func resultVersion(r *metapb.RangeResult) string {
	switch {
	case !r.Versioned:
		return ""
	case r.NullVersion:
		return "null"
	}
	return storage.VersionID{Seq: storage.Seq(r.VersionSeq), Nonce: r.VersionNonce, Foreign: r.ForeignId}.String()
}

func msTime(ms int64) time.Time { return time.UnixMilli(ms).UTC() }
