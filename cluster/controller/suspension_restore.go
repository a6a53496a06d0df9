package controller

import (
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"cairn/cluster"
	"cairn/cluster/lineage"
)

// lastRestore knows the nodes that the last restore on this node has given up.
type lastRestore struct {
	bans []cluster.ReplicaID // set by load
	// unsaved are the returned nodes that the file lacks, or nil. They stay in quarantine, because this node would ignore
	// their recoveries after a restart. Readers do not wait for the file.
	unsaved atomic.Pointer[[]cluster.NodeID]

	mu     sync.Mutex // guards marker, the file, and changes of unsaved
	marker restoreMarker
}

func (r *lastRestore) load(cfg *Config) error {
	_, err := readJSON(cfg.FS, filepath.Join(cfg.DataDir, restoreName), &r.marker)
	for _, id := range r.marker.Lost {
		r.bans = append(r.bans, lineage.NodeBan{Era: cluster.Era(r.marker.Era), Nonce: r.marker.Era, Node: id}.ID())
	}
	return err
}

// hasReturned reports whether a node has been here since the restore without a ban that this node has missed. If it
// shows one now, that is newer than the restore.
func (r *lastRestore) hasReturned(node cluster.NodeID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Contains(r.marker.Returned, node)
}

// recordReturn ignores nodes that the restore has kept. The next call repeats a failed write.
func (r *lastRestore) recordReturn(cfg *Config, node cluster.NodeID) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Contains(r.marker.Lost, node) && !slices.Contains(r.marker.Returned, node) {
		r.marker.Returned = append(r.marker.Returned, node)
		r.unsaved.Store(new(append(slices.Clone(r.unsavedReturns()), node)))
	}
	if r.unsaved.Load() != nil {
		if err = writeJSON(cfg.FS, filepath.Join(cfg.DataDir, restoreName), r.marker); err == nil {
			r.unsaved.Store(nil)
		}
	}
	return err
}

func (r *lastRestore) unsavedReturns() []cluster.NodeID {
	if nodes := r.unsaved.Load(); nodes != nil {
		return *nodes
	}
	return nil
}
