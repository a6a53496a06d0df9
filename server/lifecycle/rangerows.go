package lifecycle

import (
	"context"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// RangeRows is the part of StoreMeta that finds and rewrites versions. The encryption of existing objects uses it, too.
type RangeRows struct {
	Client    *metaclient.Client
	Groups    *multiraft.Host
	InCluster bool
	Hidden    bool // Scan and Version include the versions in history
}

// Ranges implements Meta.
func (m RangeRows) Ranges() []topology.GroupID { return m.Groups.LedRanges() }

// Rewrite implements Meta.
func (m RangeRows) Rewrite(ctx context.Context, op *metapb.RewriteDataOp) error {
	return m.Client.Rewrite(ctx, op)
}

// Config implements Meta.
func (m RangeRows) Config(ctx context.Context) (config uint64, err error) {
	if m.InCluster { // a number from the leader could be newer than rules that are then read from the copy here
		if mark, leased := m.Client.ConfigMark(); leased {
			return mark, nil
		}
		return 0, nil // the rules are read again with the next lease
	}
	err = m.Client.Configuration(ctx, func(r sysstate.Reader) error {
		st, err := r.Store()
		config = st.GetConfig()
		return err
	})
	return config, err
}

// Scan implements Meta.
func (m RangeRows) Scan(ctx context.Context, g topology.GroupID, b storage.BucketID, after *rangestate.LifecyclePos, limit int,
	begin func(timeMS int64), row func(*rangestate.LifecycleRow) bool) (next *rangestate.LifecyclePos, err error) {
	err = m.Client.ReadGroup(ctx, g, func(v rangestate.Reader) (err error) {
		here, ok := v.(rangestate.LifecycleReader)
		if !ok {
			return errs.New(errs.WrongRange, "lifecycle.scan", "", "the range is led elsewhere")
		}
		begin(v.TimeMS())
		scan := here.Lifecycle
		if m.Hidden {
			scan = here.LifecycleWithHidden
		}
		next, err = scan(b, after, limit, func(r *rangestate.LifecycleRow) (bool, error) { return row(r), nil })
		if errs.Is(err, errs.WrongRange) { // it has no keys of the bucket, and ReadGroup would try again until its timeout
			return nil
		}
		return err
	})
	return next, err
}

// Version implements Meta.
func (m RangeRows) Version(ctx context.Context, b storage.BucketID, key storage.Key, seq storage.Seq) (row *metapb.ObjectRow, err error) {
	err = m.Client.Read(ctx, b, key, func(v rangestate.Reader) (err error) {
		if m.Hidden {
			row, err = v.StoredVersion(b, key, seq)
		} else {
			row, err = v.VersionBySeq(b, key, seq)
		}
		return err
	})
	if isGone(err) {
		return nil, nil
	}
	return row, err
}

// Parts implements Meta.
func (m RangeRows) Parts(
	ctx context.Context, b storage.BucketID, key storage.Key, row *metapb.ObjectRow, after, limit int,
) (parts []*metapb.PartRow, err error) {
	err = m.Client.Read(ctx, b, key, func(v rangestate.Reader) (err error) {
		listed, _, err := v.ObjectParts(b, key, row, after, limit) // parts are listed without their data
		parts = parts[:0]
		for _, l := range listed {
			part, err := v.Part(b, key, storage.Seq(row.GetData().GetUploadSeq()), int(l.Number))
			if err != nil {
				return err
			}
			parts = append(parts, part)
		}
		return err
	})
	if isGone(err) || errs.Is(err, errs.InvalidPart) {
		return nil, errs.Wrap(errs.NotFound, "lifecycle.parts", string(key), err)
	}
	return parts, err
}

// isGone reports whether the requested row does not exist any longer.
func isGone(err error) bool {
	switch errs.KindOf(err) {
	case errs.NoSuchKey, errs.NoSuchVersion, errs.NoSuchUpload, errs.NoSuchBucket, errs.NotFound:
		return err != nil
	}
	return false
}
