package core

import (
	"context"
	"time"

	"cairn/server/keys/encrypt"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/base/worker"
	"cairn/storage/drive/vfsx"
)

// makeEncrypt creates the worker that encrypts existing objects.
func (c *Core) makeEncrypt(pageRows int) (*encrypt.Worker, worker.Options) {
	cfg := encrypt.Config{
		Meta: encrypt.NewStoreMeta(c.rangeRows()), Keys: c.Objects, Plane: c.Bodies, Pins: c.Pins, Cluster: c.Controller,
		BirthMS: c.Meta.NowMS, Logger: c.env.Logger, PageRows: pageRows,
	}
	return encrypt.New(cfg), worker.Options{Interval: 5 * time.Second, BackoffMax: time.Minute}
}

// EncryptAll is encrypt.Request for this store.
func (c *Core) EncryptAll(ctx context.Context, name string, off bool) (buckets int, err error) {
	return encrypt.Request(ctx, c.Meta, name, off)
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
