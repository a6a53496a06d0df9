package overview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Space returns the room for further objects, or nil if a drive has not reported its space. shardsFull reports whether
// the write path finds no placement group with space.
func Space(t *topology.Topology, spaces placement.Spaces, drives []status.Drive, shardsFull bool) *status.Space {
	ranges, _ := FullRanges(t, spaces)
	homes, out := placement.ShardDrives(t), &status.Space{Full: shardsFull || ranges > 0}
	sizes, known := spaces.Sizes(homes)
	switch {
	case !known && out.Full:
		return out
	case !known:
		return nil
	}
	free := freeBytes(homes, spaces, drives)
	var total int64
	for id, size := range sizes {
		if total += size; out.Full && spaces[id].Refuses() {
			free[id] = 0
		}
	}
	layers := placement.Capacity(t.Protection, storage.Standard, homes, free)
	if unused := unusedBytes(layers, onMediumOf(t.Protection, storage.Standard, homes, free)); unused > total/unusedShown {
		out.UnusedBytes = unused
	}
	switch {
	case !out.Full:
		out.UsableBytes = placement.UsableBytes(layers)
	case len(layers) == 0:
		out.Remedy = adviceForSpace(t.Protection, homes, free)
		if out.Remedy != "" {
			out.Advice = "To get space, " + out.Remedy
		}
	case ranges > 0:
		out.Advice = "A drive that holds metadata has no space left: delete objects, or remove other files from the full drive."
	}
	return out
}

// unusedShown is the part of all drives from which on unusable space is reported: one part in this many. Equal drives
// also differ a little.
const unusedShown = 50

// adviceDrivesMax is the largest number of new drives that adviceForSpace tries.
const adviceDrivesMax = 16

// adviceForSpace returns the clause that says what gives a full store space again, or "". It tries one new drive after
// the other, in the zones or on the nodes with the least free space first.
func adviceForSpace(p topology.Protection, homes []topology.Drive, free map[storage.DriveID]int64) string {
	whole, err := placement.PlanFor(p, storage.Standard, homes, false)
	if err != nil {
		return ""
	}
	if whole.Medium != "" {
		return fmt.Sprintf("delete objects, move them to another class, or add %s drives: STANDARD uses no others.", whole.Medium)
	}
	domainOf := func(d topology.Drive) string {
		return map[placement.Domain]string{placement.NodeDomain: string(d.Node), placement.ZoneDomain: string(d.Zone)}[whole.Domain]
	}
	var domains []topology.Drive // one drive of each
	available := map[string]int64{}
	for _, d := range homes {
		if _, seen := available[domainOf(d)]; !seen {
			domains = append(domains, d)
		}
		available[domainOf(d)] += free[d.ID]
	}
	slices.SortStableFunc(domains, func(a, b topology.Drive) int { return cmp.Compare(available[domainOf(a)], available[domainOf(b)]) })
	drives, free := slices.Clone(homes), maps.Clone(free)
	var names []string
	for n := 1; n <= adviceDrivesMax; n++ {
		d := domains[(n-1)%len(domains)]
		d.ID = storage.DriveID{0xff, byte(n)} // real IDs are random
		drives, names, free[d.ID] = append(drives, d), append(names, domainOf(d)), 1<<40
		if len(placement.Capacity(p, storage.Standard, drives, free)) > 0 {
			return adviceText(whole.Domain, names, len(homes), len(domains))
		}
	}
	return ""
}

// adviceText returns the advice to add one drive to each of the named domains. A name may occur several times.
func adviceText(kind placement.Domain, names []string, drives, domains int) string {
	n, place := len(names), map[placement.Domain]string{placement.NodeDomain: "machine", placement.ZoneDomain: "zone"}[kind]
	switch {
	case kind == placement.NoDomain && n == 1:
		return "delete objects, or add a drive."
	case drives == 1:
		return fmt.Sprintf("delete objects, or add %d drives: a second drive adds a copy, but no space.", n)
	case kind == placement.NoDomain:
		return fmt.Sprintf("delete objects, or add %d drives: fewer add no space unless cairn can first move data to them.", n)
	case n == 1:
		return fmt.Sprintf("delete objects, or add a drive to %s %s.", place, names[0])
	case n <= domains:
		return fmt.Sprintf("delete objects, or add a drive to each of the %ss %s.", place, strings.Join(names, ", "))
	}
	return fmt.Sprintf("delete objects, or add %d drives, spread evenly over the %ss.", n, place)
}

// freeBytes returns the space for clients on some drives. Drives on one file system share it evenly.
func freeBytes(homes []topology.Drive, spaces placement.Spaces, drives []status.Drive) map[storage.DriveID]int64 {
	disks, sharing := map[string]string{}, map[string]int64{}
	for i := range drives {
		if disk := fileSystemOf(&drives[i]); disk != "" && drives[i].Label != topology.MetaLabel {
			disks[drives[i].ID] = disk
			sharing[disk]++
		}
	}
	free := map[storage.DriveID]int64{}
	for _, d := range homes {
		free[d.ID] = spaces[d.ID].ForClients() / max(1, sharing[disks[d.ID.String()]])
	}
	return free
}

// unusedBytes returns what is left of the free bytes when the layers are full.
func unusedBytes(layers []placement.Layer, free map[storage.DriveID]int64) (left int64) {
	for _, bytes := range free {
		left += bytes
	}
	for _, l := range layers {
		left -= l.Bytes / int64(l.Scheme.K) * int64(l.Scheme.Shards())
	}
	return left
}

// FullRanges returns how many of all ranges reject uploads, because they need a voter on a drive without space.
func FullRanges(t *topology.Topology, spaces placement.Spaces) (full, all int) {
	for id, g := range t.Groups {
		if id == topology.SystemGroup {
			continue
		}
		all++
		voters, out, roomy, nodes := 0, 0, 0, map[topology.NodeID]bool{}
		for _, r := range g.Replicas {
			if nodes[t.Drives[r.Drive].Node] = true; !r.Voter {
				continue
			}
			if voters++; plan.IsUp(t, r.Drive) && spaces[r.Drive].Out() {
				out++
			} else if plan.IsUp(t, r.Drive) {
				roomy++
			}
		}
		if out > 0 && (roomy <= voters/2 || len(nodes) == 2) { // a write waits for both of two nodes
			full++
		}
	}
	return full, all
}
