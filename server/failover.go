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
	if in.Action == status.FailoverMove { // it must wait for a site that has lost changes, too
		if _, err := s.core.Replication.Retest(ctx, in.Bucket); err != nil {
			return status.FailoverPlan{}, err
		}
	}
	return s.core.Failover.Do(ctx, in)
}
