package server

import (
	"context"
	"crypto/subtle"

	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/s3api/iam"
	"cairn/s3api/policy"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/errs"
)

func (s *Server) applyHandlers() []admin.Handler {
	return []admin.Handler{
		admin.GetCaller.Handle(admin.NoRequest(s.getCaller)),
		admin.PutUserKey.Handle(s.putUserKey),
		admin.CheckReplication.Handle(s.checkReplication),
		admin.CompareTargetSecrets.Handle(func(ctx context.Context, in *admin.TargetSecrets) (admin.Comparison, error) {
			same, err := s.core.Events.HasSecrets(ctx, in.Name, in.Secrets)
			return admin.Comparison{Differs: !same}, err
		}),
	}
}

func (s *Server) getCaller(ctx context.Context) (out admin.CallerInfo, err error) {
	who := adminCaller(ctx)
	out = admin.CallerInfo{ARN: "arn:aws:iam::" + policy.AccountNumber(who.ID) + ":root", Compat: s.cfg.Compat}
	if who.Identity != nil {
		out.ARN = who.Identity.ARN
	}
	out.ReadOnly, err = s.core.Identities.ReadOnly(ctx)
	return out, err
}

func (s *Server) checkReplication(ctx context.Context, in *admin.ReplicationCheck) error {
	addAuditParam(ctx, "bucket", errs.Clip(in.Bucket))
	sites, err := remoteSites{s.core}.Names(ctx)
	if err != nil {
		return err
	}
	return s.core.Replication.CheckPlannedRules(ctx, in.Bucket, in.ObjectLock, func(present *metapb.ReplicationConfig) (*metapb.ReplicationConfig, error) {
		cfg, err := s3api.ValidateReplication([]byte(in.Rules), present, sites)
		if err != nil {
			return nil, &admin.RulesError{Err: err}
		}
		return cfg, nil
	})
}

// putUserKey serves admin.PutUserKey. A plan confirms a guessed secret, so it needs the permission to replace it.
func (s *Server) putUserKey(ctx context.Context, in *admin.UserKeySpec) (out admin.Comparison, err error) {
	addAuditParam(ctx, "user", errs.Clip(in.User))
	addAuditParam(ctx, "key", errs.Clip(in.AccessKey))
	if in.Plan {
		addAuditParam(ctx, "plan", "true")
	}
	d, err := s.core.Identities.In(config.AccountID(config.RootName))
	if err != nil {
		return out, err
	}
	user, err := d.Get(ctx, iam.KindUser, in.User)
	if in.Plan && errs.Is(err, errs.NotFound) {
		user = &iam.Entity{Kind: iam.KindUser, Name: in.User}
	} else if err != nil {
		return out, err
	}
	if err := mayChange(ctx, d, user, "iam:CreateAccessKey", "iam:DeleteAccessKey"); err != nil {
		return out, err
	}
	if user.Service != nil || user.LDAP != nil {
		return out, errs.New(errs.InvalidState, "", in.User, "the keys of service accounts and directory users cannot be chosen")
	}
	key := iam.ChosenKey{ID: in.AccessKey, Secret: in.SecretKey, Inactive: in.Disabled}
	if err := d.CheckKey(key); err != nil {
		return out, err
	}
	switch owner, stored, err := d.KeyOwner(ctx, key.ID); {
	case errs.Is(err, errs.NotFound):
	case err != nil:
		return out, err
	case owner.ID != user.ID:
		return out, errs.New(errs.InvalidState, "", key.ID, "this access key belongs to another user: choose another one")
	case subtle.ConstantTimeCompare([]byte(stored.Secret), []byte(key.Secret)) == 1:
		return out, nil
	}
	if out.Differs = true; in.Plan {
		return out, nil
	}
	return out, d.PutSecret(ctx, in.User, key)
}
