package core

import (
	"cairn/s3api/wire/s3err"
	"cairn/server/config"
	"cairn/server/limits"
	"cairn/server/limits/quota"
)

// Limits returns the operations on quotas and rate limits.
func (c *Core) Limits() *limits.Service {
	return &limits.Service{
		Meta: c.Meta, Objects: c.Objects, Identities: c.Identities, Accounts: Accounts(&c.cfg),
	}
}

func (c *Core) newQuotaEnforcer() *quota.Enforcer {
	code := s3err.QuotaExceeded
	if c.cfg.Compat == config.CompatMinIO {
		code = s3err.XMinioAdminBucketQuotaExceeded
	}
	return quota.New(quota.Counters{Client: c.Meta}, code)
}
