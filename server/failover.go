package server

import (
	"context"

	"cairn/server/status"
)

// Homes implements admin.Backend.
func (s *Server) Homes(ctx context.Context, bucket string) (status.Homes, error) {
	return s.core.Failover.Status(ctx, bucket)
}

// Failover implements admin.Backend.
func (s *Server) Failover(ctx context.Context, in status.Failover) (status.FailoverPlan, error) {
	return s.core.Failover.Do(ctx, in)
}
