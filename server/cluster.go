package server

import (
	"context"

	"cairn/cluster"
	"cairn/server/status"
)

// PlanLeave implements admin.Backend.
func (s *Server) PlanLeave(ctx context.Context, who status.RemovalTarget) (status.RemovalPlan, error) {
	return s.core.PlanLeave(ctx, who)
}

// Leave implements admin.Backend.
func (s *Server) Leave(ctx context.Context, who status.RemovalTarget, leaving, force bool) (status.RemovalPlan, error) {
	return s.core.Leave(ctx, who, leaving, force)
}

// GiveUp implements admin.Backend.
func (s *Server) GiveUp(ctx context.Context, who status.RemovalTarget) error {
	return s.core.GiveUp(ctx, who)
}

// Finalize implements admin.Backend.
func (s *Server) Finalize(ctx context.Context) (uint32, error) {
	f, err := s.core.Controller.Finalize(ctx)
	return uint32(f), err
}

// SetZone implements admin.Backend.
func (s *Server) SetZone(ctx context.Context, change status.ZoneChange) (status.ZonePlan, error) {
	return s.core.SetZone(ctx, change)
}

// RotateAuthority implements admin.Backend.
func (s *Server) RotateAuthority(ctx context.Context) error { return s.core.RotateAuthority(ctx) }

// PauseMoves implements admin.Backend.
func (s *Server) PauseMoves(ctx context.Context, paused bool) error {
	return s.core.Controller.PauseMoves(ctx, paused)
}

// FreeAside implements admin.Backend.
func (s *Server) FreeAside(ctx context.Context, node, path string) error {
	return s.core.Aside.FreeDir(ctx, cluster.NodeID(node), path)
}

// ReplaceDrive implements admin.Backend.
func (s *Server) ReplaceDrive(ctx context.Context, node, path string, force bool) (string, error) {
	return s.core.Controller.ReplaceDrive(ctx, cluster.NodeID(node), path, force)
}

// PlanReplace implements admin.Backend.
func (s *Server) PlanReplace(ctx context.Context, node, path string) (string, error) {
	return s.core.PlanReplace(ctx, cluster.NodeID(node), path)
}

// SplitRange implements admin.Backend.
func (s *Server) SplitRange(ctx context.Context, group uint64) (uint64, error) {
	child, err := s.core.Splits.Split(ctx, cluster.GroupID(group), cluster.Pos{})
	return uint64(child), err
}
