package objects

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
)

func bucketFromRow(r *metapb.SysBucket) Bucket {
	b := Bucket{
		Name: r.Name, ID: storage.BucketID(r.Id), Owner: r.Owner, Created: time.UnixMilli(r.CreatedMs).UTC(), Region: r.Region,
		Versioning: r.Versioning, Tags: r.Tags, OwnershipControls: !r.NoOwnershipControls, Ownership: r.Ownership, ACL: r.Acl, Lifecycle: r.Lifecycle, Tiering: r.Tiering, Generation: r.Generation,
		Notification: r.Notification, Replication: r.Replication, Home: r.Home, Import: r.Import, HistoryDays: r.History.GetDays(), Limits: LimitsOf(r),
		Lock: LockConfig{Enabled: r.ObjectLock, Mode: r.GetDefaultLock().GetMode(), Days: r.GetDefaultLock().GetDays(), Years: r.GetDefaultLock().GetYears()},
	}
	b.hasRules = r.Lifecycle != nil
	for _, s := range r.Settings {
		if b.Settings == nil {
			b.Settings = make(map[string][]byte, len(r.Settings))
		}
		b.Settings[s.Name] = s.Value
		switch s.Name {
		case DefaultClassSetting:
			b.DefaultClass = string(s.Value)
		case EncryptionSetting:
			b.Encryption = bucketEncryption(s.Value)
		case EncryptAllSetting:
			b.encryptsAll = true
		case TagsCountSetting:
			b.TagsCount = true
		case ForeignIDsSetting:
			b.ForeignIDs = true
		case LoggingSetting:
			b.Logging = string(s.Value)
		}
	}
	if p := r.PublicAccessBlock; p != nil {
		b.PublicAccessBlock = &PublicAccessBlock{
			BlockPublicAcls: p.BlockPublicAcls, IgnorePublicAcls: p.IgnorePublicAcls, BlockPublicPolicy: p.BlockPublicPolicy, RestrictPublicBuckets: p.RestrictPublicBuckets,
		}
	}
	return b
}

// lookupBucket reads the bucket's row from the system group, with all acknowledged changes. A bucket that is being
// deleted still counts: its ranges decide whether it accepts writes.
func (s *Store) lookupBucket(ctx context.Context, name string) (Bucket, error) {
	var d *decodedBucket
	err := s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) error {
		return sysstate.EncodedBucket(r, name, func(row []byte) (err error) {
			d, err = s.decoded.decode(name, row)
			return err
		})
	})
	if err != nil {
		return Bucket{}, err
	}
	if d.creating {
		return Bucket{}, errs.New(errs.NoSuchBucket, "bucket", name, "")
	}
	b := d.Bucket
	if b.AccountLimits, err = s.accountLimits(ctx, b.Owner); err != nil {
		return b, err
	}
	b.AccountBlock, err = s.accountBlock(ctx, b.Owner)
	return b, err
}

func (s *Store) accountBlock(ctx context.Context, account string) (*PublicAccessBlock, error) {
	if s.cfg.Blocks == nil {
		return nil, nil
	}
	return s.cfg.Blocks.PublicAccessBlock(ctx, account)
}

// AccountPublicAccessBlock returns what acct's account forbids the public in all its buckets; nil: nothing is set.
func (s *Store) AccountPublicAccessBlock(ctx context.Context, acct Account) (*PublicAccessBlock, error) {
	if err := s.authorize(ctx, acct, &Bucket{Owner: acct.ID}, ""); err != nil {
		return nil, err
	}
	return s.accountBlock(ctx, acct.ID)
}

// PutAccountPublicAccessBlock replaces the block of acct's account; nil removes it.
func (s *Store) PutAccountPublicAccessBlock(ctx context.Context, acct Account, p *PublicAccessBlock) error {
	if err := s.authorize(ctx, acct, &Bucket{Owner: acct.ID}, ""); err != nil {
		return err
	}
	if s.cfg.Blocks == nil {
		return errs.New(errs.NotImplemented, "public access block", "", "accounts have none here")
	}
	return s.cfg.Blocks.PutPublicAccessBlock(ctx, acct.ID, p)
}

// HeadBucket returns the bucket if it exists and acct is allowed to do what it requests there.
func (s *Store) HeadBucket(ctx context.Context, acct Account, name string) (Bucket, error) {
	b, err := s.lookupBucket(ctx, name)
	if err != nil {
		return b, err
	}
	err = s.authorize(ctx, acct, &b, "")
	if acct.Request.OnlyLocates && s.mayLocate(ctx, acct, &b, err) {
		return b, nil
	}
	return b, err
}

// ListBuckets returns up to max of acct's buckets, ordered by name and starting after the given name. If policies allow
// the listing only for some buckets, it contains only these.
func (s *Store) ListBuckets(ctx context.Context, acct Account, prefix, after string, max int) (out []Bucket, truncated bool, err error) {
	denied := s.authorize(ctx, acct, &Bucket{Owner: acct.ID}, "")
	switch {
	case denied == nil:
		return s.listBuckets(ctx, acct, prefix, after, max)
	case !errs.Is(denied, errs.AccessDenied) || acct.Identity == nil || !acct.Identity.Names(acct.Request.Action):
		return nil, false, denied
	}
	if out, truncated, err = s.someBuckets(ctx, acct, prefix, after, max); err != nil || len(out) > 0 {
		return out, truncated, err
	}
	if any, _, err := s.someBuckets(ctx, acct, "", "", 1); err != nil || len(any) > 0 {
		return nil, false, err // some buckets are allowed, but none on this page
	}
	return nil, false, denied
}

func (s *Store) listBuckets(ctx context.Context, acct Account, prefix, after string, max int) (out []Bucket, truncated bool, err error) {
	var rows []*metapb.SysBucket
	err = s.cfg.Meta.Configuration(ctx, func(r sysstate.Reader) (err error) {
		rows, truncated, err = r.ListBuckets(acct.ID, prefix, after, max)
		return err
	})
	out = slices.Grow(out, len(rows))
	for _, row := range rows {
		out = append(out, bucketFromRow(row))
	}
	return out, truncated, err
}

// someBuckets is like listBuckets, but authorizes each bucket separately.
func (s *Store) someBuckets(ctx context.Context, acct Account, prefix, after string, max int) (out []Bucket, truncated bool, err error) {
	const page = 1000
	for more := true; more; {
		var all []Bucket
		if all, more, err = s.listBuckets(ctx, acct, prefix, after, page); err != nil || len(all) == 0 {
			return out, false, err
		}
		for i := range all {
			after = all[i].Name
			switch err := s.authorize(ctx, acct, &Bucket{Name: after, Owner: acct.ID}, ""); {
			case errs.Is(err, errs.AccessDenied):
				continue
			case err != nil:
				return nil, false, err
			case len(out) == max:
				return out, true, nil
			}
			out = append(out, all[i])
		}
	}
	return out, false, nil
}

// CreateBucket creates a bucket in three repeatable steps. First, it reserves the name in the system group. Then it
// writes the bucket's row to every range that can contain its keys. Finally, it makes the bucket active. FinishBuckets
// completes creations that a crash has interrupted.
func (s *Store) CreateBucket(ctx context.Context, acct Account, name string, opt BucketOptions) error {
	if err := s.authorize(ctx, acct, &Bucket{Name: name, Owner: acct.ID}, ""); err != nil {
		if b, missing := s.lookupBucket(ctx, name); missing == nil && s.mayLocate(ctx, acct, &b, err) {
			return errs.New(errs.BucketAlreadyOwned, "bucket", name, "")
		}
		return err
	}
	if err := s.mayCreate(ctx, acct, name); err != nil {
		return err
	}
	want := &metapb.SysBucket{Format: 1, Name: name, Owner: acct.ID, Region: opt.Region, ObjectLock: opt.ObjectLock, Ownership: keptOwnership(opt.Ownership)}
	want.Tags = opt.Tags
	b := bucketFromRow(want)
	var err error
	if b.AccountBlock, err = s.accountBlock(ctx, acct.ID); err != nil {
		return err
	}
	acl, err := b.ChangedACL(&acct, acct.ID, opt.ACL)
	if err != nil {
		return err
	}
	want.Acl = acl
	if opt.Encrypted && s.cfg.Keys != nil {
		value, err := (&metapb.BucketEncryption{Mode: metapb.Encryption_SSE_S3}).MarshalVT()
		if err != nil {
			return errs.Wrap(errs.Other, "bucket", name, err)
		}
		want.Settings = []*metapb.BucketSetting{{Name: EncryptionSetting, Value: value}}
	}
	if opt.Origin != "" {
		want.Settings = []*metapb.BucketSetting{{Name: MirrorSetting, Value: []byte(opt.Origin)}}
	}
	unlock, err := s.lockBucket(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	release, err := s.reserveBucket(ctx, &acct, name)
	if err != nil {
		return err
	}
	defer release()
	res, err := s.cfg.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_CreateBucket{CreateBucket: &metapb.CreateBucketOp{Bucket: want}}})
	if errs.Is(err, errs.BucketBusy) {
		return s.createInterrupted(ctx, acct, name, opt, err)
	}
	if err != nil {
		return err
	}
	switch res.Bucket.State { // another gateway may have continued a creation that is repeated
	case metapb.BucketState_BUCKET_ACTIVE:
		return nil
	case metapb.BucketState_BUCKET_DELETING:
		return errs.New(errs.BucketBusy, "bucket", name, "")
	}
	if err := s.finishCreate(ctx, res.Bucket); err != nil {
		return err
	}
	return s.mayChange(ctx, acct, nil)
}

// createInterrupted handles CreateBucket for a name whose creation or deletion was interrupted. It completes a creation
// by the same account. If that one had other options, the error is BucketAlreadyOwned. In all other cases, the error is
// busy. The caller holds the name's lock.
func (s *Store) createInterrupted(ctx context.Context, acct Account, name string, opt BucketOptions, busy error) error {
	var row *metapb.SysBucket
	err := s.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		row, err = r.BucketByName(name)
		return err
	})
	if err != nil || row.State != metapb.BucketState_BUCKET_CREATING || row.Owner != acct.ID {
		return busy
	}
	err = s.finishCreate(ctx, row)
	if err == nil && (row.ObjectLock != opt.ObjectLock || row.Region != opt.Region || row.Ownership != keptOwnership(opt.Ownership) ||
		!slices.EqualFunc(row.Tags, opt.Tags, metapb.Equal)) {
		err = errs.New(errs.BucketAlreadyOwned, "bucket", name, "")
	}
	return err
}

func (s *Store) finishCreate(ctx context.Context, row *metapb.SysBucket) error {
	_, err := s.putBucketRows(ctx, row, row.Generation)
	if err == nil {
		err = s.activate(ctx, row)
	}
	switch {
	case err == nil:
		b := bucketFromRow(row)
		if limits, err := s.accountLimits(ctx, b.Owner); err == nil {
			b.AccountLimits = limits
			s.buckets.put(b, 0)
		}
	case errs.Is(err, errs.NoSuchBucket):
		return errs.New(errs.BucketBusy, "bucket", row.Name, "another gateway created the bucket, and it was deleted since")
	}
	return err
}

// activate changes the bucket from the state in row to active, unless another gateway has already done so.
func (s *Store) activate(ctx context.Context, row *metapb.SysBucket) error {
	_, err := s.setBucketState(ctx, &metapb.SetBucketStateOp{Bucket: row.Id, From: row.State, To: metapb.BucketState_BUCKET_ACTIVE, IfGeneration: row.Generation})
	if errs.Is(err, errs.Conflict) && s.isActive(ctx, row.Id) {
		err = nil
	}
	return err
}

func (s *Store) isActive(ctx context.Context, id uint64) bool {
	var row *metapb.SysBucket
	err := s.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		row, err = r.BucketByID(storage.BucketID(id))
		return err
	})
	return err == nil && row.State == metapb.BucketState_BUCKET_ACTIVE
}

// pendingBucket identifies a bucket in one state of its creation, deletion or configuration change.
type pendingBucket struct{ id, generation uint64 }

// reread returns the bucket's row again, because results of commands omit its notification and replication rules. If
// these are newer than row, the later change also brings them to the ranges.
func (s *Store) reread(ctx context.Context, row *metapb.SysBucket) (now *metapb.SysBucket, err error) {
	if row.State == metapb.BucketState_BUCKET_CREATING {
		return row, nil
	}
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		now, err = r.BucketByID(storage.BucketID(row.Id))
		return err
	})
	return now, err
}

// events returns what the ranges of a bucket need to write its events; nil if no events are configured.
func (s *Store) events(row *metapb.SysBucket) *metapb.BucketEvents {
	if row.Notification == nil {
		return nil
	}
	return &metapb.BucketEvents{Name: row.Name, Owner: row.Owner, Region: cmp.Or(row.Region, s.cfg.Region), Config: row.Notification, After: row.EventsAfter}
}

// putBucketRows writes the bucket's row to every range that can contain its keys. This also removes fences of lower
// generations. kept is an earlier row whose versioning or object lock the ranges preserve, although the system group
// does not know about it; nil: there is none.
func (s *Store) putBucketRows(ctx context.Context, row *metapb.SysBucket, generation uint64) (kept *metapb.BucketRow, err error) {
	now, err := s.reread(ctx, row)
	if err != nil {
		return nil, err
	}
	err = s.cfg.Meta.EachRange(ctx, storage.BucketID(row.Id), func(from []byte) *metapb.RangeCommand {
		return &metapb.RangeCommand{Op: &metapb.RangeCommand_PutBucket{PutBucket: &metapb.PutBucketOp{
			From: from,
			Row: &metapb.BucketRow{
				Format: 1, Id: row.Id, Generation: generation, Versioning: row.Versioning, ObjectLock: row.ObjectLock,
				DefaultLockMode: row.GetDefaultLock().GetMode(), DefaultLockDays: row.GetDefaultLock().GetDays(), DefaultLockYears: row.GetDefaultLock().GetYears(),
				Events: s.events(now), Replication: replication.WithWriteBack(now), Home: now.Home, Import: now.Import, History: now.History,
			},
		}}}
	}, func(res *metapb.RangeResult, err error) (bool, error) {
		if res.GetKept() != nil {
			kept = res.Kept
		}
		return true, err
	})
	return kept, err
}

// relearn makes the system group repeat a configuration change that it has lost. The system group was recovered from a
// copy without this change, but the ranges preserved it.
func (s *Store) relearn(ctx context.Context, id uint64, kept *metapb.BucketRow) error {
	if kept == nil {
		return nil
	}
	op := &metapb.SetBucketConfigOp{Bucket: id, Versioning: kept.Versioning, History: kept.History}
	if kept.ObjectLock {
		op.Lock = &metapb.BucketLock{Mode: kept.DefaultLockMode, Days: kept.DefaultLockDays, Years: kept.DefaultLockYears}
	}
	res, err := s.cfg.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetBucketConfig{SetBucketConfig: op}})
	if err != nil {
		return err
	}
	return s.finishConfig(ctx, res.Bucket)
}

// setBucketState changes the bucket's state and returns the resulting bucket.
func (s *Store) setBucketState(ctx context.Context, op *metapb.SetBucketStateOp) (*metapb.SysBucket, error) {
	res, err := s.cfg.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetBucketState{SetBucketState: op}})
	return res.GetBucket(), err
}

// PutBucketVersioning enables or suspends versioning.
func (s *Store) PutBucketVersioning(ctx context.Context, acct Account, name string, enabled bool) error {
	v := metapb.Versioning_VERSIONING_SUSPENDED
	if enabled {
		v = metapb.Versioning_VERSIONING_ENABLED
	}
	return s.configure(ctx, acct, name, &metapb.SetBucketConfigOp{Versioning: v})
}

// PutBucketLock sets the default retention. It also enables object lock, if the bucket does not have it yet.
func (s *Store) PutBucketLock(ctx context.Context, acct Account, name string, cfg LockConfig) error {
	return s.configure(ctx, acct, name, &metapb.SetBucketConfigOp{Lock: &metapb.BucketLock{Mode: cfg.Mode, Days: cfg.Days, Years: cfg.Years}})
}

// PutBucketTags replaces the bucket's tags.
func (s *Store) PutBucketTags(ctx context.Context, acct Account, name string, tags []*metapb.KV) error {
	return s.configure(ctx, acct, name, &metapb.SetBucketConfigOp{Tags: &metapb.Tags{Tags: tags}})
}

// ChangeBucketTags adds single tags, which replace those with the same keys, and removes others. InvalidArgument: the
// bucket would have too many tags.
func (s *Store) ChangeBucketTags(ctx context.Context, acct Account, name string, put []*metapb.KV, remove []string) error {
	return s.configure(ctx, acct, name, &metapb.SetBucketConfigOp{ChangeTags: &metapb.ChangeTags{Put: put, Remove: remove}})
}

// PutBucketPublicAccessBlock replaces the bucket's public access block; nil removes it.
func (s *Store) PutBucketPublicAccessBlock(ctx context.Context, acct Account, name string, p *PublicAccessBlock) error {
	op := &metapb.SetPublicAccessBlock{}
	if p != nil {
		op.Block = &metapb.PublicAccessBlock{
			BlockPublicAcls: p.BlockPublicAcls, IgnorePublicAcls: p.IgnorePublicAcls, BlockPublicPolicy: p.BlockPublicPolicy, RestrictPublicBuckets: p.RestrictPublicBuckets,
		}
	}
	return s.configure(ctx, acct, name, &metapb.SetBucketConfigOp{PublicAccessBlock: op})
}

// DefaultClassSetting is the setting with the storage class of objects that are created without one:
// INTELLIGENT_TIERING. For STANDARD, the setting is absent.
const DefaultClassSetting = "default-storage-class"

// TagsCountSetting is the setting of a bucket whose tags are used for authorization.
const TagsCountSetting = "abac"

// CORSSetting is the setting with the bucket's CORS rules.
const CORSSetting = "cors"

// CORS returns the bucket's CORS rules as PutBucketSetting stores them; nil if there are none. It requires no
// permission, because browsers request them without a signature.
func (s *Store) CORS(ctx context.Context, bucket string) ([]byte, error) {
	b, err := s.lookupBucket(ctx, bucket)
	return b.Settings[CORSSetting], err
}

// WebsiteSetting is the setting with the bucket's website configuration.
const WebsiteSetting = "website"

// Website returns the bucket's website configuration as PutBucketSetting stores it; nil if there is none. It requires
// no permission, because browsers send requests without a signature.
func (s *Store) Website(ctx context.Context, bucket string) ([]byte, error) {
	b, err := s.lookupBucket(ctx, bucket)
	return b.Settings[WebsiteSetting], err
}

// PutBucketSetting stores a named setting of the bucket that neither ranges nor workers use. NotImplemented: some nodes
// cannot store it yet.
func (s *Store) PutBucketSetting(ctx context.Context, acct Account, bucket, name string, value []byte) error {
	return s.setting(ctx, acct, bucket, &metapb.SetSetting{Name: name, Value: value})
}

// DeleteBucketSetting removes a setting, if it exists.
func (s *Store) DeleteBucketSetting(ctx context.Context, acct Account, bucket, name string) error {
	return s.setting(ctx, acct, bucket, &metapb.SetSetting{Name: name, Remove: true})
}

func (s *Store) setting(ctx context.Context, acct Account, bucket string, op *metapb.SetSetting) error {
	return s.configure(ctx, acct, bucket, &metapb.SetBucketConfigOp{Setting: op})
}

// PutBucketLifecycle replaces the bucket's lifecycle rules, which the caller has checked; nil removes them. Actions
// that the old rules have decided, but that are not complete when it returns, are never carried out.
func (s *Store) PutBucketLifecycle(ctx context.Context, acct Account, bucket string, cfg *metapb.LifecycleConfig) error {
	return s.configure(ctx, acct, bucket, &metapb.SetBucketConfigOp{Lifecycle: &metapb.SetLifecycle{Config: cfg}})
}

// PutBucketNotification replaces the bucket's notification configuration, which the caller has checked; nil removes it.
// After it returns, changes to objects cause events according to this configuration only. NotFound, with the ARN as its
// detail: the configuration names a target that does not exist.
func (s *Store) PutBucketNotification(ctx context.Context, acct Account, bucket string, cfg *metapb.NotificationConfig) error {
	return s.configure(ctx, acct, bucket, &metapb.SetBucketConfigOp{Notification: &metapb.SetNotification{Config: cfg}})
}

// PutBucketTiering adds a tiering configuration, which the caller has checked, or replaces the one with the same ID.
// EntityTooLarge: the bucket already has the maximum number.
func (s *Store) PutBucketTiering(ctx context.Context, acct Account, bucket string, cfg *metapb.TieringConfig) error {
	return s.configure(ctx, acct, bucket, &metapb.SetBucketConfigOp{Tiering: &metapb.SetTiering{Put: cfg}})
}

// DeleteBucketTiering removes the tiering configuration with that ID. NotFound: there is none.
func (s *Store) DeleteBucketTiering(ctx context.Context, acct Account, bucket, id string) error {
	return s.configure(ctx, acct, bucket, &metapb.SetBucketConfigOp{Tiering: &metapb.SetTiering{Remove: id}})
}

// configure changes the bucket's configuration. The system group decides on the change, based on its current state.
// Before configure returns, every range that can contain the bucket's keys applies the change. FinishBuckets completes
// changes that a crash has interrupted.
func (s *Store) configure(ctx context.Context, acct Account, name string, op *metapb.SetBucketConfigOp) error {
	unlock, err := s.lockBucket(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	b, err := s.HeadBucket(ctx, acct, name)
	if err != nil {
		return err
	}
	return s.applyConfig(ctx, acct, b, op)
}

// applyConfig is configure for a caller that is authorized, and holds the bucket's lock.
func (s *Store) applyConfig(ctx context.Context, acct Account, b Bucket, op *metapb.SetBucketConfigOp) error {
	if err := s.mayConfigure(ctx, acct, &b, op); err != nil {
		return err
	}
	op.Bucket = uint64(b.ID)
	res, err := s.cfg.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_SetBucketConfig{SetBucketConfig: op}})
	if err != nil {
		return err
	}
	if !sysstate.ReachesRanges(op) {
		s.buckets.drop(b.Name)
		return s.mayConfigure(ctx, acct, &b, op) // ranges do not use the other settings
	}
	if err := s.finishConfig(ctx, res.Bucket); err != nil {
		return err
	}
	s.buckets.drop(b.Name) // the next write needs the new rules and the notification configuration, which the command's result omits
	return s.mayConfigure(ctx, acct, &b, op)
}

// finishConfig writes the configuration of an active bucket to its ranges. Their rows recognize a later change by its
// generation, so other gateways can do this at the same time.
func (s *Store) finishConfig(ctx context.Context, row *metapb.SysBucket) error {
	kept, err := s.putBucketRows(ctx, row, row.Generation)
	if err != nil {
		return err
	}
	if kept != nil {
		return s.relearn(ctx, row.Id, kept)
	}
	_, err = s.cfg.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_BucketRowsDone{BucketRowsDone: &metapb.BucketRowsDoneOp{Bucket: row.Id, Generation: row.Generation}}})
	if errs.Is(err, errs.Conflict) || errs.Is(err, errs.NoSuchBucket) {
		err = nil // changed again: the gateway that did so updates the ranges
	}
	return err
}

// DeleteBucket removes a bucket without versions, and its unfinished uploads. It marks the bucket in the system group
// and fences it in every range. Each range then reports whether it is empty, and accepts no more writes. Finally,
// DeleteBucket removes the bucket or lifts the fences (design rule 8).
func (s *Store) DeleteBucket(ctx context.Context, acct Account, name string) error {
	unlock, err := s.lockBucket(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	b, err := s.HeadBucket(ctx, acct, name)
	if err == nil {
		err = s.mayChange(ctx, acct, &b)
	}
	if err != nil {
		return err
	}
	if b.Import != nil {
		return errs.New(errs.InvalidState, "bucket", name, "the bucket is being imported: delete it when 'cairn import status' shows that the import has ended")
	}
	row, err := s.setBucketState(ctx, &metapb.SetBucketStateOp{
		Bucket: uint64(b.ID), From: metapb.BucketState_BUCKET_ACTIVE, To: metapb.BucketState_BUCKET_DELETING,
	})
	if err != nil {
		return err
	}
	if err := s.finishDelete(ctx, row); err != nil {
		return err
	}
	return s.mayChange(ctx, acct, &b)
}

const unsentChanges = "changes of the bucket have not been replicated yet: wait until 'cairn replication status' shows that they have arrived, or remove its replication rules"

// finishDelete continues the deletion of a bucket whose row says that it is being deleted. Other gateways may do this
// at the same time, with another result. The gateway that first drops or lifts the fence of the bucket's first range
// decides, and the others follow (see package rangestate).
func (s *Store) finishDelete(ctx context.Context, row *metapb.SysBucket) error {
	s.buckets.drop(row.Name)
	empty, why, err := s.fence(ctx, row)
	if err != nil {
		return err // FinishBuckets continues
	}
	if empty {
		// The fence prevents new uploads. If the bucket is already dropped, its uploads were aborted before.
		if err := s.abandonUploads(ctx, bucketFromRow(row)); err != nil && !errs.Is(err, errs.NoSuchBucket) {
			return err
		}
		if err = s.remove(ctx, row); !errs.Is(err, errs.Conflict) {
			return err
		}
	}
	if err = s.lift(ctx, row); errs.Is(err, errs.NoSuchBucket) {
		return s.remove(ctx, row)
	}
	if err != nil {
		return err
	}
	switch why {
	case errs.HistoryLeft:
		return errs.New(errs.BucketNotEmpty, "bucket", row.Name, hiddenVersions).Because(why)
	case errs.UnsentChanges:
		return errs.New(errs.BucketNotEmpty, "bucket", row.Name, unsentChanges).Because(why)
	}
	if row.Versioning != metapb.Versioning_VERSIONING_NEVER {
		return errs.New(errs.BucketNotEmpty, "bucket", row.Name, "versions or delete markers are left, or changes that have not been replicated yet")
	}
	return errs.New(errs.BucketNotEmpty, "bucket", row.Name, "")
}

// fence fences the bucket in all ranges. It returns false if a range is not empty, or if another gateway has lifted a
// fence. why is the reason if this range has nothing that a client could see.
func (s *Store) fence(ctx context.Context, row *metapb.SysBucket) (empty bool, why errs.Reason, err error) {
	empty = true
	err = s.cfg.Meta.EachRange(ctx, storage.BucketID(row.Id), func(from []byte) *metapb.RangeCommand {
		op := &metapb.FenceBucketOp{Bucket: row.Id, From: from, Generation: row.Generation, Uploads: true}
		return &metapb.RangeCommand{Op: &metapb.RangeCommand_FenceBucket{FenceBucket: op}}
	}, func(res *metapb.RangeResult, err error) (bool, error) {
		switch {
		case errs.Is(err, errs.NoSuchBucket):
			return true, nil // dropped here by an earlier, interrupted attempt
		case errs.Is(err, errs.Conflict):
			empty = false
			return false, nil
		case err == nil:
			if empty = res.Empty; res.Hidden > 0 {
				why = errs.HistoryLeft
			} else if res.Unsent {
				why = errs.UnsentChanges
			}
		}
		return empty, err
	})
	return empty, why, err
}

// remove drops the bucket from all ranges, where it is fenced, and then from the system group. Conflict: another
// gateway has lifted the first range's fence.
func (s *Store) remove(ctx context.Context, row *metapb.SysBucket) error {
	var waits []*metapb.EventsWait
	err := s.cfg.Meta.EachRange(ctx, storage.BucketID(row.Id), func(from []byte) *metapb.RangeCommand {
		return &metapb.RangeCommand{Op: &metapb.RangeCommand_DropBucket{DropBucket: &metapb.DropBucketOp{Bucket: row.Id, From: from, Generation: row.Generation}}}
	}, func(res *metapb.RangeResult, err error) (bool, error) {
		waits = append(waits, res.GetWaits()...)
		return true, err
	})
	if err != nil {
		return err
	}
	_, err = s.cfg.Meta.Sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_RemoveBucket{RemoveBucket: &metapb.RemoveBucketOp{Bucket: row.Id, Waits: waits}}})
	if errs.Is(err, errs.NoSuchBucket) {
		err = nil // another gateway has removed it
	}
	return err
}

// lift removes the fences and makes the bucket active. It covers all ranges, because a fence may have spread to a range
// that was split off later. The rows get the generation that the bucket will have when it is active. No command of this
// deletion affects that generation. NoSuchBucket: another gateway has dropped the bucket.
func (s *Store) lift(ctx context.Context, row *metapb.SysBucket) error {
	kept, err := s.putBucketRows(ctx, row, row.Generation+1)
	if err == nil {
		err = s.activate(ctx, row)
	}
	if err != nil {
		return err
	}
	return s.relearn(ctx, row.Id, kept)
}

// pendingPage is how many pending buckets are read at a time.
const pendingPage = 100

// FinishBuckets completes bucket creations, deletions and configuration changes that a crash, a lost quorum or a
// recovery has interrupted. It returns how many it has found, and the errors of those that cannot be completed now.
// They do not delay the others. If looks > 0, FinishBuckets skips a bucket until it has found it in the same state that
// many times before, because another gateway may be working on it.
func (s *Store) FinishBuckets(ctx context.Context, looks int) (n int, err error) {
	old := s.pending.Load()
	met := map[pendingBucket]int{}
	defer s.pending.Store(&met)
	var failed []error
	for after, more := storage.BucketID(0), true; more; {
		var rows []*metapb.SysBucket
		err := s.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
			rows, err = r.PendingBuckets(after, pendingPage)
			return err
		})
		if err != nil {
			return n, errors.Join(append(failed, err)...)
		}
		n, more = n+len(rows), len(rows) == pendingPage
		for _, seen := range rows {
			after = storage.BucketID(seen.Id)
			k := pendingBucket{seen.Id, seen.Generation}
			if met[k] = 1; old != nil {
				met[k] += (*old)[k]
			}
			if met[k] <= looks {
				continue
			}
			// Another gateway is working on a busy bucket.
			if err := s.finishBucket(ctx, seen); err != nil && !errs.Is(err, errs.BucketNotEmpty) && !errs.Is(err, errs.BucketBusy) {
				failed = append(failed, errs.Wrap(errs.KindOf(err), "bucket", seen.Name, err))
			}
			if ctx.Err() != nil {
				return n, ctx.Err()
			}
		}
	}
	return n, errors.Join(failed...)
}

// finishBucket locks the bucket and reads its row again, because the operation may have been in progress.
func (s *Store) finishBucket(ctx context.Context, seen *metapb.SysBucket) error {
	unlock, err := s.lockBucket(ctx, seen.Name)
	if err != nil {
		return err
	}
	defer unlock()
	var row *metapb.SysBucket
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
		row, err = r.BucketByID(storage.BucketID(seen.Id))
		return err
	})
	switch {
	case errs.Is(err, errs.NoSuchBucket):
		return nil
	case err != nil:
		return err
	case row.State == metapb.BucketState_BUCKET_CREATING:
		return s.finishCreate(ctx, row)
	case row.State == metapb.BucketState_BUCKET_DELETING:
		return s.finishDelete(ctx, row)
	case row.Generation == seen.Generation: // its configuration has not reached all ranges
		err = s.finishConfig(ctx, row)
		if errs.Is(err, errs.NoSuchBucket) { // its deletion was acknowledged, but the system group was recovered from a copy without it
			if row, err = s.setBucketState(ctx, &metapb.SetBucketStateOp{Bucket: row.Id, From: row.State, To: metapb.BucketState_BUCKET_DELETING, IfGeneration: row.Generation}); err == nil {
				err = s.finishDelete(ctx, row)
			}
		}
		return err
	}
	return nil
}
