package failover

import (
	"cmp"
	"context"

	"cairn/cluster/controller/generation"
	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
)

// After any restore or recovery, the settings that could delete or expose data wait for a confirmation. A restore says so
// with a restoreMark, and a recovery in the generation that it begins.

const confirmedKey = "history/confirmed"

// confirmedRow names the last generation whose settings were confirmed. Earlier releases ignore it.
type confirmedRow struct {
	Generation generation.ID `json:"generation"`
}

// restoreMark is the row sysstate.RestoreMarkKey.
type restoreMark struct {
	// Recovered means that the system group has begun an era. That holds only expiry: the generation says whether more waits.
	Recovered bool `json:"recovered,omitempty"`
}

func (st *authority) readMarks(t *rows.Tx) error {
	mark, err := rows.Get[restoreMark](t, sysstate.RestoreMarkKey)
	if err != nil {
		return err
	}
	confirmed, err := rows.GetOrNew[confirmedRow](t, confirmedKey)
	if err != nil {
		return err
	}
	st.confirmed = &confirmed.Generation
	st.expiryWaits = mark != nil
	st.accessWaits = mark != nil && !mark.Recovered
	st.isolated, err = t.Has(isolatedKey)
	return err
}

// withRecoveries returns st with what the unconfirmed recoveries hold back. It does not change st, and needs no read, so it
// also works on a node that has been cut off from the system group since a recovery.
func (s *Service) withRecoveries(st *authority) *authority {
	now := s.cfg.Generation()
	if st.confirmed == nil || st.generation == now.ID {
		return st
	}
	waits, next := now.Unconfirmed(*st.confirmed), *st
	next.generation = now.ID
	next.expiryWaits = st.expiryWaits || waits >= generation.Deletions
	next.accessWaits = st.accessWaits || waits >= generation.Access
	return &next
}

// releaseSettings ends the wait of the settings with which a generation has begun.
func releaseSettings(t *rows.Tx, of generation.ID) error {
	return cmp.Or(t.Put(confirmedKey, &confirmedRow{of}), t.Remove(isolatedKey), t.Remove(sysstate.RestoreMarkKey))
}

// removeNeedlessMark releases the settings if none of them would wait. The other store of a pair cannot replace the
// confirmation, because it may have been restored too.
func (s *Service) removeNeedlessMark(ctx context.Context) error {
	st, err := s.freshAuthority(ctx)
	if err != nil || !st.expiryWaits || st.isolated || st.hasOldPermissions() {
		return err
	}
	if expiry, err := s.describeExpiry(ctx); err != nil || len(expiry) > 0 {
		return err
	}
	if offsite, err := s.cfg.Offsite(ctx); err != nil || len(offsite) > 0 {
		return err
	}
	if st.accessWaits {
		if access, err := s.describeAccess(ctx, oneEntity); err != nil || len(access) > 0 {
			return err
		}
	}
	return rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error { return releaseSettings(t, st.generation) })
}
