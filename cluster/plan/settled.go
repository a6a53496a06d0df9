package plan

import (
	"reflect"

	"cairn/storage"
	"cairn/storage/topology"
)

// Settled remembers the view in which a group last needed no move. Planning compares the voters with every drive of the
// store, which is too slow to repeat for each group in each second. The zero value is ready to use.
type Settled struct{ last *inputs }

// inputs is a View as plain data. It is compared as a whole, so that a new field of View cannot be overlooked.
type inputs struct {
	view              View // without Usable and Now
	unusable, overdue []storage.DriveID
	followers         bool
}

// Next returns v.Next(followers). It retains the slices and maps of v.
func (s *Settled) Next(v *View, followers bool) (m Move) {
	in := &inputs{view: *v, followers: followers}
	in.view.Usable, in.view.Now = nil, topology.Time{}
	if !v.ByMedium {
		in.view.Spaces = nil
	}
	for i := range v.Drives {
		if id := v.Drives[i].ID; !v.Usable(id) {
			in.unusable = append(in.unusable, id)
		}
		if v.isOverdue(&v.Drives[i]) {
			in.overdue = append(in.overdue, v.Drives[i].ID)
		}
	}
	for _, r := range v.Members { // v.Drives lacks those that are leaving
		if !v.Usable(r.Drive) {
			in.unusable = append(in.unusable, r.Drive)
		}
	}
	if !reflect.DeepEqual(in, s.last) {
		// Usable may have changed in the meantime, and the result must belong to the remembered inputs.
		fixed, unusable := *v, map[storage.DriveID]bool{}
		for _, id := range in.unusable {
			unusable[id] = true
		}
		fixed.Usable = func(id storage.DriveID) bool { return !id.IsZero() && !unusable[id] }
		m = fixed.Next(followers)
	}
	if m == (Move{}) {
		s.last = in
	}
	return m
}

// isOverdue reports whether a drive has been down for so long that its voters count as lost.
func (v *View) isOverdue(d *topology.Drive) bool {
	return d.State == topology.DriveDown && v.Now.ReachedMS(d.DownSinceMS+v.GraceMS)
}
