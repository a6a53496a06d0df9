package server

import (
	"context"
	"io"

	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/server/status"
)

// BackupRows implements admin.Backend.
func (s *Server) BackupRows(ctx context.Context, from *backup.Pos, w io.Writer, ready func()) (backup.Answer, error) {
	return s.core.BackupRows(ctx, from, w, ready)
}

// RestoreMetadata recreates the metadata of a stopped store from a backup, in the store's directories.
func RestoreMetadata(ctx context.Context, cfg config.Config, env Env, from *backup.Backup, wish backup.RestoreOptions, progress func(backup.Progress)) (backup.Restored, error) {
	return core.RestoreMetadata(ctx, cfg, env, from, wish, progress)
}

// ReleaseUnnamed implements admin.Backend.
func (s *Server) ReleaseUnnamed(ctx context.Context) (bool, error) {
	return s.core.Relinker.ReleaseUnnamed(ctx)
}

// ForceReleaseUnnamed implements admin.Backend.
func (s *Server) ForceReleaseUnnamed(ctx context.Context) (bool, error) {
	return s.core.Relinker.ForceReleaseUnnamed(ctx)
}

// Relink implements admin.Backend.
func (s *Server) Relink(ctx context.Context) (status.RelinkResult, error) {
	return s.core.Relinker.Relink(ctx)
}
