package objects

import (
	"context"
	"slices"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// MirrorSetting marks a bucket that replicates with the whole store. Its value identifies the original bucket, so that
// a later one with the same name is another bucket.
const MirrorSetting = "mirror"

// MirrorRule is the ID of the replication rule of such a bucket.
const MirrorRule = replication.MirrorRule

// LocalBucketSetting marks a bucket that stays out of its store's mirror.
const LocalBucketSetting = "local"

// EncryptAllSetting is the setting of a bucket whose existing objects are being encrypted.
const EncryptAllSetting = "encrypt-all"

// LocalSetting reports whether each store has its own value of a setting.
func LocalSetting(name string) bool {
	return name == LoggingSetting || name == EncryptAllSetting || name == ForeignIDsSetting || name == LocalBucketSetting
}

// Internal returns the account with which the store itself acts for a bucket's owner. No policy applies to it.
func Internal(owner string) Account { return Account{ID: owner, internal: true} }

// Mirroring returns the account for a call that replicates a bucket with the whole store. Ranges store its replicas
// only in that bucket, and only until that replication is stopped.
func (a Account) Mirroring(b storage.BucketID) Account {
	a.mirrored = b
	return a
}

// mayWrite returns an error if this store is the home of a bucket, but may lack some of its writes.
func (s *Store) mayWrite(ctx context.Context, b *Bucket) error {
	if b.Home == nil || b.Home.Closed || b.Home.Store == "" || s.cfg.MayWrite == nil {
		return nil
	}
	return s.cfg.MayWrite(ctx)
}

// mayServe returns an error if the permissions that allow a request may have been revoked at another site. That
// includes buckets that do not replicate, because they have the same users.
func (s *Store) mayServe(ctx context.Context, acct *Account, b *Bucket) error {
	if s.cfg.MayServe == nil || acct.internal || acct.ID == b.Owner && acct.HasConfiguredKey() {
		return nil
	}
	return s.cfg.MayServe(ctx)
}

// Is reports whether the caller is the account with that ID, and not one of its users.
func (a Account) Is(id string) bool { return a.itself(id) }

// HasConfiguredKey reports whether the caller is an account itself, with credentials that come from the server's
// configuration. Old metadata cannot bring these back, unlike the keys and share links that an account has created.
func (a Account) HasConfiguredKey() bool {
	return a.itself(a.ID) && (a.Identity == nil || (!a.Identity.HasStoredOrigin() && a.Identity.Linked.IsZero()))
}

// MirrorBucket changes the configuration of a bucket on behalf of the primary store.
func (s *Store) MirrorBucket(ctx context.Context, b *metapb.SysBucket, op *metapb.SetBucketConfigOp) error {
	return s.configure(ctx, Internal(b.Owner), b.Name, op)
}

// mayChange returns InvalidRequest if another store decides about a bucket; nil stands for a new one.
//
// A change calls it before and after its command. So it is acknowledged only if it was made before a failover began,
// and then the failover takes it along.
func (s *Store) mayChange(ctx context.Context, acct Account, b *Bucket) error {
	if acct.internal || s.cfg.ReadOnly == nil || (b != nil && b.Settings[MirrorSetting] == nil) {
		return nil
	}
	why, err := s.cfg.ReadOnly(ctx)
	if err == nil && why != "" {
		return errs.New(errs.InvalidRequest, "bucket", "", why)
	}
	return err
}

// mayCreate is mayChange for CreateBucket. Clients that create a bucket before each use must learn that it exists.
func (s *Store) mayCreate(ctx context.Context, acct Account, name string) error {
	err := s.mayChange(ctx, acct, nil)
	if errs.Is(err, errs.InvalidRequest) {
		if b, missing := s.lookupBucket(ctx, name); missing == nil && b.Owner == acct.ID {
			return errs.New(errs.BucketAlreadyOwned, "bucket", name, "")
		}
	}
	return err
}

// mayConfigure is mayChange for a change of the configuration. Notifications, logging and further replication rules
// belong to each store.
func (s *Store) mayConfigure(ctx context.Context, acct Account, b *Bucket, op *metapb.SetBucketConfigOp) error {
	isMirror := func(r *metapb.ReplicationRule) bool {
		return r.Id == MirrorRule && !r.Disabled && r.GetVersionDeletes()
	}
	switch {
	case op.Replication != nil && !acct.internal && b.Settings[MirrorSetting] != nil && slices.ContainsFunc(b.Replication.GetRules(), isMirror) && !slices.ContainsFunc(op.Replication.Rules, isMirror):
		return errs.New(errs.InvalidRequest, "bucket", b.Name, "the bucket replicates with the whole store: keep the rule "+MirrorRule+" as it is, or run 'cairn replication mirror --stop'")
	case op.Replication != nil, op.Notification != nil, LocalSetting(op.Setting.GetName()):
		return nil
	}
	return s.mayChange(ctx, acct, b)
}
