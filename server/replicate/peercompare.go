package replicate

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"cairn/cluster/rangestate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/replication"
	"cairn/server/site"
	"cairn/server/status"
)

// extrasMax limits the differences of one page for versions that only the destination has. It may have millions between
// two versions of the source.
const extrasMax = 10_000

func digestPos(d *sitepb.Digest) *metapb.VersionPos {
	return &metapb.VersionPos{Key: d.Key, Seq: d.Seq}
}

// Compare implements Destination. For a page that is equal, only its hash crosses the link.
func (p peer) Compare(ctx context.Context, src *Source, page *Page) (diffs []Difference, err error) {
	var mine, selected []*sitepb.Digest
	for _, r := range page.Rows {
		d := replication.DigestOf(r.Key, r.Row)
		if mine = append(mine, d); src.RuleFor(page, r) != nil {
			selected = append(selected, d)
		}
	}
	rules := replication.RulesTo(page.Rules, src.Destination)
	in := &sitepb.CompareRequest{After: page.After, Through: page.Through, Hash: replication.PageHash(selected)}
	next, extras := 0, 0 // next is an index in mine
	pair := func(theirs *sitepb.Digest) {
		if d, differs := differenceOf(mine[next], theirs, src.RuleFor(page, page.Rows[next]) != nil); differs {
			diffs = append(diffs, d)
		}
		next++
	}
	for more := true; more; {
		out := &sitepb.CompareResponse{}
		if err := p.link.Call(ctx, &site.Call{Bucket: p.bucket, Name: sitepb.CallCompare, In: in, Out: out}); err != nil {
			return nil, err
		}
		if out.Equal && in.Hash != nil {
			return nil, nil
		}
		for _, theirs := range out.Digests {
			at := digestPos(theirs)
			if in.After != nil && rangestate.ComparePos(at, in.After) <= 0 {
				return nil, errors.New("the site lists its versions out of order")
			}
			in.After = at
			for next < len(mine) && rangestate.ComparePos(digestPos(mine[next]), at) < 0 {
				pair(nil)
			}
			if next < len(mine) && rangestate.ComparePos(digestPos(mine[next]), at) == 0 {
				pair(theirs)
			} else if !theirs.Removed && extras < extrasMax && covers(rules, theirs.Key) {
				diffs, extras = append(diffs, difference(theirs, status.DiffersExtra, false)), extras+1
			}
		}
		more, in.Hash = out.More && len(out.Digests) > 0 && (next < len(mine) || extras < extrasMax), nil
	}
	for next < len(mine) {
		pair(nil)
	}
	return diffs, nil
}

// covers reports whether a key has the prefix of one of the rules.
func covers(rules []*metapb.ReplicationRule, key []byte) bool {
	return slices.ContainsFunc(rules, func(r *metapb.ReplicationRule) bool { return bytes.HasPrefix(key, []byte(r.GetFilter().GetPrefix())) })
}

func difference(d *sitepb.Digest, kind string, fixable bool) Difference {
	return Difference{Key: d.Key, Seq: d.Seq, VersionID: VersionID(d.Seq, d.Nonce, d.NullVersion), Kind: kind, Fixable: fixable}
}

// differenceOf compares a version with the one at the same position at the destination; nil: there is none.
func differenceOf(mine, theirs *sitepb.Digest, selected bool) (d Difference, differs bool) {
	switch {
	case mine.Removed:
		// Also if no rule sends deletions: the sites are not equal then.
		return difference(mine, status.DiffersNotDeleted, selected), theirs != nil && !theirs.Removed
	case !selected:
		return d, false
	case theirs == nil:
		return difference(mine, status.DiffersMissing, true), true
	case theirs.Removed:
		return difference(mine, status.DiffersDeleted, false), true
	case mine.Nonce != theirs.Nonce || mine.NullVersion != theirs.NullVersion || !bytes.Equal(mine.Content, theirs.Content):
		return difference(mine, status.DiffersContent, false), true
	case !bytes.Equal(mine.Properties, theirs.Properties):
		return difference(mine, status.DiffersProperties, true), true
	}
	return difference(mine, "", true), !bytes.Equal(mine.Changes, theirs.Changes)
}
