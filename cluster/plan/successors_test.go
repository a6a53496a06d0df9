package plan

import (
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
)

// viewOf returns a group on machines with one drive each. The drives beyond them are leaving.
func viewOf(nodes int, voters ...int) *View {
	top := machines(1, slices.Repeat([]int{1}, nodes)...)
	v := &View{Drives: placement.RemainingDrives(top), ByNode: true, Usable: func(storage.DriveID) bool { return true }}
	for _, r := range groupOn(voters...).Replicas {
		v.Members = append(v.Members, Member{Replica: r})
	}
	return v
}

func TestLastLeavingCopyStaysUntilItsSuccessorHasCaughtUp(t *testing.T) {
	v := viewOf(2, 1, 4)
	v.Primary = "n1"
	if m := v.Next(false); m.Add != testID(2) || !m.Follow {
		t.Fatalf("%+v, want a follower on the second machine first", m)
	}
	v.Members = append(v.Members, Member{ID: "new", Drive: testID(2), CatchingUp: true})
	if m := v.Next(false); m != (Move{}) {
		t.Fatalf("%+v, want no move while the follower catches up", m)
	}
	v.Members[2].CatchingUp = false
	if m := v.Next(false); m.Remove != v.Members[1].ID {
		t.Fatalf("%+v, want the leaving replica removed", m)
	}
}

func TestNoRemovalLeavesAMajorityThatIsCatchingUp(t *testing.T) {
	v := viewOf(3, 1, 2, 3, 4)
	v.Members[1].CatchingUp, v.Members[2].CatchingUp = true, true
	if m := v.Next(false); m != (Move{}) {
		t.Errorf("%+v, want no move", m)
	}
}

func TestLoadMovesNothingToDistantNodes(t *testing.T) {
	m := newLoadModel(t, 3, 1e5, 0)
	for _, d := range m.Drives {
		m.Ranges[0].Distant = append(m.Ranges[0].Distant, string(d.Node))
	}
	if steps := m.Steps(); len(steps) > 0 {
		t.Errorf("%+v, want no step", steps)
	}
}
