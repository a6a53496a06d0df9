package server

import (
	"context"
	"time"

	"cairn/server/status"
)

// Traffic implements admin.Backend.
func (s *Server) Traffic(ctx context.Context, span time.Duration) status.Traffic {
	return s.core.Traffic(ctx, span)
}

// trafficHere returns the traffic of this process, or nil while it starts.
func (s *Server) trafficHere(span time.Duration) *status.Traffic {
	h := s.history.Load()
	if h == nil {
		return nil
	}
	t := h.Points(span)
	return &t
}
