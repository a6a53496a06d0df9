package core

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/repair"
)

// makeKnown creates the worker that remembers damage, and the census, which finds objects with too few shards left.
func (c *Core) makeKnown(m ranges, censusEvery time.Duration) {
	c.Repair.Damage = repair.NewDamageRegistry(repair.DamageRegistryConfig{
		Topology: c.Controller.Topology, Stores: c.store, Plane: c.Chunks, Refers: m, Logger: c.env.Logger, Now: c.env.Now, Time: c.Groups.Time,
		File: progressFile{c.env.FS, filepath.Join(c.cfg.DataDir, damageName), repair.DamageFileBytesMax},
		Rewrite: func(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef) error {
			return c.Repair.Reencoder.Rewrite(ctx, owner, ref)
		},
	})
	c.found.File = progressFile{c.env.FS, filepath.Join(c.cfg.DataDir, foundName), overview.FindingsBytes}
	cfg := repair.CensusConfig{
		Damage: c.Repair.Damage, Named: func() repair.Named { return &named{c: c} }, Topology: c.Controller.Topology, Stores: c.store, Refers: m,
		Review: func(chunks []repair.NamedChunk) { c.Repair.Reencoder.Review(chunks) },
		Chunks: c.estimateChunks, Progress: c.walkFile(censusName), Now: c.env.Now, Every: censusEvery, Resting: c.anyDriveRests,
	}
	if c.node != nil {
		cfg.Here, cfg.Peers = c.leadsSystem, c.censusSnapshots
	}
	c.Repair.Census = repair.NewCensus(cfg)
}

// named lists the chunks that versions and uploads name, bucket by bucket: see repair.Named. It supports one walk at a
// time.
type named struct {
	c       *Core
	buckets []storage.BucketID // of the walk in progress, in order; found through the counters
}

// namedMax is the number of chunks after which a page ends. A page never ends within an object.
const namedMax = 4096

// list reads the list of buckets again.
func (n *named) list(ctx context.Context) error {
	return n.c.Meta.Pass(ctx, func() error { return n.listOnce(ctx) })
}

func (n *named) listOnce(ctx context.Context) error {
	ids := map[storage.BucketID]bool{}
	for _, g := range n.c.Meta.AllRanges() {
		err := n.c.Meta.ReadGroup(ctx, g.ID, func(v rangestate.Reader) error {
			counters, err := v.Counters()
			for _, k := range counters {
				ids[k.Bucket] = k.Bucket != 0 // 0 stands for deleted buckets
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	delete(ids, 0)
	n.buckets = slices.Sorted(maps.Keys(ids))
	return nil
}

// Named returns the chunks of one page of versions, no matter which node leads their range.
func (n *named) Named(ctx context.Context, after repair.Cursor) (chunks []repair.NamedChunk, next repair.Cursor, err error) {
	if after == (repair.Cursor{}) || n.buckets == nil {
		if err := n.list(ctx); err != nil {
			return nil, after, err
		}
	}
	id := after.Bucket
	var from *rangestate.LifecyclePos
	if after.Key != "" {
		from = &rangestate.LifecyclePos{Key: after.Key, Seq: after.Seq, Upload: after.Upload}
	} else {
		i, _ := slices.BinarySearch(n.buckets, id+1)
		if i == len(n.buckets) {
			return nil, repair.Cursor{}, nil
		}
		id = n.buckets[i]
	}
	rows, pos, err := n.c.Reports.Survey(ctx, rangestate.SurveyQuery{Bucket: id, After: from, Uploads: true, Hidden: true})
	next = repair.Cursor{Bucket: id}
	if errs.Is(err, errs.NoSuchBucket) {
		return nil, next, nil // deleted meanwhile
	}
	if err != nil {
		return nil, after, err
	}
	if pos != nil {
		next.Key, next.Seq, next.Upload = pos.Key, pos.Seq, pos.Upload
	}
	for i := range rows {
		row := &rows[i]
		at := repair.Cursor{Bucket: id, Key: storage.Key(row.Key), Seq: storage.Seq(row.Object.GetSeq())}
		switch {
		case row.Upload != nil:
			at.Seq, at.Upload = storage.Seq(row.Upload.Seq), true
			chunks, err = n.addUpload(ctx, chunks, id, row)
		case row.Object != nil && !row.Object.DeleteMarker && !row.Inline && row.Object.Size > 0:
			chunks, err = n.add(ctx, chunks, id, row)
		}
		if err != nil {
			return nil, after, err
		}
		if len(chunks) >= namedMax && i < len(rows)-1 {
			next = at
			break
		}
	}
	return chunks, next, nil
}

// partRowsBytes limits how many bytes of the rows of an object's parts are read at a time.
const partRowsBytes = 1 << 20

// add adds the chunks of a version.
func (n *named) add(ctx context.Context, chunks []repair.NamedChunk, b storage.BucketID, row *rangestate.LifecycleRow) ([]repair.NamedChunk, error) {
	key, begin := storage.Key(row.Key), len(chunks)
	err := n.c.Meta.Read(ctx, b, key, func(v rangestate.Reader) error {
		chunks = chunks[:begin]
		object, err := v.StoredVersion(b, key, storage.Seq(row.Object.Seq))
		if err != nil {
			return err
		}
		version, class := "null", objects.PlacementClass(object.GetAttributes(), object.GetTiering())
		if !object.NullVersion {
			version = rangestate.IDOf(object).String()
		}
		for off, size := int64(0), int64(object.Size); off < size; {
			segs, err := v.Segments(b, key, object, off, size-off, partRowsBytes)
			if err != nil || len(segs) == 0 {
				return err
			}
			for i := range segs {
				for _, ref := range segs[i].Chunks {
					chunks = append(chunks, repair.NamedChunk{Owner: storage.Owner{Bucket: b, Key: key, Write: segs[i].Write}, Ref: ref, Class: class, Version: version})
				}
				off += segs[i].Length
			}
		}
		return nil
	})
	switch errs.KindOf(err) {
	case errs.NoSuchKey, errs.NoSuchVersion, errs.NoSuchBucket, errs.NotFound, errs.Corrupt:
		if err != nil {
			return chunks[:begin], nil // deleted meanwhile; verify reports damaged rows
		}
	}
	return chunks, err
}

// partsAtOnce is the number of parts of an upload that are read at a time.
const partsAtOnce = 1000

// addUpload adds the chunks of an upload in progress.
func (n *named) addUpload(ctx context.Context, chunks []repair.NamedChunk, b storage.BucketID, row *rangestate.LifecycleRow) ([]repair.NamedChunk, error) {
	key, id, begin := storage.Key(row.Key), storage.UploadID{Seq: storage.Seq(row.Upload.Seq), Nonce: row.Upload.Nonce}, len(chunks)
	err := n.c.Meta.Read(ctx, b, key, func(v rangestate.Reader) error {
		chunks = chunks[:begin]
		for after := 0; ; {
			parts, more, err := v.Parts(b, key, id, after, partsAtOnce)
			for _, listed := range parts {
				p, err := v.Part(b, key, id.Seq, int(listed.Number)) // a listing omits the data
				if err != nil {
					return err
				}
				owner := storage.Owner{Bucket: b, Key: key}
				copy(owner.Write[:], p.WriteId)
				for _, ref := range p.GetData().GetChunks() {
					chunks = append(chunks, repair.NamedChunk{Owner: owner, Ref: ref, Upload: id.String()})
				}
				after = int(listed.Number)
			}
			if err != nil || !more {
				return err
			}
		}
	})
	if isRemoved(err) || errs.Is(err, errs.Corrupt) {
		return chunks[:begin], nil // ended meanwhile; verify reports damaged rows
	}
	return chunks, err
}

const lostLooksMax = 1000

// damageHere returns what this node knows about damage.
func (c *Core) damageHere() *overview.DamageReport {
	s := c.Repair.Damage.Summary()
	l := &overview.DamageReport{More: s.More, Verified: s.Verified, Counted: s.Counted, Drives: s.Drives, Rot: map[string][]uint32{}}
	for i := range s.Damage {
		d := &s.Damage[i]
		if d.Lost && len(l.Lost) < lostLooksMax {
			l.Lost = append(l.Lost, overview.LostChunk{
				Bucket: uint64(d.Owner.Bucket), Key: []byte(d.Owner.Key), Since: d.Since, Why: d.Why, Write: d.Owner.Write[:], PG: uint32(d.PG),
			})
		}
		h := uint64(14695981039346656037)
		for _, b := range d.Chunk {
			h = (h ^ uint64(b)) * 1099511628211
		}
		for n := range 64 {
			if d.Shards&(1<<n) != 0 {
				l.Shards = append(l.Shards, h^uint64(n))
			}
		}
	}
	for id, r := range s.Rot {
		l.Rot[id.String()] = r.Places
	}
	l.Walks, l.Census = c.walksHere(), c.Repair.Census.Snapshot()
	st := c.Repair.Scrub.Stats()
	l.Scrub = status.Scrub{
		Node: string(c.nodeID()), Began: overview.TimeOf(st.PassStarted), Ended: overview.TimeOf(st.PassEnded), GroupsDone: st.PGsDone, Groups: st.PGs,
		Shards: st.LastPass.Shards, Bad: st.LastPass.Bad, Repaired: st.LastPass.Healed, BadNow: st.Pass.Bad, RepairedNow: st.Pass.Healed,
	}
	return l
}

// lostWrites returns the writes that the responding nodes know to have lost data.
func (c *Core) lostWrites(ctx context.Context) (owners []storage.Owner) {
	for _, chunk := range overview.LostChunks(c.looks(ctx, c.Controller.Topology())) {
		owners = append(owners, chunk.Owner())
	}
	return owners
}

// inHistory reports whether a write is known to belong to a hidden version.
func (c *Core) inHistory(ctx context.Context, owner storage.Owner) bool {
	row, err := c.versionOf(ctx, owner)
	return err == nil && rangestate.Hidden(row)
}

// keysWait limits how long a status waits for the rows of keys.
const keysWait = 500 * time.Millisecond

// keysMissing returns why this node cannot decrypt anything, or "" if it can or if that is not known now.
func (c *Core) keysMissing() string {
	keys := c.keysStatus(context.Background())
	if keys == nil {
		return ""
	}
	return keys.Missing
}
