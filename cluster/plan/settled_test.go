package plan

import (
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/topology"
)

func TestSettledGroupIsPlannedOnlyAfterAChange(t *testing.T) {
	m := newLoadModel(t, 60, 0, 0)
	base := View{Drives: m.drives, Usable: m.MayLead, Now: topology.TimeOf(1000), GraceMS: 5000}
	for _, d := range m.drives[:5] {
		base.Members = append(base.Members, Member{Replica: voterOn(d.ID)})
	}
	var s Settled
	planned, remembered := testing.AllocsPerRun(1, func() { base.Next(false) }), testing.AllocsPerRun(1, func() { s.Next(&base, false) })
	if remembered > planned/10 {
		t.Errorf("%v allocations without a change, want far fewer than the %v of a plan", remembered, planned)
	}
	for name, change := range map[string]func(before, after *View){
		"a replica is lost": func(_, v *View) { v.Members = slices.Clone(v.Members); v.Members[0].Lost = true },
		"a drive leaves":    func(_, v *View) { v.Drives = v.Drives[1:] },
		"the grace ends": func(before, after *View) {
			before.Drives = slices.Clone(before.Drives)
			before.Drives[0].State, before.Drives[0].DownSinceMS = topology.DriveDown, 1000
			after.Drives, after.Now = before.Drives, topology.TimeOf(3600_000)
		},
		"a drive becomes usable": func(before, after *View) {
			before.Members, after.Members = base.Members[:4], base.Members[:4]
			before.Usable = func(id storage.DriveID) bool { return id[0] <= 4 }
		},
	} {
		before, after := base, base
		change(&before, &after)
		if first, second := s.Next(&before, false), s.Next(&after, false); first != (Move{}) || second.Add.IsZero() {
			t.Errorf("%s: got %+v and then %+v, want no move and then a new voter", name, first, second)
		}
	}
}
