package settings

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"

	"cairn/s3api/auth/sigv4"
	"cairn/server/replication/site"
	"cairn/storage/base/errs"
)

const kindQuota = "quota"

// Quota sets the quota of a bucket, unless it has one in cairn. Call it when the import ends: until then, the usage
// includes incomplete copies.
func (c *Importer) Quota(ctx context.Context, link *site.Link, name string) ([]Item, error) {
	b, err := c.bucket(ctx, link, name, true)
	if err != nil || !b.exists {
		return nil, err
	}
	err = b.importQuota(ctx)
	return b.items, err
}

func (b *bucketImport) importQuota(ctx context.Context) error {
	if b.product != MinIO {
		return nil
	}
	const path = "minio/admin/v3/get-bucket-quota"
	doc, refused, err := adminGet(ctx, b.link, path, "bucket="+sigv4.EscapeQuery(b.name))
	var q struct {
		Quota, Size uint64
		QuotaType   string
	}
	switch {
	case err != nil:
		return err
	case refused == adminDenied(path):
		b.note(kindQuota, Skipped, "it may have a quota, which the credentials cannot read: allow admin:GetBucketQuota")
		return nil
	case refused != "" || json.Unmarshal(doc, &q) != nil:
		why := cmp.Or(refused, "cairn does not understand the old store's response")
		b.note(kindQuota, Skipped, "it may have a quota, but "+why+": if it has one, set it in cairn")
		return nil
	}
	size := int64(min(cmp.Or(q.Size, q.Quota), math.MaxInt64))
	if size == 0 {
		return nil
	}
	own, err := b.cfg.Quotas.BucketSize(ctx, b.name)
	switch {
	case err != nil && !errs.Is(err, errs.NoSuchBucket):
		return err
	case q.QuotaType != "hard":
		b.note(kindQuota, Skipped, fmt.Sprintf("its quota of %d bytes is not a hard one, so MinIO rejects no uploads either", size))
		return nil
	case own != 0 && own != size:
		b.note(kindQuota, Kept, fmt.Sprintf("cairn already has another quota than the old store's %d bytes", size))
		return nil
	case b.apply && own == 0:
		err := b.cfg.Quotas.SetBucketSize(ctx, b.name, size)
		if errs.Is(err, errs.NotImplemented) || errs.Is(err, errs.InvalidRequest) {
			b.note(kindQuota, Skipped, fmt.Sprintf("its quota of %d bytes cannot be set: %s", size, errs.Message(err)))
			return nil
		} else if err != nil {
			return err
		}
	}
	b.items = append(b.items, Item{Kind: kindQuota, Name: b.name, Outcome: Imported, quota: size})
	return nil
}

// ExceededQuotas returns a warning if the items of a bucket contain a quota below its size. MinIO notices that late.
func ExceededQuotas(items []Item, size int64) (warnings []Item) {
	for _, it := range items {
		if it.quota != 0 && size > it.quota {
			why := fmt.Sprintf("the bucket has %d bytes, and its quota is %d: after the import, it accepts no more data", size, it.quota)
			warnings = append(warnings, importedItem(kindQuota, it.Name, why))
		}
	}
	return warnings
}
