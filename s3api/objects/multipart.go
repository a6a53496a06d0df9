package objects

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/hex"
	"fmt"
	"hash"
	"slices"
	"strconv"
	"strings"

	"github.com/minio/sha256-simd"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/checksum"
	"cairn/storage/topology"
)

// completeTries limits how often CompleteUpload reads the parts again because one was uploaded meanwhile.
const completeTries = 5

// CreateUpload starts a multipart upload.
func (s *Store) CreateUpload(ctx context.Context, acct Account, in *CreateUploadInput) (up Upload, err error) {
	err = s.withBucket(ctx, acct, in.Bucket, in.Key, func(b Bucket) error {
		ownedBy, acl, err := b.NewObject(&acct, in.ACL)
		if err != nil {
			return err
		}
		enc, _, err := s.encrypt(ctx, acct, &b, in.Key, in.Encryption)
		if err != nil {
			return err
		}
		attrs := encrypted(with(b.classed(s.storableAttributes(&b, in.Attributes), in.DefaultClass), acl), enc)
		w := s.cfg.Meta.NewWriteID()
		nonce := uploadNonce(&acct, s.cfg.Meta.Random64())
		res, err := s.commit(ctx, &acct, &b, in.Key, nil, &metapb.RangeCommand{Op: &metapb.RangeCommand_CreateUpload{CreateUpload: &metapb.CreateUploadOp{
			Bucket: uint64(b.ID), Key: []byte(in.Key),
			Row: &metapb.UploadRow{Format: 1, Nonce: nonce, WriteId: w[:], Owner: ownedBy, Attributes: attrs},
		}}})
		if err != nil {
			return err
		}
		id := storage.UploadID{Seq: storage.Seq(res.VersionSeq), Nonce: nonce}
		up = Upload{Key: in.Key, ID: id.String(), Initiated: msTime(res.TimeMs), Owner: ownedBy, Attributes: attrs}
		up.Lifecycle = s.rulesAt(ctx, b, 0)
		return nil
	})
	return up, err
}

// readUpload reads the upload's row, linearizably.
func (s *Store) readUpload(ctx context.Context, b Bucket, key storage.Key, id storage.UploadID) (up *metapb.UploadRow, err error) {
	err = s.viewOf(ctx, b, key, func(v rangestate.Reader) (err error) {
		up, err = clientUpload(v, b, key, id)
		return err
	})
	return up, err
}

// clientUpload is Reader.Upload without the uploads of an import. Their parts may belong to a version that the client
// cannot read, and nothing could prove that a part of a client is the old store's.
func clientUpload(v rangestate.Reader, b Bucket, key storage.Key, id storage.UploadID) (*metapb.UploadRow, error) {
	up, err := v.Upload(b.ID, key, id)
	if up.GetImported() {
		return nil, errs.New(errs.NoSuchUpload, "upload", string(key), "")
	}
	return up, err
}

// UploadPart stores one part, replacing an earlier one of the same number.
func (s *Store) UploadPart(ctx context.Context, acct Account, in *UploadPartInput) (out *PutOutput, err error) {
	id, err := storage.ParseUploadID(in.UploadID)
	if err != nil {
		return nil, err
	}
	err = s.withBucket(ctx, acct, in.Bucket, in.Key, func(b Bucket) error {
		up, err := s.readUpload(ctx, b, in.Key, id) // a bucket that was created since the body was read has no such upload
		if err == nil {
			err = s.checkRepeated(ctx, acct, &b, in.Key, up, in.Repeated)
		}
		if err != nil {
			return err
		}
		// This part may have been sent with an algorithm that is not the upload's. Then the upload's checksum is computed
		// here.
		alg := uploadAlgorithm(up)
		if err := checkPartAlgorithm(up, in.Body.Algorithm()); err != nil {
			return err
		}
		var own hash.Hash
		var tee func([]byte)
		if in.Body.Algorithm() != alg {
			if own = checksum.New(alg); own == nil {
				return errs.Newf(errs.NotImplemented, "part", string(in.Key), "checksum algorithm %v", alg)
			}
			tee = func(p []byte) { own.Write(p) }
		}
		to, err := s.partTarget(ctx, acct, &b, in.Key, up, partWrite(up, in.Number, in.Body.Size()), in.Customer)
		if err != nil {
			return err
		}
		st, err := s.writeBody(ctx, &acct, &b, to, in.Body, in.Body.Size(), tee)
		if err != nil {
			return err
		}
		defer st.close()
		sums := in.Body.Checksums()
		if declared(up) { // its parts have only the checksum that the upload declared
			sums = slices.DeleteFunc(slices.Clone(sums), func(c *metapb.Checksum) bool { return c.Algorithm != alg })
		}
		switch {
		case sumOf(sums, alg) != nil:
		case own == nil:
			return errs.New(errs.Other, "part", string(in.Key), "the body lacks the checksum that it promised")
		default:
			sums = append(slices.Clone(sums), &metapb.Checksum{Algorithm: alg, Value: own.Sum(nil)})
		}
		out, err = s.commitPart(ctx, acct, b, to.owner, id, in.Number, st, sums, up)
		return err
	})
	return out, err
}

// partTarget returns the destination of a part, with the encryption of its upload.
func (s *Store) partTarget(
	ctx context.Context, acct Account, b *Bucket, key storage.Key, up *metapb.UploadRow, part storage.WriteInfo, customer *CustomerKey,
) (target, error) {
	enc := up.GetAttributes().GetEncryption()
	if enc.GetMode() == metapb.Encryption_SSE_KMS {
		if _, err := s.cfg.Keys.Find(ctx, acct, "kms:Decrypt", enc.Master); err != nil {
			return target{}, err
		}
	}
	seal, err := s.sealer(ctx, b, key, enc, customer)
	return target{
		owner: s.newOwner(b, key, part), class: putClass(up.Attributes), seal: seal, upload: storage.Seq(up.Seq), part: part.Part,
	}, err
}

// declared reports whether the client named the checksum algorithm when it started the upload.
func declared(up *metapb.UploadRow) bool {
	return up.GetAttributes().GetChecksumAlgorithm() != metapb.ChecksumAlgorithm_CHECKSUM_NONE
}

// uploadAlgorithm returns the algorithm of the checksum that every part of an upload has.
func uploadAlgorithm(up *metapb.UploadRow) metapb.ChecksumAlgorithm {
	if declared(up) {
		return up.Attributes.ChecksumAlgorithm
	}
	return metapb.ChecksumAlgorithm_CRC64NVME
}

// checkPartAlgorithm rejects a part that came with another checksum than its upload declared. A part without a checksum
// appears with the default algorithm. S3 rejects such a part, too. But here it gets the upload's checksum, because
// computing that loses nothing.
func checkPartAlgorithm(up *metapb.UploadRow, alg metapb.ChecksumAlgorithm) error {
	want := uploadAlgorithm(up)
	if !declared(up) || alg == want || alg == metapb.ChecksumAlgorithm_CRC64NVME || alg == metapb.ChecksumAlgorithm_CHECKSUM_NONE {
		return nil
	}
	return errs.Newf(errs.InvalidRequest, "part", "", "Checksum Type mismatch occurred, expected checksum Type: %s, actual checksum Type: %s",
		strings.ToLower(checksum.Name(want)), strings.ToLower(checksum.Name(alg)))
}

func sumOf(sums []*metapb.Checksum, alg metapb.ChecksumAlgorithm) []byte {
	for _, c := range sums {
		if c.Algorithm == alg {
			return c.Value
		}
	}
	return nil
}

func (s *Store) commitPart(ctx context.Context, acct Account, b Bucket, owner storage.Owner, id storage.UploadID, number int, st *stored, sums []*metapb.Checksum, up *metapb.UploadRow) (*PutOutput, error) {
	res, err := s.commit(ctx, &acct, &b, owner.Key, st.quota, putPartCommand(owner, id, number, st, sums))
	if err != nil {
		return nil, err
	}
	return &PutOutput{ETag: st.etag, Checksums: sums, Modified: msTime(res.TimeMs), Size: st.size, Encryption: up.GetAttributes().GetEncryption()}, nil
}

func putPartCommand(owner storage.Owner, id storage.UploadID, number int, st *stored, sums []*metapb.Checksum) *metapb.RangeCommand {
	return &metapb.RangeCommand{Op: &metapb.RangeCommand_PutPart{PutPart: &metapb.PutPartOp{
		Bucket: uint64(owner.Bucket), Key: []byte(owner.Key), UploadSeq: uint64(id.Seq), UploadNonce: id.Nonce,
		Row: &metapb.PartRow{
			Format: 1, Number: uint32(number), WriteId: owner.Write[:], Size: uint64(st.size), Etag: st.etag, Checksums: sums, Data: st.data,
		},
	}}}
}

// UploadPartCopy stores one part from the bytes of an object.
func (s *Store) UploadPartCopy(ctx context.Context, acct Account, in *UploadPartCopyInput) (out *PutOutput, err error) {
	id, err := storage.ParseUploadID(in.UploadID)
	if err != nil {
		return nil, err
	}
	src, err := s.source(ctx, acct, &GetInput{
		Bucket: in.SourceBucket, Key: in.SourceKey, VersionID: in.SourceVersionID, Conditions: in.SourceConditions, Range: in.SourceRange, Customer: in.SourceCustomer,
	})
	if err != nil {
		return nil, err
	}
	defer src.Close()
	// Unlike a GET, a copy's range must lie completely in the source (S3: UploadPartCopy).
	if r := in.SourceRange; r != nil && !r.Suffix && r.Last >= src.Size {
		return nil, &RangeError{src.Size, errs.Newf(errs.InvalidRange, "copy", string(in.SourceKey), "the range ends past the source's %d bytes", src.Size)}
	}
	err = s.withBucket(ctx, acct, in.Bucket, in.Key, func(b Bucket) error {
		up, err := s.readUpload(ctx, b, in.Key, id) // as in UploadPart
		if err == nil {
			err = s.checkRepeated(ctx, acct, &b, in.Key, up, in.Repeated)
		}
		if err != nil {
			return err
		}
		alg := uploadAlgorithm(up)
		to, err := s.partTarget(ctx, acct, &b, in.Key, up, partWrite(up, in.Number, src.Length), in.Customer)
		if err != nil {
			return err
		}
		st, sums, err := s.copyBytes(ctx, &acct, &b, to, src, alg, in.Checksum)
		if err != nil {
			return err
		}
		defer st.close()
		if out, err = s.commitPart(ctx, acct, b, to.owner, id, in.Number, st, sums, up); err == nil {
			out.SourceVersionID = src.VersionID
		}
		return err
	})
	return out, err
}

// AbortUpload ends an upload; its parts become garbage.
func (s *Store) AbortUpload(ctx context.Context, acct Account, bucket string, key storage.Key, uploadID string) error {
	id, err := storage.ParseUploadID(uploadID)
	if err != nil {
		return err
	}
	return s.withBucket(ctx, acct, bucket, key, func(b Bucket) error {
		_, err := s.cfg.Meta.Do(ctx, b.ID, key, &metapb.RangeCommand{Op: &metapb.RangeCommand_AbortUpload{AbortUpload: &metapb.AbortUploadOp{
			Bucket: uint64(b.ID), Key: []byte(key), UploadSeq: uint64(id.Seq), UploadNonce: id.Nonce,
		}}})
		return err
	})
}

// CompleteUpload joins the named parts into an object. It reads the parts here, and the range checks that the upload
// still has the same generation, so that the command itself stays small. If a successful CompleteUpload is repeated, it
// returns the first result.
func (s *Store) CompleteUpload(ctx context.Context, acct Account, in *CompleteInput) (out *PutOutput, err error) {
	id, err := storage.ParseUploadID(in.UploadID)
	if err != nil {
		return nil, err
	}
	if err := checkOrder(in.Parts); err != nil {
		return nil, err
	}
	err = s.withBucket(ctx, acct, in.Bucket, in.Key, func(b Bucket) error {
		if err := s.refreshKey(ctx, &b, in.Key, "", RefreshNeed{Certain: conditionsPB(in.Conditions) != nil}); err != nil {
			return err
		}
		for try := 0; ; try++ {
			op, up, err := s.planComplete(ctx, b, id, in)
			if enc := up.GetAttributes().GetEncryption(); err == nil && up != nil && (in.Customer != nil || enc.GetMode() == metapb.Encryption_SSE_C && declared(up)) {
				err = checkCustomer(enc, in.Customer) // as at S3, it is required only for uploads that declared a checksum
			}
			if err == nil && up != nil {
				err = s.checkRepeated(ctx, acct, &b, in.Key, up, in.Repeated)
			}
			if err != nil {
				return err
			}
			res, err := s.do(ctx, acct, b, in.Key, nil, &metapb.RangeCommand{Op: &metapb.RangeCommand_CompleteUpload{CompleteUpload: op}})
			if errs.Is(err, errs.Conflict) && try < completeTries {
				continue // a part was uploaded after the parts were read
			}
			if err != nil {
				return err
			}
			s.storePartList(ctx, &b, in.Key, id)
			out = &PutOutput{
				ETag: res.Etag, VersionID: resultVersion(res), Checksums: res.Checksums, Modified: msTime(res.TimeMs), Size: int64(res.Size),
				Attributes: up.GetAttributes(), Encryption: up.GetAttributes().GetEncryption(),
				Lifecycle: s.rulesAt(ctx, s.current(ctx, b), 0),
			}
			return nil
		}
	})
	return out, err
}

// CompleteError names the part that CompleteUpload rejects. It wraps an error of kind InvalidPart or EntityTooSmall.
type CompleteError struct {
	CompletePart
	Size int64 // bytes of the stored part; only for EntityTooSmall
	Err  error
}

func (e *CompleteError) Error() string { return e.Err.Error() }
func (e *CompleteError) Unwrap() error { return e.Err }

func invalidPart(p CompletePart, format string, args ...any) error {
	return &CompleteError{CompletePart: p, Err: errs.Newf(errs.InvalidPart, "complete", strconv.Itoa(p.Number), format, args...)}
}

func checkOrder(parts []CompletePart) error {
	for i, p := range parts {
		if p.Number < 1 || p.Number > storage.PartNumberMax {
			return invalidPart(p, "part numbers are 1 to %d", storage.PartNumberMax)
		}
		if i > 0 && parts[i-1].Number >= p.Number {
			return errs.New(errs.InvalidPartOrder, "complete", "", "")
		}
	}
	return nil
}

// planComplete reads the upload and its parts and creates the command. up is nil if the upload no longer exists.
func (s *Store) planComplete(ctx context.Context, b Bucket, id storage.UploadID, in *CompleteInput) (op *metapb.CompleteUploadOp, up *metapb.UploadRow, err error) {
	op = &metapb.CompleteUploadOp{
		Bucket: uint64(b.ID), Key: []byte(in.Key), UploadSeq: uint64(id.Seq), UploadNonce: id.Nonce,
		Conditions: conditionsPB(in.Conditions), VersionNonce: s.cfg.Meta.Random64(), PartsDigest: partsDigest(in.Parts),
	}
	var rows []*metapb.PartRow
	err = s.viewOf(ctx, b, in.Key, func(v rangestate.Reader) (err error) {
		if up, err = clientUpload(v, b, in.Key, id); err != nil {
			return err
		}
		rows, _, err = v.Parts(b.ID, in.Key, id, 0, storage.PartNumberMax)
		return err
	})
	if errs.Is(err, errs.NoSuchUpload) {
		return op, nil, nil // perhaps already completed: the range returns the result of the first Complete, or rejects this one
	}
	if err != nil {
		return nil, nil, err
	}
	op.UploadGeneration = up.Generation
	return op, up, joinParts(op, up, rows, in)
}

// partsDigest identifies the list of parts of a Complete.
func partsDigest(parts []CompletePart) []byte {
	h := sha256.New()
	for _, p := range parts {
		fmt.Fprintf(h, "%d %s\n", p.Number, p.ETag)
	}
	return h.Sum(nil)
}

// joinParts compares the named parts with the stored ones and sets the object's parts, ETag and checksum.
func joinParts(op *metapb.CompleteUploadOp, up *metapb.UploadRow, rows []*metapb.PartRow, in *CompleteInput) error {
	if len(in.Parts) == 0 {
		return errs.New(errs.InvalidRequest, "complete", "", "You must specify at least one part")
	}
	sum := md5.New()
	joiner, err := newJoiner(up)
	if err != nil {
		return err
	}
	if t := in.ChecksumType; t != "" && t != joiner.kind {
		return errs.Newf(errs.InvalidRequest, "complete", "", "The upload was created using the %s checksum mode. The complete request must use the same checksum mode.", joiner.kind)
	}
	var total int64
	for i, want := range in.Parts {
		n, ok := slices.BinarySearchFunc(rows, want.Number, func(r *metapb.PartRow, n int) int { return int(r.Number) - n })
		if !ok || rows[n].Etag != want.ETag {
			return invalidPart(want, "part %d is missing or its ETag is another", want.Number)
		}
		row := rows[n]
		if err := joiner.checkPart(&want, row); err != nil {
			return err
		}
		if i < len(in.Parts)-1 && row.Size < storage.PartBytesMin {
			return &CompleteError{want, int64(row.Size), errs.Newf(errs.EntityTooSmall, "complete", strconv.Itoa(want.Number), "part %d has %d bytes; all but the last need %d", want.Number, row.Size, storage.PartBytesMin)}
		}
		raw, err := hex.DecodeString(row.Etag)
		if err != nil {
			return errs.Wrap(errs.Corrupt, "complete", "part etag", err)
		}
		sum.Write(raw)
		value := sumOf(row.Checksums, joiner.alg)
		if value == nil { // each part gets one when it is stored
			return errs.Newf(errs.Corrupt, "complete", strconv.Itoa(want.Number), "the part lacks the upload's checksum")
		}
		if err := joiner.Add(value, int64(row.Size)); err != nil {
			return err
		}
		total += int64(row.Size)
		op.Parts = append(op.Parts, &metapb.ManifestPart{Number: row.Number, Size: row.Size})
	}
	if in.Size != nil && *in.Size != total {
		return errs.Newf(errs.InvalidRequest, "complete", "", "The provided 'x-amz-mp-object-size' header value %d does not match what was computed: %d", *in.Size, total)
	}
	if total > storage.ObjectBytesMax {
		return errs.Newf(errs.EntityTooLarge, "complete", "", "The limit is %d bytes for an object.", int64(storage.ObjectBytesMax))
	}
	op.Etag = hex.EncodeToString(sum.Sum(nil)) + "-" + strconv.Itoa(len(in.Parts))
	op.Checksums = []*metapb.Checksum{joiner.Checksum()}
	return joiner.checkClaimed(in.Checksums, op.Checksums)
}

type partJoiner struct {
	*checksum.Joiner
	alg      metapb.ChecksumAlgorithm
	kind     string // x-amz-checksum-type
	declared bool   // the client named the algorithm when the upload began
}

// newJoiner returns what joins the checksums of the parts. An upload that declared no algorithm gets the CRC64NVME of
// the entire object, which every part has by default.
func newJoiner(up *metapb.UploadRow) (*partJoiner, error) {
	alg, full := uploadAlgorithm(up), up.GetAttributes().GetChecksumFullObject()
	if alg == metapb.ChecksumAlgorithm_CRC64NVME {
		full = true
	}
	j, err := checksum.NewJoiner(alg, full)
	if err != nil {
		return nil, err
	}
	kind := "COMPOSITE"
	if full {
		kind = "FULL_OBJECT"
	}
	return &partJoiner{j, alg, kind, declared(up)}, nil
}

// checkPart compares the checksums that a Complete contains for a part with the stored ones. For an upload with
// composite checksums, S3 requires them for each part.
func (j *partJoiner) checkPart(want *CompletePart, row *metapb.PartRow) error {
	for _, c := range want.Checksums {
		switch have := sumOf(row.Checksums, c.Algorithm); {
		case have == nil && j.declared:
			return errs.Newf(errs.BadDigest, "complete", "", "The %s you specified for part %d did not match what we received.", strings.ToLower(checksum.Name(c.Algorithm)), want.Number)
		case !bytes.Equal(have, c.Value):
			return invalidPart(*want, "the checksum of part %d is another", want.Number)
		}
	}
	if j.declared && j.kind == "COMPOSITE" && len(want.Checksums) == 0 {
		return errs.Newf(errs.InvalidRequest, "complete", "", "The upload was created using a %s checksum. The complete request must include the checksum for each part. It was missing for part %d in the request.",
			strings.ToLower(checksum.Name(j.alg)), want.Number)
	}
	return nil
}

// checkClaimed compares the object checksum that the client sent with the joined one. An upload that declared no
// algorithm has only the checksum that all objects get. Other checksums from the client are then ignored, as at S3.
func (j *partJoiner) checkClaimed(claimed, joined []*metapb.Checksum) error {
	for _, c := range claimed {
		if !j.declared && c.Algorithm != j.alg {
			continue
		}
		if v := sumOf(joined, c.Algorithm); !bytes.Equal(v, c.Value) {
			return errs.Newf(errs.BadDigest, "complete", "", "The %s you specified did not match the calculated checksum.",
				strings.ToLower(checksum.Name(c.Algorithm))).Because(errs.ChecksumMismatch)
		}
	}
	return nil
}

func uploadFromRow(b *Bucket, key storage.Key, r *metapb.UploadRow) Upload {
	return Upload{
		Key: key, ID: storage.UploadID{Seq: storage.Seq(r.Seq), Nonce: r.Nonce}.String(),
		Initiated: msTime(r.InitiatedMs), Owner: b.ownerOf(r.Owner), Attributes: r.Attributes,
	}
}

// ListParts returns one page of an upload's parts.
func (s *Store) ListParts(ctx context.Context, acct Account, in *ListPartsInput) (out *ListPartsOutput, err error) {
	id, err := storage.ParseUploadID(in.UploadID)
	if err != nil {
		return nil, err
	}
	err = s.withBucket(ctx, acct, in.Bucket, in.Key, func(b Bucket) error {
		var up *metapb.UploadRow
		var rows []*metapb.PartRow
		var more bool
		err := s.viewOf(ctx, b, in.Key, func(v rangestate.Reader) (err error) {
			if up, err = clientUpload(v, b, in.Key, id); err != nil {
				return err
			}
			rows, more, err = v.Parts(b.ID, in.Key, id, in.After, in.Max)
			return err
		})
		if err != nil {
			return err
		}
		out = &ListPartsOutput{Upload: uploadFromRow(&b, in.Key, up), Truncated: more}
		out.Upload.Lifecycle = s.rulesAt(ctx, s.current(ctx, b), 0)
		for _, r := range rows {
			out.Parts = append(out.Parts, Part{Number: int(r.Number), ETag: r.Etag, Size: int64(r.Size), Modified: msTime(r.ModifiedMs), Checksums: r.Checksums})
			out.Next = int(r.Number)
		}
		return nil
	})
	return out, err
}

// ListUploads returns one page of the bucket's uploads in progress.
//
// rclone names a folder without its slash. A caller that may list only that folder gets its uploads.
func (s *Store) ListUploads(ctx context.Context, acct Account, in *ListUploadsInput) (*ListUploadsOutput, error) {
	out, err := s.listUploads(ctx, acct, in)
	if !errs.Is(err, errs.AccessDenied) || in.Prefix == "" || strings.HasSuffix(in.Prefix, "/") || in.Delimiter != "" {
		return out, err
	}
	folder := *in
	folder.Prefix += "/"
	acct.Request.Keys = listed{acct.Request.Keys, storage.Key(folder.Prefix)}
	if out, folderErr := s.listUploads(ctx, acct, &folder); !errs.Is(folderErr, errs.AccessDenied) {
		return out, folderErr
	}
	return nil, err
}

func (s *Store) listUploads(ctx context.Context, acct Account, in *ListUploadsInput) (out *ListUploadsOutput, err error) {
	err = s.withBucket(ctx, acct, in.Bucket, "", func(b Bucket) error {
		out = &ListUploadsOutput{}
		keyAfter, idAfter := in.KeyMarker, storage.UploadID{}
		if in.UploadIDMarker != "" {
			var err error
			if idAfter, err = storage.ParseUploadID(in.UploadIDMarker); err != nil {
				return errs.New(errs.InvalidArgument, "list uploads", in.UploadIDMarker, "Invalid uploadId marker")
			}
		}
		var page rangestate.UploadPage
		full := false
		return s.eachRange(ctx, b, in.Prefix, in.Delimiter, keyAfter, func(v rangestate.Reader) (_ topology.Bounds, err error) {
			left := in.Max - len(out.Uploads) - len(out.CommonPrefixes)
			full = left == 0 && in.Max > 0
			page, err = v.ListUploads(b.ID, in.Prefix, in.Delimiter, keyAfter, idAfter.Seq, max(left, btoi(full)))
			return page.Bounds, err
		}, func() (string, bool) {
			if full {
				out.Truncated = len(page.Uploads)+len(page.CommonPrefixes) > 0
				return keyAfter, !out.Truncated
			}
			for _, u := range page.Uploads {
				if !u.Row.Imported {
					out.Uploads = append(out.Uploads, uploadFromRow(&b, u.Key, u.Row))
				}
			}
			out.CommonPrefixes = append(out.CommonPrefixes, page.CommonPrefixes...)
			if page.NextKey != "" {
				out.NextKey, keyAfter, idAfter.Seq = page.NextKey, page.NextKey, page.NextSeq
				out.NextUploadID = ""
				if n := len(page.Uploads); page.NextSeq != 0 && n > 0 {
					id := storage.UploadID{Seq: page.NextSeq}
					if last := page.Uploads[n-1].Row; !last.Imported {
						id.Nonce = last.Nonce
					}
					out.NextUploadID = id.String()
				}
			}
			out.Truncated = page.Truncated
			return keyAfter, !page.Truncated && in.Max > 0
		})
	})
	return out, err
}
