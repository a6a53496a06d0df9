package objects

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"cairn/proto/metapb"
	"cairn/test/testkit"
)

func rulesOf(id string) *metapb.LifecycleConfig {
	return &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{{Id: id}}}
}

func encodedRow(t *testing.T, name, ruleID string) []byte {
	row, err := (&metapb.SysBucket{Name: name, Id: 1, Generation: 3, Lifecycle: rulesOf(ruleID)}).MarshalVT()
	testkit.Must(t, err)
	return row
}

func TestBucketCacheKeepsTheNewestStateWithoutRules(t *testing.T) {
	var c bucketCache
	c.put(Bucket{Name: "b", ID: 1, Generation: 3, Lifecycle: rulesOf("x")}, 1)
	c.put(Bucket{Name: "b", ID: 1, Generation: 2}, 1)
	if b, _, ok := c.get("b"); !ok || b.Generation != 3 || b.Lifecycle != nil {
		t.Errorf("got %v, want generation 3 without its rules", b)
	}
}

func TestRequestsShareLargeSettingsUntilTheyChange(t *testing.T) {
	s := New(Config{})
	row := encodedRow(t, "b", strings.Repeat("x", 1<<20))
	var all [8]*decodedBucket
	var requests sync.WaitGroup
	for i := range all {
		requests.Go(func() { all[i], _ = s.decoded.decode("b", row) })
	}
	requests.Wait()
	for _, d := range all {
		if d == nil || d.Lifecycle != all[0].Lifecycle || s.rulesAt(t.Context(), d.brief(), 3) != d.Lifecycle {
			t.Fatal("a request has its own copy of the rules, or none")
		}
	}
	changed, err := s.decoded.decode("b", encodedRow(t, "b", "new"))
	if err != nil || changed.Lifecycle.Rules[0].Id != "new" {
		t.Errorf("a changed row with the same generation was taken for the old one: %v", err)
	}
}

func TestCachedSettingsStayWithinTheirBytes(t *testing.T) {
	const budget = 1 << 20
	s := New(Config{CacheBytes: budget})
	for i := range 200 {
		name := fmt.Sprint("b", i)
		d, err := s.decoded.decode(name, encodedRow(t, name, strings.Repeat("x", 20<<10)))
		testkit.Must(t, err)
		d.Settings = map[string][]byte{PolicySetting: make([]byte, 20<<10)}
		s.buckets.put(d.Bucket, 1)
	}
	if n := len(s.decoded.byName.m) + len(s.buckets.byName.m); n < 2 || n*decodedPerByte*20<<10 > budget {
		t.Errorf("the caches have %d entries, want some, within %d bytes", n, budget)
	}
}
