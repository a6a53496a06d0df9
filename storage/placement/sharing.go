package placement

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"cairn/storage"
	"cairn/storage/topology"
)

// WithSharing returns a layout with the hosts and disks that some sorted drives report.
//
// It ignores what no placement can avoid: a machine that has all drives for shards, and a disk that has all those of a
// machine. Redundancy there still helps against damaged files and stopped processes, and simulations need it.
func WithSharing(l topology.Layout, drives []topology.Drive) topology.Layout {
	dom := topology.NewDomains(drives)
	l.Hosts, l.Disks = sharedHosts(dom, drives), map[storage.DriveID]storage.DriveID{}
	byHost := map[topology.NodeID][]topology.Drive{}
	for _, d := range drives {
		byHost[l.Host(d.Node)] = append(byHost[l.Host(d.Node)], d)
	}
	for _, drives := range byHost {
		first := connect(drives, func(d topology.Drive) []string { return dom.Disks(d.ID) })
		unavoidable := soleComponent(drives, first)
		for i, d := range drives {
			for j, o := range drives[:i] {
				if first[i] == first[j] && first[i] != unavoidable && d.Zone == o.Zone {
					l.Disks[d.ID], l.Disks[o.ID] = o.ID, o.ID
					break
				}
			}
		}
	}
	return l
}

// sharedHosts returns Layout.Hosts. Nodes fail together if they share a machine, or have all drives on one file server.
func sharedHosts(dom topology.Domains, drives []topology.Drive) map[topology.NodeID]topology.NodeID {
	disks := map[topology.NodeID]topology.Disks{}
	for _, d := range drives {
		disks[d.Node] = topology.DisksOf(append(disks[d.Node].Names(), cmp.Or(string(d.Hardware.Disks), "unknown"))...)
	}
	first := connect(drives, func(d topology.Drive) []string {
		if names := disks[d.Node].Names(); len(names) == 1 && strings.HasPrefix(names[0], topology.ServerPrefix) {
			return append(names, dom.Machine(d.Node))
		}
		return []string{dom.Machine(d.Node)}
	})
	if soleComponent(drives, first) >= 0 { // for example, all nodes use one file server
		first = connect(drives, func(d topology.Drive) []string { return []string{dom.Machine(d.Node)} })
	}
	if soleComponent(drives, first) >= 0 {
		return nil
	}
	hosts := map[topology.NodeID]topology.NodeID{}
	for i, d := range drives {
		hosts[d.Node] = drives[first[i]].Node
	}
	maps.DeleteFunc(hosts, func(node, host topology.NodeID) bool { return node == host })
	return hosts
}

// connect returns for each drive the index of the first one with which it shares a name, directly or through others.
func connect(drives []topology.Drive, names func(topology.Drive) []string) (first []int) {
	root := func(i int) int {
		for first[i] != i {
			i = first[i]
		}
		return i
	}
	seen := map[string]int{}
	for i, d := range drives {
		first = append(first, i)
		for _, name := range names(d) {
			if j, ok := seen[name]; ok {
				a, b := root(i), root(j)
				first[max(a, b)] = min(a, b)
			}
			seen[name] = i
		}
	}
	for i := range first {
		first[i] = root(i)
	}
	return first
}

// soleComponent returns the result of connect that all drives for shards have, or -1.
func soleComponent(drives []topology.Drive, first []int) int {
	sole := -1
	for i, d := range drives {
		if !d.HoldsShards() {
			continue
		}
		if sole >= 0 && first[i] != sole {
			return -1
		}
		sole = first[i]
	}
	return sole
}

// onHosts returns the drives with their hosts in the place of their nodes.
func onHosts(l topology.Layout, drives []topology.Drive) []topology.Drive {
	if len(l.Hosts) == 0 {
		return drives
	}
	drives = slices.Clone(drives)
	for i := range drives {
		drives[i].Node = l.Host(drives[i].Node)
	}
	return drives
}

// onePerDisk returns the first of the drives on each disk.
func onePerDisk(l topology.Layout, drives []topology.Drive) []topology.Drive {
	if len(l.Disks) == 0 {
		return drives
	}
	seen := map[storage.DriveID]bool{}
	return slices.DeleteFunc(slices.Clone(drives), func(d topology.Drive) bool {
		again := seen[l.Disk(d.ID)]
		seen[l.Disk(d.ID)] = true
		return again
	})
}

// usesDisk reports whether a set contains d, or another drive on its disk.
func usesDisk(l topology.Layout, set []topology.Drive, d topology.Drive) bool {
	disk := l.Disk(d.ID)
	return slices.ContainsFunc(set, func(o topology.Drive) bool { return l.Disk(o.ID) == disk })
}

// MayTake reports whether a drive may take position i of a group: it does not wait, is not in the group, and shares no
// disk with another position.
func MayTake(l topology.Layout, pg *topology.PG, i int, to storage.DriveID) bool {
	for j, id := range pg.Drives {
		if id == to || j != i && l.Disk(id) == l.Disk(to) {
			return false
		}
	}
	return !l.Waits(to)
}

// VoterDrives returns the drives from which the number of voters follows: one for each disk, with hosts in the place of
// nodes. Two hosts keep their nodes, because no majority survives both, and fewer voters would only survive less.
func VoterDrives(l topology.Layout, drives []topology.Drive) []topology.Drive {
	drives = onePerDisk(l, drives)
	hosts := map[topology.NodeID]bool{}
	for _, d := range drives {
		hosts[l.Host(d.Node)] = true
	}
	if len(hosts) < 3 {
		return drives
	}
	return onHosts(l, drives)
}
