package metaclient

import (
	"cmp"
	"context"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Versions returns up to limit versions, delete markers and tombstones of a bucket after one position and through
// another one, across ranges; nil is the bucket's start or end. If more is true, there is at least one row, and others
// may follow.
func (c *Client) Versions(ctx context.Context, b storage.BucketID, after, through *metapb.VersionPos, limit int) (rows []*metapb.KeyedRow, more bool, err error) {
	for {
		var page *metapb.VersionsPage
		err := c.Read(ctx, b, storage.Key(after.GetKey()), func(v rangestate.Reader) (err error) {
			page, err = v.Versions(&metapb.VersionsQuery{Bucket: uint64(b), After: after, Through: through, Limit: uint32(limit - len(rows))})
			return err
		})
		if err != nil {
			return nil, false, err
		}
		rows = append(rows, page.Rows...)
		switch {
		case !page.More && page.NextKey == nil:
			return rows, false, nil
		case len(rows) >= limit:
			return rows, true, nil
		case page.More:
			last := rows[len(rows)-1]
			after = &metapb.VersionPos{Key: last.Key, Seq: last.Row.Seq}
		default:
			after = rangestate.Before(page.NextKey)
		}
	}
}

// ReadAll calls read for the group of every range of a bucket, or of the store if b is 0, in the order of their keys.
// It reads each range's bounds after read, and continues at their end. So a range that is split off meanwhile is not
// missed. If ranges are merged meanwhile, ReadAll starts over. It calls begin before each pass.
func (c *Client) ReadAll(ctx context.Context, b storage.BucketID, begin func(), read func(topology.GroupID) error) error {
	return c.Pass(ctx, func() error {
		begin()
		return c.readAll(ctx, b, read)
	})
}

// readAll is one pass of ReadAll. It returns Gone if a merge may have moved something behind it or into a second view.
func (c *Client) readAll(ctx context.Context, b storage.BucketID, read func(topology.GroupID) error) error {
	known, seen := c.AllRanges(), map[topology.GroupID]bool{}
	first := topology.Pos{Bucket: b}
	for at := first; ; {
		info, err := c.rangeAt(ctx, at)
		if err != nil {
			return err
		}
		g := topology.GroupID(info.Descriptor.Group)
		if err := read(g); err != nil {
			return err
		}
		after, err := c.rangeAt(ctx, info.Bounds.Start)
		if err != nil {
			return err
		}
		if at != first && info.Bounds.Start != at || after.Descriptor.Group != uint64(g) || after.Descriptor.Absorbed != info.Descriptor.Absorbed {
			return errMerged(g)
		}
		seen[g] = true
		if at = after.Bounds.End; at == (topology.Pos{}) || (b != 0 && at.Bucket != b) {
			break
		}
	}
	for _, r := range known { // a later split may have put another range in the very place of a merged one
		if start := r.Bounds.Start; !seen[r.ID] && (b == 0 || start.Bucket == b) {
			return c.retry(ctx, func(context.Context) error { return cmp.Or(c.checkNotMerged(r.ID), errUnpublished()) })
		}
	}
	return nil
}

func errUnpublished() error {
	return errs.New(errs.Unavailable, "metadata", "", "the topology does not show a merge of ranges yet")
}

// rangeAt returns the range that contains a position.
func (c *Client) rangeAt(ctx context.Context, at topology.Pos) (info rangestate.Info, err error) {
	err = c.Read(ctx, at.Bucket, at.Key, func(v rangestate.Reader) (err error) {
		if err = v.Check(at); err == nil {
			info, err = v.Info()
		}
		return err
	})
	return info, err
}
