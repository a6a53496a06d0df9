package overview

import (
	"cmp"
	"fmt"
	"slices"

	"cairn/cluster/plan"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// Media returns what status says about the kinds of drives. full reports whether the write path finds no placement
// group with space for a class.
func Media(t *topology.Topology, spaces placement.Spaces, drives []status.Drive, full func(storage.StorageClass) bool) *status.Media {
	homes, free := placement.ShardDrives(t), map[storage.DriveID]int64(nil)
	if _, known := spaces.Sizes(homes); known {
		free = freeBytes(homes, spaces, drives)
	}
	out := &status.Media{Drives: mediaOf(drives), Classes: classMedia(t.Protection, homes, free), Hints: mediaHints(t, spaces, drives)}
	out.ColdProblem = coldProblem(t.Protection, homes, spaces)
	for i := range out.Classes {
		out.Classes[i].Full = full(storage.StorageClass(out.Classes[i].Class))
	}
	return out
}

// mediaOf sums the drives of each medium. Only active ones count for the space.
func mediaOf(drives []status.Drive) (all []status.Medium) {
	for _, medium := range []topology.Label{topology.MetaLabel, topology.SSDLabel, topology.HDDLabel, ""} {
		sum, counted := status.Medium{Medium: cmp.Or(string(medium), status.Unknown)}, map[string]bool{}
		for i := range drives {
			d := &drives[i]
			if d.ID == "" || d.State == "removed" || d.State == "none" || topology.Label(d.Label).Medium() != medium {
				continue
			}
			if sum.Drives++; d.State == "active" && firstOn(counted, "", d) {
				sum.BytesTotal, sum.BytesFree = sum.BytesTotal+d.BytesTotal, sum.BytesFree+d.BytesFree
			}
		}
		if sum.Drives > 0 {
			all = append(all, sum)
		}
	}
	return all
}

// classMedia returns where each class keeps its shards. free is nil if the space is unknown.
func classMedia(p topology.Protection, homes []topology.Drive, free map[storage.DriveID]int64) (all []status.ClassMedium) {
	for _, class := range levelKeys() {
		layout, err := placement.PlanFor(p, class, homes, false)
		if err != nil {
			continue
		}
		c := status.ClassMedium{
			Class: string(class), Medium: cmp.Or(string(p.Media[class]), status.AnyMedium), Scheme: layout.Scheme.String(), Unmet: layout.Medium != p.Media[class],
		}
		promise, _ := placement.PromiseOf(p, class, homes) // it fails like PlanFor
		if c.Survives = promise.Shards.String(); free != nil {
			c.UsableBytes = new(placement.UsableBytes(placement.Capacity(p, class, homes, free)))
		}
		all = append(all, c)
	}
	return all
}

// onMediumOf returns the part of the free bytes that is on the medium of a class.
func onMediumOf(
	p topology.Protection, class storage.StorageClass, homes []topology.Drive, free map[storage.DriveID]int64,
) map[storage.DriveID]int64 {
	layout, _ := placement.PlanFor(p, class, homes, false) // it fails only without drives
	part := map[storage.DriveID]int64{}
	for _, d := range layout.OnMedium(homes) {
		part[d.ID] = free[d.ID]
	}
	return part
}

// mediaHints returns what would make the store faster. These are not conditions, because each may be intended.
func mediaHints(t *topology.Topology, spaces placement.Spaces, drives []status.Drive) (hints []string) {
	for _, d := range drives {
		if label := topology.Label(
			d.Label,
		); (label.Fast() && d.Detected == topology.HDDLabel) ||
			(label == topology.HDDLabel && d.Detected == topology.SSDLabel) {
			hints = append(hints, fmt.Sprintf("Drive %s:%s has the label %s, but the system reports %s. If the label is wrong, correct label= of --drive and restart the node.", d.Node, d.Path, d.Label, d.Detected))
			break // the others follow when this one is corrected
		}
	}
	if hint := metadataHint(t, spaces); hint != "" {
		hints = append(hints, hint)
	}
	homes := placement.ShardDrives(t)
	has := func(label topology.Label) bool {
		return slices.ContainsFunc(homes, func(d topology.Drive) bool { return d.Label == label })
	}
	if len(t.Protection.Media) == 0 && has(topology.SSDLabel) && has(topology.HDDLabel) {
		hints = append(hints, "Objects span SSDs and hard disks, so they have the speed of hard disks. To separate them, see 'cairn media --help'.")
	}
	return hints
}

// metadataHint returns why the commits of a metadata group wait for a hard disk, or "" if those of no group do.
func metadataHint(t *topology.Topology, spaces placement.Spaces) string {
	majority := 0 // of the largest group that waits
	for _, g := range t.Groups {
		voters := slices.DeleteFunc(slices.Clone(g.Replicas), func(r topology.Replica) bool { return !r.Voter })
		need, disks, others := len(voters)/2+1, 0, 0
		for _, r := range voters {
			if t.Drives[r.Drive].Label.Rotating() {
				disks++
			} else if plan.IsUp(t, r.Drive) {
				others++
			}
		}
		if disks > 0 && others < need {
			majority = max(majority, need, min(len(voters)+1, 3)) // new drives add voters, up to five
		}
	}
	if majority == 0 {
		return ""
	}
	for _, d := range placement.RemainingDrives(t) {
		switch space := spaces[d.ID]; {
		case !d.Label.Fast():
		case d.State == topology.DriveDown:
			return fmt.Sprintf("Metadata writes wait for hard disks while drive %s:%s is down. Bring it back, or replace it.", d.Node, d.Path)
		case space.Total > 0 && !space.FitsMetadata(0):
			return fmt.Sprintf("Metadata writes wait for hard disks, and drive %s:%s is too full for more metadata. Free space there, or add an SSD.", d.Node, d.Path)
		}
	}
	return fmt.Sprintf("Metadata writes wait for hard disks. Small uploads are faster with %d or more SSDs, spread over the zones and machines: add each with --drive path=DIR,label=meta.", majority)
}
