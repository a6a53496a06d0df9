package server

import (
	"context"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/s3api/objects/rows"
	"cairn/server/admin"
	"cairn/storage/base/errs"
)

const (
	applyLeaseKey = "apply/lease"
	applyRunMax   = 64 // bytes of the ID of a run
)

// applyLeaseRow records the last run of 'cairn apply' that has begun to change the store.
type applyLeaseRow struct {
	Run     string    `json:"run"`
	Serial  uint64    `json:"serial"`           // rises with each write
	Renewed time.Time `json:"renewed,omitzero"` // zero: the run has ended
}

// isHeld also ends a lease from the future, so that a wrong clock cannot block all runs.
func (l *applyLeaseRow) isHeld(now time.Time) bool {
	return now.Sub(l.Renewed).Abs() < admin.ApplyLeaseTerm
}

func readApplyLease(t *rows.Tx) (*applyLeaseRow, error) {
	row, err := rows.GetOrNew[applyLeaseRow](t, applyLeaseKey)
	if errs.Is(err, errs.Corrupt) { // its holder stops at the next renewal
		return &applyLeaseRow{}, nil
	}
	return row, err
}

func (s *Server) applyState(ctx context.Context) (state admin.ApplyState, err error) {
	err = s.core.Meta.System(ctx, func(r sysstate.Reader) error {
		row, err := readApplyLease(rows.New(r, "apply"))
		if err == nil {
			state = admin.ApplyState{Serial: row.Serial, Running: row.isHeld(s.env.Now())}
		}
		return err
	})
	return state, err
}

// putApplyLease serves admin.PutApplyLease.
func (s *Server) putApplyLease(ctx context.Context, in *admin.ApplyLease) error {
	if in.Run == "" || len(in.Run) > applyRunMax {
		return errs.Newf(errs.InvalidArgument, "", "", "the ID of a run must have 1 to %d bytes", applyRunMax)
	}
	return rows.Change(ctx, rows.Quiet(s.core.Meta), "apply", func(t *rows.Tx) error {
		row, err := readApplyLease(t)
		switch {
		case err != nil:
			return err
		case row.Run != in.Run && (in.Release || row.Serial != in.Serial || row.isHeld(s.env.Now())):
			return errs.New(errs.InvalidState, "", "", "another run of apply has begun: apply the file again")
		}
		next := &applyLeaseRow{Run: in.Run, Serial: row.Serial + 1}
		if !in.Release {
			next.Renewed = s.env.Now()
		}
		return t.Put(applyLeaseKey, next)
	})
}
