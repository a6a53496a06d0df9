package storagetest

import (
	"context"
	"maps"
	"sync"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/erasure"
	"cairn/storage/topology"
)

// Cluster consists of several drives, their topology, and a simple data plane. It is safe for concurrent use, except
// for its exported fields.
type Cluster struct {
	Drives map[storage.DriveID]*Drive
	// Fail is called before each call of the data plane takes effect, and FailLate after it. If they are nil, no call
	// fails.
	Fail, FailLate func(method string) error

	codecs erasure.Codecs
	mu     sync.Mutex
	topo   *topology.Topology
	next   uint64
}

// NewCluster creates perZone drives in each of the given number of zones, and no placement groups.
func NewCluster(zones, perZone int) *Cluster {
	c := &Cluster{Drives: map[storage.DriveID]*Drive{}}
	t := &topology.Topology{
		Version: 1,
		Format:  topology.FormatNewest,
		Drives:  map[storage.DriveID]topology.Drive{},
		PGs:     map[storage.PGID]topology.PG{},
		Groups:  map[topology.GroupID]topology.Group{},
	}
	n := byte(0)
	for range perZone {
		for z := range zones {
			n++
			d := NewDrive(n)
			c.Drives[d.ID] = d
			t.Drives[d.ID] = topology.Drive{ID: d.ID, Zone: topology.Zone(string(rune('a' + z))), State: topology.DriveActive}
		}
	}
	c.topo = t
	return c
}

// Drive returns the drive with number n, starting at 1. Consecutive drives are in different zones.
func (c *Cluster) Drive(n byte) *Drive { return c.Drives[storage.DriveID{n, 0xd}] }

// AddPG creates a placement group with the given drives.
func (c *Cluster) AddPG(s storage.Scheme, drives ...byte) storage.PGID {
	id := storage.PGID(0)
	c.Update(func(t *topology.Topology) {
		id = storage.PGID(len(t.PGs) + 1)
		pg := topology.PG{ID: id, Scheme: s, Class: storage.Standard, Epoch: 1}
		for _, n := range drives {
			pg.Drives = append(pg.Drives, c.Drive(n).ID)
		}
		pg.Previous = make([]storage.DriveID, len(drives))
		pg.DirtySince = make([]storage.Epoch, len(drives))
		t.PGs[id] = pg
	})
	return id
}

// Topology returns the current topology.
func (c *Cluster) Topology() *topology.Topology {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.topo
}

// Update publishes a topology after fn has changed it. fn may change slices of PGs in place.
func (c *Cluster) Update(fn func(*topology.Topology)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := &topology.Topology{
		Version: c.topo.Version + 1, Format: c.topo.Format, StoreID: c.topo.StoreID, Drives: map[storage.DriveID]topology.Drive{},
		PGs: map[storage.PGID]topology.PG{}, Groups: map[topology.GroupID]topology.Group{},
	}
	maps.Copy(t.Drives, c.topo.Drives)
	for k, v := range c.topo.PGs {
		v.Drives = append([]storage.DriveID(nil), v.Drives...)
		v.Previous = append([]storage.DriveID(nil), v.Previous...)
		v.DirtySince = append([]storage.Epoch(nil), v.DirtySince...)
		t.PGs[k] = v
	}
	maps.Copy(t.Groups, c.topo.Groups)
	fn(t)
	c.topo = t
}

// SetState records the state of a drive. If the drive is no longer active, SetState marks its positions as dirty at a
// new epoch.
func (c *Cluster) SetState(n byte, s topology.DriveState) {
	id := c.Drive(n).ID
	c.Update(func(t *topology.Topology) {
		d := t.Drives[id]
		d.State = s
		t.Drives[id] = d
		if s == topology.DriveActive {
			return
		}
		for k, pg := range t.PGs {
			for i := range pg.Drives {
				if pg.Drives[i] == id {
					pg.Epoch++
					pg.DirtySince[i] = pg.Epoch
				}
			}
			t.PGs[k] = pg
		}
	})
}

// ClearDirty does the same as the method of the controller.
func (c *Cluster) ClearDirty(_ context.Context, id storage.PGID, index int, epoch storage.Epoch) error {
	if err := c.ask(c.Fail, "clear"); err != nil {
		return err
	}
	conflict := true
	c.Update(func(t *topology.Topology) {
		if pg := t.PGs[id]; pg.Epoch == epoch {
			pg.DirtySince[index], pg.Previous[index] = 0, storage.DriveID{}
			conflict = false
		}
	})
	if conflict {
		return errs.New(errs.Conflict, "clear", "", "")
	}
	return c.ask(c.FailLate, "clear")
}

// Store returns the shards of a drive, or nil if the drive is not active.
func (c *Cluster) Store(id storage.DriveID) storage.ShardStore {
	d := c.Drives[id]
	if d == nil || c.Topology().Drives[id].State != topology.DriveActive {
		return nil
	}
	return d
}

func (c *Cluster) ask(f func(string) error, method string) error {
	if f == nil {
		return nil
	}
	return f(method)
}

// Write stores data as one chunk created at birthMS, without the shards in skip. It returns the reference of the chunk,
// with skip as its missing shards.
func (c *Cluster) Write(o storage.Owner, pg storage.PGID, birthMS int64, data []byte, skip uint64) *metapb.ChunkRef {
	c.mu.Lock()
	c.next++
	id := storage.NewChunkID(birthMS, c.next)
	p := c.topo.PGs[pg]
	c.mu.Unlock()
	l := storage.Layout{Scheme: p.Scheme, StripeBytes: 1 << 10, Length: int64(len(data))}
	codec, err := c.codecs.For(p.Scheme)
	must(err)
	for stripe := range l.Stripes() {
		n := l.StripeLen(stripe)
		buf := make([]byte, codec.BufferLen(n))
		copy(buf, data[stripe*l.StripeBytes:][:n])
		shards, err := codec.Encode(buf, n, nil)
		must(err)
		for i, payload := range shards {
			if skip&(1<<i) == 0 {
				h := storage.ShardHeader{ID: storage.ShardID{PG: pg, Chunk: id, Stripe: uint16(stripe), Index: uint8(i)}, Epoch: p.Epoch, Owner: o, Layout: l}
				must(c.Drives[p.Drives[i]].Append(context.Background(), h, payload, nil))
			}
		}
	}
	return &metapb.ChunkRef{
		Id: id[:], Pg: uint32(pg), Epoch: uint64(p.Epoch), K: uint32(p.Scheme.K), M: uint32(p.Scheme.M),
		StripeBytes: uint32(l.StripeBytes), Length: uint64(l.Length), Missing: skip,
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// LayoutOf returns the layout that a reference describes.
func LayoutOf(ref *metapb.ChunkRef) storage.Layout {
	return storage.Layout{Scheme: storage.Scheme{K: uint8(ref.K), M: uint8(ref.M)}, StripeBytes: int(ref.StripeBytes), Length: int64(ref.Length)}
}

// stripe reads the intact shards of a stripe. gone reports whether the chunk was removed.
func (c *Cluster) stripe(ctx context.Context, pg *topology.PG, ref *metapb.ChunkRef, stripe int) (shards [][]byte, gone bool) {
	l := LayoutOf(ref)
	shards = make([][]byte, l.Scheme.Shards())
	for i := range shards {
		for _, id := range []storage.DriveID{pg.Drives[i], pg.Previous[i]} {
			st := c.Store(id)
			if st == nil || shards[i] != nil {
				continue
			}
			p := make([]byte, l.ShardLen(stripe))
			err := st.ReadAt(ctx, storage.ShardID{PG: pg.ID, Chunk: storage.ChunkID(ref.Id), Stripe: uint16(stripe), Index: uint8(i)}, 0, p)
			if err == nil {
				shards[i] = p
			}
			gone = gone || errs.Is(err, errs.Gone)
		}
	}
	return shards, gone
}

// RebuildMissing has the same result as the method of chunkio.Plane.
func (c *Cluster) RebuildMissing(ctx context.Context, o storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	var lacking []int
	pg, l := c.Topology().PGs[storage.PGID(ref.Pg)], LayoutOf(ref)
	for _, i := range indexes {
		st, there := c.Store(pg.Drives[i]), true
		for stripe := 0; stripe < l.Stripes() && there; stripe++ {
			there = st != nil && st.ReadAt(ctx, storage.ShardID{PG: pg.ID, Chunk: storage.ChunkID(ref.Id), Stripe: uint16(stripe), Index: uint8(i)}, 0, make([]byte, l.ShardLen(stripe))) == nil
		}
		if !there {
			lacking = append(lacking, i)
		}
	}
	if len(lacking) == 0 || ctx.Err() != nil {
		return ctx.Err()
	}
	return c.Rebuild(ctx, o, ref, lacking)
}

// Rebuild does the same as the method of chunkio.Plane.
func (c *Cluster) Rebuild(ctx context.Context, o storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	if err := c.ask(c.Fail, "rebuild"); err != nil {
		return err
	}
	t := c.Topology()
	pg := t.PGs[storage.PGID(ref.Pg)]
	l := LayoutOf(ref)
	codec, err := c.codecs.For(l.Scheme)
	must(err)
	for stripe := range l.Stripes() {
		shards, gone := c.stripe(ctx, &pg, ref, stripe)
		if gone {
			return errs.New(errs.Gone, "rebuild", "", "")
		}
		var want uint64
		few := l.Scheme.Shards()-len(indexes) < int(l.Scheme.K)
		for _, i := range indexes { // do not read the shards that will be rebuilt, with the exceptions of chunkio.Plane
			if !few || pg.Previous[i].IsZero() {
				shards[i] = nil
			}
			if shards[i] == nil {
				want |= 1 << i
			}
		}
		if want != 0 {
			if err := codec.Reconstruct(shards, want); err != nil {
				return err
			}
		}
		for _, i := range indexes {
			st := c.Store(pg.Drives[i])
			if st == nil {
				return errs.New(errs.DriveFailed, "rebuild", pg.Drives[i].String(), "")
			}
			h := storage.ShardHeader{ID: storage.ShardID{PG: pg.ID, Chunk: storage.ChunkID(ref.Id), Stripe: uint16(stripe), Index: uint8(i)}, Epoch: pg.Epoch, Owner: o, Layout: l}
			if err := st.Append(ctx, h, shards[i], nil); err != nil {
				return err
			}
		}
	}
	return c.ask(c.FailLate, "rebuild")
}

// Remove does the same as the method of chunkio.Plane.
func (c *Cluster) Remove(ctx context.Context, refs []*metapb.ChunkRef) (bool, error) {
	if err := c.ask(c.Fail, "remove"); err != nil {
		return false, err
	}
	done := true
	t := c.Topology()
	for _, ref := range refs {
		pg := t.PGs[storage.PGID(ref.Pg)]
		for i := range pg.Drives {
			for _, id := range []storage.DriveID{pg.Drives[i], pg.Previous[i]} {
				if id.IsZero() || t.Drives[id].State == topology.DriveRemoved {
					continue
				}
				st := c.Store(id)
				if st == nil || st.Remove(ctx, []storage.ChunkRemoval{{PG: pg.ID, Chunk: storage.ChunkID(ref.Id)}}) != nil {
					done = false
				}
			}
		}
	}
	return done, c.ask(c.FailLate, "remove")
}

// ReadAll reads the data of chunks, and uses parity where necessary.
func (c *Cluster) ReadAll(ctx context.Context, refs []*metapb.ChunkRef) ([]byte, error) {
	t := c.Topology()
	var out []byte
	for _, ref := range refs {
		pg, ok := t.PGs[storage.PGID(ref.Pg)]
		l := LayoutOf(ref)
		codec, err := c.codecs.For(l.Scheme)
		if !ok || err != nil {
			return nil, errs.New(errs.Unavailable, "read", "", "no such placement group or code")
		}
		for stripe := range l.Stripes() {
			shards, _ := c.stripe(ctx, &pg, ref, stripe)
			var want uint64
			for i := range int(l.Scheme.K) {
				if shards[i] == nil {
					want |= 1 << i
				}
			}
			if want != 0 {
				if err := codec.Reconstruct(shards, want); err != nil {
					return nil, err
				}
			}
			var data []byte
			for i := range int(l.Scheme.K) {
				data = append(data, shards[i]...)
			}
			out = append(out, data[:l.StripeLen(stripe)]...)
		}
	}
	return out, nil
}

// Missing returns the shards of a chunk that are missing or damaged on their current drive, as a bit mask over all
// stripes.
func (c *Cluster) Missing(ref *metapb.ChunkRef) (bits uint64) {
	t := c.Topology()
	pg := t.PGs[storage.PGID(ref.Pg)]
	pg.Previous = make([]storage.DriveID, len(pg.Drives))
	for stripe := range LayoutOf(ref).Stripes() {
		shards, _ := c.stripe(context.Background(), &pg, ref, stripe)
		for i, s := range shards {
			if s == nil {
				bits |= 1 << i
			}
		}
	}
	return bits
}

// RebuildUnverified is Rebuild, because these drives store what they get.
func (c *Cluster) RebuildUnverified(ctx context.Context, o storage.Owner, ref *metapb.ChunkRef, indexes []int) error {
	return c.Rebuild(ctx, o, ref, indexes)
}
