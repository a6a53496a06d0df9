package controller

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"cairn/storage"
	"cairn/storage/topology"
)

// localPart is the part of a topology that concerns this node. The loops need it for each drive in each tick, so it is
// extracted once for each version.
type localPart struct {
	topology *topology.Topology
	drives   []topology.Drive // including removed ones, sorted by zone and path

	duties func() map[storage.DriveID]driveDuties // computed at the first call

	mu     sync.Mutex
	epochs map[storage.DriveID]map[storage.PGID]storage.Epoch
}

func (ld *localDrives) localPartOf(t *topology.Topology) *localPart {
	if p := ld.part.Load(); p != nil && p.topology == t {
		return p
	}
	p := &localPart{topology: t, epochs: map[storage.DriveID]map[storage.PGID]storage.Epoch{}}
	p.duties = sync.OnceValue(func() map[storage.DriveID]driveDuties { return dutiesOf(t) })
	for _, d := range t.Drives {
		if d.Node == ld.cfg.Node {
			p.drives = append(p.drives, d)
		}
	}
	slices.SortFunc(p.drives, func(a, b topology.Drive) int { return cmp.Or(cmp.Compare(a.Zone, b.Zone), cmp.Compare(a.Path, b.Path)) })
	ld.part.Store(p)
	return p
}

// epochsOf returns the epochs of the placement groups that have or had a position on a drive. The caller must not
// change them. The drive may still be recorded on another node.
func (p *localPart) epochsOf(id storage.DriveID) map[storage.PGID]storage.Epoch {
	p.mu.Lock()
	defer p.mu.Unlock()
	if epochs, ok := p.epochs[id]; ok {
		return epochs
	}
	found := map[storage.DriveID]map[storage.PGID]storage.Epoch{id: {}}
	for _, d := range p.drives { // one pass serves all of them
		found[d.ID] = map[storage.PGID]storage.Epoch{}
	}
	for _, pg := range p.topology.PGs {
		for _, ids := range [][]storage.DriveID{pg.Drives, pg.Previous} {
			for _, on := range ids {
				if !on.IsZero() && found[on] != nil {
					found[on][pg.ID] = pg.Epoch
				}
			}
		}
	}
	maps.Copy(p.epochs, found)
	return found[id]
}
