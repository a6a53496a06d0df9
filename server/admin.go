package server

import (
	"context"
	"io"
	"slices"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/s3api/auth/iam"
	"cairn/server/admin"
	"cairn/server/core"
	"cairn/server/keys"
	"cairn/server/lifecycle/reports"
	"cairn/server/monitoring/livetrace"
	"cairn/server/replication"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/topology"
)

// AdminOperations describes the operations of the admin API. They belong to no store, and cannot serve requests.
func AdminOperations() []admin.Handler { return (&Server{core: &core.Core{}}).adminHandlers() }

// adminHandlers connects each operation of the admin API with the part that does its work.
func (s *Server) adminHandlers() []admin.Handler {
	return slices.Concat(s.monitoringHandlers(), s.clusterHandlers(), s.recoveryHandlers(), s.lifecycleHandlers(), s.eventHandlers(),
		s.replicationHandlers(), admin.ImportHandlers(callersImports{s.core.Imports, s}), s.ldapHandlers(),
		groupMappings{s: s}.handlers(), s.historyKeeperHandlers(), s.restoreHandlers(), s.linkHandlers(), s.backupHandlers(),
		s.userHandlers(), s.applyHandlers(), s.publicURLHandlers(), s.limitHandlers(), s.auditHandlers(), s.keyHandlers())
}

func (s *Server) replicationHandlers() []admin.Handler {
	return replication.AdminHandlers(replication.Config{
		Sites: s.core.Sites, Replication: s.core.Replication, Failover: s.core.Failover, Imports: s.core.Imports, Offsite: s.core.Offsite,
		StoreID: s.core.Meta.StoreID, Now: s.env.Now, RuleChanger: ruleChanger, Names: s.nameFilter, Origin: s.callerOrigin,
	})
}

func (s *Server) keyHandlers() []admin.Handler {
	return keys.AdminHandlers(keys.Config{
		Keys: s.core.Keys, Escrow: s.core.Escrow, Store: s.core, Names: s.nameFilter, Logger: s.env.Logger,
		Accounts: func() []iam.Account { return core.Accounts(&s.cfg) },
		BucketName: func(ctx context.Context, id storage.BucketID) (name string, err error) {
			err = s.core.Meta.Configuration(ctx, func(r sysstate.Reader) error {
				b, err := r.BucketByID(id)
				name = b.GetName()
				return err
			})
			return name, err
		},
	})
}

func (s *Server) monitoringHandlers() []admin.Handler {
	return []admin.Handler{
		admin.GetStatus.Handle(func(ctx context.Context, age time.Duration) (status.Status, error) {
			st, err := s.RecentStatus(ctx, age)
			return s.nameFilter(ctx).Status(st), err
		}),
		admin.GetTraffic.Handle(func(ctx context.Context, span time.Duration) (status.Traffic, error) {
			return s.core.Traffic(ctx, span), nil
		}),
		admin.ListWorkers.Handle(func(ctx context.Context, _ admin.None) ([]status.Worker, error) {
			return s.nameFilter(ctx).Workers(s.core.Workers(ctx)), nil
		}),
		admin.Trace.Handle(func(ctx context.Context, filter status.TraceFilter, send func(status.TraceEvent) error) error {
			if err := livetrace.CheckAction(filter.Action, Routes()); err != nil {
				return err
			}
			return s.core.Trace(ctx, filter, send)
		}),
		admin.Diagnose.Handle(s.core.Diagnose),
		admin.GetAlarms.Handle(func(ctx context.Context, _ admin.None) (status.Alarms, error) {
			all, err := s.alarms.Alarms(ctx)
			all.Alarms = s.nameFilter(ctx).Alarms(all.Alarms)
			return all, err
		}),
		admin.ConfigureAlarms.Handle(s.configureAlarms),
		admin.AcknowledgeAlarm.Handle(func(ctx context.Context, id string) error {
			return s.alarms.Acknowledge(ctx, id, admin.CallerName(ctx))
		}),
		admin.SilenceAlarm.Handle(func(ctx context.Context, in admin.SilenceRequest) error {
			return s.alarms.Silence(ctx, in.ID, in.For)
		}),
	}
}

func (s *Server) limitHandlers() []admin.Handler {
	limits := s.core.Limits()
	return []admin.Handler{
		admin.ListLimits.Handle(s.listLimits),
		admin.SetLimits.Handle(func(ctx context.Context, in admin.LimitsChange) (*status.Limits, error) {
			return limits.Set(ctx, in.Subject, in.Values)
		}),
	}
}

func (s *Server) clusterHandlers() []admin.Handler {
	return []admin.Handler{
		admin.CreateJoinToken.Handle(func(ctx context.Context, valid time.Duration) (admin.TokenResponse, error) {
			token, err := s.core.NewToken(ctx, valid, adminCaller(ctx).Identity)
			return admin.TokenResponse{Token: token}, err
		}),
		admin.Finalize.Handle(func(ctx context.Context, _ admin.None) (admin.FinalizeResponse, error) {
			format, err := s.core.Controller.Finalize(ctx)
			return admin.FinalizeResponse{Format: uint32(format)}, err
		}),
		admin.RotateCA.Handle(func(ctx context.Context, _ admin.None) error { return s.core.RotateAuthority(ctx) }),
		admin.PauseMoves.Handle(func(ctx context.Context, paused bool) error { return s.core.Controller.PauseMoves(ctx, paused) }),
		admin.SplitRange.Handle(func(ctx context.Context, group uint64) (admin.SplitResponse, error) {
			child, err := s.core.Splits.Split(ctx, topology.GroupID(group), topology.Pos{})
			return admin.SplitResponse{Group: uint64(child)}, err
		}),
		admin.RemoveNodes.Handle(s.remove),
		admin.RemoveDrive.Handle(s.remove),
		admin.ReplaceDrive.Handle(func(ctx context.Context, in admin.ReplaceRequest) (out admin.ReplaceResponse, err error) {
			if in.Plan {
				out.Done, err = s.core.PlanReplace(ctx, topology.NodeID(in.Node), in.Path)
			} else {
				out.Done, err = s.core.Controller.ReplaceDrive(ctx, topology.NodeID(in.Node), in.Path, in.Force)
			}
			return out, err
		}),
		admin.SetNodeZone.Handle(s.core.SetZone),
		admin.SetDriveZone.Handle(s.core.SetZone),
		admin.Protect.Handle(s.core.Protect),
		admin.AssignMedia.Handle(s.core.AssignMedia),
		admin.AssignBucket.Handle(s.assignBucket),
	}
}

func (s *Server) remove(ctx context.Context, in admin.RemovalRequest) (status.RemovalPlan, error) {
	switch {
	case in.Plan && in.Lost:
		return s.core.PlanGiveUp(ctx, in.Target)
	case in.Plan:
		return s.core.PlanLeave(ctx, in.Target)
	case in.Lost:
		return status.RemovalPlan{}, s.core.GiveUp(ctx, in.Target)
	}
	return s.core.Leave(ctx, in.Target, in.Leaving, in.Force)
}

func (s *Server) recoveryHandlers() []admin.Handler {
	return []admin.Handler{
		admin.Verify.Handle(func(ctx context.Context, opts status.VerifyOptions, progress func(status.Progress)) (status.Report, error) {
			report, err := s.core.VerifyWith(ctx, opts, progress)
			report.Problems = s.nameFilter(ctx).Problems(report.Problems)
			return report, err
		}),
		admin.Recover.Handle(func(ctx context.Context, in admin.RecoverRequest) (status.RecoverPlan, error) {
			if in.Plan {
				return s.core.Recovery.Plan(ctx, in.From)
			}
			return s.core.Recovery.Recover(ctx, in.From, in.Lost)
		}),
		admin.Rejoin.Handle(func(ctx context.Context, in admin.RejoinRequest) error {
			return s.core.Recovery.Rejoin(ctx, topology.NodeID(in.Node), in.Path)
		}),
		admin.BackupRows.Handle(s.core.BackupRows),
		admin.BackupKey.Handle(admin.NoRequest(s.core.BackupKey)),
		admin.Relink.Handle(admin.NoRequest(s.core.Relinker.Relink)),
		admin.ReleaseUnnamed.Handle(func(ctx context.Context, force bool) (admin.ReleaseResponse, error) {
			release := s.core.Relinker.ReleaseUnnamed
			if force {
				release = s.core.Relinker.ForceReleaseUnnamed
			}
			released, err := release(ctx)
			return admin.ReleaseResponse{Released: released}, err
		}),
		admin.FreeAside.Handle(func(ctx context.Context, in admin.AsideRequest) error {
			return s.core.Aside.FreeDir(ctx, topology.NodeID(in.Node), in.Path)
		}),
	}
}

func (s *Server) restoreHandlers() []admin.Handler {
	restores := s.core.Restores
	return []admin.Handler{
		admin.GetChanges.Handle(restores.Changes),
		admin.ListPast.Handle(restores.List),
		admin.PlanRestore.Handle(restores.Plan),
		admin.StartRestore.Handle(func(ctx context.Context, q status.RestoreRequest) (*status.RestoreJob, error) {
			return restores.Start(ctx, adminCaller(ctx), q)
		}),
		admin.GetRestore.Handle(restores.Job),
		admin.CancelRestore.Handle(restores.Cancel),
	}
}

func (s *Server) lifecycleHandlers() []admin.Handler {
	return []admin.Handler{
		admin.GetLifecycle.Handle(func(ctx context.Context, _ admin.None) ([]status.Lifecycle, error) {
			return s.nameFilter(ctx).Lifecycle(s.core.LifecycleStatus(ctx)), nil
		}),
		admin.SimulateLifecycle.Handle(s.simulate),
		admin.GetUsage.Handle(s.core.Reports.Usage),
		admin.GetUsageReport.Handle(s.usageReport),
		admin.ExportUsageReport.Handle(s.exportUsage),
		admin.GetInventory.Handle(func(ctx context.Context, q admin.InventoryQuery, w io.Writer, ready func()) (int64, error) {
			return s.core.Reports.Inventory(ctx, reports.InventoryQuery(q), w, ready)
		}),
	}
}

func (s *Server) simulate(ctx context.Context, q admin.SimulateQuery, progress func(status.SimulationProgress)) (status.Simulation, error) {
	var others *metapb.LifecycleConfig
	if len(q.Rules) > 0 {
		var err error
		if others, err = s3api.LifecycleRules(q.Rules, q.MinimumSize); err != nil {
			return status.Simulation{}, &admin.RulesError{Err: err}
		}
	}
	return s.core.Reports.Simulate(ctx, q.Bucket, others, q.At, q.Examples, progress)
}

func (s *Server) auditHandlers() []admin.Handler {
	return []admin.Handler{
		admin.GetAudit.Handle(admin.NoRequest(s.core.AuditStatus)),
		admin.EnableAudit.Handle(func(ctx context.Context, t *status.Trail) error { return s.core.Audit.SetTrail(ctx, *t) }),
		admin.DisableAudit.Handle(func(ctx context.Context, _ admin.None) error { return s.core.Audit.EndTrail(ctx) }),
		admin.FindRecords.Handle(func(ctx context.Context, q *status.AuditQuery) (out admin.AuditResponse, err error) {
			if err := s.maySeeNames(ctx, q.Bucket); err != nil {
				return out, err
			}
			out.Records, out.Missing, err = s.core.Audit.Find(ctx, q)
			return out, err
		}),
	}
}
