package server

import (
	"context"
	"time"

	"cairn/server/config"
	"cairn/storage/base/retry"
	"cairn/storage/base/worker"
)

const rootReloadEvery = time.Second

// watchRoot follows the root credentials in their directory. Kubernetes changes a mounted Secret without a restart.
func (s *Server) watchRoot(ctx context.Context) {
	for logged := ""; ctx.Err() == nil; retry.Sleep(ctx, rootReloadEvery) {
		keys, err := s.cfg.ReadRootDir()
		switch worker.Report(ctx, err); {
		case err != nil && err.Error() != logged:
			logged = err.Error()
			s.env.Logger.Error("root credentials not reloaded; the previous ones stay valid", "error", err)
		case err == nil && keys != s.core.Root():
			logged = ""
			s.finder.SetKeys(config.AccountID(config.RootName), keys.AccessKey, keys.SecretKey)
			s.noteKey(config.AccountID(config.RootName), keys)
			s.core.SetRoot(keys)
			if stored, err := config.ReadCredentials(s.cfg.DataDir); err == nil && stored != keys {
				s.retireStoredRoot(stored)
			}
			s.env.Logger.Info("root credentials reloaded", "directory", s.cfg.RootDir)
		}
	}
}

func (s *Server) rootKeys() (accessKey, secretKey string) {
	keys := s.core.Root()
	return keys.AccessKey, keys.SecretKey
}

// rootForPeers returns the root credentials before the store is open. They can change while a new node waits.
func (s *Server) rootForPeers() config.Credentials {
	if s.cfg.RootDir != "" {
		if keys, err := s.cfg.ReadRootDir(); err == nil {
			return keys
		}
	}
	return s.root
}
