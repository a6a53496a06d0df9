package multiraft

import (
	"context"

	"github.com/cockroachdb/pebble/v2"

	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// ReadSnapshot is Read for long reads: fn gets a snapshot of the state at one point in time, and no install waits for
// it. fn may wait for other goroutines, and must not keep r after it returns. When cut is closed, the replica has
// stopped and fn must return soon, because its drive cannot be closed before. What fn has read until then is valid.
// Errors as in Read; ctx only applies until fn is called.
func (h *Host) ReadSnapshot(ctx context.Context, id topology.GroupID, fn func(r pebble.Reader, cut <-chan struct{}) error) error {
	r, err := h.readable(ctx, id)
	if err != nil {
		return err
	}
	stopped := errs.New(errs.Unavailable, "multiraft.readSnapshot", string(r.id), "the replica stopped")
	if !r.ds.users.Enter() {
		return stopped
	}
	defer r.ds.users.Leave()
	r.reading.RLock()
	snap := r.ds.db().NewSnapshot()
	r.reading.RUnlock()
	defer func() { _ = snap.Close() }() // fails only if closed twice
	if r.isCut.Load() {                 // its rows may already have been removed in part
		return stopped
	}
	return fn(snap, r.cutCh)
}
