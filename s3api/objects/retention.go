package objects

import (
	"context"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// retainedYet returns ObjectLocked if a version's retention has not expired by the store's proven time. There are two
// exceptions: the request can bypass the retention, or it replaces the retention with to, which is not shorter.
//
// From format 3 on, the range checks this. Before that, the range has only its own time, which follows clocks that may
// be ahead, so the gateway checks first. If a client sets a retention between the two checks, the range enforces it.
func (s *Store) retainedYet(ctx context.Context, b Bucket, key storage.Key, version string, to *metapb.Retention, bypass bool) error {
	if !b.Lock.Enabled || s.cfg.Meta.CommandVersion() >= uint32(topology.Format3) {
		return nil
	}
	var a *metapb.Attributes
	err := s.viewOf(ctx, b, key, func(v rangestate.Reader) error {
		row, _, err := s.findRow(v, b, key, version)
		a = row.GetAttributes()
		return err
	})
	switch errs.KindOf(err) {
	case errs.NoSuchKey, errs.NoSuchVersion, errs.IsDeleteMarker, errs.InvalidArgument:
		return nil // the range returns this error
	}
	longer := to != nil && to.Mode == a.GetLockMode() && to.UntilMs >= a.GetLockUntilMs()
	if err != nil || a.GetLockMode() == "" || longer || bypass && a.LockMode == "GOVERNANCE" || s.cfg.Meta.Time().ReachedMS(a.LockUntilMs) {
		return err
	}
	return errs.New(errs.ObjectLocked, "retention", string(key), "")
}
