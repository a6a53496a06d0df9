package server

import (
	"context"
	"slices"
	"time"

	"cairn/s3api/auth/policy"
	"cairn/server/config"
	"cairn/storage/base/pulse"
	"cairn/storage/base/worker"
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
				s.env.Logger.Error("configured credentials were revoked, rejecting them: set new ones on every node", "account", name)
			}
		}
		if err == nil {
			s.recordKeys(ctx)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// noteKey notes a configured key for recordKeys.
func (s *Server) noteKey(account string, keys config.Credentials) {
	s.unrecorded.Store(policy.ConfiguredKey{Number: policy.AccountNumber(account), AccessKey: keys.AccessKey, Secret: keys.SecretKey}, true)
}

// recordKeys records the keys that this process has had, so that each can be revoked later. The next call repeats what
// fails; the status reports the causes, such as a full disk or a missing key file.
func (s *Server) recordKeys(ctx context.Context) {
	for noted := range s.unrecorded.Range {
		k := noted.(policy.ConfiguredKey)
		if s.core.Identities.RecordConfiguredKey(ctx, &k) != nil {
			return
		}
		s.unrecorded.Delete(k)
	}
}

// retireStoredRoot ends the root credentials of the data directory, because the configuration has others. It runs only
// when the store is open, so that a failed start changes nothing.
func (s *Server) retireStoredRoot(stored config.Credentials) {
	s.noteKey(config.AccountID(config.RootName), stored)
	if in := s.cfg.StandIn; in.Dir != "" { // they would return with the data directory
		s.env.Logger.Warn("replaced root credentials are rejected, but stay stored until a start with the data directory",
			"key", stored.AccessKey, "directory", in.For)
		return
	}
	if err := config.RetireCredentials(s.cfg.DataDir, stored); err != nil {
		s.env.Logger.Error("cannot remove replaced root credentials: revoke them with 'cairn user revoke KEY'",
			"key", stored.AccessKey, "err", err)
		return
	}
	if keeper := s.core.Runner.Handle(s.core.Escrow.Name()); keeper != nil {
		keeper.Wake() // the drives still have a copy
	}
	s.env.Logger.Info("removed replaced root credentials", "key", stored.AccessKey, "file", config.CredentialsFile)
}
