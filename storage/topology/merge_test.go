package topology

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestGroupSetStoresSuccessiveIDsAsRuns(t *testing.T) {
	var s GroupSet
	model := map[GroupID]bool{}
	for _, n := range rand.New(rand.NewPCG(1, 2)).Perm(50) {
		before, kept := s, slices.Clone(s)
		id := GroupID(n + 3)
		s, model[id] = s.With(id).With(id), true
		for g := range GroupID(60) {
			if s.Has(g) != model[g] || !slices.Equal(before, kept) {
				t.Fatalf("%v with %d is %v", kept, id, s)
			}
		}
	}
	if !slices.Equal(s, GroupSet{3, 53}) {
		t.Errorf("successive IDs are stored as %v", s)
	}
}

func TestOnlyARangeThatGrewIsScannedAgain(t *testing.T) {
	var r BoundsTracker
	for i, c := range []struct {
		generation uint64
		end        Pos
		again      bool
	}{{1, Pos{Bucket: 5}, false}, {2, Pos{Bucket: 3}, false}, {3, Pos{Bucket: 4}, true}, {3, Pos{Bucket: 4}, false}, {4, Pos{}, true}, {5, Pos{Bucket: 9}, false}} {
		top := &Topology{Groups: map[GroupID]Group{2: {ID: 2, Generation: c.generation, Bounds: Bounds{End: c.end}}}}
		if again := len(r.Unchanged(top, []GroupID{2})) == 0; again != c.again {
			t.Errorf("step %d: scanned again: %v", i, again)
		}
	}
}
