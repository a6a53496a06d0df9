package repairadapter

import (
	"context"
	"maps"
	"slices"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/placement"
	"cairn/storage/repair"
)

// NamedChunks implements repair.CensusMeta.
func (m Meta) NamedChunks() repair.Named { return &named{meta: m.Client} }

// EstimateChunks returns about how many chunks the rows name. It leaves out ranges that do not respond.
func (m Meta) EstimateChunks(ctx context.Context) (n int64) {
	for _, g := range m.Client.AllRanges() {
		var counters []rangestate.Counter
		_ = m.Client.ReadGroup(ctx, g.ID, func(v rangestate.Reader) (err error) {
			counters, err = v.Counters()
			return err
		})
		for _, k := range counters {
			n += k.Row.Objects + k.Row.Versions + k.Row.Hidden + (k.Row.Bytes+k.Row.HiddenBytes+k.Row.UploadBytes)/storage.ChunkBytesMax
		}
	}
	return max(n, 0)
}

// named lists the chunks that versions and uploads name, bucket by bucket: see repair.Named. It supports one walk at a
// time.
type named struct {
	meta    *metaclient.Client
	buckets []storage.BucketID // of the walk in progress, in order; found through the counters
}

// namedMax is the number of chunks after which a page ends. A page never ends within an object.
const namedMax = 4096

// list reads the list of buckets again.
func (n *named) list(ctx context.Context) error {
	return n.meta.Pass(ctx, func() error { return n.listOnce(ctx) })
}

func (n *named) listOnce(ctx context.Context) error {
	ids := map[storage.BucketID]bool{}
	for _, g := range n.meta.AllRanges() {
		err := n.meta.ReadGroup(ctx, g.ID, func(v rangestate.Reader) error {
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
	rows, pos, err := n.meta.Survey(ctx, rangestate.SurveyQuery{Bucket: id, After: from, Uploads: true, Hidden: true})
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
func (n *named) add(
	ctx context.Context, chunks []repair.NamedChunk, b storage.BucketID, row *rangestate.LifecycleRow,
) ([]repair.NamedChunk, error) {
	key, begin := storage.Key(row.Key), len(chunks)
	err := n.meta.Read(ctx, b, key, func(v rangestate.Reader) error {
		chunks = chunks[:begin]
		object, err := v.StoredVersion(b, key, storage.Seq(row.Object.Seq))
		if err != nil {
			return err
		}
		version, class := "null", placement.ClassOfRow(object.GetAttributes(), object.GetTiering())
		if !object.NullVersion {
			version = rangestate.IDOf(object).String()
		}
		for off, size := int64(0), int64(object.Size); off < size; {
			segs, err := v.Segments(b, key, object, off, size-off, partRowsBytes)
			if err != nil || len(segs) == 0 {
				return err
			}
			for i := range segs {
				owner := storage.Owner{Bucket: b, Key: key, Write: segs[i].Write}
				for _, ref := range segs[i].Chunks {
					if !ref.IsOffsite() {
						chunks = append(chunks, repair.NamedChunk{Owner: owner, Ref: ref, Class: class, Version: version})
					}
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
func (n *named) addUpload(
	ctx context.Context, chunks []repair.NamedChunk, b storage.BucketID, row *rangestate.LifecycleRow,
) ([]repair.NamedChunk, error) {
	key, id, begin := storage.Key(row.Key), storage.UploadID{Seq: storage.Seq(row.Upload.Seq), Nonce: row.Upload.Nonce}, len(chunks)
	err := n.meta.Read(ctx, b, key, func(v rangestate.Reader) error {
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
