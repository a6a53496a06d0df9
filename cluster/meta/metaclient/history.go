package metaclient

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// History returns a page of a bucket's visible and hidden versions: see rangestate.View.History. The caller continues
// after the page's Next, across ranges, until that is nil.
func (c *Client) History(ctx context.Context, q *metapb.HistoryQuery) (page *metapb.HistoryPage, err error) {
	err = c.Read(ctx, storage.BucketID(q.Bucket), storage.Key(rangestate.HistoryStart(q).Key), func(v rangestate.Reader) (err error) {
		page, err = v.History(q)
		return err
	})
	return page, err
}

// RestoreKeys hides and shows versions with as many commands as that takes, and returns a result for each entry. The
// entries must be in ascending order of their keys; their versions may be in any order. by is the requester that events
// name. A key changes atomically, unless it has more than 1000 versions to hide and show. With an error, RestoreKeys
// returns the results of the first entries.
func (c *Client) RestoreKeys(ctx context.Context, by *metapb.Requester, op *metapb.RestoreKeysOp) (results []*metapb.RangeResult, err error) {
	left := proto.CloneOf(op).Entries
	for _, e := range left {
		slices.Sort(e.Hide)
		slices.Sort(e.Show)
	}
	for len(left) > 0 {
		batch, rest := nextRestoreBatch(left)
		res, err := c.Do(ctx, storage.BucketID(op.Bucket), storage.Key(batch[0].Key), &metapb.RangeCommand{
			Requester: by,
			Op: &metapb.RangeCommand_RestoreKeys{RestoreKeys: &metapb.RestoreKeysOp{
				Bucket: op.Bucket, Entries: batch, KeepDays: op.KeepDays, KeepPublic: op.KeepPublic, AfterMs: op.AfterMs,
			}},
		})
		switch n := len(res.GetEntries()); {
		case err != nil:
			return results, err
		case n == 0 || n > len(batch):
			return results, errs.Newf(errs.Corrupt, "metadata", "result", "%d results for %d entries", n, len(batch))
		case rest != nil && res.Entries[0].Ok:
			rest.IfNewest = res.Entries[0].VersionSeq
			left[0] = rest
		default:
			results, left = append(results, res.Entries...), left[n:]
		}
	}
	return results, nil
}

// nextRestoreBatch returns the entries of the next command. If the first one is too large, it returns a part of it, and
// the rest. The newest versions to hide and to show are in the same part, so that the key's current version changes
// only once.
func nextRestoreBatch(entries []*metapb.RestoreEntry) (batch []*metapb.RestoreEntry, rest *metapb.RestoreEntry) {
	n, room := 0, rangestate.HistoryBatchMax
	for ; n < len(entries); n++ {
		if room -= len(entries[n].Hide) + len(entries[n].Show); room < 0 {
			break
		}
	}
	if n > 0 {
		return entries[:n], nil
	}
	e := entries[0]
	hide, show := len(e.Hide), rangestate.HistoryBatchMax-len(e.Hide)
	if show <= 0 {
		hide, show = min(len(e.Hide)-1, rangestate.HistoryBatchMax), 0
	}
	older := len(e.Show) - show
	part := &metapb.RestoreEntry{Key: e.Key, IfNewest: e.IfNewest, IfUnchanged: e.IfUnchanged, Hide: e.Hide[:hide], Show: e.Show[older:]}
	rest = &metapb.RestoreEntry{Key: e.Key, Hide: e.Hide[hide:], Show: e.Show[:older]}
	if len(rest.Hide) > 0 { // the current version has yet to change
		rest.IfUnchanged = e.IfUnchanged
	}
	return []*metapb.RestoreEntry{part}, rest
}

// FreeRequest selects the hidden versions that FreeHistory looks at.
type FreeRequest struct {
	Bucket storage.BucketID
	Prefix string
	Exact  bool // only the key that equals Prefix
	// PurgeThroughMS also frees the versions that were hidden up to this range time, before their end.
	PurgeThroughMS int64
	Progress       func(Freed) // called with the sums so far; may be nil
}

// Freed is what FreeHistory has done.
type Freed struct {
	Versions, Bytes int64
	// NextMS is a time before which no selected version ends, even if it is hidden later, unless the bucket's period
	// becomes shorter. It is at most a day ahead.
	NextMS int64
}

// FreeHistory frees the hidden versions whose time has ended by the store's time, across ranges. It reads all selected
// hidden rows, but proposes nothing if none is due.
func (c *Client) FreeHistory(ctx context.Context, req FreeRequest) (Freed, error) {
	now := c.Time().UnixMilli()
	freed := Freed{NextMS: now + rangestate.DayLength(encodeDay(c.cfg.HistoryDay))}
	q := &metapb.HistoryQuery{
		Bucket: uint64(req.Bucket), Prefix: []byte(req.Prefix), Exact: req.Exact, Limit: rangestate.HistoryBatchMax,
		Due: &metapb.HistoryDue{EndedMs: now, HiddenMs: req.PurgeThroughMS, DayMs: encodeDay(c.cfg.HistoryDay)},
	}
	for {
		page, err := c.History(ctx, q)
		if err != nil {
			return freed, err
		}
		res, err := c.freeRows(ctx, &req, page.Rows)
		if err != nil {
			return freed, err
		}
		freed.Versions += int64(res.Hidden)
		freed.Bytes += int64(res.Size)
		if page.NextEndMs != 0 {
			freed.NextMS = min(freed.NextMS, page.NextEndMs)
		}
		if int(res.Hidden) < len(page.Rows) { // the range's own time may be behind
			freed.NextMS = now
		}
		if req.Progress != nil {
			req.Progress(freed)
		}
		if res.More { // the range was split after the page was read
			continue
		}
		if q.After = page.Next; q.After == nil {
			return freed, nil
		}
	}
}

func (c *Client) freeRows(ctx context.Context, req *FreeRequest, rows []*metapb.KeyedRow) (*metapb.RangeResult, error) {
	if len(rows) == 0 {
		return &metapb.RangeResult{}, nil
	}
	op := &metapb.FreeHistoryOp{Bucket: uint64(req.Bucket), PurgeThroughMs: req.PurgeThroughMS}
	for _, r := range rows {
		op.Versions = append(op.Versions, &metapb.VersionPos{Key: r.Key, Seq: r.Row.GetSeq()})
	}
	return c.Do(ctx, req.Bucket, storage.Key(rows[0].Key), &metapb.RangeCommand{Op: &metapb.RangeCommand_FreeHistory{FreeHistory: op}})
}
