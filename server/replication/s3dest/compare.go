package s3dest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/server/replication/replicate"
	"cairn/server/replication/site"
	"cairn/server/status"
)

// extrasMax limits the differences of one page for keys that only the destination has.
const extrasMax = 10_000

// Compare implements replicate.Destination. A listing shows neither metadata nor tags, so every key costs a request.
// There is at most one difference for a key, even if its rows are on several pages.
func (b *bucket) Compare(ctx context.Context, src *replicate.Source, page *replicate.Page) ([]replicate.Difference, error) {
	rules := replication.RulesTo(page.Rules, src.Destination)
	var extras []replicate.Difference
	keys := page.Only
	if keys == nil {
		for _, r := range page.Rows {
			if covers(rules, string(r.Key)) {
				keys = append(keys, &metapb.VersionPos{Key: r.Key, Seq: r.Row.Seq})
			}
		}
		var err error
		if extras, err = b.extraKeys(ctx, page, rules); err != nil {
			return nil, err
		}
	}
	keys = slices.CompactFunc(slices.Clone(keys), func(x, y *metapb.VersionPos) bool { return bytes.Equal(x.Key, y.Key) })
	diffs := make([]replicate.Difference, len(keys))
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(keyConcurrency)
	for i, at := range keys {
		group.Go(func() (err error) {
			switch diffs[i], err = b.compareKey(groupCtx, src, at.Key); {
			case page.Only != nil && client.AsError(err) != nil && !isTemporary(err):
				// One key must not stop a walk. Its entry will show the error.
				diffs[i], err = replicate.Difference{Key: at.Key, Seq: at.Seq, Kind: status.DiffersMissing, Fixable: true}, nil
			case err != nil:
				err = fmt.Errorf("key %q: %w", at.Key, err)
			case page.Only != nil:
				diffs[i].Seq = at.Seq // any entry of the key sends its latest state
			case !contains(page, &metapb.VersionPos{Key: at.Key, Seq: diffs[i].Seq}):
				diffs[i].Kind = ""
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	if _, err := b.checkReachable(ctx); err != nil { // otherwise the responses were not about single keys
		return nil, err
	}
	return append(slices.DeleteFunc(diffs, func(d replicate.Difference) bool { return d.Kind == "" }), extras...), nil
}

func contains(page *replicate.Page, at *metapb.VersionPos) bool {
	return (page.After == nil || rangestate.ComparePos(page.After, at) < 0) && (page.Through == nil || rangestate.ComparePos(at, page.Through) <= 0)
}

// covers reports whether a key has the prefix of one of the rules.
func covers(rules []*metapb.ReplicationRule, key string) bool {
	return slices.ContainsFunc(rules, func(r *metapb.ReplicationRule) bool { return strings.HasPrefix(key, string(r.GetFilter().GetPrefix())) })
}

// compareKey returns how a key differs, with an empty kind if it does not. The difference names the row that decides.
func (b *bucket) compareKey(ctx context.Context, src *replicate.Source, name []byte) (d replicate.Difference, err error) {
	k, err := b.readKeyState(ctx, src, string(name))
	if err != nil {
		return d, err
	}
	act, kind := b.decide(k)
	if act == actionProperties {
		updates, err := b.propertyUpdates(ctx, k)
		if err != nil && !isWriteConflict(err) {
			return d, err
		}
		if err != nil || len(updates) > 0 {
			kind = status.DiffersProperties
		}
	}
	row := cmp.Or(k.newer, k.want, k.first, &metapb.ObjectRow{})
	if kind == status.DiffersMissing {
		row = k.want
	}
	return replicate.Difference{
		Key: name, Seq: row.Seq, VersionID: replicate.VersionID(row.Seq, row.Nonce, row.NullVersion), Kind: kind, Fixable: act != actionNone,
		Permanent: k.permanent,
	}, nil
}

// list calls visit for the keys that q selects, until it returns false.
func (b *bucket) list(ctx context.Context, q client.ListQuery, visit func(key string) bool) error {
	get := func(query string, out *client.ListResult) error {
		_, err := b.doXML(ctx, &site.Request{Method: http.MethodGet, Query: query}, out)
		if name := out.XMLName.Local; err == nil && name != "ListBucketResult" {
			return fmt.Errorf("the site's response is not an S3 document: check its endpoint (the listing begins with <%s>)", name)
		}
		return err
	}
	q.OmitEmptyPrefix = true
	for e, err := range client.List(q, get) {
		if err != nil || !e.Folder && !visit(e.Key) {
			return err
		}
	}
	return nil
}

// extraKeys returns the keys within a page and the rules' prefixes that only the destination has.
func (b *bucket) extraKeys(ctx context.Context, page *replicate.Page, rules []*metapb.ReplicationRule) (diffs []replicate.Difference, err error) {
	known := map[string]bool{}
	for _, r := range page.Rows {
		known[string(r.Key)] = true
	}
	after, through := string(page.After.GetKey()), string(page.Through.GetKey())
	visit := func(key string) bool {
		if page.Through != nil && key > through {
			return false
		}
		if !known[key] && covers(rules, key) {
			diffs = append(diffs, replicate.Difference{Key: []byte(key), Kind: status.DiffersExtra})
		}
		return len(diffs) < extrasMax
	}
	if page.After.GetSeq() == math.MaxUint64 && !known[after] && b.supportsKey(after) { // the page includes this key
		if r, err := b.head(ctx, after); err != nil {
			return nil, err
		} else if r != nil {
			visit(after)
		}
	}
	if page.Through != nil && after == through {
		return diffs, nil
	}
	query := client.ListQuery{After: client.Position{Key: after}}
	err = b.list(ctx, query, func(key string) bool { return key <= after || visit(key) })
	return diffs, err
}
