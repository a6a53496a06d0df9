package kms

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/storage"
	"cairn/storage/base/errs"
)

// sealsAs reports whether a master key still seals with the same version as before.
func (r *masterRow) sealsAs(before *masterRow) bool {
	if len(r.Versions) == 0 || len(before.Versions) == 0 {
		return r.Rotated.Equal(before.Rotated)
	}
	a, b := r.Versions[len(r.Versions)-1], before.Versions[len(before.Versions)-1]
	return a.Number == b.Number && bytes.Equal(a.Key, b.Key)
}

// newest returns the highest version number.
func (r *masterRow) newest() (n uint32) {
	for _, v := range r.Versions {
		n = max(n, v.Number)
	}
	return n
}

// SetRotation makes a key rotate automatically every given number of days. 0 disables the rotation.
func (s *Service) SetRotation(ctx context.Context, id string, days int) error {
	if days != 0 && (days < RotationDaysMin || days > RotationDaysMax) {
		return refuse(Validation, "A key rotates every %d to %d days", RotationDaysMin, RotationDaysMax)
	}
	return s.edit(ctx, id, func(row *masterRow) error {
		if row.Service != "" {
			return refuse(Unsupported, "The key is in an external key service: rotate it there")
		}
		row.RotateDays = days
		return s.whole(id, row)
	})
}

// Rotate adds a new version to a key, which seals from now on, and then seals the bucket keys again with it. The
// store's own key drops its older versions. Other keys keep theirs, because clients and objects without a bucket key
// may have envelopes of them. For an external key, the service seals with its newest version.
func (s *Service) Rotate(ctx context.Context, id string) (rewrapped int, err error) {
	if _, err := s.byID(ctx, id); err != nil { // the store's own key is created at first use
		return 0, err
	}
	now, err := s.storeTime(ctx)
	if err != nil {
		return 0, err
	}
	if err := s.rotate(ctx, id, true, now); err != nil {
		return 0, err
	}
	return s.Rewrap(ctx, id)
}

// rotate adds a version to a key. Unless an operator or client requested the rotation, it does so only if the rotation
// is due at now.
func (s *Service) rotate(ctx context.Context, id string, asked bool, now time.Time) error {
	ring, err := s.ringKey(ctx)
	if err != nil {
		return err
	}
	return s.change(ctx, func(t *tx) error {
		row, err := get[masterRow](t, masterKey(id))
		if err != nil || !asked && (row == nil || !s.rotationDue(id, row, now)) {
			return err
		}
		if row == nil {
			return noKey(id)
		}
		if err := s.whole(id, row); err != nil {
			return err
		}
		if row.Disabled {
			return refuse(Disabled, "%s is disabled.", s.arn(row.Account, "key/"+id))
		}
		if row.Service != "" {
			row.Rotated = latest(now, row.Rotated.Add(time.Nanosecond)) // gateways distinguish rotations by this time
			return t.put(masterKey(id), row)
		}
		if len(row.Versions) >= versionsMax {
			return refuse(LimitExceeded, "The key was rotated %d times, and no more can be", versionsMax)
		}
		next := newVersion(&ring, id, row.newest()+1, now)
		next.OnDemand = asked
		row.Versions = append(row.Versions, next)
		return t.put(masterKey(id), row)
	})
}

// Rewrap seals the bucket keys again that an older version of a master key sealed, and returns how many. The rows of
// objects do not change.
func (s *Service) Rewrap(ctx context.Context, id string) (done int, err error) {
	m, err := s.byID(ctx, id)
	if err != nil {
		return 0, err
	}
	_, ref, err := s.current(ctx, m)
	if err != nil {
		return 0, err
	}
	left := 0 // bucket keys that an older version still seals
	err = s.eachBucketKey(ctx, func(b storage.BucketID, key string, row *bucketRow) error {
		if row == nil { // unreadable: it may be of this master key
			left++
			return nil
		}
		if row.Master != id {
			return nil
		}
		sealed, err := s.rewrapped(ctx, m, ref, row, bucketContext(b, key))
		switch {
		case ctx.Err() != nil, errs.Is(err, errs.Unavailable): // the others would fail, too
			return err
		case err != nil:
			left++
			s.report("bucket key "+bucketKeyKey(b, key), err)
			return nil
		case sealed == nil:
			return nil
		}
		done++
		return s.change(ctx, func(t *tx) error {
			now, err := get[bucketRow](t, bucketKeyKey(b, key))
			if err != nil || now == nil || !bytes.Equal(now.Sealed, row.Sealed) {
				return err // it was deleted, or another node was faster
			}
			// An envelope of an older version must not be stored after a newer rotation, which may have checked this row
			// already.
			if by, err := get[masterRow](t, masterKey(id)); err != nil || by == nil || !by.sealsAs(m.row) {
				return err
			}
			now.Sealed, now.Made = sealed, s.now()
			return t.put(bucketKeyKey(b, key), now)
		})
	})
	if err != nil || id != storeID || len(m.row.Versions) < 2 {
		return done, err
	}
	if left > 0 {
		s.report("key "+id, errs.Newf(errs.Corrupt, operation, id, "%d bucket keys cannot be sealed again: the older versions of the key are kept", left))
		return done, nil
	}
	return done, s.forgetVersions(ctx, m)
}

// rewrapped returns a bucket key sealed with the current version, or nil if it already is.
func (s *Service) rewrapped(ctx context.Context, m *master, ref []byte, row *bucketRow, with map[string]string) ([]byte, error) {
	e, err := parseEnvelope(row.Sealed)
	if err != nil {
		return nil, refusal(InvalidCiphertext, err, "The bucket key is damaged")
	}
	if bytes.Equal(e.ref, ref) {
		if m.last == nil { // an external key
			return nil, nil
		}
		if _, err := e.open(m.last, ofBuckets, with); err == nil { // otherwise, another version has the same number
			return nil, nil
		}
	}
	text, err := s.take(ctx, m, &e, ofBuckets, with)
	if err != nil {
		return nil, err
	}
	return s.put(ctx, m, text, ofBuckets, with)
}

// forgetVersions removes all versions of the store's own key except the last, which seals every bucket key now.
func (s *Service) forgetVersions(ctx context.Context, m *master) error {
	return s.edit(ctx, storeID, func(row *masterRow) error {
		if row.sealsAs(m.row) {
			row.Versions = slices.Clone(row.Versions[len(row.Versions)-1:])
		}
		return nil
	})
}

// eachBucketKey calls fn with every bucket key; row is nil if it cannot be read.
func (s *Service) eachBucketKey(ctx context.Context, fn func(b storage.BucketID, id string, row *bucketRow) error) error {
	return s.each(ctx, bucketsPrefix, "", func(key string, value []byte) (bool, error) {
		bucket, id, _ := strings.Cut(strings.TrimPrefix(key, bucketsPrefix), "/")
		b, err := strconv.ParseUint(bucket, 16, 64)
		if err != nil {
			s.report(key, err)
			return true, nil
		}
		row := &bucketRow{}
		if err := decode(key, value, row); err != nil {
			s.report(key, err)
			row = nil
		}
		return true, fn(storage.BucketID(b), id, row)
	})
}

// Dependents returns the buckets that have keys sealed with a master key. It does not find objects without a bucket
// key, which name their master key themselves.
func (s *Service) Dependents(ctx context.Context, id string) (buckets []storage.BucketID, err error) {
	err = s.eachBucketKey(ctx, func(b storage.BucketID, _ string, row *bucketRow) error {
		if row != nil && row.Master == id && (len(buckets) == 0 || buckets[len(buckets)-1] != b) {
			buckets = append(buckets, b)
		}
		return nil
	})
	return buckets, err
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
