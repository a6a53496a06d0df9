package metaclient

import (
	"context"
	"strings"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/topology"
)

// surveyRows is how many rows of a bucket are read in one request.
const surveyRows = 1000

// surveyTries is how many consecutive times a page is requested, so that a long scan survives an election or a busy
// leader.
const surveyTries = 6

// Survey returns a page of a bucket's rows, wherever their range is led, and the position at which to continue, or nil
// at the end.
func (c *Client) Survey(
	ctx context.Context, q rangestate.SurveyQuery,
) (rows []rangestate.LifecycleRow, next *rangestate.LifecyclePos, err error) {
	backoff := retry.Backoff{Min: time.Second, Max: time.Minute}
	for range surveyTries {
		rows, next, err = c.surveyOnce(ctx, q)
		if k := errs.KindOf(err); err == nil || k != errs.Busy && k != errs.Unavailable && k != errs.NotLeader {
			break
		}
		if !backoff.Wait(ctx) {
			return nil, nil, ctx.Err()
		}
	}
	if q.Current && next != nil && next.Seq != 0 {
		// A key has one current version. If that version is removed in the meantime, an older one must not be listed after
		// it.
		next = &rangestate.LifecyclePos{Key: next.Key + "\x00"}
	}
	return rows, next, err
}

func (c *Client) surveyOnce(ctx context.Context, q rangestate.SurveyQuery) ([]rangestate.LifecycleRow, *rangestate.LifecyclePos, error) {
	at := topology.Pos{Bucket: q.Bucket, Key: storage.Key(q.Prefix)}
	if q.After != nil {
		at.Key = max(at.Key, q.After.Key)
	}
	q.Limit = surveyRows
	var page rangestate.SurveyPage
	bounds, err := c.ReadFrom(ctx, at, func(v rangestate.Reader) (_ topology.Bounds, err error) {
		page, err = v.Survey(&q)
		return page.Bounds, err
	})
	if err != nil || page.Next != nil {
		return page.Rows, page.Next, err
	}
	end := bounds.End
	if end == (topology.Pos{}) || end.Bucket != q.Bucket || (!strings.HasPrefix(string(end.Key), q.Prefix) && string(end.Key) > q.Prefix) {
		return page.Rows, nil, nil
	}
	return page.Rows, &rangestate.LifecyclePos{Key: end.Key}, nil
}
