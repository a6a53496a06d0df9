package server

import (
	"net"

	"cairn/s3api"
	"cairn/s3api/minioapi"
	"cairn/server/config"
)

// minio returns the settings of --compat minio, or nil without it. console is nil if there is no console.
func (s *Server) minio(console net.Listener) *s3api.MinIO {
	if s.cfg.Compat != config.CompatMinIO {
		return nil
	}
	m := &s3api.MinIO{Origins: s.cfg.DefaultOrigins(), Ready: s.probeReady}
	owner := config.AccountID(config.RootName)
	keys := map[string]string{owner: s.root.AccessKey}
	for _, a := range s.cfg.Accounts {
		keys[a.ID] = a.AccessKey
	}
	m.Admin = minioapi.New(minioapi.Config{
		Identities: s.core.Identities, AccessKey: func(account string) string { return keys[account] }, Owner: owner, Status: s.Status, Logger: s.env.Logger,
		Quotas: s.core.Limits(),
	})
	switch {
	case s.cfg.CompatConsoleURL != "":
		m.Console = func(string) string { return s.cfg.CompatConsoleURL }
	case console != nil:
		m.Console = func(host string) string { return s.consoleURL(console, host) }
	}
	return m
}
