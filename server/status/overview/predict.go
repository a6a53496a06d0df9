package overview

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
)

// Machine is a computer that a user considers for a new store.
type Machine struct {
	Name    string
	Zone    topology.Zone
	Sizes   []int64  // of its drives, in bytes
	Labels  []string // of the same drives
	Witness bool     // it has one drive, for metadata only, and no Sizes
}

// Predict returns what a new store with a level would offer on some machines. It lays out the store as a first start
// does, and then uses the same calculations as status. It fails if the drives cannot give the level.
func Predict(machines []Machine, level topology.Level, media Assignment) (out status.Prediction, err error) {
	h := &hardware{
		topology: topology.Topology{Format: topology.FormatNewest, Drives: map[storage.DriveID]topology.Drive{}},
		sizes:    map[storage.DriveID]int64{},
	}
	h.topology.Protection.Store.Mode = topology.LevelAuto // a new store has a level, which decides where its voters go
	add := func(m Machine, n int, label string, size int64) storage.DriveID {
		d := topology.Drive{
			Node: topology.NodeID(m.Name), Zone: m.Zone, Path: fmt.Sprintf("drive-%d", n+1), Label: topology.Label(label),
			State: topology.DriveActive,
		}
		binary.BigEndian.PutUint32(d.ID[:], uint32(len(h.topology.Drives)+1))
		h.topology.Drives[d.ID] = d
		h.status.Drives = append(h.status.Drives, status.Drive{ID: d.ID.String(), Node: m.Name, Zone: string(m.Zone), Path: d.Path, Label: label, State: d.State.String(), BytesTotal: size, BytesFree: size})
		return d.ID
	}
	labeled := false
	for _, m := range machines {
		h.status.Nodes = append(h.status.Nodes, status.Node{Name: m.Name, Zone: string(m.Zone), State: "active"})
		if m.Witness {
			add(m, 0, topology.MetaLabel, 0)
			out.Witnesses++
		}
		for n, size := range m.Sizes {
			if id := add(m, n, m.Labels[n], size); m.Labels[n] != topology.MetaLabel {
				h.sizes[id] = size
				out.RawBytes += size
			}
			labeled = labeled || m.Labels[n] != ""
		}
	}
	drives := h.topology.SortedDrives()
	h.homes, h.available = slices.DeleteFunc(slices.Clone(drives), func(d topology.Drive) bool { return !d.HoldsShards() }), h.sizes
	h.settle(0)
	p := media.applyTo(h.withLevel("", level))
	if err := h.obstacle(p, storage.Standard); err != nil {
		return out, err
	}
	if why := h.displacement(p); why != "" {
		return out, errors.New(why)
	}
	if h.topology.Protection = p; labeled {
		out.Media = &status.Media{Drives: mediaOf(h.status.Drives), Classes: classMedia(p, h.homes, h.available), ColdProblem: coldProblem(p, h.homes, nil)}
	}
	out.Drives, out.Machines, out.Outcome = len(h.homes), len(machines)-out.Witnesses, h.outcome(p, storage.Standard)
	if len(machines) == 1 && len(h.status.Groups[0].Replicas) == 2 && out.Protection.Drives > 0 { // design rule 32
		out.Protection.Text += " If it fails while the server is stopped, run 'cairn recover'."
	}
	h.addWeakerClasses(&out.Protection)
	out.Classes, out.ZoneCost = h.classSpace(), h.zoneCost()
	out.Alternatives = slices.DeleteFunc(h.alternatives(""), func(o status.Outcome) bool { return o.Level == out.Level })
	return out, nil
}

// addWeakerClasses lowers the protection of STANDARD to what status will report once the other classes have objects,
// and names these classes. ONEZONE_IA is only named, because it is meant to survive less.
func (h *hardware) addWeakerClasses(p *status.Protection) {
	standard := p.Tolerance
	p.Lines = append([]string{p.Text}, sentencesByClass("With objects in %s: %s", func(class storage.StorageClass) string {
		own := h.judge(h.topology.Protection, class).protection(class)
		if !lostTolerance(standard, own.Tolerance) {
			return ""
		}
		if class != storage.OnezoneIA {
			p.Tolerance = status.Tolerance{Drives: min(p.Drives, own.Drives), Node: p.Node && own.Node, Zone: p.Zone && own.Zone}
		}
		return own.Text
	})...)
	p.Text = strings.Join(p.Lines, " ")
}
