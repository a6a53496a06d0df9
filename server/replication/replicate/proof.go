package replicate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/server/replication/site"
)

// proofDifferencesMax is the number of differences that a Proof keeps.
const proofDifferencesMax = 10_000

// Proof shows that clients see no difference between a bucket and a cairn destination, without stopping their writes.
//
// A version that was equal at any time since the proof began stays equal if its later changes arrive. So the sites are
// equal once writes have stopped, if no change was omitted, the queues are empty, the destination has not lost anything
// (Stable), and the remaining differences are gone (Recheck). None of this takes longer in a larger bucket.
type Proof struct {
	v     *verifier
	mark  string
	kept  []Difference
	kinds map[string]int // of all differences
}

// Prove compares every version of a bucket with a destination, whatever the rules select.
func (s *Service) Prove(ctx context.Context, bucket, destination string) (*Proof, error) {
	v, err := s.verifier(ctx, bucket, destination)
	if err != nil {
		return nil, err
	}
	v.exact = true
	p := &Proof{v: v, kinds: map[string]int{}}
	state, err := s.State(ctx, v.bucket, destination)
	if err != nil {
		return nil, err
	}
	p.mark = state.Mark
	return p, v.scan(ctx, p.add)
}

func (p *Proof) add(diffs []Difference) {
	for _, d := range diffs {
		if p.kinds[d.Kind]++; len(p.kept) < proofDifferencesMax {
			p.kept = append(p.kept, d)
		}
	}
}

// Differences returns the number of versions that were different at their last comparison.
func (p *Proof) Differences() (n int) {
	for _, count := range p.kinds {
		n += count
	}
	return n
}

// Gaps returns the reasons why clients could not read equal versions at the destination.
func (p *Proof) Gaps() []string { return p.v.report.Gaps }

// Recheck compares the versions that were different again. lasting means that one of them differs in the same way as
// before, and that no later change can be the reason.
func (p *Proof) Recheck(ctx context.Context) (lasting bool, err error) {
	next := &Proof{v: p.v, mark: p.mark, kinds: map[string]int{}}
	if p.Differences() >= proofDifferencesMax { // so a page with extrasMax differences is compared again, too
		if err := p.v.scan(ctx, next.add); err != nil {
			return false, err
		}
		*p = *next
		return p.Differences() >= proofDifferencesMax, nil
	}
	now, err := p.v.compareAgain(ctx, p.kept)
	if err != nil {
		return false, err
	}
	for i, d := range now {
		lasting = lasting || d.Kind == p.kept[i].Kind && bytes.Equal(d.changes, p.kept[i].changes)
	}
	next.add(slices.DeleteFunc(now, func(d Difference) bool { return d.Kind == "" }))
	*p = *next
	return lasting, nil
}

// Stable reports whether the destination still has everything that it had when the proof began. b is the bucket's
// present row.
func (p *Proof) Stable(ctx context.Context, b *metapb.SysBucket) (bool, error) {
	state, err := p.v.svc.State(ctx, b, p.v.src.Destination)
	return state.GetMark() == p.mark, err
}

// String returns the numbers of differences by their kinds, and an example.
func (p *Proof) String() string {
	if len(p.kept) == 0 {
		return "no differences"
	}
	var counts []string
	for _, kind := range slices.Sorted(maps.Keys(p.kinds)) {
		counts = append(counts, fmt.Sprintf("%s: %d", kind, p.kinds[kind]))
	}
	return fmt.Sprintf("%s; the first key is %q", strings.Join(counts, ", "), p.kept[0].Key)
}

// State asks a destination of a bucket for its state.
func (s *Service) State(ctx context.Context, b *metapb.SysBucket, destination string) (*sitepb.BucketState, error) {
	return s.requestState(ctx, b, destination, replication.RulesTo(b.Replication, destination))
}

func (s *Service) requestState(ctx context.Context, b *metapb.SysBucket, destination string, rules []*metapb.ReplicationRule) (*sitepb.BucketState, error) {
	to, err := s.open(ctx, b, destination)
	if err != nil {
		return nil, err
	}
	return to.Test(ctx, s.source(b, destination), rules)
}

// TestKey returns why a cairn destination cannot encrypt with a KMS key, or "" if it can.
func (s *Service) TestKey(ctx context.Context, b *metapb.SysBucket, destination, key string) (why string, err error) {
	_, err = s.requestState(ctx, b, destination, []*metapb.ReplicationRule{{KmsKey: key}})
	if e := (*site.Error)(nil); errors.As(err, &e) && strings.HasPrefix(e.Code, "KMS.") {
		return errorText(errors.New(e.Code)), nil
	}
	return "", err
}
