package verify

import (
	"context"
	"fmt"
	"slices"
	"time"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
)

// FileCheck is the result of reading the metadata files of all nodes from their drives.
type FileCheck struct {
	Damaged []status.Problem          // tables have KindReplica
	Unread  map[topology.NodeID]error // nodes without a result
	Checked map[topology.NodeID]*NodeFiles
}

// NodeFiles says which of its files a node has checked, with or without finding damage. Nodes send it as JSON.
type NodeFiles struct {
	Age            time.Duration    `json:"age"`      // since the check began; the clocks of nodes may differ
	DataDir        bool             `json:"data_dir"` // the keys and other small files there
	Drives         []DriveFiles     `json:"drives"`
	DamagedIndexes []status.Problem `json:"damaged_indexes,omitempty"`
}

// DriveFiles is the part of NodeFiles for one drive.
type DriveFiles struct {
	Drive    string `json:"drive"` // its ID
	Index    bool   `json:"index"`
	Keys     bool   `json:"keys"`
	Metadata bool   `json:"metadata"`
}

func (c *FileCheck) hasDamagedTable() bool {
	return slices.ContainsFunc(c.Damaged, func(p status.Problem) bool { return p.Kind == KindReplica })
}

func (c *FileCheck) hasDamagedIndex() bool {
	for _, files := range c.Checked {
		if len(files.DamagedIndexes) > 0 {
			return true
		}
	}
	return false
}

// checkFiles finds the damage that caches hide from the other steps. It comes first, because a replica stops if one
// of them reads a damaged block, even if it is the last one.
func (r *run) checkFiles(ctx context.Context) error {
	if r.cfg.CheckFiles == nil {
		return nil
	}
	stop := r.repeatProgress(ctx)
	r.files = r.cfg.CheckFiles(ctx)
	stop()
	for _, p := range r.files.Damaged {
		p.Kind = KindFile
		r.problem(p)
	}
	for id, d := range r.topo.Drives {
		r.tickFiles(d.Node, id)
	}
	for id := range r.topo.Nodes {
		r.tickFiles(id, storage.DriveID{})
	}
	return ctx.Err()
}

// tickFiles ticks off what a node has checked of its own files, and of those of a drive.
func (r *run) tickFiles(node topology.NodeID, drive storage.DriveID) {
	files, why := r.files.Checked[node], "It did not respond in time, or a file is missing. Verify again while the server runs."
	switch {
	case files != nil:
	case r.files.Unread[node] != nil:
		files, why = &NodeFiles{}, "The node does not respond. Start it, and verify again."
	default:
		files, why = &NodeFiles{}, "The node has just restarted. Verify again later."
	}
	var d DriveFiles
	if i := slices.IndexFunc(files.Drives, func(d DriveFiles) bool { return d.Drive == drive.String() }); i >= 0 {
		d = files.Drives[i]
	}
	for it, done := range map[item]bool{
		{what: itemKeyFiles, node: node}:        files.DataDir,
		{what: itemKeyFiles, drive: drive}:      d.Keys,
		{what: itemIndex, drive: drive}:         d.Index,
		{what: itemMetadataFiles, drive: drive}: d.Metadata,
	} {
		if done {
			r.tick(it)
		} else {
			r.skip(it, why)
		}
	}
}

// reportUnreadFiles reports the nodes that have compared a replica without having read their files. Replicas that
// cannot be compared have their own problems.
func (r *run) reportUnreadFiles(replicas []Replica) {
	for _, x := range replicas {
		node := r.topo.Drives[x.Drive].Node
		if err := r.files.Unread[node]; err != nil && x.Err == nil {
			delete(r.files.Unread, node)
			r.problem(status.Problem{Kind: KindFile, Unchecked: true, Detail: fmt.Sprintf("the metadata files of node %s were not checked (%v). Verify again", node, err)})
		}
	}
}
