package plan

import (
	"fmt"
	"slices"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Removal is a node that is being removed with all its drives, or a single drive that is being removed from its node.
type Removal struct {
	Name    string // for texts: "node b1", "drive b1:/mnt/disk1"
	Command string // the command that removes it
	Node    topology.NodeID
	Zone    topology.Zone
	Drive   storage.DriveID   // zero for a node
	Drives  []storage.DriveID // all drives that are removed with it
}

// NodeRemoval returns the Removal of a node.
func NodeRemoval(t *topology.Topology, n topology.NodeID) Removal {
	return Removal{Name: "node " + string(n), Command: "cairn cluster leave " + string(n), Node: n, Zone: t.Nodes[n].Zone, Drives: drivesOf(t, n)}
}

// DriveRemoval returns the Removal of a single drive.
func DriveRemoval(d topology.Drive) Removal {
	where := fmt.Sprintf("%s:%s", d.Node, d.Path)
	return Removal{
		Name: "drive " + where, Command: "cairn drive retire " + topology.ShellArgument(where), Node: d.Node, Zone: d.Zone, Drive: d.ID,
		Drives: []storage.DriveID{d.ID},
	}
}

// Removals returns the nodes that are being removed, and the drives that are being removed from other nodes.
func Removals(t *topology.Topology) (all []Removal) {
	for _, n := range t.SortedNodes() {
		if n.Leaving {
			all = append(all, NodeRemoval(t, n.ID))
		}
	}
	for _, d := range t.SortedDrives() {
		if d.Leaving && !t.Nodes[d.Node].Leaving {
			all = append(all, DriveRemoval(d))
		}
	}
	return all
}

// StillLost returns the current state of those of some lost drives or nodes whose removal has not ended. Errors:
// Conflict if the data of one must not be given up, because it is not down or not being removed.
func StillLost(t *topology.Topology, all []Removal) (lost []Removal, err error) {
	for _, who := range all {
		d, n := t.Drives[who.Drive], t.Nodes[who.Node]
		if (d.State == topology.DriveRemoved && d.Leaving) || n.State == topology.NodeRemoved {
			continue
		}
		leaving, up, advice := d.Leaving, false, "so cairn can move its data"
		if who.Drive.IsZero() {
			who, leaving, up = NodeRemoval(t, who.Node), n.Leaving, n.State != topology.NodeDown
			advice += ". If one of its drives is permanently lost, run 'cairn drive retire NODE:PATH', and then again with --lost"
		}
		switch {
		case up || slices.ContainsFunc(who.Drives, func(id storage.DriveID) bool { return IsUp(t, id) }):
			return nil, errs.Newf(errs.Conflict, "leave", "", "%s is not down, %s", who.Name, advice)
		case !leaving:
			return nil, errs.Newf(errs.Conflict, "leave", "", "%s is not being removed. Run the command without --lost first", who.Name)
		}
		lost = append(lost, who)
	}
	return lost, nil
}

// NoWayBackText explains the obstacle NoWayBack for the drive or node with the name lost.
func NoWayBackText(t *topology.Topology, lost string, source storage.DriveID) string {
	from := DriveRemoval(t.Drives[source])
	advice := "Add a drive in zone " + string(from.Zone)
	if t.Drives[source].Leaving && IsUp(t, source) {
		advice += ", or cancel the removal of that source"
	} else if t.Drives[source].Leaving {
		advice = "If that source is lost too, give it up first"
	}
	return fmt.Sprintf("%s was receiving data from %s, and no other drive can take it. %s. Then repeat the command", lost, from.Name, advice)
}

// FinalCommand returns the command that completes the removal. idle are placement groups without data or, if lost is
// set, those whose data on l is given up.
func (l *Removal) FinalCommand(idle []uint32, lost bool) *metapb.SysCommand {
	if l.Drive.IsZero() {
		return &metapb.SysCommand{Op: &metapb.SysCommand_RemoveNode{RemoveNode: &metapb.RemoveNodeOp{Node: string(l.Node), IdlePgs: idle, Lost: lost}}}
	}
	return &metapb.SysCommand{Op: &metapb.SysCommand_RemoveDrive{RemoveDrive: &metapb.RemoveDriveOp{Drive: l.Drive[:], IdlePgs: idle, Lost: lost}}}
}

// Lost returns the node or drive for commands that give up its data.
func (l *Removal) Lost() *metapb.LostOne {
	if l.Drive.IsZero() {
		return &metapb.LostOne{Node: string(l.Node)}
	}
	return &metapb.LostOne{Drive: l.Drive[:]}
}

// Replaced reports whether a drive's slot previously contained another drive that may return. A drive that left on
// request does not return.
func Replaced(t *topology.Topology, d *topology.Drive) bool {
	for _, o := range t.Drives {
		if o.State == topology.DriveRemoved && !o.Leaving && o.Node == d.Node && o.Path == d.Path {
			return true
		}
	}
	return false
}

// drivesOf returns the drives of a node that are not removed.
func drivesOf(t *topology.Topology, n topology.NodeID) (ids []storage.DriveID) {
	for _, d := range t.SortedDrives() {
		if d.Node == n {
			ids = append(ids, d.ID)
		}
	}
	return ids
}
