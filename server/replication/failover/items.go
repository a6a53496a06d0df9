package failover

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
)

// bucketPrefix begins the key of a bucket's item. All other items are rows of package iam.
const bucketPrefix = "bucket/"

// snapshotTries is how often the items are read if they change meanwhile. The next round corrects what is left.
const snapshotTries = 3

// snapshot contains everything that a primary replicates, except objects.
type snapshot struct {
	config  uint64                       // the store's count of configuration changes before it was read
	items   map[string][]byte            // with secrets in plain text
	buckets map[string]*metapb.SysBucket // all, by the keys of their items
}

// summary is the hash of the snapshot at a count of configuration changes.
type summary struct {
	config uint64
	hash   []byte
	slots  []byte // see sharedRow
}

func (s *Service) snapshot(ctx context.Context) (snap *snapshot, err error) {
	role, _, err := s.role(ctx)
	if err != nil {
		return nil, err
	}
	for try, torn := 0, true; torn && try < snapshotTries && err == nil; try++ {
		err = s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) error {
			before, err := r.Store()
			if err != nil {
				return err
			}
			snap = &snapshot{config: before.Config, buckets: map[string]*metapb.SysBucket{}}
			if snap.items, err = s.cfg.Identities.Export(r); err != nil {
				return err
			}
			buckets, err := s.bucketsIn(r)
			if err != nil {
				return err
			}
			for _, b := range buckets {
				key := bucketPrefix + b.Name
				if snap.buckets[key] = b; originOf(b) == "" {
					continue
				}
				if snap.items[key], err = replicatedFields(b).MarshalVT(); err != nil {
					return err
				}
				if role.isSecondaryOf(role.Peer) && (b.Home.GetStore() == "" || withRule(b, role.Site) != nil) {
					snap.items[key] = []byte("incomplete") // so that the primary sends it again
				}
			}
			after, err := r.Store()
			torn = after.GetConfig() != before.Config
			return err
		})
	}
	return snap, err
}

func digest(value []byte) []byte {
	sum := sha256.Sum256(value)
	return sum[:]
}

// summary returns one hash of all items. It reads them only if the configuration has changed.
func (s *Service) summary(ctx context.Context) (summary, error) {
	var store *metapb.SysStore
	if err := s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		store, err = r.Store()
		return err
	}); err != nil {
		return summary{}, err
	}
	s.mu.Lock()
	known := s.cachedSummary
	s.mu.Unlock()
	if known.hash != nil && known.config == store.Config {
		return known, nil
	}
	snap, err := s.snapshot(ctx)
	if err != nil {
		return summary{}, err
	}
	sum := sha256.New()
	for _, key := range slices.Sorted(maps.Keys(snap.items)) {
		fmt.Fprintf(sum, "%d %s%s", len(key), key, digest(snap.items[key]))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cachedSummary = summary{snap.config, sum.Sum(nil), snap.slots()}
	return s.cachedSummary, nil
}

// replicatedFields returns the part of a bucket's row that both stores have.
func replicatedFields(b *metapb.SysBucket) *metapb.SysBucket {
	out := &metapb.SysBucket{
		Name: b.Name, Owner: b.Owner, ObjectLock: b.ObjectLock, Tags: b.Tags, PublicAccessBlock: b.PublicAccessBlock, NoOwnershipControls: b.NoOwnershipControls,
		Ownership: b.Ownership, Acl: b.Acl, Lifecycle: b.Lifecycle, Tiering: b.Tiering,
		Settings: slices.DeleteFunc(slices.Clone(b.Settings), func(s *metapb.BucketSetting) bool { return objects.LocalSetting(s.Name) }),
	}
	if days := objects.RequestedHistoryDays(b.History); days > 0 { // its times belong to each store
		out.History = &metapb.BucketHistory{Days: days}
	}
	if b.DefaultLock.GetMode() != "" {
		out.DefaultLock = b.DefaultLock
	}
	return out
}

func settingOf(b *metapb.SysBucket, name string) *metapb.BucketSetting {
	if i := slices.IndexFunc(b.Settings, func(s *metapb.BucketSetting) bool { return s.Name == name }); i >= 0 {
		return b.Settings[i]
	}
	return nil
}

// originOf returns the value of objects.MirrorSetting, or "" if the bucket does not replicate with the store.
func originOf(b *metapb.SysBucket) string {
	return string(settingOf(b, objects.MirrorSetting).GetValue())
}

// markMirrored makes a bucket replicate with the store.
func (s *Service) markMirrored(ctx context.Context, b *metapb.SysBucket, origin string) error {
	return s.cfg.Objects.MirrorBucket(ctx, b, &metapb.SetBucketConfigOp{Setting: &metapb.SetSetting{Name: objects.MirrorSetting, Value: []byte(origin)}})
}

func isMirrorRule(r *metapb.ReplicationRule) bool { return r.Id == objects.MirrorRule }

// withRule returns a bucket's rules with the one that sends everything to a site, or nil if it has that rule.
func withRule(b *metapb.SysBucket, at string) *metapb.ReplicationConfig {
	yes := true
	rule := &metapb.ReplicationRule{
		Id: objects.MirrorRule, Site: at, Bucket: b.Name, Arn: "arn:aws:s3:" + at + "::" + b.Name, Filter: &metapb.LifecycleFilter{},
		DeleteMarkers: &yes, VersionDeletes: &yes, Existing: &yes, KmsObjects: &yes, ReplicaChanges: &yes,
	}
	cfg := proto.CloneOf(b.Replication)
	if cfg == nil {
		cfg = &metapb.ReplicationConfig{}
	}
	for _, r := range cfg.Rules {
		if isMirrorRule(r) {
			rule.KmsKey, rule.StorageClass = r.KmsKey, r.StorageClass // an operator may choose these
		} else {
			rule.Priority = max(rule.Priority, r.Priority+1)
		}
	}
	rules := replication.RulesTo(cfg, replication.Destination(rule))
	if i := slices.IndexFunc(rules, isMirrorRule); i >= 0 {
		r := rules[i]
		if r.GetFilter().SizeVT() == 0 && r.GetDeleteMarkers() && r.GetVersionDeletes() && r.GetExisting() && r.GetKmsObjects() && r.GetReplicaChanges() &&
			!slices.ContainsFunc(rules, func(other *metapb.ReplicationRule) bool { return other.Priority > r.Priority }) {
			return nil
		}
	}
	cfg.Rules = append(slices.DeleteFunc(cfg.Rules, isMirrorRule), rule)
	return cfg
}

// addRule makes a bucket send everything to a site.
func (s *Service) addRule(ctx context.Context, b *metapb.SysBucket, at string) error {
	if cfg := withRule(b, at); cfg != nil {
		return s.cfg.Objects.PutBucketReplication(ctx, objects.Internal(b.Owner), b.Name, cfg)
	}
	return nil
}

// detachBucket makes a bucket independent of the other store. It keeps its objects and settings.
func (s *Service) detachBucket(ctx context.Context, b *metapb.SysBucket) error {
	if slices.ContainsFunc(b.Replication.GetRules(), isMirrorRule) {
		cfg := proto.CloneOf(b.Replication)
		cfg.Rules = slices.DeleteFunc(cfg.Rules, isMirrorRule)
		if err := s.cfg.Objects.PutBucketReplication(ctx, objects.Internal(b.Owner), b.Name, cfg); err != nil {
			return err
		}
	}
	b, err := s.ensureHomeApplied(ctx, nil, b.Name)
	if err == nil && b.Home.GetStore() != "" {
		_, err = s.raiseHome(ctx, nil, b, b.Home.Number+forcedStep, "", true)
	}
	if err != nil {
		return err
	}
	return s.cfg.Objects.MirrorBucket(ctx, b, &metapb.SetBucketConfigOp{Setting: &metapb.SetSetting{Name: objects.MirrorSetting, Remove: true}})
}

// CallerAccount returns the account with which a call of another site acts on a bucket. The root account replicates the
// buckets of all accounts with the whole store, and their policies must not stop it.
func (s *Service) CallerAccount(ctx context.Context, acct objects.Account, bucket string) (objects.Account, error) {
	if !acct.Is(s.cfg.Accounts[0].ID) {
		return acct, nil
	}
	var b *metapb.SysBucket
	err := s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		b, err = r.BucketByName(bucket)
		return err
	})
	if err != nil || originOf(b) == "" {
		return acct, err
	}
	vouched := objects.Internal(b.Owner)
	vouched.Request = acct.Request
	return vouched, nil
}
