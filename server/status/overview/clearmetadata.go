package overview

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// ClearAll means that a node has not begun to encrypt its metadata.
const ClearAll vfsx.Clear = "all"

// ClearMetadata returns sentences about the nodes that have metadata in clear text, with what ends that.
func ClearMetadata(t *topology.Topology, reports map[topology.NodeID]*NodeReport) (sentences []string) {
	nodes := map[vfsx.Clear][]string{}
	hasDrive := map[topology.NodeID]bool{} // a node that is still joining has none, and so no metadata
	for _, d := range t.Drives {
		hasDrive[d.Node] = true
	}
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		if r := reports[id]; answered(r) && (r.ClearMetadata != ClearAll || hasDrive[id]) {
			nodes[r.ClearMetadata] = append(nodes[r.ClearMetadata], string(id))
		}
	}
	add := func(left vfsx.Clear, format string) {
		if len(nodes[left]) > 0 {
			sentences = append(sentences, fmt.Sprintf(format, strings.Join(nodes[left], ", ")))
		}
	}
	if t.Format >= topology.FormatOldest { // the encryption waits for the conversion
		add(ClearAll, "The metadata of %s is in clear text until all drives there work and have free space. "+
			"With your own seal key, also run 'cairn keys export keys.json'.")
	}
	add(vfsx.ClearTables, "cairn is encrypting the metadata of %s.")
	add(vfsx.ClearLogs, "Some metadata of %s is still in clear text, and one restart encrypts it.")
	return sentences
}
