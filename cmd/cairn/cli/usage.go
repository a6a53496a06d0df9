package cli

import (
	"context"

	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/terminal"
)

type usageCmd struct {
	Flags  adminFlags `embed:""`
	Bucket string     `arg:"" optional:"" name:"bucket" help:"Only this bucket."`
	JSON   bool       `name:"json" help:"Print lines of JSON, for programs: one for each bucket, then the totals."`
}

// Help is shown under the usage line.
func (usageCmd) Help() string {
	return `Connects to the server's admin address with the root credentials. Any node reports for the whole store. Buckets are sorted by creation time.

This is fast even for large stores, because cairn keeps counters. Bytes on drives are estimated from the storage classes; the last line shows the measured value. Early GB-days count data that was deleted, overwritten or moved before its minimum storage duration. Restored bytes were retrieved from archive classes. Both are counted from the creation of the bucket.`
}

// Run is called by kong.
func (u *usageCmd) Run(ctx context.Context, d Deps) error {
	client, err := u.Flags.client(d)
	if err != nil {
		return err
	}
	if u.JSON {
		enc := terminal.NewEncoder(d.Stdout)
		total, err := admin.GetUsage.Call(ctx, client, u.Bucket, func(b *status.BucketUsage) error {
			return enc.Encode(map[string]any{"bucket": b})
		})
		if err != nil {
			return explain(client, err)
		}
		return enc.Encode(map[string]any{"total": &total})
	}
	begun := false
	total, err := admin.GetUsage.Call(ctx, client, u.Bucket, func(b *status.BucketUsage) error {
		if !begun {
			begun = true
			status.UsageHeader(d.Stdout)
		}
		b.Print(d.Stdout)
		return nil
	})
	if err != nil {
		return explain(client, err)
	}
	if u.Bucket == "" {
		total.Print(d.Stdout)
	}
	return nil
}
