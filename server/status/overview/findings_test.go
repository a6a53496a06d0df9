package overview

import (
	"slices"
	"testing"
	"time"

	"cairn/server/recovery/verify"
	"cairn/server/status"
	"cairn/storage/topology"
)

type discardedFile struct{}

func (discardedFile) Load() ([]byte, error) { return nil, nil }
func (discardedFile) Save([]byte) error     { return nil }

func TestUnavailableMetadataNeitherAddsNorClearsDamage(t *testing.T) {
	f := Findings{File: discardedFile{}}
	unavailable := slices.Repeat([]status.Problem{{Kind: verify.KindMetadata, Unchecked: true}}, findingsMax+1)
	damaged := slices.Concat(unavailable, []status.Problem{{Kind: verify.KindMetadata}})
	other := slices.Concat(unavailable, []status.Problem{{Kind: verify.KindReplica}})
	for i, c := range []struct {
		found []status.Problem
		want  int
	}{{unavailable, 0}, {damaged, 1}, {unavailable, 1}, {damaged, 1}, {other, 2}, {nil, 0}} {
		verified(&f, int64(i), c.found...)
		var r status.Redundancy
		if addFindings(&topology.Topology{}, []*FindingsReport{f.Latest()}, &r); len(r.Faults) != c.want || r.MoreFaults != 0 {
			t.Errorf("check %d: got %d faults and %d more, want %d", i, len(r.Faults), r.MoreFaults, c.want)
		}
		if (len(r.NotKnown) > 0) != (c.found != nil) {
			t.Errorf("check %d: the status does not know %q, want such a line only after an incomplete check", i, r.NotKnown)
		}
	}
}

func TestCheckWithoutAQuorumHidesNoDamageThatAnotherNodeFound(t *testing.T) {
	other := &FindingsReport{At: time.Unix(1, 0), Problems: []status.Problem{{Kind: verify.KindContent}}}
	f := Findings{File: discardedFile{}}
	verified(&f, 2, status.Problem{Kind: verify.KindMetadata, Unchecked: true})
	var r status.Redundancy
	if addFindings(&topology.Topology{}, []*FindingsReport{f.Latest(), other}, &r); len(r.Faults) != 1 {
		t.Errorf("got the faults %v, want that of the other node", r.Faults)
	}
}

func verified(f *Findings, second int64, found ...status.Problem) {
	f.Update(time.Unix(second, 0), &status.Report{Finished: time.Unix(second, 1000), Found: int64(len(found)), Problems: found})
}

func TestIncompleteVerificationNeitherHidesNorRevivesFindings(t *testing.T) {
	repaired, known, fresh := status.Problem{Kind: verify.KindRow}, status.Problem{Kind: verify.KindOwner}, status.Problem{Kind: verify.KindContent}
	for _, gap := range []status.Problem{
		{Kind: verify.KindMetadata, Unchecked: true}, {Kind: verify.KindReplica, Unchecked: true}, {Kind: verify.KindKeys, Unchecked: true}, {Kind: verify.KindDrive},
	} {
		a, b := Findings{File: discardedFile{}}, Findings{File: discardedFile{}}
		want := func(want ...status.Problem) {
			t.Helper()
			var r status.Redundancy
			if addFindings(&topology.Topology{}, []*FindingsReport{a.Latest(), b.Latest()}, &r); !slices.Equal(r.Faults, want) {
				t.Errorf("%s: got the faults %v, want %v", gap.Kind, r.Faults, want)
			}
		}
		verified(&a, 1, repaired)
		verified(&b, 2, known)
		verified(&a, 3, gap, fresh)
		want(known, fresh)
		verified(&b, 4)
		verified(&a, 5, gap)
		want()
	}
}

func TestLongVerificationKeepsWhatALaterCheckFound(t *testing.T) {
	fresh, carriedOver := status.Problem{Kind: verify.KindRowLost}, status.Problem{Kind: verify.KindReplica}
	f := Findings{File: discardedFile{}}
	f.Set(time.Unix(2, 0), time.Unix(0, 0), []status.Problem{carriedOver, fresh})
	f.Update(time.Unix(1, 0), &status.Report{Finished: time.Unix(3, 0)})
	if got := MergeFindings([]*FindingsReport{f.Latest()}).Problems; !slices.Equal(got, []status.Problem{fresh}) {
		t.Errorf("got %v, want %v, which was found after the verification had read the rows", got, fresh)
	}
}

func TestLongVerificationEndsOnlyOlderFindingsOfAnotherNode(t *testing.T) {
	for found, want := range map[int64]int{1: 0, 3: 1} {
		leader, other := Findings{File: discardedFile{}}, Findings{File: discardedFile{}}
		leader.Set(time.Unix(4, 0), time.Unix(found, 0), []status.Problem{{Kind: verify.KindReplica}})
		other.Update(time.Unix(2, 0), &status.Report{Finished: time.Unix(5, 0)})
		if got := MergeFindings([]*FindingsReport{leader.Latest(), other.Latest()}).Problems; len(got) != want {
			t.Errorf("found at %d, verified from 2 to 5: got %v, want %d problems", found, got, want)
		}
	}
}

func TestVerificationThatSkipsSomethingClearsNoFinding(t *testing.T) {
	f := Findings{File: discardedFile{}}
	verified(&f, 1, status.Problem{Kind: verify.KindReplica})
	f.Update(time.Unix(2, 0), &status.Report{Finished: time.Unix(3, 0), NotChecked: []status.NotChecked{{What: "some metadata replicas"}}})
	if got := MergeFindings([]*FindingsReport{f.Latest()}).Problems; len(got) != 1 {
		t.Errorf("got %v, want the earlier finding", got)
	}
}
