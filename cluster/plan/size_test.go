package plan

import (
	"maps"
	"slices"
	"testing"

	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// newGrownModel returns six nodes whose twelve ranges are all on the same five drives.
func newGrownModel(t *testing.T, fill, writes float64) *loadModel {
	m := newLoadModel(t, 6, writes, 0)
	m.View, m.RangeBytes = &View{Drives: m.drives, Usable: m.MayLead, Spaces: placement.Spaces{}}, 10<<30
	for _, d := range m.drives {
		m.View.Spaces[d.ID] = placement.Space{Total: 1 << 40, Free: 1 << 39}
	}
	m.Ranges = slices.Repeat(m.Ranges, 12)
	for i := range m.Ranges {
		m.last++
		r := &m.Ranges[i]
		r.ID, r.Fill, r.Size = m.last, fill, fill
	}
	return m
}

func TestLargeRangesSpreadOverAllDrives(t *testing.T) {
	for _, writes := range []float64{0, 70, 400} {
		m := newGrownModel(t, 0.6, writes)
		steps, replicas := m.settle(), map[storage.DriveID]int{}
		for _, r := range m.Ranges {
			for _, v := range r.Replicas {
				replicas[v.Drive]++
			}
		}
		if most := slices.Max(slices.Collect(maps.Values(replicas))); len(replicas) != 12 || most > 6 || steps > 70 {
			t.Errorf("%v writes: after %d steps, %d drives have up to %d replicas, want about 5 on all 12", writes, steps, len(replicas), most)
		}
	}
}

func TestSizeCausesNoHarmfulMove(t *testing.T) {
	for name, change := range map[string]func(*loadModel){
		"small ranges":     func(m *loadModel) { *m = *newGrownModel(t, smallFill, 0) },
		"uncounted ranges": func(m *loadModel) { *m = *newGrownModel(t, 1, 0) },
		"one range":        func(m *loadModel) { m.Ranges = m.Ranges[:1] },
		"no space":         func(m *loadModel) { m.RangeBytes = 1 << 39 },
		"another copy":     func(m *loadModel) { m.Swapping = true },
		"a voter is down": func(m *loadModel) {
			m.View.Usable = func(id storage.DriveID) bool { return id != m.Ranges[0].Replicas[0].Drive }
		},
		"the other drives are slower": func(m *loadModel) {
			m.View.ByMedium = true
			for i, d := range m.drives {
				if !m.Ranges[0].on(d.ID) {
					m.drives[i].Label = topology.Label("hdd")
				}
			}
		},
	} {
		m := newGrownModel(t, 0.6, 0)
		if change(m); len(m.Steps()) > 0 {
			t.Errorf("%s: got the steps %+v, want none", name, m.Steps())
		}
	}
}

func TestSwapOnOneNodeRemovesTheOldVoter(t *testing.T) {
	m := newLoadModel(t, 6, 0, 0)
	for i := range m.drives {
		m.drives[i].Node = "only"
	}
	var r RangeLoad
	for _, id := range ChooseVoters(m.drives, 0, false) {
		r.Replicas = append(r.Replicas, voterOn(id))
	}
	for _, from := range r.Replicas {
		for _, to := range m.drives {
			if !r.on(to.ID) && to.Zone == m.Drives[from.Drive].Zone {
				m.swap(new(r), Swap{from.Drive, to.ID})
			}
		}
	}
}
