package repairadapter

import (
	"context"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// Meta is the metadata plane for the garbage collector and the repair workers.
type Meta struct {
	Client *metaclient.Client
	Groups *multiraft.Host
}

// Ranges implements repair.Meta and garbage.Meta.
func (m Meta) Ranges() []topology.GroupID { return m.Groups.LedRanges() }

// Repairs implements repair.Meta.
func (m Meta) Repairs(ctx context.Context, g topology.GroupID, after repair.RowID, rowsMax int) (rows []repair.Row, err error) {
	var from *metapb.RepairID
	if after != (repair.RowID{}) {
		from = &metapb.RepairID{Bucket: uint64(after.Bucket), Key: []byte(after.Key), Seq: uint64(after.Seq)}
	}
	err = m.Client.ReadGroup(ctx, g, func(v rangestate.Reader) error {
		items, err := v.Repairs(from, rowsMax)
		rows = rows[:0]
		for _, it := range items {
			rows = append(rows, repair.Row{ID: repair.RowID{Bucket: it.Bucket, Key: it.Key, Seq: it.Seq}, Row: it.Row})
		}
		return err
	})
	return rows, err
}

// Data implements repair.Meta.
func (m Meta) Data(ctx context.Context, row repair.Row) (data *metapb.Data, err error) {
	err = m.Client.Read(ctx, row.ID.Bucket, row.ID.Key, func(v rangestate.Reader) error {
		var write []byte
		if row.Row.UploadSeq != 0 {
			part, err := v.Part(row.ID.Bucket, row.ID.Key, storage.Seq(row.Row.UploadSeq), int(row.Row.Part))
			if err != nil {
				return err
			}
			data, write = part.Data, part.WriteId
		} else {
			object, err := v.StoredVersion(row.ID.Bucket, row.ID.Key, storage.Seq(row.Row.VersionSeq))
			if err != nil {
				return err
			}
			data, write = object.Data, object.WriteId
		}
		if string(write) != string(row.Row.WriteId) {
			data = nil
		}
		return nil
	})
	if isRemoved(err) {
		return nil, nil // the version or part no longer exists
	}
	return data, err
}

// DropRepair implements repair.Meta.
func (m Meta) DropRepair(ctx context.Context, ids []repair.RowID) error {
	byGroup := map[topology.GroupID]*metapb.DropRepairOp{}
	for _, id := range ids {
		g, err := m.Client.GroupOf(id.Bucket, id.Key)
		if err != nil {
			return err
		}
		if byGroup[g] == nil {
			byGroup[g] = &metapb.DropRepairOp{}
		}
		byGroup[g].Ids = append(byGroup[g].Ids, &metapb.RepairID{Bucket: uint64(id.Bucket), Key: []byte(id.Key), Seq: uint64(id.Seq)})
	}
	for g, op := range byGroup {
		if _, err := m.Client.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_DropRepair{DropRepair: op}}); err != nil {
			return err
		}
	}
	return nil
}

// Rewrite implements repair.Meta.
func (m Meta) Rewrite(ctx context.Context, op *metapb.RewriteDataOp) error {
	return m.Client.Rewrite(ctx, op)
}

// Tick implements repair.InterruptedMeta.
func (m Meta) Tick(ctx context.Context, o storage.Owner) error {
	_, err := m.Client.Do(ctx, o.Bucket, o.Key, &metapb.RangeCommand{Op: &metapb.RangeCommand_Tick{Tick: &metapb.TickOp{}}})
	return err
}

// Discarding implements repair.InterruptedMeta.
func (m Meta) Discarding() bool {
	chunks, _ := metaclient.Discarder{Client: m.Client}.Left()
	return chunks > 0
}

// isRemoved reports whether a read has failed because its row no longer exists.
func isRemoved(err error) bool {
	switch errs.KindOf(err) {
	case errs.NoSuchKey, errs.NoSuchVersion, errs.NoSuchUpload, errs.NoSuchBucket, errs.InvalidPart, errs.NotFound:
		return err != nil
	}
	return false
}
