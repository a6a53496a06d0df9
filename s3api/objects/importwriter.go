package objects

import (
	"cmp"
	"context"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// ImportWriter copies the data of an imported version into cairn: as a whole with Write, or with Parts and WritePart.
// Until Commit, the version stays as it is. An ImportWriter is not safe for concurrent use.
type ImportWriter struct {
	s        *Store
	bucket   Bucket
	key      storage.Key
	row      *metapb.ObjectRow
	fill     *metapb.ObjectRow
	customer *CustomerKey

	upload *metapb.UploadRow // nil: the data is written as a whole
	whole  stored            // the result of Write
}

// NewImportWriter begins to copy a version. said contains its attributes in the old store. customer is the key of a
// version with SSE-C.
func (s *Store) NewImportWriter(b *Bucket, key storage.Key, row *metapb.ObjectRow, reported *metapb.Attributes,
	customer *CustomerKey) *ImportWriter {
	return &ImportWriter{
		s: s, bucket: *b, key: key, row: row, customer: customer, fill: &metapb.ObjectRow{Size: row.Size, Attributes: proto.CloneOf(reported)},
	}
}

// encrypt decides how the copy is encrypted. What was encrypted stays so, and so does everything in a bucket that
// encrypts by default. The old store's master keys do not exist here, and its readers have no permissions for others.
func (a *ImportWriter) encrypt(ctx context.Context) (*metapb.Encryption, *sealer, error) {
	var in *EncryptionInput
	b := a.bucket
	switch {
	case a.customer != nil:
		in, b.Encryption = &EncryptionInput{Mode: metapb.Encryption_SSE_C, Customer: a.customer}, nil
	case a.fill.Attributes.GetEncryption() != nil || b.Encryption.GetMode() != metapb.Encryption_NONE:
		in = &EncryptionInput{Mode: metapb.Encryption_SSE_S3}
	}
	return a.s.encrypt(ctx, Internal(b.Owner), &b, a.key, in)
}

// Write stores all data of the version from body, which must end after it. It returns the MD5 in hex, or a random value
// for SSE-C. If it succeeds, the caller must call Close.
func (a *ImportWriter) Write(ctx context.Context, body io.Reader) (md5 string, err error) {
	enc, seal, err := a.encrypt(ctx)
	if err != nil {
		return "", err
	}
	to := target{owner: a.s.newOwner(&a.bucket, a.key, receivedWrite(a.row)), class: putClass(a.row.Attributes), seal: seal}
	st, err := a.s.writeBody(ctx, new(Internal(a.bucket.Owner)), &a.bucket, to, body, int64(a.row.Size), nil)
	if err != nil {
		return "", err
	}
	a.fill.WriteId, a.fill.Data, a.fill.Attributes.Encryption = to.owner.Write[:], st.data, enc
	a.whole = *st
	return st.etag, nil
}

// Close frees the data of Write, unless it was committed. Commit must not be called afterwards.
func (a *ImportWriter) Close() { a.whole.close() }

func (a *ImportWriter) uploadID() storage.UploadID {
	return storage.UploadID{Seq: storage.Seq(a.upload.Seq), Nonce: a.upload.Nonce}
}

// find looks for the upload of an earlier attempt, which has the nonce of the version. It returns its parts.
func (a *ImportWriter) find(ctx context.Context) (parts []*metapb.PartRow, err error) {
	err = a.s.viewOf(ctx, a.bucket, a.key, func(r rangestate.Reader) error {
		page, err := r.ListUploads(a.bucket.ID, string(a.key), "", "", 0, replicaUploadsMax)
		for _, u := range page.Uploads {
			if u.Key == a.key && u.Row.Imported && u.Row.Nonce == a.row.Nonce {
				id := storage.UploadID{Seq: storage.Seq(u.Row.Seq), Nonce: u.Row.Nonce}
				if a.upload, err = r.Upload(a.bucket.ID, a.key, id); err == nil {
					parts, _, err = r.Parts(a.bucket.ID, a.key, id, 0, storage.PartNumberMax)
				}
				break
			}
		}
		return err
	})
	return parts, err
}

// Parts starts the upload of the version's parts, or finds an interrupted one, and returns the parts that it has. Their
// ETags are what WritePart has returned.
func (a *ImportWriter) Parts(ctx context.Context) ([]*metapb.PartRow, error) {
	if parts, err := a.find(ctx); err != nil || a.upload != nil {
		return parts, err
	}
	enc, _, err := a.encrypt(ctx)
	if err != nil {
		return nil, err
	}
	w := a.s.cfg.Meta.NewWriteID()
	up := &metapb.UploadRow{
		Format: 1, Nonce: a.row.Nonce, WriteId: w[:], Owner: a.bucket.Owner, Imported: true,
		Attributes: &metapb.Attributes{StorageClass: a.row.GetAttributes().GetStorageClass(), Encryption: enc},
	}
	res, err := a.do(ctx, &metapb.RangeCommand{Op: &metapb.RangeCommand_CreateUpload{CreateUpload: &metapb.CreateUploadOp{Bucket: uint64(a.bucket.ID), Key: []byte(a.key), Row: up}}})
	if err != nil {
		return nil, err
	}
	up.Seq, a.upload = res.VersionSeq, up
	return nil, nil
}

// WritePart is like Write, for a part. Parts must have been called.
func (a *ImportWriter) WritePart(ctx context.Context, number int, body io.Reader, size int64) (*metapb.PartRow, error) {
	to, err := a.s.partTarget(ctx, Internal(a.bucket.Owner), &a.bucket, a.key, a.upload, partWrite(a.upload, number, size), a.customer)
	if err != nil {
		return nil, err
	}
	st, err := a.s.writeBody(ctx, new(Internal(a.bucket.Owner)), &a.bucket, to, body, size, nil)
	if err != nil {
		return nil, err
	}
	defer st.close()
	_, err = a.s.commitPart(ctx, Internal(a.bucket.Owner), a.bucket, to.owner, a.uploadID(), number, st, nil, a.upload)
	return &metapb.PartRow{Number: uint32(number), Size: uint64(size), Etag: st.etag}, err
}

// Abort discards the parts that were written.
func (a *ImportWriter) Abort(ctx context.Context) error {
	if a.upload == nil {
		return nil
	}
	_, err := a.do(ctx, &metapb.RangeCommand{Op: &metapb.RangeCommand_AbortUpload{AbortUpload: &metapb.AbortUploadOp{
		Bucket: uint64(a.bucket.ID), Key: []byte(a.key), UploadSeq: a.upload.Seq, UploadNonce: a.upload.Nonce,
	}}})
	if a.upload = nil; errs.Is(err, errs.NoSuchUpload) {
		return nil
	}
	return err
}

// Commit gives the version the data that was written: the whole, or these parts. Conflict: the version was removed or
// copied meanwhile.
func (a *ImportWriter) Commit(ctx context.Context, proof metapb.Origin_Proof, sums []*metapb.Checksum, parts []*metapb.PartRow) error {
	a.fill.Origin, a.fill.Checksums = &metapb.Origin{Proof: proof}, sums
	op := &metapb.AmendImportOp{Bucket: uint64(a.bucket.ID), Key: []byte(a.key), VersionSeq: a.row.Seq, WriteId: a.row.WriteId, Fill: a.fill}
	if a.upload == nil {
		_, err := a.do(ctx, &metapb.RangeCommand{Op: &metapb.RangeCommand_AmendImport{AmendImport: op}})
		return err
	}
	complete := &metapb.CompleteUploadOp{Bucket: op.Bucket, Key: op.Key, UploadSeq: a.upload.Seq, UploadNonce: a.upload.Nonce, Imported: op}
	var have []*metapb.PartRow
	err := a.s.viewOf(ctx, a.bucket, a.key, func(r rangestate.Reader) error {
		up, err := r.Upload(a.bucket.ID, a.key, a.uploadID())
		if err != nil {
			return err
		}
		complete.UploadGeneration = up.Generation
		have, _, err = r.Parts(a.bucket.ID, a.key, a.uploadID(), 0, storage.PartNumberMax)
		return err
	})
	if err != nil {
		return err
	}
	for _, p := range parts { // another node may be writing to the same upload
		i, ok := slices.BinarySearchFunc(have, p.Number, func(h *metapb.PartRow, n uint32) int { return cmp.Compare(h.Number, n) })
		if !ok || have[i].Etag != p.Etag {
			return errs.New(errs.Busy, "import", string(a.key), "a part was replaced while the version was copied")
		}
		complete.Parts = append(complete.Parts, &metapb.ManifestPart{Number: p.Number, Size: p.Size})
	}
	_, err = a.do(ctx, &metapb.RangeCommand{Op: &metapb.RangeCommand_CompleteUpload{CompleteUpload: complete}})
	if err == nil {
		a.s.storePartList(ctx, &a.bucket, a.key, a.uploadID())
	}
	return err
}

// AbortImportUploads discards the parts of all versions of a bucket whose copy was interrupted.
func (s *Store) AbortImportUploads(ctx context.Context, b *Bucket) error {
	var page rangestate.UploadPage
	var keyAfter string
	var seqAfter storage.Seq
	for more := true; more; {
		var left []*ImportWriter
		more = false
		err := s.eachRange(ctx, *b, "", "", keyAfter, func(v rangestate.Reader) (_ topology.Bounds, err error) {
			page, err = v.ListUploads(b.ID, "", "", keyAfter, seqAfter, replicaUploadsMax)
			return page.Bounds, err
		}, func() (string, bool) {
			for _, u := range page.Uploads {
				if keyAfter, seqAfter = string(u.Key), storage.Seq(u.Row.Seq); u.Row.Imported {
					left = append(left, &ImportWriter{s: s, bucket: *b, key: u.Key, upload: u.Row})
				}
			}
			more = len(page.Uploads) > 0
			return keyAfter, !more
		})
		for i := 0; i < len(left) && err == nil; i++ {
			err = left[i].Abort(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (a *ImportWriter) do(ctx context.Context, cmd *metapb.RangeCommand) (*metapb.RangeResult, error) {
	return a.s.cfg.Meta.Do(ctx, a.bucket.ID, a.key, cmd)
}
