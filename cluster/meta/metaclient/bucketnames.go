package metaclient

import (
	"context"
	"fmt"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// BucketNamed returns a bucket's row from the system group. NoSuchBucket: the bucket does not exist, or is still being
// created.
func (c *Client) BucketNamed(ctx context.Context, name string) (row *metapb.SysBucket, err error) {
	err = c.System(ctx, func(r sysstate.Reader) (err error) {
		row, err = r.BucketByName(name)
		return err
	})
	if err == nil && row.State == metapb.BucketState_BUCKET_CREATING {
		err = errs.New(errs.NoSuchBucket, "bucket", name, "")
	}
	return row, err
}

// BucketNames returns a function that finds the name of a bucket by its ID. Without a name, it returns the ID.
func (c *Client) BucketNames(ctx context.Context) func(storage.BucketID) string {
	return func(id storage.BucketID) string {
		name := fmt.Sprint(uint64(id))
		_ = c.System(ctx, func(r sysstate.Reader) error {
			row, err := r.BucketByID(id)
			if err == nil {
				name = row.Name
			}
			return err
		})
		return name
	}
}

// bucketsPage is the number of buckets that EachBucket reads at a time.
const bucketsPage = 64

// EachBucket calls fn with every bucket, without the fields that may be long.
func (c *Client) EachBucket(ctx context.Context, fn func(*metapb.SysBucket) error) error {
	for after := storage.BucketID(0); ; {
		var page []*metapb.SysBucket
		err := c.Configuration(ctx, func(r sysstate.Reader) (err error) {
			page, err = r.AllBuckets(after, bucketsPage)
			return err
		})
		if err != nil || len(page) == 0 {
			return err
		}
		for _, b := range page {
			if err := fn(b); err != nil {
				return err
			}
		}
		after = storage.BucketID(page[len(page)-1].Id)
	}
}
