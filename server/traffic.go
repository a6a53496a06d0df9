package server

import (
	"time"

	"cairn/server/status"
)

// trafficHere returns the traffic of this process, or nil while it starts.
func (s *Server) trafficHere(span time.Duration) *status.Traffic {
	h := s.history.Load()
	if h == nil {
		return nil
	}
	t := h.Points(span)
	return &t
}

func (s *Server) ratesHere() (requests, bytes float64) {
	if h := s.history.Load(); h != nil {
		return h.Rates()
	}
	return 0, 0
}
