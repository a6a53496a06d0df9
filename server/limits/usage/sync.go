package usage

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/sitepb"
)

// Peer reaches the store with which this one replicates as a whole: *failover.Service.
type Peer interface {
	// MirrorPeer returns the site of that store, or "", and whether this store is its secondary.
	MirrorPeer(ctx context.Context) (site string, secondary bool, err error)
	// FetchUsage calls Service.Page there.
	FetchUsage(ctx context.Context, site, after string, hash []byte) ([]*sitepb.Item, error)
}

func hashOf(page []sysstate.Identity) []byte {
	sum := sha256.New()
	for _, r := range page {
		fmt.Fprintf(sum, "%q %d %s", r.Key, len(r.Row.Value), r.Row.Value)
	}
	return sum.Sum(nil)
}

// Page returns the next rows after a key, unless they have the hash of the caller's rows.
func (s *Service) Page(ctx context.Context, after string, hash []byte) (items []*sitepb.Item, err error) {
	page, err := readPage(ctx, s.cfg.Meta, rowPrefix, after)
	if err != nil || bytes.Equal(hashOf(page), hash) {
		return nil, err
	}
	for _, r := range page {
		items = append(items, &sitepb.Item{Key: r.Key, Value: r.Row.Value})
	}
	return items, nil
}

// puller merges the other store's rows into those of this store. Both stores do that, whatever their roles are.
type puller struct {
	*Service
	site   string
	rounds int // that have succeeded in a row with that site
}

// fullPullRounds is how often all months are compared. Otherwise, only the last two are.
const fullPullRounds = 72

func (p *puller) step(ctx context.Context) error {
	site, _, err := p.cfg.Peer.MirrorPeer(ctx)
	if site != p.site {
		p.site, p.rounds = site, 0
	}
	if site == "" || err != nil {
		return err
	}
	after := p.oldestKey()
	if p.rounds%fullPullRounds != 0 {
		after = monthPrefix(monthOf(p.cfg.Now()).AddDate(0, -1, 0))
	}
	for more := true; more && err == nil; more = after != "" {
		after, err = p.pullPage(ctx, after)
	}
	if p.rounds++; err != nil {
		p.rounds = 0
	}
	return err
}

// pullPage merges the next rows after a key. It returns the last key that it has compared, or "" at the end.
func (p *puller) pullPage(ctx context.Context, after string) (last string, err error) {
	page, err := readPage(ctx, p.cfg.Meta, rowPrefix, after)
	if err != nil {
		return "", err
	}
	own := map[string][]byte{}
	for _, r := range page {
		own[r.Key], last = r.Row.Value, r.Key
	}
	items, err := p.cfg.Peer.FetchUsage(ctx, p.site, after, hashOf(page))
	if err != nil {
		return "", err
	}
	var keys []string
	theirs := map[string]*row{}
	for _, item := range items {
		if item.Key <= after || !strings.HasPrefix(item.Key, rowPrefix) {
			return "", errors.New("the other store has sent rows that were not requested")
		}
		after, last = item.Key, item.Key
		if r, damage := decode(item.Key, item.Value); damage == nil && hasNews(r, own[item.Key]) {
			keys, theirs[item.Key] = append(keys, item.Key), r
		}
	}
	return last, p.updateAll(ctx, keys, func(key string, r *row) { r.merge(theirs[key]) })
}

// hasNews reports whether a merge would change a stored row.
func hasNews(theirs *row, stored []byte) bool {
	before, damage := decode("", stored)
	merged := &row{}
	merged.merge(before)
	merged.merge(theirs)
	return damage != nil || !reflect.DeepEqual(before, merged)
}
