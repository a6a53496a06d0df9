package verify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
)

// item is something that the store should have. At most one of node, drive and group is set.
type item struct {
	what  string // for people
	node  topology.NodeID
	drive storage.DriveID
	group topology.GroupID
}

// Values of item.what.
const (
	itemKeyFiles      = "the key files"
	itemShards        = "the shards"
	itemIndex         = "the index"
	itemMetadataFiles = "the metadata files"
	itemReplicas      = "some metadata replicas"
	itemRows          = "some or all metadata of objects"
	itemSystem        = "the buckets, users and encryption keys"
	itemComparison    = "whether all objects have their shards"
	itemZones         = "whether the shards are in the right zones"
)

// checklist has an entry for each item that the store should have. It comes from the topology, and not from what the
// checks happen to reach, so a check that skips something cannot make the report clean.
type checklist map[item]entry

type entry struct {
	done bool   // it was checked, with or without a finding
	why  string // why not, if a check has said so
}

func newChecklist(t *topology.Topology) checklist {
	list := checklist{{what: itemRows}: {}, {what: itemSystem}: {}, {what: itemComparison}: {}, {what: itemZones}: {}}
	for id, n := range t.Nodes {
		if n.State != topology.NodeRemoved {
			list[item{what: itemKeyFiles, node: id}] = entry{}
		}
	}
	for id, d := range t.Drives {
		if d.State == topology.DriveRemoved {
			continue
		}
		list[item{what: itemKeyFiles, node: d.Node}] = entry{}
		for _, what := range []string{itemShards, itemIndex, itemKeyFiles} {
			list[item{what: what, drive: id}] = entry{}
		}
	}
	for id, g := range t.Groups {
		list[item{what: itemReplicas, group: id}] = entry{}
		for _, r := range g.Replicas {
			if t.Drives[r.Drive].State != topology.DriveRemoved {
				list[item{what: itemMetadataFiles, drive: r.Drive}] = entry{}
			}
		}
	}
	return list
}

// tick records that an item was checked, unless skip has said otherwise.
func (r *run) tick(it item) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e, expected := r.list[it]; expected && e.why == "" {
		r.list[it] = entry{done: true}
	}
}

// skip records the first reason why an item was not checked completely. It overrides tick.
func (r *run) skip(it item, why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e, expected := r.list[it]; expected {
		r.list[it] = entry{why: cmp.Or(e.why, why)}
	}
}

// notChecked returns the items that are left. A node or drive of which nothing was checked is one entry.
func (r *run) notChecked() (left []status.NotChecked) {
	nodeOf := func(it item) topology.NodeID { return cmp.Or(it.node, r.topo.Drives[it.drive].Node) }
	reached := map[item]bool{}
	for it, e := range r.list {
		if e.done {
			reached[item{node: nodeOf(it)}], reached[item{drive: it.drive}] = true, true
		}
	}
	reasons := map[string]string{}
	for it, e := range r.list {
		if e.done {
			continue
		}
		node, what := nodeOf(it), it.what
		why := cmp.Or(e.why, r.endedEarly, "Verify again when 'cairn status' shows no problem.")
		switch {
		case r.endedEarly != "" && (it.what == itemShards || node == ""):
			what = "the objects and their metadata"
		case node != "" && !reached[item{node: node}]:
			what, why = fmt.Sprintf("node %s and its drives", node), cmp.Or(r.list[item{what: itemKeyFiles, node: node}].why, why)
		case it.node != "":
			what = fmt.Sprintf("%s of node %s", what, node)
		case !it.drive.IsZero() && !reached[item{drive: it.drive}]:
			what, why = "drive "+r.driveName(it.drive), cmp.Or(r.list[item{what: itemShards, drive: it.drive}].why, why)
		case !it.drive.IsZero():
			what = fmt.Sprintf("%s of drive %s", what, r.driveName(it.drive))
		}
		reasons[what] = max(reasons[what], why)
	}
	for _, what := range slices.Sorted(maps.Keys(reasons)) {
		left = append(left, status.NotChecked{What: what, Why: reasons[what]})
	}
	return left
}
