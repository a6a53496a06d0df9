package objects

import (
	"context"
	"io"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// replicaUploadsMax is how many uploads of a key are searched for an interrupted transfer.
const replicaUploadsMax = 1000

// receivingUpload is Reader.Upload for the uploads of replicas.
func (s *Store) receivingUpload(r rangestate.Reader, b Bucket, key storage.Key, id storage.UploadID) (*metapb.UploadRow, error) {
	up, err := r.Upload(b.ID, key, id)
	if err == nil && !up.Imported {
		return nil, errs.New(errs.NoSuchUpload, "replica", string(key), "")
	}
	return up, err
}

// replicaUpload adds the upload for a multipart object from another site to out. The upload has the nonce of the
// version, so a later attempt finds it and continues with the missing parts.
func (s *Store) replicaUpload(ctx context.Context, acct Account, b Bucket, v *sitepb.Version, row *metapb.ObjectRow, out *sitepb.Result) error {
	key := storage.Key(v.Key)
	id := storage.UploadID{Nonce: row.Nonce}
	err := s.viewOf(ctx, b, key, func(r rangestate.Reader) error {
		page, err := r.ListUploads(b.ID, string(key), "", "", 0, replicaUploadsMax)
		for _, u := range page.Uploads {
			if u.Key != key || u.Row.Nonce != id.Nonce || !u.Row.Imported {
				continue
			}
			id.Seq, out.Parts = storage.Seq(u.Row.Seq), nil
			parts, _, err := r.Parts(b.ID, key, id, 0, storage.PartNumberMax)
			for _, p := range parts {
				out.Parts = append(out.Parts, p.Number)
			}
			return err
		}
		return err
	})
	if err == nil && id.Seq == 0 {
		var enc *metapb.Encryption
		if enc, _, err = s.encrypt(ctx, acct, &b, key, s.replicaEncryption(acct, &b, v)); err != nil {
			return err
		}
		w := s.cfg.Meta.NewWriteID()
		var res *metapb.RangeResult
		res, err = s.commit(ctx, &acct, &b, key, nil, &metapb.RangeCommand{Op: &metapb.RangeCommand_CreateUpload{CreateUpload: &metapb.CreateUploadOp{
			Bucket: uint64(b.ID), Key: v.Key,
			Row: &metapb.UploadRow{
				Format: 1, Nonce: id.Nonce, WriteId: w[:], Owner: b.Owner, Imported: true,
				Attributes: &metapb.Attributes{StorageClass: row.Attributes.StorageClass, Encryption: enc},
			},
		}}})
		id.Seq = storage.Seq(res.GetVersionSeq())
	}
	out.Upload = id.String()
	return err
}

// PutReplicaPart stores a part of a multipart object from another site. body must end after its data.
func (s *Store) PutReplicaPart(ctx context.Context, acct Account, bucket string, in *sitepb.PartRequest, body io.Reader) error {
	id, err := storage.ParseUploadID(in.GetUpload())
	if err != nil {
		return err
	}
	key, part := storage.Key(in.Key), in.GetPart()
	if part.GetNumber() == 0 || part.Number > storage.PartNumberMax || part.Size > storage.PutBytesMax || !replication.ValidETag(part.Etag) || !replication.ValidChecksums(part.Checksums) {
		return errs.New(errs.InvalidArgument, "replica", "", "malformed part")
	}
	return s.withBucket(ctx, acct.toReplicate(nil), bucket, key, func(b Bucket) error {
		var up *metapb.UploadRow
		err := s.viewOf(ctx, b, key, func(r rangestate.Reader) (err error) {
			up, err = s.receivingUpload(r, b, key, id)
			return err
		})
		if err != nil {
			return err
		}
		to, err := s.partTarget(ctx, acct, &b, key, up, partWrite(up, int(part.Number), int64(part.Size)), nil)
		if err != nil {
			return err
		}
		to.keepsETag = true
		st, err := s.writeBody(ctx, &acct, &b, to, newReplicaBody(body, part.Checksums), int64(part.Size), nil)
		if err != nil {
			return err
		}
		defer st.close()
		st.etag = part.Etag
		_, err = s.commitPart(ctx, acct, b, to.owner, id, int(part.Number), st, part.Checksums, up)
		return err
	})
}

// CompleteReplica turns the parts of an upload into a multipart object from another site.
func (s *Store) CompleteReplica(ctx context.Context, acct Account, bucket string, in *sitepb.CompleteRequest) (out *sitepb.Result, err error) {
	id, err := storage.ParseUploadID(in.GetUpload())
	if err != nil {
		return nil, err
	}
	v := in.GetVersion()
	key := storage.Key(v.GetKey())
	err = s.withReplica(ctx, acct, bucket, v, func(b Bucket, row *metapb.ObjectRow, rights *metapb.ReplicaRights) error {
		op := &metapb.CompleteUploadOp{Bucket: uint64(b.ID), Key: v.Key, UploadSeq: uint64(id.Seq), UploadNonce: id.Nonce, Replica: row, ReplicaRights: rights}
		var up *metapb.UploadRow
		var etags []string
		err := s.viewOf(ctx, b, key, func(r rangestate.Reader) (err error) {
			if up, err = s.receivingUpload(r, b, key, id); err != nil {
				return err
			}
			parts, _, err := r.Parts(b.ID, key, id, 0, storage.PartNumberMax)
			op.UploadGeneration, op.Parts, etags = up.Generation, nil, nil
			for _, p := range parts {
				op.Parts = append(op.Parts, &metapb.ManifestPart{Number: p.Number, Size: p.Size})
				etags = append(etags, p.Etag)
			}
			return err
		})
		if err != nil {
			return err
		}
		foreign := len(op.Parts) > int(v.Parts) || len(etags) == len(in.Etags) && !slices.Equal(etags, in.Etags)
		if foreign && id.Nonce == row.Nonce { // the sender would skip these parts in every attempt
			if err := s.abort(ctx, b, key, up); err != nil {
				return err
			}
		}
		if foreign || id.Nonce != row.Nonce || len(op.Parts) != int(v.Parts) {
			return errs.New(errs.InvalidPart, "replica", string(key), "the upload does not have the parts of the version")
		}
		out, err = replicaResult(s.do(ctx, acct, b, key, nil, &metapb.RangeCommand{Op: &metapb.RangeCommand_CompleteUpload{CompleteUpload: op}}))
		if err == nil {
			s.storePartList(ctx, &b, key, id)
		}
		return err
	})
	return out, err
}
