package server

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"cairn/server/status/overview"
)

// zoneCostTries is how often a new node checks, once a second, whether all drives have reported their size.
const zoneCostTries = 30

// isFirstStart reports whether no store or node has been opened in the data directory yet.
func (s *Server) isFirstStart() bool {
	_, err := s.env.FS.Stat(filepath.Join(s.cfg.DataDir, "drives.json"))
	return errors.Is(err, fs.ErrNotExist)
}

// logZoneCost logs how much space the zones cost, if another level would give much more. It is for the first start of
// a node, when the level is still cheap to change.
func (s *Server) logZoneCost(ctx context.Context) {
	for range zoneCostTries {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
		t, spaces := s.core.Controller.Topology(), s.core.Controller.Spaces()
		if len(t.Zones()) < 2 || len(s.cfg.Drives) == 0 && !s.cfg.InCluster() { // simulated zones are only for tests
			return
		}
		if spaces == nil {
			continue
		}
		st := s.core.Status(ctx)
		cost, err := overview.ZoneCost(s.core.Controller.WithHardware(t), &st, *spaces)
		if err != nil {
			continue
		}
		if cost != "" {
			s.env.Logger.Info("another protection level would give much more space", "why", cost, "see", "cairn protect zone --plan")
		}
		return
	}
}
