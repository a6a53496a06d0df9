package objects

import (
	"context"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// abandonPage is how many uploads are read at a time to be aborted.
const abandonPage = 1000

// abandonUploads aborts the uploads of a bucket that is being deleted and has no versions. Listings do not show
// uploads, and at S3 they do not prevent the deletion of a bucket either.
func (s *Store) abandonUploads(ctx context.Context, b Bucket) error {
	some := false
	err := s.eachRange(ctx, b, "", "", "", func(v rangestate.Reader) (topology.Bounds, error) {
		page, err := v.ListVersions(b.ID, "", "", "", nil, 1)
		some = some || len(page.Rows) > 0
		return page.Bounds, err
	}, func() (string, bool) { return "", !some })
	if err != nil || some {
		return err
	}
	for more := true; more; {
		var page []rangestate.UploadItem
		err := s.eachRange(ctx, b, "", "", "", func(v rangestate.Reader) (topology.Bounds, error) {
			p, err := v.ListUploads(b.ID, "", "", "", 0, abandonPage)
			page = p.Uploads
			return p.Bounds, err
		}, func() (string, bool) { return "", len(page) == 0 })
		if err != nil {
			return err
		}
		for _, u := range page {
			if err := s.abort(ctx, b, u.Key, u.Row); err != nil {
				return err
			}
		}
		more = len(page) > 0
	}
	return nil
}

func (s *Store) abort(ctx context.Context, b Bucket, key storage.Key, up *metapb.UploadRow) error {
	_, err := s.cfg.Meta.Do(ctx, b.ID, key, &metapb.RangeCommand{Op: &metapb.RangeCommand_AbortUpload{AbortUpload: &metapb.AbortUploadOp{
		Bucket: uint64(b.ID), Key: []byte(key), UploadSeq: up.Seq, UploadNonce: up.Nonce,
	}}})
	if errs.Is(err, errs.NoSuchUpload) { // its client has ended it
		return nil
	}
	return err
}
