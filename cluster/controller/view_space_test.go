package controller

import (
	"maps"
	"testing"

	"cairn/proto/nodepb"
	"cairn/storage"
	"cairn/storage/placement"
)

// Each node receives every change once, in responses of limited size, whichever responses are lost and whichever node
// leads.
func TestUsageChangesAreSentOnce(t *testing.T) {
	const drives = 3*spacesMax + 7
	id := func(i int) storage.DriveID { return storage.DriveID{1, byte(i), byte(i >> 8)} }
	space := func(percent int64) placement.Space { return placement.Space{Total: 1e12, Free: percent * 1e10} }
	leader := spaceLog{}
	all := placement.Spaces{}
	for i := range drives {
		all[id(i)] = space(50)
	}
	leader.record(3, all)
	heard, seen := placement.Spaces{}, uint64(0)
	hear := func() int {
		rows, upTo := leader.changesSince(seen)
		if len(rows) > 0 {
			seen = upTo
		}
		maps.Copy(heard, spacesOf(rows))
		return len(rows)
	}
	leader.changesSince(seen) // this response is lost
	for i, want := range []int{spacesMax, spacesMax, spacesMax, 7, 0} {
		if got := hear(); got != want {
			t.Fatalf("answer %d tells of %d drives, want %d", i, got, want)
		}
	}
	if len(heard) != drives {
		t.Errorf("heard of %d drives of %d", len(heard), drives)
	}
	leader.record(3, placement.Spaces{id(5): {Total: 1e12, Free: 50e10 - 1e8}, id(6): space(40)})
	if n := hear(); n != 1 || heard[id(6)] != space(40) {
		t.Errorf("%d drives after one has changed", n)
	}
	for i := range 10 * drives { // a drive that changes all the time leaves no old entries
		leader.record(3, placement.Spaces{id(7): space(int64(20 + 10*(i%2)))})
	}
	if n := hear(); n != 1 || len(leader.order) > 3*drives {
		t.Errorf("%d drives; %d changes are remembered", n, len(leader.order))
	}
	leader.record(4, placement.Spaces{id(1): space(10)}) // a new term starts without the data of the previous one
	if n := hear(); n != 1 || heard[id(1)] != space(10) || hear() != 0 {
		t.Errorf("%d drives from a new leader", n)
	}
	if got := spacesOf([]*nodepb.DriveSpace{{Id: []byte{1}}}); len(got) != 0 {
		t.Errorf("%v", got)
	}
}
