package replicate

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/server/replication/site"
	"cairn/server/status"
)

// extrasMax limits the differences of one page for versions that only the destination has. It may have millions between
// two versions of the source.
const extrasMax = 10_000

func digestPos(d *sitepb.Digest) *metapb.VersionPos {
	return &metapb.VersionPos{Key: d.Key, Seq: d.Seq}
}

// CompareCall makes the call "compare" for a bucket of another cairn store.
type CompareCall func(context.Context, *sitepb.CompareRequest) (*sitepb.CompareResponse, error)

func (p peer) compare(ctx context.Context, in *sitepb.CompareRequest) (*sitepb.CompareResponse, error) {
	out := &sitepb.CompareResponse{}
	return out, p.link.Call(ctx, &site.Call{Bucket: p.bucket, Name: sitepb.CallCompare, In: in, Out: out})
}

// digestMatcher pairs a page of this site's digests with those of another site.
type digestMatcher struct {
	mine []*sitepb.Digest
	// pair is called for each position that one of the sites has, in their order. i is an index in mine, or -1. It returns
	// whether it wants the positions after the last of mine.
	pair func(i int, theirs *sitepb.Digest) bool
	last *sitepb.CompareResponse
}

// run calls pair, unless the other site's page has the hash in the request.
func (p *digestMatcher) run(ctx context.Context, call CompareCall, in *sitepb.CompareRequest) (equal bool, err error) {
	next, wanted := 0, true
	for more := true; more; {
		if p.last, err = call(ctx, in); err != nil {
			return false, err
		}
		if p.last.Equal && in.Hash != nil {
			return true, nil
		}
		for _, theirs := range p.last.Digests {
			at := digestPos(theirs)
			if in.After != nil && rangestate.ComparePos(at, in.After) <= 0 {
				return false, errors.New("the site lists its versions out of order")
			}
			in.After = at
			for ; next < len(p.mine) && rangestate.ComparePos(digestPos(p.mine[next]), at) < 0; next++ {
				p.pair(next, nil)
			}
			if next < len(p.mine) && rangestate.ComparePos(digestPos(p.mine[next]), at) == 0 {
				p.pair(next, theirs)
				next++
			} else {
				wanted = p.pair(-1, theirs)
			}
		}
		more, in.Hash = p.last.More && len(p.last.Digests) > 0 && (next < len(p.mine) || wanted), nil
	}
	for ; next < len(p.mine); next++ {
		p.pair(next, nil)
	}
	return false, nil
}

// Compare implements Destination. For a page that is equal, only its hash crosses the link.
func (p peer) Compare(ctx context.Context, src *Source, page *Page) (diffs []Difference, err error) {
	in := &sitepb.CompareRequest{After: page.After, Through: page.Through, Detail: sitepb.Detail_DETAIL_FULL}
	if page.Exact {
		in.Detail = sitepb.Detail_DETAIL_EXACT
	}
	pairs := &digestMatcher{}
	if pairs.mine, err = src.objects.Digests(ctx, src.Bucket, src.Name, page.Rows, in.Detail); err != nil {
		return nil, err
	}
	rules, extras := replication.RulesTo(page.Rules, src.Destination), 0
	ownExpiries := !page.Exact && !src.standby && !slices.ContainsFunc(rules, isMirrorRule)
	keepsCopies := !page.strict && ownExpiries // a site that can take over would show them to clients again
	expected := func(r *metapb.KeyedRow) bool {
		if ownExpiries && replication.IsExpiry(r.Row) {
			return false
		}
		return page.Exact || src.RuleFor(page, r) != nil || replication.OmitsKMS(page.Rules, src.Destination, r.Key, r.Row)
	}
	var hashed []*sitepb.Digest
	for i, r := range page.Rows {
		if expected(r) {
			hashed = append(hashed, pairs.mine[i])
		}
	}
	in.Hash = replication.PageHash(hashed)
	page.otherKeys = map[int]keyPair{}
	pairs.pair = func(i int, theirs *sitepb.Digest) bool {
		if i < 0 {
			isExtra := !theirs.Removed && !(ownExpiries && theirs.Expired)
			if isExtra && extras < extrasMax && (page.Exact || covers(rules, theirs.Key)) {
				diffs, extras = append(diffs, difference(theirs, status.DiffersExtra, false)), extras+1
			}
			return extras < extrasMax
		}
		mine, rule := pairs.mine[i], src.RuleFor(page, page.Rows[i])
		if !mine.Removed && !expected(page.Rows[i]) {
			return true
		}
		sync := page.Rows[i].Row.GetSync()
		if keepsCopies && isKeptCopy(mine, theirs, sync.GetReplica()) {
			diffs = append(diffs, difference(mine, Kept, false))
			return true
		}
		if theirs.GetKmsKey() != mine.KmsKey && (theirs != nil || rule.GetKmsKey() != "") {
			page.otherKeys[i] = keyPair{mine.KmsKey, theirs.GetKmsKey()}
		}
		if theirs != nil {
			ignoreUnsentDetails(mine, theirs, rule, pairs.last, page.Exact)
			if sync.GetReplica() { // only the other site knows whether its rule has named the key here
				theirs.KmsKey = mine.KmsKey
			}
		}
		if d, differs := differenceOf(mine, theirs, rule != nil); differs {
			// A version that was kept against an expiry overrules its tombstone.
			d.Fixable = d.Fixable || d.Kind == status.DiffersDeleted && rule != nil && sync.GetKeptAt() != 0
			diffs = append(diffs, d)
		}
		return true
	}
	if _, err := pairs.run(ctx, p.compare, in); err != nil {
		return nil, err
	}
	return diffs, nil
}

// isKeptCopy reports whether one site has a version that a lifecycle rule has removed at the other one. It is a gap
// instead if the destination has expired its copy of a version that was written here.
func isKeptCopy(mine, theirs *sitepb.Digest, mineIsReplica bool) bool {
	switch {
	case theirs == nil || mine.Removed == theirs.Removed:
		return false
	case mine.Removed:
		return mine.Expired
	}
	return theirs.Expired && mineIsReplica
}

// ignoreUnsentDetails gives the destination's digest the details of mine that the destination need not have.
func ignoreUnsentDetails(mine, theirs *sitepb.Digest, rule *metapb.ReplicationRule, from *sitepb.CompareResponse, exact bool) {
	if mine.NullVersion && !exact { // it has an ID there if the destination has a later null version
		theirs.NullVersion = true
	}
	if rule.GetKmsKey() != "" {
		theirs.KmsKey = mine.KmsKey
	}
	private := theirs.Owner == "" && len(theirs.Acl) == 0
	if private && !exact && (from.IgnoresAcls || rule.GetOwnerOverride()) {
		theirs.Owner, theirs.Acl = mine.Owner, mine.Acl
	}
}

// covers reports whether a key has the prefix of one of the rules.
func covers(rules []*metapb.ReplicationRule, key []byte) bool {
	return slices.ContainsFunc(rules, func(r *metapb.ReplicationRule) bool { return bytes.HasPrefix(key, []byte(r.GetFilter().GetPrefix())) })
}

func difference(d *sitepb.Digest, kind string, fixable bool) Difference {
	return Difference{Key: d.Key, Seq: d.Seq, VersionID: VersionID(d.Seq, d.Nonce, d.NullVersion), Kind: kind, Fixable: fixable, changes: d.Changes}
}

// differenceOf compares a version with the one at the same position at the destination; nil: there is none. selected
// means that a rule sends it.
func differenceOf(mine, theirs *sitepb.Digest, selected bool) (d Difference, differs bool) {
	switch {
	case mine.Removed:
		// Also if no rule sends deletions: the sites are not equal then.
		return difference(mine, status.DiffersNotDeleted, selected), theirs != nil && !theirs.Removed
	case theirs != nil && mine.Nonce != theirs.Nonce: // another version, as with the counters of earlier formats
		return differenceOf(mine, nil, selected)
	case theirs == nil && !selected:
		return difference(mine, status.DiffersOmitted, false), true
	case theirs == nil:
		return difference(mine, status.DiffersMissing, true), true
	case theirs.Removed:
		return difference(mine, status.DiffersDeleted, false), true
	case !bytes.Equal(mine.Content, theirs.Content) || !bytes.Equal(mine.Parts, theirs.Parts):
		return difference(mine, status.DiffersContent, false), true
	case !bytes.Equal(mine.Properties, theirs.Properties) || !bytes.Equal(mine.DefaultRetention, theirs.DefaultRetention):
		return difference(mine, status.DiffersProperties, selected), true
	case mine.NullVersion != theirs.NullVersion: // sending passes an ID on
		return difference(mine, status.DiffersProperties, selected && theirs.NullVersion), true
	case mine.Owner != theirs.Owner || !bytes.Equal(mine.Acl, theirs.Acl) || mine.KmsKey != theirs.KmsKey:
		return difference(mine, status.DiffersAccess, selected), true
	}
	return difference(mine, "", selected), !bytes.Equal(mine.Changes, theirs.Changes)
}
