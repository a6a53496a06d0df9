package kms

import (
	"context"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
)

// operation is the Op of errors.
const operation = "kms"

// tx is a transaction. It takes effect only if every row that it has read is still unchanged.
type tx struct {
	*rows.Tx
	r sysstate.Reader
}

func newTx(r sysstate.Reader) *tx { return &tx{rows.New(r, operation), r} }

// get reads a row. It returns nil if the row does not exist.
func get[T any](t *tx, key string) (*T, error) { return rows.Get[T](t.Tx, key) }

func (t *tx) put(key string, v any) error { return t.Put(key, v) }

func (t *tx) remove(key string) error { return t.Remove(key) }

// view calls fn, possibly more than once, with a state that includes every acknowledged change.
func (s *Service) view(ctx context.Context, fn func(*tx) error) error {
	read := s.cfg.Meta.Configuration
	if wantsLatest(ctx) {
		read = s.cfg.Meta.System
	}
	return read(ctx, func(r sysstate.Reader) error { return fn(newTx(r)) })
}

// change calls fn, possibly more than once, and applies its writes atomically: see rows.Change.
func (s *Service) change(ctx context.Context, fn func(*tx) error) error {
	err := rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error { return fn(&tx{t, t.Reader}) })
	if errs.Is(err, errs.EntityTooLarge) {
		return refuse(LimitExceeded, "This is too large to be kept: the limit is %d bytes", sysstate.IdentityValueBytes)
	}
	return err
}

// storeTime gets the store's time from the system group, truncated to seconds. Schedules use it because the clock of
// this node may be wrong. It works on every node, even on one that keeps no metadata and therefore does not know the
// store's time itself.
func (s *Service) storeTime(ctx context.Context) (time.Time, error) {
	res, err := s.cfg.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_ChangeIdentities{ChangeIdentities: &metapb.ChangeIdentitiesOp{Quiet: true}}}) // changes nothing
	if err == nil && res.TimeMs == 0 {
		err = errs.New(errs.Unavailable, operation, "", "the store does not know its time yet: try again in a moment")
	}
	if err != nil {
		return time.Time{}, err
	}
	return time.UnixMilli(res.TimeMs).UTC().Truncate(time.Second), nil
}

// pageMax is the number of rows that are read at a time.
const pageMax = 500

// each calls fn for the rows whose keys begin with prefix and come after after, page by page, until fn returns more as
// false. It may miss rows that are added meanwhile.
func (s *Service) each(ctx context.Context, prefix, after string, fn func(key string, value []byte) (more bool, err error)) error {
	for {
		var page []sysstate.Identity
		var more bool
		err := s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
			page, more, err = r.IdentityPage(prefix, after, pageMax)
			return err
		})
		if err != nil {
			return err
		}
		for _, row := range page {
			if on, err := fn(row.Key, row.Row.Value); err != nil || !on {
				return err
			}
			after = row.Key
		}
		if !more {
			return nil
		}
	}
}
