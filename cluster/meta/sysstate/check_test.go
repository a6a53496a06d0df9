package sysstate

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage/topology"
)

// faults returns the results of Check.
func faults(t *testing.T, r pebble.Reader) map[string]string {
	t.Helper()
	found := map[string]string{}
	if err := Check(r, false, func(what, why string) { found[what] += why + "; " }); err != nil {
		t.Fatal(err)
	}
	return found
}

// TestCheckRaisesNoFalseAlarm checks that every state created by commands is valid.
func TestCheckRaisesNoFalseAlarm(t *testing.T) {
	for seed := range uint64(10) {
		s := newSim(t)
		for _, e := range randomCommands(rand.New(rand.NewPCG(seed, 5)), 400) {
			b := s.db.NewIndexedBatch()
			if _, err := s.m.Apply(b, []topology.Entry{e}); err == nil { // otherwise a changed bit has created an unknown version
				err = b.Commit(pebble.NoSync)
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		if found := faults(t, s.db); len(found) > 0 {
			t.Fatalf("seed %d: %v", seed, found)
		}
	}
}

// TestCheck damages and removes each row of a cluster that contains rows of every kind.
func TestCheck(t *testing.T) {
	s := newCluster(t)
	s.ok(&metapb.AddNodeOp{Node: joining("n3", "zone-3", "k"), Token: s.token(7)})
	d := sysDrive(5, "zone-3")
	d.Node = "n3"
	s.ok(&metapb.PutDriveOp{Drive: d})
	s.ok(&metapb.PutPGsOp{Pgs: []*metapb.SysPG{{K: 1, M: 1, StorageClass: "STANDARD", Drives: [][]byte{did(1), did(5)}}}})
	s.ok(&metapb.PutTargetOp{Target: aTarget("t")})
	for i, name := range []string{"active", "pending"} {
		s.ok(create(name, "o"))
		if i == 0 {
			s.ok(&metapb.SetBucketStateOp{Bucket: 1, From: metapb.BucketState_BUCKET_CREATING, To: metapb.BucketState_BUCKET_ACTIVE})
		}
	}
	s.ok(notifies(1, "t"))
	s.ok(&metapb.SetBucketConfigOp{Bucket: 1, Lifecycle: &metapb.SetLifecycle{Config: &metapb.LifecycleConfig{Rules: []*metapb.LifecycleRule{{Id: "r"}}}}})
	s.ok(&metapb.BucketRowsDoneOp{Bucket: 1, Generation: 4})
	s.ok(&metapb.ChangeIdentitiesOp{Changes: []*metapb.IdentityChange{{Key: "x", Change: metapb.IdentityChange_PUT, Value: []byte("v")}}})
	if found := faults(t, s.db); len(found) > 0 {
		t.Fatal(found)
	}
	type row struct{ k, v []byte }
	var all []row
	kinds := map[byte]bool{}
	if err := scan(s.db, span().Start, span().End, func(k, v []byte) (bool, error) {
		all, kinds[k[1]] = append(all, row{slices.Clone(k), slices.Clone(v)}), true
		return true, nil
	}); err != nil {
		t.Fatal(err)
	}
	if got := string(slices.Sorted(maps.Keys(kinds))); got != "abcdefgiklmnoprstu" {
		t.Errorf("there are rows of the kinds %s", got)
	}
	// No other row of the system group refers to these. A target may be removed by force, objects refer to their placement
	// groups, and packages iam and kms check identities.
	untraced := []byte{kindToken, kindTarget, kindPG, kindIdentity}
	for _, r := range all {
		b := s.db.NewIndexedBatch()
		if err := b.Delete(r.k, nil); err != nil {
			t.Fatal(err)
		}
		if found := faults(t, b); len(found) == 0 && !slices.Contains(untraced, r.k[1]) {
			t.Errorf("%s is missing, and nothing is found", rowName(r.k))
		}
		if err := b.Set(r.k, append([]byte{0xff}, r.v...), nil); err != nil {
			t.Fatal(err)
		}
		marks := []byte{kindPending, kindLifecycle, kindNamed, kindAge} // their keys contain all information
		if found := faults(t, b); found[rowName(r.k)] == "" && !slices.Contains(marks, r.k[1]) {
			t.Errorf("%s is damaged: %v", rowName(r.k), found)
		}
		b.Close()
	}
}

// TestCheckRanges checks that every key belongs to exactly one range.
func TestCheckRanges(t *testing.T) {
	pos := func(b uint64) *metapb.PosPB {
		if b == 0 {
			return nil
		}
		return &metapb.PosPB{Bucket: b, Key: []byte("k")}
	}
	for name, c := range map[string]struct {
		bounds [][2]uint64
		want   string
	}{
		"sound":          {[][2]uint64{{0, 3}, {3, 5}, {5, 0}}, ""},
		"none":           {nil, "no range is recorded: "},
		"a gap":          {[][2]uint64{{0, 3}, {4, 0}}, `from bucket 3 "k" up to bucket 4 "k"`},
		"a gap in front": {[][2]uint64{{3, 0}}, `from bucket 0 "" up to bucket 3 "k"`},
		"a gap behind":   {[][2]uint64{{0, 3}}, `from bucket 3 "k" on`},
		"an overlap":     {[][2]uint64{{0, 4}, {3, 0}}, "overlaps that of group 2"},
		"an open end":    {[][2]uint64{{0, 0}, {3, 0}}, "overlaps that of group 2"},
	} {
		s := newSim(t)
		b := s.db.NewIndexedBatch()
		if err := b.Delete(groupKey(2), nil); err != nil {
			t.Fatal(err)
		}
		for i, r := range c.bounds {
			g := &metapb.SysGroup{Id: uint64(2 + i), Start: pos(r[0]), End: pos(r[1])}
			if err := put(b, groupKey(g.Id), g); err != nil {
				t.Fatal(err)
			}
		}
		found := fmt.Sprint(faults(t, b))
		if (found == "map[]") != (c.want == "") || !strings.Contains(found, c.want) {
			t.Errorf("%s: %s", name, found)
		}
		b.Close()
	}
}
