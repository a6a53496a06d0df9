package failover

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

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
//
// A release before 0.5.0 rejects sealed items as unreadable, and applies the others. Anyone on a network without TLS
// can forge that response, so there only the operator can allow a second attempt without the seal.
func (s *Service) sendItems(ctx context.Context, at string, ticket uint64, items []*sitepb.Item) ([]string, error) {
	link, err := s.cfg.Sites.Link(ctx, at)
	if err != nil {
		return nil, err
	}
	send := func(items []*sitepb.Item) ([]string, error) {
		out := &sitepb.ApplyResponse{}
		_, err := s.callLink(ctx, link, sitepb.CallApply, &sitepb.ApplyRequest{Store: s.self(), Ticket: ticket, Items: items}, out)
		if err == nil && len(out.Problems) != len(items) {
			err = fmt.Errorf("site %s returned %d results for %d changes", at, len(out.Problems), len(items))
		}
		var problems []string
		for _, problem := range out.Problems {
			problems = append(problems, string(problem))
		}
		return problems, err
	}
	key, sealed := itemsKey(link.Site.SecretKey), slices.Clone(items)
	for i, item := range items {
		if hasSecret(item) {
			sealed[i] = &sitepb.Item{Key: item.Key, Value: append([]byte(sealedPrefix), key.Seal(item.Value, item.Key)...)}
		}
	}
	problems, err := send(sealed)
	if err != nil {
		return nil, err
	}
	for i, item := range items {
		if problems[i] == "" || !hasSecret(item) {
			continue
		}
		if s.cfg.MaySendSecrets || strings.HasPrefix(strings.ToLower(link.Site.Endpoint), "https:") {
			return send(items)
		}
		problems[i] += ". Without TLS, a release before 0.5.0 gets keys and passwords only if this store runs with --legacy-auth=send"
	}
	return problems, nil
}

// openItems replaces sealed values with their content. Those of a release before 0.5.0 are plain.
func openItems(items []*sitepb.Item, secret string) (err error) {
	key := itemsKey(secret)
	for _, item := range items {
		sealed, isSealed := bytes.CutPrefix(item.Value, []byte(sealedPrefix))
		if !isSealed || !hasSecret(item) {
			continue
		}
		if item.Value, err = key.Open(sealed, item.Key); err != nil {
			return malformedError()
		}
	}
	return nil
}
