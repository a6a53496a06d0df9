package encrypt

import (
	"context"
	"slices"

	"cairn/cluster/meta/metaclient"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/storage/base/errs"
)

// Request makes cairn encrypt all unencrypted objects in a bucket, or in all buckets if name is "". If off is set,
// it stops this. If the bucket has no encryption setting yet, new objects are encrypted, too. Request returns the
// number of buckets that this concerns. Error: NoSuchBucket.
func Request(ctx context.Context, meta *metaclient.Client, name string, off bool) (buckets int, err error) {
	if name != "" {
		return 1, requestBucket(ctx, meta, name, off)
	}
	err = meta.EachBucket(ctx, func(row *metapb.SysBucket) error {
		err := requestBucket(ctx, meta, row.Name, off)
		if errs.Is(err, errs.NoSuchBucket) {
			return nil // deleted since
		}
		buckets++
		return err
	})
	return buckets, err
}

func requestBucket(ctx context.Context, meta *metaclient.Client, name string, off bool) error {
	row, err := meta.BucketNamed(ctx, name)
	if err != nil {
		return err
	}
	set := func(s *metapb.SetSetting) error {
		op := &metapb.SetBucketConfigOp{Bucket: row.Id, Setting: s}
		_, err := meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetBucketConfig{SetBucketConfig: op}})
		return err
	}
	if off {
		return set(&metapb.SetSetting{Name: objects.EncryptAllSetting, Remove: true})
	}
	if !slices.ContainsFunc(row.Settings, func(s *metapb.BucketSetting) bool { return s.Name == objects.EncryptionSetting }) {
		value, err := (&metapb.BucketEncryption{Mode: metapb.Encryption_SSE_S3}).MarshalVT()
		if err != nil {
			return err
		}
		if err := set(&metapb.SetSetting{Name: objects.EncryptionSetting, Value: value}); err != nil {
			return err
		}
	}
	return set(&metapb.SetSetting{Name: objects.EncryptAllSetting, Value: []byte("1")})
}
