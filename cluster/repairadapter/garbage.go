package repairadapter

import (
	"context"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage/repair/garbage"
	"cairn/storage/topology"
)

// Garbage implements garbage.Meta.
func (m Meta) Garbage(ctx context.Context, g topology.GroupID, after garbage.ID, rowsMax int) (rows []garbage.Row, err error) {
	err = m.Client.ReadGroup(ctx, g, func(v rangestate.Reader) error {
		items, err := v.Garbage(after.Seq, after.N, rowsMax)
		rows = rows[:0]
		for _, it := range items {
			rows = append(rows, garbage.Row{ID: garbage.ID{Seq: it.Seq, N: it.N}, Row: it.Row})
		}
		return err
	})
	return rows, err
}

// DropGarbage implements garbage.Meta.
func (m Meta) DropGarbage(ctx context.Context, g topology.GroupID, ids []garbage.ID) error {
	op := &metapb.DropGarbageOp{Ids: make([]*metapb.GarbageID, len(ids))}
	for i, id := range ids {
		op.Ids[i] = &metapb.GarbageID{Seq: uint64(id.Seq), N: id.N}
	}
	_, err := m.Client.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_DropGarbage{DropGarbage: op}})
	return err
}

// Doomed implements garbage.Meta.
func (m Meta) Doomed(ctx context.Context, g topology.GroupID, rowsMax int) (rows []garbage.Doomed, err error) {
	err = m.Client.ReadGroup(ctx, g, func(v rangestate.Reader) error {
		items, err := v.Doomed(nil, rowsMax)
		rows = rows[:0]
		for _, it := range items {
			rows = append(rows, garbage.Doomed{ID: garbage.DoomedID{Bucket: it.Bucket, Key: it.Key, Seq: it.Seq}, Row: it.Row})
		}
		return err
	})
	return rows, err
}

// ExpandDoomed implements garbage.Meta.
func (m Meta) ExpandDoomed(ctx context.Context, g topology.GroupID, only []garbage.DoomedID, rowsMax int) (bool, error) {
	op := &metapb.ExpandDoomedOp{RowsMax: uint32(rowsMax)}
	for _, id := range only {
		op.Only = append(op.Only, &metapb.DoomedID{Bucket: uint64(id.Bucket), Key: []byte(id.Key), Seq: uint64(id.Seq)})
	}
	res, err := m.Client.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_ExpandDoomed{ExpandDoomed: op}})
	return res.GetMore(), err
}

// Sweep implements garbage.Meta.
func (m Meta) Sweep(ctx context.Context, g topology.GroupID, rowsMax int) (bool, error) {
	op := &metapb.SweepOp{RowsMax: uint32(rowsMax)}
	res, err := m.Client.DoGroup(ctx, g, &metapb.RangeCommand{Op: &metapb.RangeCommand_Sweep{Sweep: op}})
	return res.GetMore(), err
}
