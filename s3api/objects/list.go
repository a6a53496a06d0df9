package objects

import (
	"context"
	"strings"

	"cairn/cluster/meta/rangestate"
	"cairn/storage"
	"cairn/storage/topology"
)

// ListObjects returns one page of the bucket's current objects. It reads each range linearizably, one after another.
func (s *Store) ListObjects(ctx context.Context, acct Account, in *ListInput) (out *ListOutput, err error) {
	err = s.withBucket(ctx, acct, in.Bucket, "", func(b Bucket) error {
		return s.listRefreshed(ctx, &b, Listing{Prefix: in.Prefix, Delimiter: in.Delimiter, After: in.After, Max: in.Max}, func() (string, bool, error) {
			out = &ListOutput{}
			err := s.listObjects(ctx, b, in, out)
			return out.Next, out.Truncated, err
		})
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// listObjects fills out from the bucket's rows.
func (s *Store) listObjects(ctx context.Context, b Bucket, in *ListInput, out *ListOutput) error {
	after := in.After
	var page rangestate.Page
	full := false
	return s.eachRange(ctx, b, in.Prefix, in.Delimiter, after, func(v rangestate.Reader) (_ topology.Bounds, err error) {
		left := in.Max - len(out.Objects) - len(out.CommonPrefixes)
		full = left == 0 && in.Max > 0 // the page was full exactly at the end of the last range: check whether more follows
		page, err = v.ListCurrent(b.ID, in.Prefix, in.Delimiter, after, max(left, btoi(full)))
		return page.Bounds, err
	}, func() (string, bool) {
		if full {
			out.Truncated = len(page.Rows)+len(page.CommonPrefixes) > 0
			return after, !out.Truncated
		}
		for i := range page.Rows {
			out.Objects = append(out.Objects, objectFromRow(&b, page.Rows[i].Key, page.Rows[i].Row, false))
		}
		out.CommonPrefixes = append(out.CommonPrefixes, page.CommonPrefixes...)
		if page.Next != "" {
			out.Next, after = page.Next, page.Next
		}
		out.Truncated = page.Truncated
		return after, !page.Truncated && in.Max > 0
	})
}

// eachRange reads the ranges that can contain entries of a listing of the bucket after the given position, one after
// another. read reads a page of a range and returns the range's bounds. It may be called more than once for a page.
// Then took accepts the page, and returns the position after which to continue, and whether to continue. Ranges may
// split meanwhile, so the bounds that came with a page determine where the next one begins.
func (s *Store) eachRange(
	ctx context.Context, b Bucket, prefix, delimiter, after string, read func(rangestate.Reader) (topology.Bounds, error),
	took func() (after string, more bool),
) error {
	at := topology.Pos{Bucket: b.ID, Key: storage.Key(max(prefix, after))}
	for {
		bounds, err := s.cfg.Meta.ReadFrom(ctx, at, read)
		if err != nil {
			return err
		}
		after, more := took()
		end := bounds.End
		if !more || end.Bucket != b.ID {
			return nil
		}
		// A common prefix may span many ranges. Only the first of them must be read.
		start, ok := rangestate.ListStart(prefix, delimiter, after)
		at.Key = max(end.Key, storage.Key(start))
		if !ok || string(at.Key) > prefix && !strings.HasPrefix(string(at.Key), prefix) {
			return nil
		}
	}
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}
