package usage

import (
	"context"
	"slices"
	"strings"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

const (
	rowPrefix   = "usage/"
	batchPrefix = "usagebatch/"
	daysMax     = 31
)

// row is one month of a bucket. A store may have 140,000 of them, so the numbers have no names.
type row struct {
	Traffic map[string]map[int]traffic `json:"t,omitempty"` // by the store that has counted it, and the day
	// Sizes has the last sample of each day on which the sizes changed. Day 0 is the end of the month before. The samples
	// of a marker only say when that happened to any bucket.
	Sizes      map[int]sample `json:"s,omitempty"`
	Full       bool           `json:"full,omitempty"`       // of a marker: the month has monthRowsMax rows
	Incomplete bool           `json:"incomplete,omitempty"` // it has replaced or follows a damaged row
}

// traffic is the number of reads, writes, bytes received and bytes sent.
type traffic [4]int64

func (t traffic) plus(other traffic) traffic {
	for i, n := range other {
		t[i] += n
	}
	return t
}

// sample is the second of the day, followed by the bytes in each of status.UsageClasses, without zeros at the end. So
// the later one of two samples compares as greater. On day 0, the time is that of the measurement, in seconds since
// 1970.
type sample []int64

func (s sample) bytes() []int64 { return s[min(1, len(s)):] }

// bytesOn returns the bytes by class at the end of a day.
func (r *row) bytesOn(day int) []int64 {
	for day > 0 && r.Sizes[day] == nil {
		day--
	}
	return r.Sizes[day].bytes()
}

// lastSample returns day 0 of the month after the row's. Its time is 0 if no measurement is known.
func (r *row) lastSample(month time.Time) sample {
	for day := daysMax; day > 0; day-- {
		if s := r.Sizes[day]; len(s) > 0 {
			return append(sample{month.AddDate(0, 0, day-1).Unix() + s[0]}, s.bytes()...)
		}
	}
	if len(r.Sizes[0]) > 0 {
		return r.Sizes[0]
	}
	return sample{0}
}

// sizeLost reports whether the bucket has not been measured since its row was damaged.
func (r *row) sizeLost(month time.Time) bool { return r.Incomplete && r.lastSample(month)[0] == 0 }

// tombstone reports whether the row only says that the bucket was empty or deleted when the month began.
func (r *row) tombstone() bool {
	return len(r.Sizes) == 1 && len(r.Sizes[0]) == 1 && len(r.Traffic) == 0 && !r.Incomplete
}

func (r *row) setSample(day int, s sample) {
	if r.Sizes == nil {
		r.Sizes = map[int]sample{}
	}
	r.Sizes[day] = s
}

func (r *row) trafficOf(store string) map[int]traffic {
	if r.Traffic == nil {
		r.Traffic = map[string]map[int]traffic{}
	}
	if r.Traffic[store] == nil {
		r.Traffic[store] = map[int]traffic{}
	}
	return r.Traffic[store]
}

// merge takes what is newer in another version of the row. Order and repetition do not matter.
func (r *row) merge(other *row) {
	for store, days := range other.Traffic {
		own := r.trafficOf(store)
		for day, t := range days {
			for i, n := range own[day] {
				t[i] = max(t[i], n)
			}
			own[day] = t
		}
	}
	for day, s := range other.Sizes {
		if slices.Compare(s, r.Sizes[day]) > 0 {
			r.setSample(day, s)
		}
	}
	r.Full, r.Incomplete = r.Full || other.Full, r.Incomplete || other.Incomplete
}

// subject is a bucket of an account.
type subject struct{ account, bucket string }

func (b subject) others() subject { return subject{b.account, status.OtherBuckets} }

func monthPrefix(month time.Time) string { return rowPrefix + month.Format(monthLayout) + "/" }

func (b subject) key(month time.Time) string { return monthPrefix(month) + b.account + "/" + b.bucket }

// markerKey sorts after the rows of its month, so another store receives it last.
func markerKey(month time.Time) string { return monthPrefix(month) + "~" }

// update changes a row. It replaces a damaged one, which would otherwise stop the recording for the rest of the month.
func update(t *rows.Tx, key string, fn func(*row)) error {
	if err := t.Load(key); err != nil {
		return err
	}
	r, err := rows.GetOrNew[row](t, key)
	if err != nil {
		r = &row{Incomplete: true}
	}
	fn(r)
	return t.Put(key, r)
}

// updateAll changes rows in batches.
func (s *Service) updateAll(ctx context.Context, keys []string, fn func(key string, r *row)) error {
	for some := range slices.Chunk(keys, batchMax) {
		if err := rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
			err := t.Load(some...)
			for i := 0; i < len(some) && err == nil; i++ {
				err = update(t, some[i], func(r *row) { fn(some[i], r) })
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

func readPage(ctx context.Context, m rows.Meta, prefix, after string) (page []sysstate.Identity, err error) {
	err = m.System(ctx, func(r sysstate.Reader) (err error) {
		page, _, err = r.IdentityPage(prefix, after, sysstate.IdentityKeysMax)
		return err
	})
	return page, err
}

// scan calls fn with each row whose key has a prefix, and with the reason if it is damaged.
func scan(ctx context.Context, m rows.Meta, prefix string, fn func(key string, r *row, damage error)) error {
	for after := ""; ; {
		page, err := readPage(ctx, m, prefix, after)
		if err != nil || len(page) == 0 {
			return err
		}
		for _, stored := range page {
			r, damage := decode(stored.Key, stored.Row.Value)
			fn(stored.Key, r, damage)
			after = stored.Key
		}
	}
}

// decode returns a row even with an error.
func decode(key string, value []byte) (*row, error) {
	r := &row{}
	if err := rows.Decode(operation, key, value, r); err != nil {
		return &row{Incomplete: true}, err
	}
	return r, nil
}

// scanMonth calls fn with the buckets of a month, of all accounts for "". It skips tombstones, so they last one month.
func (s *Service) scanMonth(ctx context.Context, month time.Time, account string, fn func(subject, *row)) error {
	prefix := monthPrefix(month)
	return scan(ctx, s.cfg.Meta, prefix+account, func(key string, r *row, _ error) {
		if i := strings.LastIndexByte(key, '/'); i > len(prefix) && !r.tombstone() && (account == "" || key[len(prefix):i] == account) {
			fn(subject{key[len(prefix):i], key[i+1:]}, r)
		}
	})
}

// marker returns the marker of a month, or nil.
func (s *Service) marker(ctx context.Context, month time.Time) (marker *row, err error) {
	err = scan(ctx, s.cfg.Meta, markerKey(month), func(_ string, r *row, _ error) { marker = r })
	return marker, err
}

// Check calls found for each damaged row.
func Check(ctx context.Context, m rows.Meta, found func(row, why string)) error {
	return scan(ctx, m, rowPrefix, func(key string, _ *row, damage error) {
		if damage != nil {
			found(key, errs.Message(damage))
		}
	})
}

// oldestKey returns the key before which rows have expired.
func (s *Service) oldestKey() string {
	if now := s.cfg.Time(); now.Known() {
		return monthPrefix(monthOf(now.Std()).AddDate(0, -monthsKept, 0))
	}
	return ""
}

// expire removes old months.
func (s *Service) expire(ctx context.Context) (err error) {
	for more := true; more && err == nil; {
		err = rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
			page, _, err := t.Reader.IdentityPage(rowPrefix, "", batchMax)
			more = false
			for i := 0; err == nil && i < len(page) && page[i].Key < s.oldestKey(); i++ {
				more, err = true, t.Remove(page[i].Key)
			}
			return err
		})
	}
	return err
}
