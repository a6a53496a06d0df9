package verify

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/repair/walker"
	"cairn/storage/topology"
)

// scan adds every live frame of every drive to the sums.
func (r *run) scan(ctx context.Context) error {
	for id, d := range r.topo.Drives {
		if _, ok := r.drives[id]; !ok && d.State != topology.DriveRemoved {
			detail := "the drive was not checked. Bring it or its node back. Only if the drive is permanently lost, put an empty directory in its place to rebuild it"
			if r.onDownNode(id) {
				detail = fmt.Sprintf("node %s is down, so the drive was not checked. Start the node and verify again", d.Node)
			}
			r.problem(r.on(status.Problem{Kind: KindDrive, Detail: detail}, id))
			r.skip(item{what: itemShards, drive: id}, "It is not in use. Verify again when it is back or replaced.")
		}
	}
	if !r.resumed {
		r.scanned.Sums.NewestMS = r.newestMS
	}
	var parts []walker.Part[uint64]
	for i, d := range r.cfg.Drives {
		parts = append(parts, walker.Part[uint64]{Name: strconv.Itoa(i), Size: d.Bytes})
	}
	failed := make([]error, len(r.cfg.Drives))
	r.scanner = walker.New(walker.Config[uint64]{
		Name: "verify", Parallel: r.cfg.Parallel, Fixed: true, File: walkerFile{r}, Now: r.cfg.Now,
		Parts: func(context.Context) ([]walker.Part[uint64], error) { return parts, nil },
		Walk: func(ctx context.Context, c *walker.Cursor[uint64]) error {
			i, _ := strconv.Atoi(c.Part)
			failed[i] = r.scanDrive(ctx, i, c)
			return failed[i]
		},
		End: func(context.Context, map[string]uint64) error { r.scanned.Finished = true; return nil },
	})
	if !r.scanned.Finished {
		r.scanner.Begin()
		if _ = r.scanner.Run(ctx); ctx.Err() != nil { // any other error is in failed
			return ctx.Err()
		}
	}
	for i, err := range failed {
		if err != nil {
			r.reportDrive(r.cfg.Drives[i].ID, err)
		} else {
			r.tick(item{what: itemShards, drive: r.cfg.Drives[i].ID})
		}
	}
	return nil
}

// reportDrive reports, once, a drive that has failed during the verification.
func (r *run) reportDrive(id storage.DriveID, err error) {
	r.skip(item{what: itemShards, drive: id}, "It failed during the verification. Verify again when it works.")
	r.mu.Lock()
	known := r.partial[id]
	r.partial[id] = true
	r.mu.Unlock()
	if !known {
		r.problem(r.on(status.Problem{Kind: KindDrive, Detail: err.Error() + "; the rest of the drive was not checked. Bring it back and verify again"}, id))
	}
}

// unchecked reports whether a drive may have shards that the scan has not seen.
func (r *run) unchecked(id storage.DriveID) bool {
	_, read := r.drives[id]
	d, recorded := r.cfg.Topology().Drives[id]
	r.mu.Lock()
	defer r.mu.Unlock()
	return recorded && d.State != topology.DriveRemoved && (!read || r.partial[id])
}

// onDownNode reports whether a drive cannot be read because its node is down. Then nothing suggests that it is damaged.
func (r *run) onDownNode(id storage.DriveID) bool {
	_, readable := r.drives[id]
	node, inCluster := r.topo.Nodes[r.topo.Drives[id].Node]
	return !readable && inCluster && node.State == topology.NodeDown
}

func (r *run) scanDrive(ctx context.Context, i int, c *walker.Cursor[uint64]) error {
	d, s, at := &r.cfg.Drives[i], &r.scanned, c.Position()
	return d.Scan(ctx, at, func(f Frame) error {
		id := f.Header.ID
		if id.Chunk == (storage.ChunkID{}) {
			r.reportExtent(d.ID, &f)
			return ctx.Err()
		}
		hash := uint64(suspectFrame)
		if f.Err == nil {
			hash = shardHash(d.ID, &f.Header, f.Bytes)
		}
		at = max(at, f.Next)
		r.count(func(*counts) { // under one lock, so that a checkpoint has the sums of its positions
			s.Sums.add(s.Sums.frames, id.PG, id.Chunk, hash)
			s.Frames, s.Bytes, s.NewestMS = s.Frames+1, s.Bytes+int64(f.Bytes), max(s.NewestMS, id.Chunk.BirthMS())
			if place, known := slices.BinarySearch(s.Holders[id.PG], i); !known {
				s.Holders[id.PG] = slices.Insert(s.Holders[id.PG], place, i)
			}
			c.Advance(ctx, at, int64(f.Bytes))
		})
		return ctx.Err()
	})
}

// reportExtent reports a damaged part of an extent. A scan that resumes can find it a second time.
func (r *run) reportExtent(drive storage.DriveID, f *Frame) {
	p := r.on(status.Problem{Kind: KindCorrupt, Detail: fmt.Sprintf("%s: written bytes are not a valid frame (%v); the affected shards are reported with their objects", f.Where, f.Err)}, drive)
	r.mu.Lock()
	known := slices.Contains(r.scanned.Damaged, p)
	if !known && len(r.scanned.Damaged) < status.ProblemsMax {
		r.scanned.Damaged = append(r.scanned.Damaged, p)
	}
	r.mu.Unlock()
	if !known {
		r.problem(p)
	}
}
