package sysstate

import (
	"cmp"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// Transplant merges the system group of a backup into that of a new store on other machines. The new store provides what
// describes hardware, and the backup all the rest. Call AddNew for all rows of the new store first. The zero value is ready to use.
type Transplant struct {
	// Each of these may be nil. They see the rows of the backup, and Target may change its row.
	Bucket   func(*metapb.SysBucket)
	Target   func(*metapb.SysTarget)
	Identity func(key string, value []byte) error

	store    metapb.SysStore
	hardware [][2][]byte // keys and values
}

// AddNew adds a row of the new store, and keeps its memory.
func (t *Transplant) AddNew(k, value []byte) error {
	if IsStoreRow(k) {
		return t.store.UnmarshalVT(value)
	}
	if len(k) >= 2 && (k[1] == kindDrive || k[1] == kindPG) {
		t.hardware = append(t.hardware, [2][]byte{k, value})
	}
	return nil
}

// Row calls set with the rows that a row of the backup becomes. Like a backup's, they must pass through Restored.
func (t *Transplant) Row(k, value []byte, set func(k, value []byte) error) error {
	if len(k) < 2 || k[0] != rowByte {
		return errs.Newf(errs.Corrupt, "sysstate", "", "the row %q is none of the system group", k)
	}
	var err error
	switch k[1] {
	case kindNode, kindToken, kindCA, kindDrive, kindPG, kindGroup, kindChange, kindOutcome, kindAge:
		return nil
	case kindStore:
		return t.mergeStore(value, set)
	case kindBucket:
		bucket := &metapb.SysBucket{}
		if err = bucket.UnmarshalVT(value); err == nil && t.Bucket != nil {
			t.Bucket(bucket)
		}
	case kindIdentity:
		identity := &metapb.SysIdentity{}
		if err = identity.UnmarshalVT(value); err == nil && t.Identity != nil {
			err = t.Identity(string(k[2:]), identity.Value)
		}
	case kindTarget:
		target := &metapb.SysTarget{}
		if err = target.UnmarshalVT(value); err == nil && t.Target != nil {
			t.Target(target)
			value, err = target.MarshalVT()
		}
	}
	if err != nil {
		return corrupt(k, err)
	}
	return set(k, value)
}

// mergeStore calls set with the row of the store, and with the rows of the hardware.
func (t *Transplant) mergeStore(value []byte, set func(k, value []byte) error) error {
	st := &metapb.SysStore{}
	if err := st.UnmarshalVT(value); err != nil {
		return corrupt(key(kindStore), err)
	}
	st.Id, st.NextPg, st.Protection = cmp.Or(t.store.Id, st.Id), t.store.NextPg, t.store.Protection
	st.Version, st.StoreFormat = max(st.Version, t.store.Version), max(st.StoreFormat, t.store.StoreFormat)
	st.MovesPaused = false // it would keep the data from coming home
	value, err := st.MarshalVT()
	if err != nil {
		return err
	}
	for _, row := range t.hardware {
		if err := set(row[0], row[1]); err != nil {
			return err
		}
	}
	return set(key(kindStore), value)
}
