package history

import (
	"bytes"
	"context"
	"slices"
	"time"

	"cairn/proto/metapb"
	"cairn/storage"
)

// lossesMaxAge limits how often a plan or a restore asks the nodes, because one that is down delays the answer.
const lossesMaxAge = 30 * time.Second

// losses is the writes of a bucket that the store knows to have lost data.
type losses struct {
	byKey map[storage.Key][]storage.Owner
	read  time.Time
}

// refreshLosses reads the losses unless they are recent.
func (s *selection) refreshLosses(ctx context.Context) {
	if s.losses != nil && time.Since(s.losses.read) < lossesMaxAge {
		return
	}
	byKey := map[storage.Key][]storage.Owner{}
	for _, owner := range s.cfg.LostWrites(ctx) {
		if uint64(owner.Bucket) == s.BucketID && !slices.Contains(byKey[owner.Key], owner) {
			byKey[owner.Key] = append(byKey[owner.Key], owner)
		}
	}
	s.losses = &losses{byKey, time.Now()}
}

// isLost reports whether a version, which may be nil, is known to have lost data.
func (s *selection) isLost(ctx context.Context, key string, version *metapb.ObjectRow) (bool, error) {
	if !isObject(version) {
		return false, nil
	}
	for _, owner := range s.losses.byKey[storage.Key(key)] {
		row, err := s.cfg.VersionOf(ctx, owner) // each part has its own write
		if err != nil || row != nil && bytes.Equal(row.WriteId, version.WriteId) {
			return err == nil, err
		}
	}
	return false, nil
}
