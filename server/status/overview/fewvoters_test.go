package overview

import (
	"slices"
	"testing"

	"cairn/server/status"
	"cairn/storage"
)

// Machines with four, one and one drives can have five voters, but only three that survive any machine.
func TestALevelCostsVotersOnlyForAGainAndAfterConfirmation(t *testing.T) {
	s := newJudgedStore(t, 4, "a1", "a2", "a3")
	for _, n := range []byte{6, 7, 8, 10, 11, 12} {
		id := storage.DriveID{n}
		delete(s.Evidence.Topology.Drives, id)
		s.Drives = slices.DeleteFunc(s.Drives, func(d status.Drive) bool { return d.ID == id.String() })
	}
	s.layOut(t)
	load := s.filled(0)
	for level, want := range map[string]status.Tolerance{"drives=2": {Drives: 2}, "node+drive": {Drives: 1, Node: true}} {
		change, err := ParseLevelChange(status.ProtectRequest{Level: level})
		if err != nil {
			t.Fatal(err)
		}
		p, _ := PlanProtect(s.Evidence.Topology, &s.Status, load, change)
		if got := p.After.Protection.Tolerance; got != want || (len(p.Lowered) > 0) != (want.Drives < 2) {
			t.Errorf("%s gives %+v and lowers %v, want %+v, and a confirmation if that is less than two drives", level, got, p.Lowered, want)
		}
	}
}
