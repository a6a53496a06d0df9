package tier

import (
	"cmp"
	"context"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/storage"
)

// Status is the progress of the moves in the whole store. Its bytes are uncompressed. They omit incomplete uploads, versions
// from before format 6, and moves between two repositories.
type Status struct {
	OutBytes  int64 // on the drives, in classes that belong in a repository
	HomeBytes int64 // only in a repository, in classes that belong on the drives
	Classes   map[storage.StorageClass]ClassBytes

	Failure *offsite.Failure    // why moves wait; nil: the last pass has had no problem
	At      repository.Location // the repository that Failure concerns
}

// ClassBytes is where the data of a class is now.
type ClassBytes struct{ Local, Offsite int64 }

// Status returns the progress, on any node. It reads the counters of all ranges, unless no repository can have data of the store.
func (m *Mover) Status(ctx context.Context) (s Status, err error) {
	all, err := m.cfg.Offsite.Attachments(ctx)
	if err != nil {
		return s, err
	}
	inUse := false
	for _, a := range all {
		st, err := m.cfg.Offsite.State(ctx, a.ID)
		if err != nil {
			return s, err
		}
		if !mayHoldData(a, st) {
			continue
		}
		if inUse = true; st.MoveFailure != nil && (s.Failure == nil || st.MoveFailure.At.After(s.Failure.At)) {
			s.Failure, s.At = st.MoveFailure, a.Location
		}
	}
	if !inUse {
		return s, nil
	}
	if s.Classes, err = m.ClassBytes(ctx); err != nil {
		return s, err
	}
	places := PlacesOf(all)
	for class, bytes := range s.Classes {
		if places[class] == onDrives {
			s.HomeBytes += bytes.Offsite
		} else {
			s.OutBytes += bytes.Local
		}
	}
	search, err := m.cfg.Offsite.Search(ctx)
	s.HomeBytes = max(0, s.HomeBytes-search.UnfoundBytes)
	return s, err
}

// ClassBytes returns where the data of each class is.
func (m *Mover) ClassBytes(ctx context.Context) (map[storage.StorageClass]ClassBytes, error) {
	counters, err := readCounters(ctx, m.cfg.Meta)
	if err != nil {
		return nil, err
	}
	classes := map[storage.StorageClass]ClassBytes{}
	for s, c := range counters {
		sum := classes[s.class]
		classes[s.class] = ClassBytes{Local: sum.Local + c.SmallBytes + c.LargeBytes, Offsite: sum.Offsite + c.OffsiteBytes}
	}
	return classes, nil
}

// mayHoldData reports whether rows of the store can name data in a repository. A round follows all moves, so its result is
// current unless another one is requested.
func mayHoldData(a *offsite.Attachment, st *offsite.State) bool {
	return len(a.Classes) > 0 || st.OnlyBytes > 0 || (st.Last != nil && st.Requested > st.Served)
}

// section is the versions and uploads of a class in a bucket.
type section struct {
	bucket storage.BucketID
	class  storage.StorageClass
}

// readCounters returns the sums over all ranges: a range does not count the versions that it got from a split.
func readCounters(ctx context.Context, meta *metaclient.Client) (sums map[section]*metapb.CounterRow, err error) {
	err = meta.Pass(ctx, func() error {
		sums = map[section]*metapb.CounterRow{}
		for _, g := range meta.AllRanges() {
			var counters []rangestate.Counter
			err := meta.ReadGroup(ctx, g.ID, func(v rangestate.Reader) (err error) {
				counters, err = v.Counters()
				return err
			})
			if err != nil {
				return err
			}
			for _, c := range counters {
				if c.Bucket == 0 { // stands for deleted buckets
					continue
				}
				s := section{c.Bucket, cmp.Or(c.Class, storage.Standard)}
				if sums[s] == nil {
					sums[s] = &metapb.CounterRow{}
				}
				rangestate.AddCounters(sums[s], c.Row)
			}
		}
		return nil
	})
	return sums, err
}
