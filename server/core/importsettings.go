package core

import (
	"context"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
)

// settingsImporter returns the part of an import that brings users and bucket settings into the root account.
func (c *Core) settingsImporter() *settings.Importer {
	return settings.New(settings.Config{
		Identities: c.Identities, Account: config.AccountID(config.RootName), Do: c.localS3(c.Objects), Check: c.localS3(nil),
		Quotas:    c.Limits(),
		Directory: c.Directory,
		Root:      func() (accessKey, secret string) { return c.Root().AccessKey, c.Root().SecretKey },
		Target: func(ctx context.Context, name string) (t *metapb.SysTarget, err error) {
			err = c.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
				t, err = r.Target(name)
				return err
			})
			return t, err
		},
	})
}

// localS3 returns a function for S3 requests of root. See s3api.NewLocal for a nil backend.
func (c *Core) localS3(backend s3api.Backend) settings.S3 {
	cfg := s3api.Config{
		Region: c.cfg.Region, Now: c.env.Now, Logger: c.env.Logger, Principal: c.Identities.Principal,
		ObjectOwnership: c.cfg.ObjectOwnership, EncryptBuckets: c.cfg.DefaultEncryption == config.EncryptAES256,
	}
	if c.cfg.Compat == config.CompatMinIO { // it allows more bucket names
		cfg.MinIO = &s3api.MinIO{Ready: c.Ready}
	}
	local, err := s3api.NewLocal(cfg, backend, objects.Account{ID: config.AccountID(config.RootName), DisplayName: config.RootName})
	return func(ctx context.Context, r *site.Request) ([]byte, error) {
		if err != nil {
			return nil, err
		}
		return local.Do(ctx, r)
	}
}
