package server

import (
	"context"

	"cairn/server/status"
)

// Protect implements admin.Backend.
func (s *Server) Protect(ctx context.Context, q status.ProtectRequest) (status.ProtectPlan, error) {
	return s.core.Protect(ctx, q)
}

// AssignMedia implements admin.Backend.
func (s *Server) AssignMedia(ctx context.Context, q status.MediaRequest) (status.MediaPlan, error) {
	return s.core.AssignMedia(ctx, q)
}
