package server

import (
	"context"
	"slices"
	"time"

	"cairn/storage/pulse"
	"cairn/storage/worker"
)

// watchRevoked reports the accounts whose configured credentials were revoked. It reads only after a change of the
// configuration or of the store's identities.
func (s *Server) watchRevoked(ctx context.Context) {
	tick := pulse.NewTicker(time.Second)
	defer tick.Stop()
	for known := []string(nil); ; {
		accounts, err := s.finder.RevokedAccounts(ctx)
		if worker.Report(ctx, err); !slices.Equal(accounts, known) {
			known = accounts
			s.core.SetRevokedAccounts(accounts)
			for _, name := range accounts {
				s.env.Logger.Error("revoked credentials are configured, and work again: replace them on every node", "account", name)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
