package objects

import (
	"context"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// DeleteObject deletes one object or version. It succeeds even if there is nothing to delete.
func (s *Store) DeleteObject(ctx context.Context, acct Account, bucket string, item DeleteItem) (DeleteResult, error) {
	res, err := s.DeleteObjects(ctx, acct, bucket, []DeleteItem{item})
	if err != nil {
		return DeleteResult{}, err
	}
	return res[0], res[0].Err
}

// DeleteObjects deletes up to 1000 objects or versions, with one command for each range. The results are in the order
// of the items.
func (s *Store) DeleteObjects(ctx context.Context, acct Account, bucket string, items []DeleteItem) (out []DeleteResult, err error) {
	acct.Request.PerKey = true
	err = s.withBucket(ctx, acct, bucket, "", func(b Bucket) error {
		out = make([]DeleteResult, len(items))
		op := &metapb.DeleteObjectsOp{Bucket: uint64(b.ID), Owner: b.Owner}
		var sent []int // indexes of the entries in op
		for i := 0; i < len(items) && b.perKey(&acct); i++ {
			out[i].Err = s.authorize(ctx, acct.toDelete(&items[i]), &b, items[i].Key)
			if errs.Is(out[i].Err, errs.Busy) { // clients repeat a request, but not one of its keys
				return out[i].Err
			}
		}
		s.refreshKeys(ctx, &b, items, out)
		for i := range items {
			if out[i].Err != nil {
				continue
			}
			e, err := b.deleteEntry(items[i], s.cfg.Meta.Random64())
			if err != nil {
				out[i].Err = err
				continue
			}
			op.Entries = append(op.Entries, e)
			sent = append(sent, i)
		}
		if len(sent) == 0 {
			return nil
		}
		if err := s.mayWrite(ctx, &b); err != nil {
			return err
		}
		return s.commitDeletes(ctx, &acct, &b, op, func(n int, r *metapb.RangeResult, rejection error) {
			i := sent[n]
			if out[i].Err = rejection; rejection == nil {
				out[i] = deleteResult(items[i], r)
			}
		})
	})
	return out, err
}

func (b *Bucket) deleteEntry(it DeleteItem, markerNonce uint64) (*metapb.DeleteEntry, error) {
	e := &metapb.DeleteEntry{Key: []byte(it.Key), Conditions: conditionsPB(it.Conditions), MarkerNonce: markerNonce, BypassGovernance: it.Bypass}
	if it.VersionID != "" {
		id, err := b.parseVersion(it.VersionID)
		if err != nil {
			return nil, err
		}
		e.HasVersion, e.VersionSeq, e.VersionNonce, e.ForeignId = true, uint64(id.Seq), id.Nonce, id.Foreign
	}
	return e, nil
}

func deleteResult(it DeleteItem, r *metapb.RangeResult) DeleteResult {
	if !r.Ok {
		switch k := errs.Kind(r.Kind); k {
		case errs.NoSuchKey, errs.NoSuchVersion:
			if len(it.Conditions.IfMatch) == 0 {
				return DeleteResult{VersionID: it.VersionID} // nothing to delete is a success
			}
			fallthrough
		default:
			return DeleteResult{Err: errs.New(k, "delete", string(it.Key), r.Detail)}
		}
	}
	d := DeleteResult{VersionID: it.VersionID, DeleteMarker: r.DeleteMarker}
	if r.DeleteMarker {
		d.MarkerVersionID = resultVersion(r)
	}
	return d
}
