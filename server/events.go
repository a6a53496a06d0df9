package server

import (
	"context"
	"time"

	"cairn/proto/metapb"
	"cairn/server/admin"
	"cairn/server/events"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

func (s *Server) eventHandlers() []admin.Handler {
	return []admin.Handler{
		admin.ListEventTargets.Handle(admin.NoRequest(s.core.Events.ListTargets)),
		admin.PutEventTarget.Handle(s.putEventTarget),
		admin.RemoveEventTarget.Handle(func(ctx context.Context, in admin.RemoveTargetRequest) error {
			s.warnAlarmTarget(ctx, in.Name)
			return s.core.Events.RemoveTarget(ctx, in.Name, in.Force)
		}),
		admin.TestEventTarget.Handle(s.core.Events.TestTarget),
		admin.GetEventsStatus.Handle(func(ctx context.Context, _ admin.None) (status.Events, error) {
			st, err := s.core.Events.Status(ctx)
			return s.nameFilter(ctx).Events(st), err
		}),
		admin.StreamEvents.Handle(func(ctx context.Context, q admin.StreamQuery, send func(*status.EventLine) error) error {
			err := s.core.Events.Tail(ctx, events.TailQuery(q), send)
			if cause := context.Cause(ctx); errs.Is(cause, errs.AccessDenied) { // the caller has lost the permission
				return cause
			}
			return err
		}),
		admin.ListDeadEvents.Handle(func(ctx context.Context, q admin.DeadEventsQuery, send func(*status.DeadEvent) error) error {
			return s.core.Events.DeadEvents(ctx, q.Target, q.Limit, send)
		}),
		admin.DiscardDeadEvents.Handle(s.core.Events.DiscardDead),
		admin.ReplayEvents.Handle(func(
			ctx context.Context, q admin.ReplayQuery, fn func(status.ReplayProgress),
		) (status.ReplayProgress, error) {
			return s.core.Events.Replay(ctx, events.ReplayQuery(q), fn)
		}),
	}
}

func (s *Server) putEventTarget(ctx context.Context, spec *admin.TargetSpec) error {
	t := &metapb.SysTarget{Name: spec.Name, Kind: spec.Kind, QueueMax: spec.QueueMax, CloudEvents: spec.CloudEvents, MinioFormat: spec.MinIOFormat}
	bad := func(format string, args ...any) error {
		return errs.Newf(errs.InvalidArgument, "events", spec.Name, format, args...)
	}
	switch spec.WhenFull {
	case "", "drop":
	case "hold":
		t.WhenFull = metapb.WhenFull_HOLD_WRITES
	default:
		return bad("when_full is %q: use drop or hold", spec.WhenFull)
	}
	if spec.MaxAge != "" {
		d, err := time.ParseDuration(spec.MaxAge)
		if err != nil || d < time.Millisecond {
			return bad("max_age is %q: use a duration like 24h", spec.MaxAge)
		}
		t.AgeMaxMs = d.Milliseconds()
	}
	for name, value := range spec.Settings {
		t.Settings = append(t.Settings, &metapb.KV{Name: name, Value: value})
	}
	if spec.Replace {
		s.warnAlarmTarget(ctx, spec.Name)
	}
	return s.core.Events.AddTarget(ctx, t, spec.Secrets, spec.Replace)
}
