package core

import (
	"context"
	"encoding/json"
	"slices"

	"cairn/server/config"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

// roundSecrets is repository.Manifest.Secrets: all that a restore on other machines needs besides the rows.
type roundSecrets struct {
	Masters json.RawMessage `json:"masters"` // kms.Service.Export
	// Seals have sealed the key of the users' secrets and the ring key, now or earlier. They include the operator's.
	Seals      []seal.Key `json:"seals"`
	TargetKeys []seal.Key `json:"target_keys,omitempty"` // likewise for the secrets of event targets
	HasSealKey bool       `json:"has_seal_key,omitempty"`

	Root     roundAccount   `json:"root"`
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
		Root: roundAccount{AccessKey: c.Root().AccessKey, SecretKey: c.Root().SecretKey}, Region: c.cfg.Region,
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
