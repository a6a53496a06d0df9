package links

import (
	"context"
	"slices"

	"cairn/s3api/objects/rows"
)

// OfBucket returns the links of all accounts to a bucket that have not ended.
func (s *Store) OfBucket(ctx context.Context, bucket string) ([]Link, error) {
	all, _, err := s.partition(ctx, func(l *Link) bool { return l.Bucket == bucket && !s.expired(l) })
	return all, err
}

// RevokeBucket ends the links of all accounts to a bucket. When it returns, every node rejects them. It also removes
// those that look ended, because a clock can be wrong.
func (s *Store) RevokeBucket(ctx context.Context, bucket string) error {
	for more := true; more; {
		err := rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
			all, err := readLinks(t)
			all = slices.DeleteFunc(all, func(l Link) bool { return l.Bucket != bucket })
			more = len(all) > sweepMax
			for i := 0; i < min(len(all), sweepMax) && err == nil; i++ {
				err = t.Remove(prefix + all[i].ID)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
