package verify

import (
	"context"
	"fmt"
	"slices"

	"cairn/cluster"
	"cairn/server/status"
)

// FileCheck is the result of reading the metadata files of all nodes from their drives.
type FileCheck struct {
	Damaged []status.Problem         // tables have KindReplica
	Unread  map[cluster.NodeID]error // nodes without a result
}

func (c *FileCheck) hasDamagedTable() bool {
	return slices.ContainsFunc(c.Damaged, func(p status.Problem) bool { return p.Kind == KindReplica })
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
	return ctx.Err()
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
