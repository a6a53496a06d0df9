package multiraft

import (
	"encoding/json"
	"fmt"

	"cairn/storage/topology"
)

// Release 0.5.0 lists the recoveries of each replica, and bans a replica whose list is shorter than that of another. A
// store can return to that release, so a new replica still inherits the list. Nothing here reads it.

// lineageRow is the list of a drive's replica of a group. A row that names an earlier replica means nothing.
type lineageRow struct {
	Format  int                `json:"format"`
	Replica topology.ReplicaID `json:"replica"`
	Lineage json.RawMessage    `json:"lineage"`
}

func lineageName(g topology.GroupID) string { return fmt.Sprintf("lineage/%016x", uint64(g)) }

func (r *replica) loadLineage() error {
	var row lineageRow
	b, err := r.ds.log.Meta(lineageName(r.g.id))
	if err == nil && b != nil {
		err = parseRow(b, &row)
	}
	if row.Replica != r.id {
		row.Lineage = nil
	}
	r.lineage.Store(&row.Lineage)
	return err
}

// setLineage stores the list from a snapshot.
func (r *replica) setLineage(l json.RawMessage) error {
	if len(l) == 0 {
		return nil
	}
	if !r.ds.users.Enter() {
		return errGone("multiraft.lineage", r.id)
	}
	defer r.ds.users.Leave()
	r.lineage.Store(&l)
	return r.ds.log.SetMeta(lineageName(r.g.id), encodeRow(lineageRow{rowFormat, r.id, l}))
}
