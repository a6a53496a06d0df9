package core

import (
	"context"
	"encoding/json"
	"io"
	"slices"

	"cairn/cluster/meta/metarpc"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/recovery/backup"
	"cairn/server/recovery/backup/export"
	"cairn/server/recovery/offsite/restore"
	"cairn/server/replication/site"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// roundSecrets is repository.Manifest.Secrets: all that a restore on other machines needs besides the rows. Earlier
// releases have added the root credentials, which a restore must never use.
type roundSecrets struct {
	Masters json.RawMessage `json:"masters"` // kms.Service.Export
	// Seals have sealed the key of the users' secrets and the ring key, now or earlier. They include the operator's.
	Seals      []seal.Key `json:"seals"`
	TargetKeys []seal.Key `json:"target_keys,omitempty"` // likewise for the secrets of event targets
	HasSealKey bool       `json:"has_seal_key,omitempty"`

	Accounts []roundAccount `json:"accounts,omitempty"` // of the configuration file
	Region   string         `json:"region"`
}

// roundAccount is a config.Account in a stored format.
type roundAccount struct {
	Name      string `json:"name,omitempty"`
	ID        string `json:"id,omitempty"`
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
}

// offsiteSecrets returns the keys and credentials that a restore on other machines needs.
func (c *Core) offsiteSecrets(ctx context.Context) (json.RawMessage, error) {
	masters, err := c.Keys.Export(ctx)
	if err != nil {
		return nil, err
	}
	operators, err := c.operatorSealKeys()
	if err != nil {
		return nil, err
	}
	own, err := c.identityKeys()
	if err != nil {
		return nil, err
	}
	s := roundSecrets{
		Masters: masters, Seals: slices.Concat(own, operators), HasSealKey: len(operators) > 0, TargetKeys: targetKeys{c}.FormerKeys(),
		Region: c.cfg.Region,
	}
	switch key, err := c.eventKey(false); {
	case err == nil:
		s.TargetKeys = append(s.TargetKeys, key)
	case !errs.Is(err, errs.NotFound) && !errs.Is(err, errs.Corrupt): // a key that is lost here must not prevent the backup
		return nil, err
	}
	for _, a := range c.cfg.Accounts {
		s.Accounts = append(s.Accounts, roundAccount(a))
	}
	return json.Marshal(s)
}

// missingAccounts returns the accounts that a configuration lacks.
func (s *roundSecrets) missingAccounts(cfg *config.Config) (missing []config.Account) {
	for _, a := range s.Accounts {
		if !slices.ContainsFunc(cfg.Accounts, func(other config.Account) bool { return other.ID == a.ID }) {
			missing = append(missing, config.Account(a))
		}
	}
	return missing
}

// roundRows implements snapshot.Rows. It omits the secrets of sites, which would give the reader of a round access to other stores.
type roundRows struct{ all export.Exporter }

// BackupRows implements snapshot.Rows.
func (r roundRows) BackupRows(ctx context.Context, from *backup.Pos, w io.Writer, ready func()) (backup.Answer, error) {
	if from == nil {
		w = siteSecretFilter{w}
	}
	return r.all.BackupRows(ctx, from, w, ready)
}

// siteSecretFilter passes on whole rows of the system group.
type siteSecretFilter struct{ to io.Writer }

// Write implements io.Writer.
func (f siteSecretFilter) Write(rows []byte) (int, error) {
	filtered := make([]byte, 0, len(rows))
	if err := restore.EachRow(rows, func(key, value []byte) (err error) {
		value, err = withoutSiteSecret(key, value)
		filtered = metarpc.AppendRow(filtered, key, value)
		return err
	}); err != nil {
		return 0, err
	}
	_, err := f.to.Write(filtered)
	return len(rows), err
}

func withoutSiteSecret(key, value []byte) ([]byte, error) {
	var stripped []byte
	decoder := sysstate.Transplant{Identity: func(name string, row []byte) (err error) {
		stripped, err = site.WithoutSecret(name, row)
		return err
	}}
	if err := decoder.Row(key, value, func(_, _ []byte) error { return nil }); err != nil || stripped == nil {
		return value, err
	}
	var identity metapb.SysIdentity
	if err := identity.UnmarshalVT(value); err != nil {
		return nil, err
	}
	identity.Value = stripped
	return identity.MarshalVT()
}
