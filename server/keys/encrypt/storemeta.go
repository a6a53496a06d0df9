package encrypt

import (
	"context"
	"errors"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/lifecycle"
	"cairn/storage"
	"cairn/storage/topology"
)

// StoreMeta implements Meta with the metadata of a store.
type StoreMeta struct{ lifecycle.RangeRows }

// NewStoreMeta returns a StoreMeta that also finds the versions in history.
func NewStoreMeta(rows lifecycle.RangeRows) StoreMeta {
	rows.Hidden = true
	return StoreMeta{rows}
}

// ToEncrypt implements Meta.
func (m StoreMeta) ToEncrypt(ctx context.Context) (out []Bucket, err error) {
	var rows, withDefault []*metapb.SysBucket
	err = m.Client.Configuration(ctx, func(r sysstate.Reader) (err error) {
		if rows, err = r.BucketsWithSetting(objects.EncryptAllSetting); err == nil && len(rows) > 0 {
			withDefault, err = r.BucketsWithSetting(objects.EncryptionSetting)
		}
		return err
	})
	encrypts := map[uint64]bool{}
	for _, b := range withDefault {
		encrypts[b.Id] = true
	}
	for _, b := range rows {
		out = append(out, Bucket{ID: storage.BucketID(b.Id), Name: b.Name, NoDefault: !encrypts[b.Id]})
	}
	return out, err
}

// Garbage implements Meta.
func (m StoreMeta) Garbage(ctx context.Context, g topology.GroupID) (out Garbage, err error) {
	err = m.Client.ReadGroup(ctx, g, func(v rangestate.Reader) error {
		info, errInfo := v.Info()
		rows, errRows := v.Garbage(0, 0, 1)
		doomed, errDoomed := v.Doomed(nil, 1)
		if out = (Garbage{Latest: info.Seq, Doomed: len(doomed) > 0}); len(rows) > 0 {
			out.Oldest = rows[0].Seq
		}
		return errors.Join(errInfo, errRows, errDoomed)
	})
	return out, err
}
