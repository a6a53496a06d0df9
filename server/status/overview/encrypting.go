package overview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/server/status"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// EncryptionLeft is Encrypting with the clear text that can be left. A bucket is complete only if every node and range
// has reported that there is none. buckets contains those to encrypt, which the nodes may not have noticed yet, and
// whether they encrypt new objects.
func EncryptionLeft(t *topology.Topology, reports map[topology.NodeID]*NodeReport, buckets map[string]bool) []status.Encrypting {
	all := Encrypting(reports)
	for name := range buckets {
		all = append(all, status.Encrypting{Bucket: name})
	}
	all = status.SumEncrypting(all)
	absent := absentHardware(t, reports)
	for i := range all {
		e := &all[i]
		found := collectClearText(reports, e.Bucket)
		for id := range t.Groups {
			// While a node is absent, it is the better explanation.
			if id != topology.SystemGroup && !found.ranges[id] && len(absent) == 0 {
				e.Walking = true
			}
		}
		e.Walking = e.Walking || (found.unaware && len(absent) == 0)
		e.Left = slices.Concat(absent, found.sentences(e.Bucket))
		if encrypts, known := buckets[e.Bucket]; known && !encrypts {
			e.Left = append(e.Left, fmt.Sprintf("The bucket no longer encrypts new objects. Run 'cairn encrypt start %s' again.", e.Bucket))
		}
		e.Complete = !e.Walking && e.Failed == 0 && len(e.Left) == 0
	}
	return all
}

func answered(r *NodeReport) bool { return r != nil && r.Lost == "" }

// absentHardware returns sentences about the nodes and drives that cannot be checked.
func absentHardware(t *topology.Topology, reports map[topology.NodeID]*NodeReport) (lines []string) {
	for id, n := range t.Nodes {
		if n.State != topology.NodeRemoved && !answered(reports[id]) {
			lines = append(lines, fmt.Sprintf("Node %s does not respond, so its drives were not checked. Start it, or remove it and wipe them.", id))
		}
	}
	for _, d := range t.Drives {
		if d.State == topology.DriveDown && answered(reports[d.Node]) {
			lines = append(lines, fmt.Sprintf("Drive %s of node %s is down, and keeps its old data. Bring it back, or replace and wipe it.",
				d.Path, d.Node))
		}
	}
	slices.Sort(lines)
	return lines
}

// clearText is what the nodes report about one bucket.
type clearText struct {
	ranges   map[topology.GroupID]bool
	uploads  int64
	erasing  bool
	unaware  bool                    // a node has not noticed the bucket yet
	metadata map[vfsx.Clear][]string // nodes
}

func collectClearText(reports map[topology.NodeID]*NodeReport, bucket string) *clearText {
	c := &clearText{ranges: map[topology.GroupID]bool{}, metadata: map[vfsx.Clear][]string{}}
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		if !answered(reports[id]) {
			continue
		}
		all := reports[id].Encrypting
		switch i := slices.IndexFunc(all, func(e status.Encrypting) bool { return e.Bucket == bucket }); {
		case i < 0, all[i].Node == nil:
			c.unaware = true
		default:
			n := all[i].Node
			for _, g := range n.Ranges {
				c.ranges[g] = true
			}
			c.uploads, c.erasing = c.uploads+n.Uploads, c.erasing || n.Erasing
			c.metadata[vfsx.Clear(n.Metadata)] = append(c.metadata[vfsx.Clear(n.Metadata)], string(id))
		}
	}
	return c
}

func (c *clearText) sentences(bucket string) (lines []string) {
	onNodes := func(nodes []string, format string) {
		if len(nodes) > 0 {
			lines = append(lines, fmt.Sprintf(format, strings.Join(nodes, ", ")))
		}
	}
	const tiny = " can contain objects of up to 1 KiB. "
	onNodes(c.metadata[""], "Old metadata files"+tiny+"'cairn status' says when cairn encrypts these files on %s.")
	onNodes(c.metadata[vfsx.ClearTables], "Old metadata files"+tiny+"cairn is encrypting these files on %s.")
	onNodes(c.metadata[vfsx.ClearLogs], "Old logs of the metadata"+tiny+"To replace these logs, restart %s once more.")
	onNodes(c.metadata[vfsx.ClearAside], "Metadata that was set aside on %s"+tiny+"'cairn status --all' shows how to delete it.")
	if c.uploads > 0 {
		lines = append(lines, fmt.Sprintf("Unfinished uploads without encryption: %d. Let them finish, or abort those that "+
			"'aws s3api list-multipart-uploads --bucket %s' shows.", c.uploads, bucket))
	}
	if c.erasing {
		lines = append(lines, "cairn is erasing the old shards. That takes a few minutes, and waits for downloads in progress.")
	}
	return lines
}
