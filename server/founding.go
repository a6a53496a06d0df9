package server

import "cairn/server/config"

// endFounding keeps a node whose store is open from creating another cluster later.
func (s *Server) endFounding() {
	if !s.cfg.InCluster() {
		return
	}
	if s.cfg.ClusterInit && !s.cfg.FoundingPermitted() {
		s.env.Logger.Warn("cluster exists; remove --cluster-init, or this node may create a second one after a loss of its data")
	}
	if err := config.EndFounding(s.cfg.DataDir); err != nil {
		s.env.Logger.Warn("failed to remove file that is no longer needed", "err", err)
	}
}
