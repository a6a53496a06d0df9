package kms

import (
	"bytes"
	"context"
	"strings"
	"time"
)

// Deletion is the scheduled or completed deletion of a master key.
type Deletion struct {
	ID   string
	At   time.Time // when it was scheduled, or if Done, completed
	Done bool
}

// Deletions returns the deletions of all accounts. A key that is deleted meanwhile can appear twice, but is never missed.
func (s *Service) Deletions(ctx context.Context) (all []Deletion, err error) {
	err = s.each(ctx, mastersPrefix, "", func(key string, value []byte) (bool, error) {
		if !bytes.Contains(value, []byte(`"delete_at"`)) { // each status asks, and a store can have thousands of keys
			return true, nil
		}
		row := &masterRow{}
		if decode(key, value, row) == nil && !row.DeleteAt.IsZero() {
			earliest := row.DeleteAt.AddDate(0, 0, -DeletionDaysMax) // rows of earlier releases lack Changed
			all = append(all, Deletion{ID: strings.TrimPrefix(key, mastersPrefix), At: latest(row.Changed, earliest)})
		}
		return true, nil
	})
	if err != nil {
		return nil, err
	}
	err = s.each(ctx, gonePrefix, "", func(key string, value []byte) (bool, error) {
		row := &goneRow{}
		_ = decode(key, value, row) // the key is gone even if the time is unreadable
		all = append(all, Deletion{ID: strings.TrimPrefix(key, gonePrefix), At: row.At, Done: true})
		return true, nil
	})
	return all, err
}

// PostponeDeletion lets the longest waiting period begin now for a key whose deletion is scheduled, and returns its end.
func (s *Service) PostponeDeletion(ctx context.Context, id string) (at time.Time, err error) {
	err = s.edit(ctx, id, func(row *masterRow) error {
		if row.DeleteAt.IsZero() {
			return refuse(InvalidState, "%s is not pending deletion.", s.arn(row.Account, "key/"+id))
		}
		at = latest(row.DeleteAt, s.now().AddDate(0, 0, DeletionDaysMax))
		row.DeleteAt = at
		return nil
	})
	return at, err
}

// EnableAll cancels all scheduled deletions, and enables all keys. It returns how many keys it has changed.
func (s *Service) EnableAll(ctx context.Context) (changed int, err error) {
	err = s.eachMaster(ctx, func(id string, row *masterRow) error {
		if !row.Disabled && row.DeleteAt.IsZero() {
			return nil
		}
		changed++
		return s.edit(ctx, id, func(row *masterRow) error {
			row.DeleteAt, row.Disabled = time.Time{}, false
			return nil
		})
	})
	return changed, err
}
