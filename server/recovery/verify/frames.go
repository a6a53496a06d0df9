package verify

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"cairn/cluster"
	"cairn/server/status"
	"cairn/storage"
)

// scan records every live frame of every drive.
func (r *run) scan(ctx context.Context) error {
	r.unread, r.partial = map[storage.DriveID]int64{}, map[storage.DriveID]bool{}
	for id, d := range r.topo.Drives {
		if _, ok := r.drives[id]; !ok && d.State != cluster.DriveRemoved {
			detail := "the drive was not checked. Bring it or its node back. Only if the drive is permanently lost, put an empty directory in its place to rebuild it"
			if r.onDownNode(id) {
				detail = fmt.Sprintf("node %s is down, so the drive was not checked. Start the node and verify again", d.Node)
			}
			r.problem(r.on(status.Problem{Kind: KindDrive, Detail: detail}, id))
		}
	}
	sem := make(chan struct{}, r.cfg.Parallel)
	failed := make([]error, len(r.cfg.Drives))
	var wg sync.WaitGroup
	for i := range r.cfg.Drives {
		sem <- struct{}{}
		wg.Go(func() {
			failed[i] = r.scanDrive(ctx, i)
			<-sem
		})
	}
	wg.Wait()
	for i, err := range failed {
		d := &r.cfg.Drives[i]
		switch {
		case err == nil:
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, new(scratchError)):
			return err
		default:
			r.partial[d.ID] = true
			r.problem(r.on(status.Problem{Kind: KindDrive, Detail: err.Error() + "; the rest of the drive was not checked. Bring it back and verify again"}, d.ID))
		}
	}
	return nil
}

// unchecked reports whether a drive may have shards that the scan has not seen.
func (r *run) unchecked(id storage.DriveID) bool {
	_, read := r.drives[id]
	d, recorded := r.cfg.Topology().Drives[id]
	return recorded && d.State != cluster.DriveRemoved && (!read || r.partial[id])
}

// onDownNode reports whether a drive cannot be read because its node is down. Then nothing suggests that it is damaged.
func (r *run) onDownNode(id storage.DriveID) bool {
	_, readable := r.drives[id]
	node, inCluster := r.topo.Nodes[r.topo.Drives[id].Node]
	return !readable && inCluster && node.State == cluster.NodeDown
}

// scratchError is an error of the scratch data, not of the drive.
type scratchError struct{ error }

func (e scratchError) Unwrap() error { return e.error }

func (r *run) scanDrive(ctx context.Context, i int) error {
	var last storage.ChunkID // the last chunk whose owner was recorded
	var lastOwner storage.Owner
	return r.cfg.Drives[i].Scan(ctx, func(f Frame) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		id := f.Header.ID
		if id.Chunk == (storage.ChunkID{}) {
			r.problem(r.on(status.Problem{Kind: KindCorrupt, Detail: fmt.Sprintf("%s: written bytes are not a valid frame (%v); the affected shards are reported with their objects", f.Where, f.Err)}, r.cfg.Drives[i].ID))
			return nil
		}
		r.count(func(c *counts) { c.frames++; c.bytes += int64(f.Bytes) })
		if id.Chunk != last || f.Header.Owner != lastOwner {
			last, lastOwner = id.Chunk, f.Header.Owner
			if err := r.scratch.putOwner(id.Chunk, &f.Header.Owner); err != nil {
				return scratchError{err}
			}
		}
		if err := r.scratch.putFrame(i, &f); err != nil {
			return scratchError{err}
		}
		return nil
	})
}
