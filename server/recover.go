package server

import (
	"context"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/status"
)

// PlanRecover implements admin.Backend.
func (s *Server) PlanRecover(ctx context.Context) (status.RecoverPlan, error) {
	return s.core.Recovery.Plan(ctx)
}

// Recover implements admin.Backend.
func (s *Server) Recover(ctx context.Context, lost []string) (status.RecoverPlan, error) {
	return s.core.Recovery.Recover(ctx, lost)
}

// RecoverOffline is PlanRecover or Recover for a stopped single-node store; see core.RecoverStopped.
func RecoverOffline(ctx context.Context, cfg config.Config, lost []string, planned bool) (status.RecoverPlan, error) {
	return core.RecoverStopped(ctx, cfg, core.Env{}, lost, planned)
}
