package iam

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
)

const (
	useEvery  = time.Hour   // how often the use of one key is stored
	usesPause = time.Minute // between two times that the remembered uses are stored
	usesMax   = 10_000      // keys whose use is remembered; the use of others is not stored
	usesBatch = 100         // keys in one command
	usesWait  = 2 * time.Second
)

// use remembers the last use of an access key.
type use struct {
	s     *Service
	key   string
	noted atomic.Int64 // seconds since 1970 of the last use that was recorded
}

// uses contains the last uses of keys that are not stored yet.
type uses struct {
	mu   sync.Mutex
	keys map[string]useRow
}

func (u *uses) note(key string, row useRow) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.keys == nil {
		u.keys = map[string]useRow{}
	}
	if len(u.keys) < usesMax {
		u.keys[key] = row
	}
}

// of returns the use of a key that is not stored yet, or the zero value if there is none.
func (u *uses) of(key string) useRow {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.keys[key]
}

// take removes up to usesBatch keys.
func (u *uses) take() map[string]useRow {
	u.mu.Lock()
	defer u.mu.Unlock()
	some := map[string]useRow{}
	for k, row := range u.keys {
		if len(some) == usesBatch {
			break
		}
		some[k] = row
		delete(u.keys, k)
	}
	return some
}

// Used records that a request was signed correctly with the key. service is the service in the scope of the signature:
// s3, iam, sts. Used never blocks and costs no more than reading a clock.
func (c Credential) Used(service string) {
	u := c.use
	if u == nil {
		return
	}
	now, before := u.s.Now(), u.noted.Load()
	if isFresh(time.Unix(before, 0), now) || !u.noted.CompareAndSwap(before, now.Unix()) {
		return
	}
	u.s.uses.note(u.key, useRow{now, service})
}

// isFresh reports whether a use that was recorded before need not be recorded again. A time in the future came from a
// clock that was ahead.
func isFresh(before, now time.Time) bool {
	age := now.Sub(before)
	return 0 <= age && age < useEvery
}

// Run stores the last uses of keys until ctx ends. Then it stores the remaining ones and returns soon.
func (s *Service) Run(ctx context.Context) {
	for {
		ended := !retry.Sleep(ctx, usesPause)
		s.flushUses(context.WithoutCancel(ctx))
		if err := s.findPartlyDisabled(ctx); err != nil && ctx.Err() == nil {
			worker.Fail(ctx, err)
		}
		worker.Report(ctx, nil)
		if ended {
			return
		}
	}
}

// flushUses stores the remembered uses. Those that cannot be stored now remain for the next call: a disk may be
// spinning up, a key may have changed, or another gateway may have been faster.
func (s *Service) flushUses(ctx context.Context) {
	for {
		some := s.uses.take()
		if len(some) == 0 {
			return
		}
		if err := s.writeUses(ctx, some); err != nil {
			for key, row := range some {
				s.uses.note(key, row)
			}
			worker.Fail(ctx, err)
			s.cfg.Logger.Debug("last use of access keys not saved", "error", err)
			return
		}
	}
}

// writeUses stores the uses of keys that still exist. It does not wait for other gateways, because no decision depends
// on these rows.
func (s *Service) writeUses(ctx context.Context, some map[string]useRow) error {
	ctx, cancel := context.WithTimeout(ctx, usesWait)
	defer cancel()
	var t *rows.Tx
	err := s.view(ctx, func(view *rows.Tx) error {
		t = view
		for key, row := range some {
			if err := t.Load(secretKey(key), usedKey(key)); err != nil {
				return err
			}
			there, err := t.Has(secretKey(key))
			if err != nil {
				return err
			}
			before, err := rows.GetOrNew[useRow](t, usedKey(key))
			if err != nil || !there || isFresh(before.At, row.At) { // another gateway has written it
				continue
			}
			if err := t.Put(usedKey(key), &row); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	op := t.Op()
	if op == nil {
		return nil
	}
	op.Quiet = true
	_, err = s.cfg.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_ChangeIdentities{ChangeIdentities: op}})
	return err
}
