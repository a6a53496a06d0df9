package repair

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// source is a drive whose list of shards in a placement group is read.
type source struct {
	drive storage.DriveID
	store storage.ShardStore
	err   error // its list could not be read, so its contents are unknown
}

// sources returns the drives that may have shards of a placement group, including previous ones, but without drives
// that are down or unreachable.
func sources(t *topology.Topology, pg *topology.PG, cluster Cluster) []*source {
	var out []*source
	for _, id := range slices.Concat(pg.Drives, pg.Previous) {
		if id.IsZero() || !active(t, id) || slices.ContainsFunc(out, func(s *source) bool { return s.drive == id }) {
			continue
		}
		if st := cluster.Store(id); st != nil {
			out = append(out, &source{drive: id, store: st})
		}
	}
	return out
}

// shard is one shard in the list of a drive.
type shard struct {
	src    *source
	stripe uint16
	index  uint8
	bytes  int
}

// chunk contains the entries of one chunk in the lists of a placement group's drives.
type chunk struct {
	id     storage.ChunkID
	shards []shard
}

// stripes returns the highest stripe number that any drive lists, plus one.
func (c *chunk) stripes() int {
	n := 0
	for _, s := range c.shards {
		n = max(n, int(s.stripe)+1)
	}
	return n
}

// found returns a bit mask of the listed indexes for every stripe. If on is not nil, it counts only the shards on that
// drive.
func (c *chunk) found(stripes int, on *storage.DriveID) []uint64 {
	bits := make([]uint64, stripes)
	for _, s := range c.shards {
		if int(s.stripe) < stripes && s.index < 64 && (on == nil || s.src.drive == *on) {
			bits[s.stripe] |= 1 << s.index
		}
	}
	return bits
}

// page reads the lists of a placement group, starting at a chunk, and merges them. It keeps about infosMax entries of
// each list in memory. The entries of the returned chunks are complete, except for sources whose err is set. next is
// the chunk from which to continue. done reports whether this was the last page.
func page(ctx context.Context, pg storage.PGID, srcs []*source, from storage.ChunkID, infosMax int) (chunks []chunk, next storage.ChunkID, done bool, err error) {
	for {
		chunks, next, done = readPage(ctx, pg, srcs, from, infosMax)
		if ctx.Err() != nil {
			return nil, from, false, ctx.Err()
		}
		if done || next != from {
			return chunks, next, done, nil
		}
		if infosMax > 1<<24 {
			return nil, from, false, errs.Newf(errs.Corrupt, "repair.list", fmt.Sprintf("pg %d", pg), "chunk %v has more shards than any chunk can have", from)
		}
		infosMax *= 4 // not even one chunk fit
	}
}

func readPage(ctx context.Context, pg storage.PGID, srcs []*source, from storage.ChunkID, infosMax int) (chunks []chunk, next storage.ChunkID, done bool) {
	lists := make([][]storage.ShardInfo, len(srcs))
	cut := make([]bool, len(srcs))
	var wg sync.WaitGroup
	for i, s := range srcs {
		if s.err != nil {
			continue
		}
		wg.Go(func() {
			s.err = s.store.List(ctx, pg, from, func(info storage.ShardInfo) bool {
				if len(lists[i]) == infosMax {
					cut[i] = true
					return false
				}
				lists[i] = append(lists[i], info)
				return true
			})
		})
	}
	wg.Wait()
	// A truncated list may lack shards of its last chunk, so stop before that chunk.
	done = true
	for i, l := range lists {
		if srcs[i].err != nil || !cut[i] {
			continue
		}
		if last := l[len(l)-1].ID.Chunk; done || bytes.Compare(last[:], next[:]) < 0 {
			next, done = last, false
		}
	}
	for i, l := range lists {
		if srcs[i].err != nil {
			continue
		}
		for _, info := range l {
			if id := info.ID.Chunk; !done && bytes.Compare(id[:], next[:]) >= 0 {
				break
			}
			chunks = append(chunks, chunk{id: info.ID.Chunk, shards: []shard{{srcs[i], info.ID.Stripe, info.ID.Index, info.Bytes}}})
		}
	}
	return mergeChunks(chunks), next, done
}

// mergeChunks sorts the entries by chunk and merges those of the same chunk.
func mergeChunks(in []chunk) []chunk {
	slices.SortStableFunc(in, func(a, b chunk) int { return bytes.Compare(a.id[:], b.id[:]) })
	out := in[:0]
	for _, c := range in {
		if n := len(out); n > 0 && out[n-1].id == c.id {
			out[n-1].shards = append(out[n-1].shards, c.shards...)
			continue
		}
		out = append(out, c)
	}
	return out
}

// enough reports whether at least k indexes of each stripe are listed.
func (c *chunk) enough(stripes, k int) bool {
	for _, bits := range c.found(stripes, nil) {
		if len(indexesOf(bits)) < k {
			return false
		}
	}
	return true
}

// header returns the header of any readable shard of the chunk. It skips drives for which avoid returns true.
func (c *chunk) header(ctx context.Context, pg storage.PGID, avoid func(storage.DriveID) bool) (storage.ShardHeader, error) {
	err := error(errs.New(errs.NotFound, "repair.header", c.id.String(), "no drive can describe the chunk"))
	for _, s := range c.shards {
		if avoid != nil && avoid(s.src.drive) {
			continue
		}
		h, herr := headerOf(ctx, s.src.store, storage.ShardID{PG: pg, Chunk: c.id, Stripe: s.stripe, Index: s.index})
		if herr == nil {
			return h, nil
		}
		err = herr
		if ctx.Err() != nil {
			break
		}
	}
	return storage.ShardHeader{}, err
}

func chunkName(o storage.Owner, id storage.ChunkID) string {
	return fmt.Sprintf("bucket %d key %q chunk %v", o.Bucket, string(o.Key), id)
}
