package core

import (
	"context"
	"slices"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/keys/encrypt"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/drive/vfsx"
)

// encryptAllSetting is the setting of a bucket that is to be encrypted completely, including its existing objects.
const encryptAllSetting = objects.EncryptAllSetting

// makeEncrypt creates the worker that encrypts existing objects.
func (c *Core) makeEncrypt(pageRows int) (*encrypt.Worker, worker.Options) {
	cfg := encrypt.Config{
		Meta: encrypt.NewStoreMeta(c.rangeRows()), Keys: c.Objects, Plane: c.Bodies, Pins: c.Pins, Cluster: c.Controller,
		BirthMS: c.Meta.NowMS, Logger: c.env.Logger, PageRows: pageRows,
	}
	return encrypt.New(cfg), worker.Options{Interval: 5 * time.Second, BackoffMax: time.Minute}
}

// EncryptAll makes cairn encrypt all unencrypted objects in a bucket, or in all buckets if name is "". If off is set,
// it stops this. If the bucket has no encryption setting yet, new objects are encrypted, too. EncryptAll returns the
// number of buckets that this concerns. Error: NoSuchBucket.
func (c *Core) EncryptAll(ctx context.Context, name string, off bool) (buckets int, err error) {
	if name != "" {
		return 1, c.encryptBucket(ctx, name, off)
	}
	err = c.Meta.EachBucket(ctx, func(row *metapb.SysBucket) error {
		err := c.encryptBucket(ctx, row.Name, off)
		if errs.Is(err, errs.NoSuchBucket) {
			return nil // deleted since
		}
		buckets++
		return err
	})
	return buckets, err
}

func (c *Core) encryptBucket(ctx context.Context, name string, off bool) error {
	row, err := c.Meta.BucketNamed(ctx, name)
	if err != nil {
		return err
	}
	set := func(s *metapb.SetSetting) error {
		_, err := c.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetBucketConfig{SetBucketConfig: &metapb.SetBucketConfigOp{Bucket: row.Id, Setting: s}}})
		return err
	}
	if off {
		return set(&metapb.SetSetting{Name: encryptAllSetting, Remove: true})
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
	return set(&metapb.SetSetting{Name: encryptAllSetting, Value: []byte("1")})
}

// encryptingHere returns the progress and the findings of this node's encryption worker.
func (c *Core) encryptingHere() (out []status.Encrypting) {
	for _, s := range c.Encrypt.Status() {
		here := &status.EncryptingNode{Ranges: s.Ranges, Uploads: s.Uploads, Erasing: s.Erasing}
		switch left := c.clearMetadataHere(); left {
		case overview.ClearAll:
		case vfsx.ClearUnknown: // earlier releases would take it for none
			here.Metadata = string(vfsx.ClearTables)
		default:
			here.Metadata = string(left)
		}
		out = append(out, status.Encrypting{
			Bucket: s.Bucket, Versions: s.Done, Bytes: s.Bytes, Failed: s.Failed, Why: s.Why, Walking: s.Walking, Node: here,
		})
	}
	return out
}

// Encrypting returns the progress of all nodes with the buckets that are to be encrypted completely, and what is left.
func (c *Core) Encrypting(ctx context.Context) []status.Encrypting {
	encrypts := map[string]bool{}
	buckets, _ := encrypt.NewStoreMeta(c.rangeRows()).ToEncrypt(ctx) // after an error, the nodes still report those that they know
	for _, b := range buckets {
		encrypts[b.Name] = !b.NoDefault
	}
	t := c.Controller.Topology()
	return overview.EncryptionLeft(t, c.looks(ctx, t), encrypts)
}
