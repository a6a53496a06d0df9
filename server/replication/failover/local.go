package failover

import (
	"context"
	"slices"
	"strings"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
)

// A local bucket is one that only the secondary had when an operator confirmed the plan of 'mirror'. It stays out of the
// mirror whichever role its store has. The primary keeps the list, and sends it with each contact. The secondary marks
// its buckets, so that a later bucket of the same name is not taken for a local one.
//
// Any other bucket that only the secondary has was meant to replicate, and may be left over from a forced failover.

const (
	localKey = "mirror/local"
	// localMax keeps the row small. Further buckets count as not replicated.
	localMax = 500
)

// localRow contains the local buckets of the other store.
type localRow struct {
	Buckets []string `json:"buckets,omitempty"`
}

// isLocal reports whether a bucket of this store stays out of the mirror. A merge ends that.
func isLocal(b *metapb.SysBucket) bool {
	return originOf(b) == "" && settingOf(b, objects.LocalBucketSetting) != nil
}

// confirmLocal records the buckets of the secondary that the plan has left as they are.
func (s *Service) confirmLocal(ctx context.Context, snap *snapshot, theirs map[string]*sitepb.ItemDigest) error {
	row := &localRow{Buckets: secondaryOnly(snap, theirs)}
	row.Buckets = row.Buckets[:min(len(row.Buckets), localMax)]
	return rows.Change(ctx, rows.Quiet(s.cfg.Meta), operation, func(t *rows.Tx) error { return t.Put(localKey, row) })
}

// secondaryOnly returns the sorted names of the secondary's buckets that no bucket of this store is merged with.
func secondaryOnly(snap *snapshot, theirs map[string]*sitepb.ItemDigest) (names []string) {
	for key, item := range theirs {
		if mine := snap.buckets[key]; item.Bucket != nil && (mine == nil || isLocal(mine)) {
			names = append(names, strings.TrimPrefix(key, bucketPrefix))
		}
	}
	slices.Sort(names)
	return names
}

// peerLocalBuckets returns the names of the other store's local buckets.
func (s *Service) peerLocalBuckets(ctx context.Context) (names []string, err error) {
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) error {
		row, err := rows.GetOrNew[localRow](rows.New(r, operation), localKey)
		if err == nil {
			names = row.Buckets
		}
		return err
	})
	return names, err
}

// markLocal marks the buckets of this secondary that its primary has listed as local.
func (s *Service) markLocal(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	buckets, err := s.buckets(ctx)
	if err != nil {
		return err
	}
	unmarked := slices.DeleteFunc(buckets, func(b *metapb.SysBucket) bool {
		return originOf(b) != "" || isLocal(b) || !slices.Contains(names, b.Name)
	})
	return s.setLocalMarks(ctx, unmarked, &metapb.SetSetting{Name: objects.LocalBucketSetting, Value: []byte{1}})
}

// unmarkLocal removes the marks when the stores have become independent, so that a later mirror includes all buckets.
func (s *Service) unmarkLocal(ctx context.Context, buckets []*metapb.SysBucket) error {
	marked := slices.DeleteFunc(slices.Clone(buckets), func(b *metapb.SysBucket) bool {
		return settingOf(b, objects.LocalBucketSetting) == nil
	})
	return s.setLocalMarks(ctx, marked, &metapb.SetSetting{Name: objects.LocalBucketSetting, Remove: true})
}

func (s *Service) setLocalMarks(ctx context.Context, buckets []*metapb.SysBucket, mark *metapb.SetSetting) error {
	return forEachParallel(buckets, func(_ int, b *metapb.SysBucket) error {
		return unlessDeleted(s.cfg.Objects.MirrorBucket(ctx, b, &metapb.SetBucketConfigOp{Setting: mark}))
	})
}
