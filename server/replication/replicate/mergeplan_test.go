package replicate

import (
	"fmt"
	"slices"
	"testing"

	"cairn/proto/sitepb"
	"cairn/server/status"
)

// Versions from before format 3 have counters, which say nothing about their order across sites.
func TestMergePlanOrdersOldVersionsByDate(t *testing.T) {
	const monday, tuesday = 1_700_000_000_000, 1_700_086_400_000
	version := func(counter uint64, ms int64) *sitepb.Digest {
		return &sitepb.Digest{Key: []byte("k"), Seq: counter, Nonce: uint64(ms), ModifiedMs: ms, Etag: fmt.Sprint(ms)}
	}
	for name, c := range map[string]struct {
		positions [][2]*sitepb.Digest // this store's and the other one's
		want      []string
	}{
		"higher counter is older": {positions: [][2]*sitepb.Digest{{nil, version(31, monday)}, {version(3, tuesday), nil}}, want: []string{"east"}},
		"same counter":            {positions: [][2]*sitepb.Digest{{version(3, monday), version(3, tuesday)}}, want: []string{""}},
		"same version":            {positions: [][2]*sitepb.Digest{{version(3, monday), version(3, monday)}}},
	} {
		m := &mergePlanner{plan: &status.MergePlan{}, both: true}
		m.sides[1].site = "east"
		for _, at := range c.positions {
			m.add(at[0], at[1], true)
		}
		m.endKey()
		var got []string
		for _, k := range m.plan.Keys {
			got = append(got, k.Site)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the current version changes at %q, want %q", name, got, c.want)
		}
	}
}
