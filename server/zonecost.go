package server

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"time"
)

// zoneCostTries is how often a new node checks, once a second, whether the cost is known.
const zoneCostTries = 60

// isFirstStart reports whether no store or node has been opened in the data directory yet.
func (s *Server) isFirstStart() bool {
	_, err := s.env.FS.Stat(filepath.Join(s.cfg.DataDir, "drives.json"))
	return errors.Is(err, fs.ErrNotExist)
}

// logZoneCost logs how much space the zones cost, if another level would give much more. It is for the first start of
// a node, when the level is still cheap to change.
func (s *Server) logZoneCost(ctx context.Context) {
	if len(s.cfg.Drives) == 0 && !s.cfg.InCluster() { // simulated zones are only for tests
		return
	}
	for range zoneCostTries {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
		cost, known := s.core.ZoneCost(ctx)
		if !known {
			continue
		}
		if cost != "" {
			s.env.Logger.Info("another protection level would give much more space", "why", cost, "see", "cairn protect zone --plan")
		}
		return
	}
}
