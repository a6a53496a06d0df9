package sysstate

import (
	"maps"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// levelsMax limits the rows of a store: three of its own, and a level and a medium for each placement target.
const levelsMax = 16

// setProtection records the levels. The controller then creates the placement groups for them and closes the others.
func (t *tx) setProtection(op *metapb.SetProtectionOp) error {
	if t.store.StoreFormat < uint32(topology.Format4) {
		return refuse(errs.Conflict, "the protection cannot be chosen until the upgrade is finalized")
	}
	if len(op.GetProtection()) > levelsMax {
		return refuse(errs.InvalidArgument, "a store has at most %d protection levels", levelsMax)
	}
	switch recorded := protectionFromRows(t.store.Protection); {
	case recorded.Equal(protectionFromRows(op.GetProtection())):
		return nil
	case !recorded.Equal(protectionFromRows(op.GetIfProtection())):
		return refuse(errs.Conflict, "the protection was changed in the meantime: run the command again")
	}
	t.store.Protection, t.moved = op.GetProtection(), true
	return nil
}

// ProtectionToRows encodes the levels and media of a store.
func ProtectionToRows(p topology.Protection) (rows []*metapb.SysLevel) {
	add := func(class storage.StorageClass, l topology.Level) {
		if l.Mode != topology.LevelUnset {
			rows = append(rows, &metapb.SysLevel{StorageClass: string(class), Mode: string(l.Mode), Drives: uint32(l.Drives), ExtraDrive: l.ExtraDrive, Nodes: l.Nodes})
		}
	}
	add("", p.Store)
	for _, class := range slices.Sorted(maps.Keys(p.Classes)) {
		add(class, p.Classes[class])
	}
	for _, class := range slices.Sorted(maps.Keys(p.Media)) {
		rows = append(rows, &metapb.SysLevel{StorageClass: string(class), Medium: string(p.Media[class]), Displaced: p.Displaced[class]})
	}
	if !p.Layout.Equal(topology.Layout{}) {
		rows = append(rows, &metapb.SysLevel{Layout: layoutToRow(p.Layout)})
	}
	if p.ClassDrives > 0 {
		rows = append(rows, &metapb.SysLevel{ClassDrives: uint32(p.ClassDrives)})
	}
	return rows
}

func protectionFromRows(rows []*metapb.SysLevel) (p topology.Protection) {
	for _, r := range rows {
		if r.GetLayout() != nil {
			p.Layout = layoutFromRow(r.Layout)
			continue
		}
		if r.GetClassDrives() > 0 {
			p.ClassDrives = int(min(r.ClassDrives, topology.LevelDrivesMax))
			continue
		}
		if r.GetMedium() != "" {
			class := storage.StorageClass(r.GetStorageClass())
			p = p.WithMedium(class, topology.Label(r.GetMedium())).WithDisplaced(class, r.GetDisplaced())
			continue
		}
		l := topology.Level{
			Mode: topology.LevelMode(r.GetMode()), Drives: int(min(r.GetDrives(), topology.LevelDrivesMax)), ExtraDrive: r.GetExtraDrive(),
			Nodes: r.GetNodes(),
		}
		p = p.With(storage.StorageClass(r.GetStorageClass()), l)
	}
	return p
}

func layoutToRow(l topology.Layout) *metapb.SysLayout {
	row := &metapb.SysLayout{SharingHeld: l.SharingHeld, Era: uint64(l.Era)}
	for _, node := range slices.Sorted(maps.Keys(l.Hosts)) {
		row.Hosts = append(row.Hosts, &metapb.SysShared{Member: []byte(node), First: []byte(l.Hosts[node])})
	}
	for id, first := range l.Disks {
		row.Disks = append(row.Disks, &metapb.SysShared{Member: id[:], First: first[:]})
	}
	slices.SortFunc(row.Disks, func(a, b *metapb.SysShared) int { return slices.Compare(a.Member, b.Member) })
	for _, id := range l.Waiting {
		row.Waiting = append(row.Waiting, id[:])
	}
	for _, id := range l.Confirmed {
		row.Confirmed = append(row.Confirmed, id[:])
	}
	return row
}

func layoutFromRow(row *metapb.SysLayout) topology.Layout {
	l := topology.Layout{
		Hosts: map[topology.NodeID]topology.NodeID{}, Disks: map[storage.DriveID]storage.DriveID{}, SharingHeld: row.SharingHeld,
		Era: topology.Era(row.Era),
	}
	drive := func(b []byte) storage.DriveID {
		id, _ := driveID(b) // a malformed one matches no drive
		return id
	}
	for _, h := range row.Hosts {
		l.Hosts[topology.NodeID(h.GetMember())] = topology.NodeID(h.GetFirst())
	}
	for _, d := range row.Disks {
		l.Disks[drive(d.GetMember())] = drive(d.GetFirst())
	}
	for _, id := range row.Waiting {
		l.Waiting = append(l.Waiting, drive(id))
	}
	for _, id := range row.Confirmed {
		l.Confirmed = append(l.Confirmed, drive(id))
	}
	return l
}
