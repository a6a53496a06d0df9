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
