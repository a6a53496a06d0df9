package kms

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// due is a key with work that is due.
type due struct {
	id                     string
	remove, rotate, rewrap bool
}

// Tend does the work that is due by the store's time. It deletes and rotates keys, seals bucket keys again that a
// rotation missed, and removes the keys of deleted buckets. It also binds policies from an older cairn version to the
// users that they name. One node in the store is enough. It returns the number of changes. An error with one key is
// reported and does not stop the others.
func (s *Service) Tend(ctx context.Context) (done int64, err error) {
	now := s.cfg.Time()
	if !now.Known() {
		return 0, nil
	}
	var list []due
	var unbound []string
	err = s.eachMaster(ctx, func(id string, row *masterRow) error {
		d := due{id, deletionDue(row, now), s.rotationDue(id, row, now.Std()), id == storeID && len(row.Versions) > 1}
		if d.remove || d.rotate || d.rewrap {
			list = append(list, d)
		} else if row.isUnbound() {
			unbound = append(unbound, id)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	for _, d := range list {
		switch err := s.tend(ctx, d, now); {
		case ctx.Err() != nil:
			return done, ctx.Err()
		case errors.Is(err, errNeeded):
		case err != nil:
			s.report("key "+d.id, err)
		default:
			done++
		}
	}
	for _, id := range unbound {
		if err := s.bindPolicy(ctx, id); err != nil {
			s.report("the policy of key "+id, err)
		}
	}
	swept, err := s.sweep(ctx)
	return done + swept, err
}

func (s *Service) tend(ctx context.Context, d due, now topology.Time) error {
	if d.remove {
		return s.remove(ctx, d.id)
	}
	if d.rotate {
		if err := s.rotate(ctx, d.id, false, now.Std()); err != nil {
			return err
		}
	}
	_, err := s.Rewrap(ctx, d.id)
	return err
}

var errNeeded = errors.New("the key is still needed")

// PendingKey is a key whose deletion is scheduled.
type PendingKey struct {
	ID       string
	DeleteAt time.Time
}

// PendingKeys returns the keys of all accounts whose deletion is scheduled.
func (s *Service) PendingKeys(ctx context.Context) (all []PendingKey, err error) {
	err = s.eachMaster(ctx, func(id string, row *masterRow) error {
		if !row.DeleteAt.IsZero() {
			all = append(all, PendingKey{id, row.DeleteAt})
		}
		return nil
	})
	return all, err
}

func deletionDue(row *masterRow, now topology.Time) bool {
	return !row.DeleteAt.IsZero() && now.Reached(row.DeleteAt)
}

func (s *Service) rotationDue(id string, row *masterRow, now time.Time) bool {
	next := s.shown(id, row).NextRotation()
	return row.DeleteAt.IsZero() && !row.Disabled && !next.IsZero() && !now.Before(next)
}

// aliasesAtOnce is the number of aliases that one transaction removes: a transaction can use at most
// sysstate.IdentityKeysMax rows.
const aliasesAtOnce = 200

// remove deletes a key whose deletion is due, with its aliases. Afterwards, data that it encrypted is unreadable. So
// the transaction itself checks the row and the time again: the deletion may have been cancelled, or the key imported,
// since the caller checked.
func (s *Service) remove(ctx context.Context, id string) error {
	k, err := s.Key(ctx, "", id)
	if err != nil {
		return err
	}
	if s.cfg.Needed != nil {
		if needed, err := s.cfg.Needed(ctx, PendingKey{id, k.DeleteAt}); needed || err != nil {
			return cmp.Or(err, errNeeded)
		}
	}
	for more := true; more; {
		var aliases []Alias
		if aliases, more, err = s.Aliases(ctx, k.Account, id, "", aliasesAtOnce); err != nil {
			return err
		}
		deleted := false
		err = s.change(ctx, func(t *tx) error {
			deleted = false
			row, err := get[masterRow](t, masterKey(id))
			if err != nil || row != nil && !deletionDue(row, s.cfg.Time()) {
				more = false
				return err
			}
			for _, a := range aliases {
				if err := t.removeAlias(accountOf(k.ARN), a.Name, id); err != nil {
					return err
				}
			}
			if deleted = row != nil; !deleted {
				return nil
			}
			// Without this row, the drives would keep the key as a lost one.
			if err := t.put(gonePrefix+id, &goneRow{At: s.cfg.Time().Std()}); err != nil {
				return err
			}
			return t.remove(masterKey(id))
		})
		if err != nil {
			return err
		}
		if deleted {
			s.cfg.Logger.Warn("scheduled key deletion completed, data encrypted with this key is now unreadable", "key", k.ARN, "due", k.DeleteAt)
		}
	}
	return nil
}

// removeAlias removes an alias if it still refers to the key.
func (t *tx) removeAlias(number, name, key string) error {
	at := aliasKey(number, strings.TrimPrefix(name, aliasPrefix))
	row, err := get[aliasRow](t, at)
	if err != nil || row == nil || row.Key != key {
		return err
	}
	return t.remove(at)
}

// accountOf returns the account number in an ARN.
func accountOf(arn string) string {
	if part := strings.Split(arn, ":"); len(part) > 4 {
		return part[4]
	}
	return ""
}

// sweep removes the keys of deleted buckets.
func (s *Service) sweep(ctx context.Context) (done int64, err error) {
	type gone struct {
		bucket storage.BucketID
		key    string
	}
	var list []gone
	last, there := storage.BucketID(0), true
	err = s.eachBucketKey(ctx, func(b storage.BucketID, id string, _ *bucketRow) error {
		if b != last {
			err := s.view(ctx, func(t *tx) error { _, err := t.r.BucketByID(b); return err })
			if err != nil && !errs.Is(err, errs.NoSuchBucket) {
				return err
			}
			last, there = b, err == nil
		}
		if !there && len(list) < pageMax {
			list = append(list, gone{b, bucketKeyKey(b, id)})
		}
		return nil
	})
	for _, g := range list {
		if err != nil {
			return done, err
		}
		err = s.change(ctx, func(t *tx) error {
			if _, err := t.r.BucketByID(g.bucket); !errs.Is(err, errs.NoSuchBucket) {
				return err
			}
			return t.remove(g.key)
		})
		done++
	}
	return done, err
}

// reportedMax limits how many problems are remembered as reported.
const reportedMax = 1000

// report logs a problem with one key or row, once. The caller skips this key or row and continues with the others.
func (s *Service) report(what string, err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	s.reported.Lock()
	defer s.reported.Unlock()
	text := what + "\x00" + err.Error()
	if s.reported.m[text] || len(s.reported.m) >= reportedMax {
		return
	}
	if s.reported.m == nil {
		s.reported.m = map[string]bool{}
	}
	s.reported.m[text] = true
	s.cfg.Logger.Error("cannot process encryption key, other keys not affected", "what", what, "err", err)
}
