package core

import (
	"context"

	"cairn/s3api/kms"
	"cairn/s3api/objects"
)

// objectKeys implements objects.Keys with the store's keys.
type objectKeys struct{ *kms.Service }

// Find implements objects.Keys.
func (k objectKeys) Find(ctx context.Context, who objects.Account, action, master string) (string, error) {
	return k.Service.Find(ctx, kms.Caller{Account: who.ID, Identity: who.Identity, Action: action, Keys: who.Request.Keys, Internal: who.IsInternal()}, master)
}
