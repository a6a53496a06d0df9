package overview

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
)

// Drives combines what all nodes report about their drives with what is recorded and remembered about the others.
// unsure: recorded states may be outdated.
func (f *Figures) Drives(t *topology.Topology, reports map[topology.NodeID]*NodeReport, unsure bool, now time.Time) (out []status.Drive) {
	seen := map[string]bool{}
	for id, l := range reports {
		for _, d := range l.Drives {
			if d.ID != "" && t.Drives[DriveID(t, d.ID)].Node != id && len(t.Nodes) > 1 {
				continue // it is recorded as another node's
			}
			seen[d.ID] = true
			out = append(out, d)
		}
	}
	for _, d := range t.SortedDrives() {
		if !seen[d.ID.String()] {
			row := status.Drive{ID: d.ID.String(), Node: string(d.Node), Zone: string(d.Zone), Path: d.Path, Label: string(d.Label), State: d.State.String()}
			if l := reports[d.Node]; (unsure && d.State != topology.DriveRemoved) || (l != nil && l.Lost != "" && d.State == topology.DriveActive) {
				row.State = status.Unknown
			}
			if d.DownSinceMS != 0 && row.State != status.Unknown {
				since := time.UnixMilli(d.DownSinceMS).UTC()
				row.DownSince = &since
			}
			if l := reports[d.Node]; l != nil && row.State == topology.DriveDown.String() && lacksDirectory(t, l, &d) {
				row.Trouble = fmt.Sprintf("The machine that has replaced its node is not configured with it. Add it there and restart, "+
					"or continue with fewer drives: 'cairn drive retire %s'", topology.ShellArgument(string(d.Node)+":"+d.Path))
				row.Fault = row.Trouble
			}
			out = append(out, row)
		}
	}
	markUnconfigured(out, reports)
	f.complete(out, now)
	slices.SortStableFunc(out, func(a, b status.Drive) int {
		return strings.Compare(a.Zone+"\x00"+a.Node+"\x00"+a.Path, b.Zone+"\x00"+b.Node+"\x00"+b.Path)
	})
	return out
}

// lacksDirectory reports whether a drive that its node does not report is one of that node's predecessor. A node that
// does not know the topology yet reports no recorded drive at all.
func lacksDirectory(t *topology.Topology, report *NodeReport, d *topology.Drive) bool {
	return !d.Leaving && d.DownSinceMS < t.Nodes[d.Node].JoinedMS &&
		slices.ContainsFunc(report.Drives, func(other status.Drive) bool { return other.ID != "" })
}

// DriveID returns the ID of the drive whose status row has this ID, or zero.
func DriveID(t *topology.Topology, text string) storage.DriveID {
	id, _ := storage.ParseDriveID(text) // a row without a drive has no ID
	if _, known := t.Drives[id]; !known {
		return storage.DriveID{}
	}
	return id
}

// fileSystemOf returns a name that drives on the same file system share, or "" if the file system is unknown.
func fileSystemOf(d *status.Drive) string {
	if d.FileSystem == "" || d.State == "removed" {
		return ""
	}
	return d.Node + " " + d.FileSystem
}

// Zones sums up the drives of each zone. The space of drives in a zone that share a file system counts once, and
// that of drives for metadata alone does not count.
func Zones(t *topology.Topology, drives []status.Drive) (out []status.Zone) {
	counted := map[string]bool{}
	for _, name := range t.Zones() {
		z, unknown := status.Zone{Name: string(name), State: "up"}, 0
		for i := range drives {
			d := &drives[i]
			if d.Zone != z.Name || d.State == topology.DriveRemoved.String() || d.Retired {
				continue
			}
			z.Drives++
			if d.HoldsShards() && firstOn(counted, d.Zone, d) {
				z.BytesTotal += d.BytesTotal
				z.BytesFree += d.BytesFree
			}
			switch {
			case d.State == topology.DriveActive.String() && !d.Fails():
				z.Active++
			case d.State == status.Unknown:
				unknown++
			}
		}
		switch {
		case z.Active == 0 && unknown > 0:
			z.State = status.Unknown
		case z.Active == 0:
			z.State = "down"
		case z.Active < z.Drives:
			z.State = "degraded"
		}
		out = append(out, z)
	}
	return out
}

// firstOn reports whether a drive is the first one counted in a scope that is on its file system.
func firstOn(counted map[string]bool, scope string, d *status.Drive) bool {
	if d.FileSystem == "" {
		return true
	}
	key := scope + " " + d.Node + " " + d.FileSystem
	if counted[key] {
		return false
	}
	counted[key] = true
	return true
}

// markUnconfigured finds the drives that are down because their running node has no such directory in its configuration.
// A recorded path is relative if it is inside the data directory.
func markUnconfigured(drives []status.Drive, reports map[topology.NodeID]*NodeReport) {
	for i := range drives {
		d := &drives[i]
		same := func(o status.Drive) bool { return o.Path == d.Path || strings.HasSuffix(o.Path, "/"+d.Path) }
		l := reports[topology.NodeID(d.Node)]
		if d.State == "down" && d.Trouble == "" && l != nil && l.Lost == "" && !slices.ContainsFunc(l.Drives, same) {
			d.Situation = string(topology.SituationUnconfigured)
		}
	}
}
