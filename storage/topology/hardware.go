package topology

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/storage"
)

// Disks is the set of disks below a directory. The directory counts as lost with any of them, even if they are mirrors.
// A disk has the name that its machine gives it, such as "sda". Storage whose disks cannot be seen counts as one disk,
// and has a colon in its name. The empty set means that nothing is known.
type Disks string

// ServerPrefix begins the name of a file server, which is the same disk for all machines.
const ServerPrefix = "server:"

// VirtualPrefix begins the name of a device that is no physical disk.
const VirtualPrefix = "virtual:"

// DisksOf returns the set of some names.
func DisksOf(names ...string) Disks {
	return Disks(strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), "+"))
}

// Names returns the sorted names.
func (d Disks) Names() []string {
	return strings.FieldsFunc(string(d), func(r rune) bool { return r == '+' })
}

// Overlaps reports whether two directories of one machine have a disk in common.
func (d Disks) Overlaps(o Disks) bool {
	others := o.Names()
	return slices.ContainsFunc(d.Names(), func(name string) bool { return slices.Contains(others, name) })
}

// Assumed reports whether the physical disks are unknown, so that others may share them unnoticed.
func (d Disks) Assumed() bool { return d == "" || strings.Contains(string(d), ":") }

// Unseen reports whether not even the device is known, as for an overlay or a pool. It may be any disk of the machine.
func (d Disks) Unseen() bool {
	return d == "" || slices.ContainsFunc(d.Names(), func(name string) bool {
		return strings.Contains(name, ":") && !strings.HasPrefix(name, VirtualPrefix) && !strings.HasPrefix(name, ServerPrefix)
	})
}

// ContainerPrefix begins a Hardware.Boot that identifies only a container, which hides the kernel of its host.
const ContainerPrefix = "container:"

// Hardware is what a drive depends on, as its node has last seen it. Empty fields are unknown. The facts about the node
// are repeated for each drive, because a single-node store records no node.
type Hardware struct {
	Machine string // the name that the operator has given to the node's machine
	Boot    string // identifies the running kernel, which the containers of a machine share
	Disks   Disks  // below the drive
	DataDir Disks  // below the data directory of its node
}

// Domains says which nodes, drives and data directories fail together. Whatever is unknown counts as separate.
type Domains struct {
	// Simulated is set if there are several nodes, all share one kernel, and none names its machine. Such a store exists
	// to try out a cluster, so each node counts as a machine with disks of its own.
	Simulated bool

	drives   map[storage.DriveID]Drive
	nodes    map[NodeID]Hardware
	machines map[NodeID]string
	hidden   map[string]bool // machines with a node whose container hides the kernel
}

// NewDomains returns the failure domains of a store with these drives.
func NewDomains(drives []Drive) Domains {
	dom := Domains{drives: map[storage.DriveID]Drive{}, nodes: map[NodeID]Hardware{}, machines: map[NodeID]string{}}
	for _, d := range drives {
		dom.drives[d.ID] = d
		if d.State != DriveRemoved {
			dom.nodes[d.Node] = cmp.Or(dom.nodes[d.Node], d.Hardware)
		}
	}
	kernels, names, named := map[string][]string{}, map[string]string{}, false
	for _, node := range slices.Sorted(maps.Keys(dom.nodes)) {
		if h := dom.nodes[node]; h.Machine != "" {
			dom.machines[node], names[h.Boot], named = h.Machine, cmp.Or(names[h.Boot], h.Machine), true
		} else if h.Boot != "" {
			kernels[h.Boot] = append(kernels[h.Boot], string(node))
		}
	}
	for kernel, nodes := range kernels {
		// A node that has not reported its kernel yet does not end a simulation.
		if dom.Simulated = len(kernels) == 1 && !named && len(nodes) > 1; dom.Simulated {
			break
		}
		name := cmp.Or(names[kernel], strings.Join(nodes, "+"))
		for _, node := range nodes {
			dom.machines[NodeID(node)] = name
		}
	}
	dom.hidden = map[string]bool{}
	for node, h := range dom.nodes {
		if strings.HasPrefix(h.Boot, ContainerPrefix) {
			dom.hidden[dom.Machine(node)] = true
		}
	}
	return dom
}

// Machine returns the name of a node's machine. Unless the operator has named it for a node on the same kernel, it is
// named after its nodes.
func (dom Domains) Machine(node NodeID) string { return cmp.Or(dom.machines[node], string(node)) }

// HidesMachine reports whether a node runs in a container that may be on the machine of any other node. Placement takes
// it for a machine of its own, which is the best guess. A claim of safety must not.
func (dom Domains) HidesMachine(node NodeID) bool {
	h := dom.nodes[node]
	return h.Machine == "" && strings.HasPrefix(h.Boot, ContainerPrefix) && !dom.Simulated
}

// Aliases returns the names that some disks of a node have if it shares the machine of another one: see HidesMachine.
func (dom Domains) Aliases(node NodeID, disks Disks) (names []string) {
	if !dom.HidesMachine(node) {
		return nil
	}
	for _, other := range slices.Sorted(maps.Keys(dom.nodes)) {
		names = append(names, dom.Qualify(other, disks)...)
	}
	return names
}

// Disks returns at least one name for the disks below a drive. The names are unique in the store.
func (dom Domains) Disks(id storage.DriveID) []string {
	d := dom.drives[id]
	return dom.Qualify(d.Node, cmp.Or(d.Hardware.Disks, Disks("drive:"+id.String())))
}

// DataDir returns the disks below the data directory of a node, as the node names them.
func (dom Domains) DataDir(node NodeID) Disks { return dom.nodes[node].DataDir }

// DataDirDisks is Disks for the data directory of a node.
func (dom Domains) DataDirDisks(node NodeID) []string {
	return dom.Qualify(node, cmp.Or(dom.nodes[node].DataDir, Disks("data-dir:"+node)))
}

// Qualify returns names for some disks of a node that are unique in the store. Each kernel names its own disks, even if
// it is one of several on a machine. A hidden kernel may be any of them, so equal names on its machine are one disk.
func (dom Domains) Qualify(node NodeID, disks Disks) []string {
	names, kernel := disks.Names(), dom.nodes[node].Boot
	if dom.hidden[dom.Machine(node)] {
		kernel = ""
	}
	for i, name := range names {
		if dom.Simulated || !strings.HasPrefix(name, ServerPrefix) {
			names[i] = name + " of " + dom.Machine(node) + " " + kernel
		}
	}
	return names
}

// Sharing returns a sentence about the nodes or zones that share a machine or may do so, or "" if none do.
func (dom Domains) Sharing() string {
	machines, zones := map[string]bool{}, map[Zone]bool{}
	for _, d := range dom.drives {
		if d.State != DriveRemoved {
			machines[dom.Machine(d.Node)], zones[d.Zone] = true, true
		}
	}
	var unknown []string
	for _, node := range slices.Sorted(maps.Keys(dom.nodes)) {
		if dom.HidesMachine(node) {
			unknown = append(unknown, string(node))
		}
	}
	switch nodes := len(dom.nodes); {
	case dom.Simulated, nodes > 1 && len(machines) == 1:
		return "All nodes share one machine, and fail with it."
	case nodes > 1 && len(unknown) > 0:
		return fmt.Sprintf("Containers hide the machines of some nodes (%s), which may fail together. Name the host of each node with --machine.",
			strings.Join(unknown, ", "))
	case len(machines) < nodes:
		return fmt.Sprintf("The %d nodes share %d machines.", nodes, len(machines))
	case nodes == 1 && len(zones) > 1:
		return "All zones share one machine, and fail with it."
	}
	return ""
}

// Assumption returns sentences about what cairn cannot see and counts as separate, or "" if it sees everything.
func (dom Domains) Assumption() string {
	disks, assumed, unnamed := map[string]bool{}, false, false
	for id, d := range dom.drives {
		if d.State != DriveRemoved {
			disks[dom.Disks(id)[0]], disks[dom.DataDirDisks(d.Node)[0]] = true, true
			assumed = assumed || d.Hardware.Disks.Assumed() || dom.nodes[d.Node].DataDir.Assumed()
			unnamed = unnamed || dom.nodes[d.Node].Machine == ""
		}
	}
	var sentences []string
	if assumed && len(disks) > 1 && !dom.Simulated {
		sentences = append(sentences, "cairn assumes that different virtual disks, pools and file servers share no physical disk.")
	}
	if unnamed && len(dom.nodes) > 1 && !dom.Simulated {
		sentences = append(sentences, "cairn assumes that nodes without --machine are not virtual machines of one host.")
	}
	return strings.Join(sentences, " ")
}
