package usage

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"time"

	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

const daySeconds = 24 * 60 * 60

type counterKey struct {
	subject
	day int64 // since 1970
}

func (k counterKey) date() time.Time { return time.Unix(k.day*daySeconds, 0).UTC() }

// batch is what one command adds. A node sends it until it is confirmed, and no other one before that.
type batch struct {
	id     string // random, so that it also differs from those before a restart or a restore
	counts map[counterKey]traffic
}

// batchRow names the last batch of a node. It changes together with the counts, so no batch is added twice.
type batchRow struct {
	ID string `json:"id"`
}

// Count counts a request to a bucket of an account, with the bytes of both bodies.
func (s *Service) Count(account, bucket string, write bool, in, out int64) {
	key, t := counterKey{subject{account, bucket}, s.cfg.Now().Unix() / daySeconds}, traffic{1, 0, in, out}
	if write {
		t = traffic{0, 1, in, out}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	sum := s.pending[key]
	if sum == nil && len(s.pending) >= pendingMax {
		key.subject = key.others()
		sum = s.pending[key]
	}
	if sum == nil {
		key.bucket, sum = strings.Clone(key.bucket), new(traffic) // the name may be part of a long request
		s.pending[key] = sum
	}
	*sum = sum.plus(t)
}

// Flush saves what has been counted, and returns the number of counters. After an error, the next call continues.
func (s *Service) Flush(ctx context.Context) (int, error) {
	if err := s.flushing.Acquire(ctx, 1); err != nil {
		return 0, err
	}
	defer s.flushing.Release(1)
	s.mu.Lock()
	keys := slices.Collect(maps.Keys(s.pending))
	s.mu.Unlock()
	err := s.sendBatch(ctx)
	for i := 0; i < len(keys) && err == nil; i += batchMax {
		s.unconfirmed = s.takeBatch(keys[i:min(i+batchMax, len(keys))])
		err = s.sendBatch(ctx)
	}
	return len(keys), err
}

func (s *Service) takeBatch(keys []counterKey) *batch {
	b := &batch{id: rand.Text(), counts: map[counterKey]traffic{}}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range keys {
		b.counts[k] = *s.pending[k]
		delete(s.pending, k)
	}
	return b
}

func (s *Service) sendBatch(ctx context.Context) (err error) {
	if s.unconfirmed != nil {
		err = rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error { return s.addBatch(t, s.unconfirmed) })
	}
	if err == nil {
		s.unconfirmed = nil
	}
	return err
}

func (s *Service) addBatch(t *rows.Tx, b *batch) error {
	own := batchPrefix + string(s.cfg.Node)
	keys := []string{own}
	for k := range b.counts {
		keys = append(keys, k.key(k.date()))
	}
	if err := t.Load(keys...); err != nil {
		return err
	}
	if last, damage := rows.GetOrNew[batchRow](t, own); damage == nil && last.ID == b.id {
		return nil
	}
	for k, counted := range b.counts {
		key, err := rowFor(t, k.subject, k.date())
		if err != nil {
			return err
		}
		if err := update(t, key, func(r *row) {
			days, day := r.trafficOf(s.cfg.StoreID()), k.date().Day()
			days[day] = days[day].plus(counted)
		}); err != nil {
			return err
		}
	}
	return t.Put(own, batchRow{b.id})
}

// rowFor returns the key of the row that gets a bucket's counts.
func rowFor(t *rows.Tx, b subject, month time.Time) (string, error) {
	if exists, err := t.Has(b.key(month)); exists || err != nil {
		return b.key(month), err
	}
	switch marker, err := rows.GetOrNew[row](t, markerKey(month)); {
	case err == nil && marker.Full:
		b = b.others()
	case err != nil && !errs.Is(err, errs.Corrupt):
		return "", err
	}
	return b.key(month), nil
}
