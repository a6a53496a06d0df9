package failover

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"cairn/proto/sitepb"
	"cairn/s3api/auth/iam"
	"cairn/storage/codec/seal"
)

// sealedPrefix begins a sealed value. A plain row begins with the number of its format instead.
const sealedPrefix = "sealed:"

// itemsKey returns the key that seals the items with secrets. secret is the secret key with which the call is signed.
func itemsKey(secret string) seal.Key { return seal.Derive(secret, "cairn: secrets between sites, 1") }

func hasSecret(item *sitepb.Item) bool { return len(item.Value) > 0 && iam.IsSealedRow(item.Key) }

// sendItems makes the call "apply", and returns a problem or "" for each item.
func (s *Service) sendItems(ctx context.Context, at string, ticket uint64, items []*sitepb.Item) ([]string, error) {
	link, err := s.cfg.Sites.Link(ctx, at)
	if err != nil {
		return nil, err
	}
	key, sealed := itemsKey(link.Site.SecretKey), slices.Clone(items)
	for i, item := range items {
		if hasSecret(item) {
			sealed[i] = &sitepb.Item{Key: item.Key, Value: append([]byte(sealedPrefix), key.Seal(item.Value, item.Key)...)}
		}
	}
	out := &sitepb.ApplyResponse{}
	_, err = s.callLink(ctx, link, sitepb.CallApply, &sitepb.ApplyRequest{Store: s.self(), Ticket: ticket, Items: sealed}, out)
	if err != nil {
		return nil, err
	}
	if len(out.Problems) != len(items) {
		return nil, fmt.Errorf("site %s returned %d results for %d changes", at, len(out.Problems), len(items))
	}
	problems := make([]string, len(items))
	for i, problem := range out.Problems {
		problems[i] = string(problem)
	}
	return problems, nil
}

// openItems replaces sealed values with their content. It rejects a secret without a seal.
func openItems(items []*sitepb.Item, secret string) (err error) {
	key := itemsKey(secret)
	for _, item := range items {
		if !hasSecret(item) {
			continue
		}
		sealed, isSealed := bytes.CutPrefix(item.Value, []byte(sealedPrefix))
		if !isSealed {
			return malformedError()
		}
		if item.Value, err = key.Open(sealed, item.Key); err != nil {
			return malformedError()
		}
	}
	return nil
}
