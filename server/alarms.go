package server

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/server/status/alarms"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// recent is the status as last read.
type recent struct {
	turn   *semaphore.Weighted // held while the status is read: other callers wait for the same result
	at     time.Time
	status status.Status
}

func newRecent() recent { return recent{turn: semaphore.NewWeighted(1)} }

// RecentStatus returns a status that is no older than age, so frequent calls cost little.
func (s *Server) RecentStatus(ctx context.Context, age time.Duration) (status.Status, error) {
	if age == 0 {
		return s.Status(ctx)
	}
	if err := s.recent.turn.Acquire(ctx, 1); err != nil {
		return status.Status{}, err
	}
	defer s.recent.turn.Release(1)
	if !s.recent.at.IsZero() && time.Since(s.recent.at) < age {
		return s.recent.status, nil
	}
	at := time.Now()
	st, err := s.Status(ctx)
	if err == nil && ctx.Err() == nil {
		s.recent.at, s.recent.status = at, st
	}
	return st, err
}

// statusAge is the maximum age of the status that alarms use: half the interval of their checks.
const statusAge = 1500 * time.Millisecond

func (s *Server) makeAlarms() *alarms.Alarms {
	return alarms.New(alarms.Config{
		Status: func(ctx context.Context) (status.Status, error) { return s.RecentStatus(ctx, statusAge) },
		Events: s.core.Events.Status,
		Leads:  s.core.Controller.LeadsSystem,
		Store:  alarmRow{s},
		Format: func() topology.Format { return s.core.Controller.Topology().Format },
		Notify: s.core.Events.Notify,
		Now:    s.env.Now,
		Time:   s.core.Groups.Time,
		Logger: s.env.Logger,
	})
}

func (s *Server) configureAlarms(ctx context.Context, in status.Alarms) error {
	known, err := s.core.Events.ListTargets(ctx)
	if err != nil {
		return err
	}
	there := map[string]bool{}
	for _, t := range known {
		there[t.Name] = true
	}
	for _, name := range in.Targets {
		if !there[name] {
			return errs.New(errs.InvalidArgument, "alarms", name, "there is no target of that name: 'cairn events target list' shows all targets")
		}
	}
	for _, t := range known {
		if !slices.Contains(in.Targets, t.Name) {
			s.warnAlarmTarget(ctx, t.Name)
		}
	}
	return s.alarms.Configure(ctx, in)
}

// warnAlarmTarget precedes each change that can end the alarms of a target. The protection of a backup depends on them.
func (s *Server) warnAlarmTarget(ctx context.Context, name string) {
	if all, err := s.core.Offsite.Attachments(ctx); err != nil || len(all) > 0 {
		s.alarms.WarnOfChange(ctx, name, s.core.Controller.StoreID(), admin.CallerName(ctx))
	}
}

// alarmRow stores the alarms in a row of the system group. The row is next to those of package iam, whose keys have
// another prefix.
type alarmRow struct{ s *Server }

// Load implements alarms.Store.
func (a alarmRow) Load(ctx context.Context) (text []byte, generation uint64, err error) {
	err = a.s.core.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		rows, err := r.Identities(sysstate.AlarmsKey)
		if err == nil && rows[0] != nil {
			text, generation = append([]byte(nil), rows[0].Value...), rows[0].Generation
		}
		return err
	})
	return text, generation, err
}

// Save implements alarms.Store.
func (a alarmRow) Save(ctx context.Context, text []byte, generation uint64) error {
	_, err := a.s.core.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_ChangeIdentities{ChangeIdentities: &metapb.ChangeIdentitiesOp{
		Changes: []*metapb.IdentityChange{{Key: sysstate.AlarmsKey, IfGeneration: generation, Change: metapb.IdentityChange_PUT, Value: text}}}}})
	return err
}
