package server

import (
	"cmp"
	"context"
	"crypto/subtle"

	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/s3api/auth/iam"
	"cairn/s3api/auth/policy"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/base/errs"
)

func (s *Server) applyHandlers() []admin.Handler {
	return []admin.Handler{
		admin.GetCaller.Handle(admin.NoRequest(s.getCaller)),
		admin.PutUserKey.Handle(s.putUserKey),
		admin.FindRevocation.Handle(s.findRevocation),
		admin.PutApplyLease.Handle(s.putApplyLease),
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
	if out.Apply, err = s.applyState(ctx); err != nil {
		return out, err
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
	d = d.As(s.creator(ctx))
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
	replay, err := iam.ParseReplay(in.Replay)
	if err != nil {
		return out, err
	}
	replay.Source = cmp.Or(replay.Source, iam.FileSource("")) // a script may name none, and must not undo revocations either
	if replay.Confirm != "" {
		addAuditParam(ctx, "confirm", errs.Clip(replay.Confirm))
	}
	return out, d.PutSecret(iam.WithReplay(ctx, replay), in.User, key)
}

// findRevocation serves admin.FindRevocation. Like a plan, it can confirm a guessed secret.
func (s *Server) findRevocation(ctx context.Context, in *admin.RevocationQuery) (out admin.Revocation, err error) {
	addAuditParam(ctx, "user", errs.Clip(in.User))
	d, err := s.core.Identities.In(config.AccountID(config.RootName))
	if err != nil {
		return out, err
	}
	user, err := d.Get(ctx, iam.KindUser, in.User)
	if errs.Is(err, errs.NotFound) {
		user = &iam.Entity{Kind: iam.KindUser, Name: in.User}
	} else if err != nil {
		return out, err
	}
	what, action := iam.RevocableUser(in.User), "iam:UpdateAccessKey"
	switch {
	case in.Password:
		what, action = iam.RevocablePassword(in.User), "iam:CreateLoginProfile"
	case in.SecretKey != "":
		what, action = iam.RevocableSecret(in.AccessKey, in.SecretKey), "iam:CreateAccessKey"
	case in.AccessKey != "":
		var stored iam.ChosenKey
		if user, stored, err = d.KeyOwner(ctx, in.AccessKey); err != nil {
			return out, err
		}
		what = iam.RevocableSecret(stored.ID, stored.Secret)
	}
	if err := mayChange(ctx, d, user, action); err != nil {
		return out, err
	}
	source := iam.FileSource(in.File)
	found, err := d.Revocation(ctx, what, source)
	if found == nil || err != nil {
		return out, err
	}
	return admin.Revocation{ID: found.ID, Text: found.Text, Own: found.Source == source, Pruned: found.Pruned}, nil
}
