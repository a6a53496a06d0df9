package multiraft

import (
	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// PreviewState calls fn with the state that a local replica will have when it has applied its log up to the last
// command for which matters returns true. It changes nothing. A replica without a quorum cannot replay its log, so
// after a power cut its state may lack commands that were committed long before. Errors: NotFound, Unavailable, and
// those of Apply.
func (h *Host) PreviewState(id topology.ReplicaID, matters func(command []byte) bool, fn func(pebble.Reader) error) error {
	r := h.replica(id)
	if r == nil || r.markerPoint().Index == 0 {
		return errs.New(errs.NotFound, "multiraft.foresee", string(id), "the replica does not run here, or is empty")
	}
	r.writing.Lock() // a batch reads through to the state, which must not change meanwhile
	defer r.writing.Unlock()
	return r.withState("multiraft.foresee", func(pebble.Reader) error {
		entries, err := r.unapplied()
		if err != nil {
			return err
		}
		for len(entries) > 0 && !matters(entries[len(entries)-1].Data) {
			entries = entries[:len(entries)-1]
		}
		b := r.ds.db().NewIndexedBatch()
		defer b.Close()
		if len(entries) > 0 {
			if _, err := h.cfg.NewStateMachine(r.g.id).Apply(b, entries); err != nil {
				return err
			}
		}
		return fn(b)
	})
}

// unapplied returns the commands in the replica's log that its state lacks. The caller must hold r.writing.
func (r *replica) unapplied() (entries []topology.Entry, err error) {
	last, _ := r.view.Last()
	for i, config := r.appliedPoint.Index+1, r.configIndex; i <= last; i++ {
		var l raft.Log
		if err := (logs{r.view, r}).GetLog(i, &l); err != nil {
			return nil, errs.Wrap(errs.Unavailable, "multiraft.foresee", string(r.id), err)
		}
		switch l.Type {
		case raft.LogCommand:
			e, err := decodeEntry(&l)
			if err != nil {
				return nil, err
			}
			e.Config = config
			entries = append(entries, e)
		case raft.LogConfiguration:
			config = i
		}
	}
	return entries, nil
}
