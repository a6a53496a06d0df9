package rangestate

import (
	"testing"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

func TestRestoreStaysOngoingUntilItsDataIsFound(t *testing.T) {
	for _, events := range [][]string{nil, {"ObjectRestore:Completed"}} {
		s := newStore(t)
		if events == nil {
			s.bucket(1, metapb.Versioning_VERSIONING_ENABLED)
		} else {
			s.notified(1, metapb.Versioning_VERSIONING_ENABLED, everything())
		}
		id := s.archive("k", "GLACIER")
		row := func() *metapb.ObjectRow { return got(s.view().Object(1, "k", id)) }
		request := func() *metapb.UpdateVersionOp {
			return update("k", id, &metapb.Restore{ReadyMs: s.now + hourMS, ExpiresMs: s.now + 24*hourMS, Tier: TierBulk, Unconfirmed: true})
		}
		confirm := func(requestedMS int64) {
			s.ok(&metapb.FireTimersOp{Ids: []*metapb.EventTimerID{s.timers()[0].ID}, Found: &metapb.Restore{RequestedMs: requestedMS, ExpiresMs: s.now + hourMS}})
		}
		s.ok(request())
		for _, hours := range []int64{2, 48} { // before and after its expiry
			s.now += hours * hourMS
			s.tells(func() { s.fire(); confirm(row().Restore.RequestedMs - 1) })
			wantKind(t, s.do(request()), errs.RestoreInProgress, false)
			if Readable(row(), s.now) {
				t.Fatal("the version is readable, want an ongoing restore")
			}
		}
		s.tells(func() { confirm(row().Restore.RequestedMs) }, events...)
		if !Readable(row(), s.now) || len(s.timers()) != len(events) {
			t.Errorf("restore %v with timers %v, want a readable version, and a timer only for the event of its expiry", row().Restore, s.timers())
		}
	}
}
