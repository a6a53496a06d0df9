package sysstate

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// bucketByName returns the bucket with a name, or nil if there is none.
func (t *tx) bucketByName(name string) (*metapb.SysBucket, error) {
	return bucketByName(t.b, name)
}

func (t *tx) bucket(id uint64) (*metapb.SysBucket, error) {
	bk := &metapb.SysBucket{}
	if ok, err := get(t.b, bucketKey(id), bk); err != nil {
		return nil, err
	} else if !ok {
		return nil, refuse(errs.NoSuchBucket, "bucket %d does not exist", id)
	}
	return bk, nil
}

func (t *tx) createBucket(want *metapb.SysBucket) error {
	switch {
	case want.GetName() == "" || len(want.Name) > nameBytesMax:
		return refuse(errs.InvalidArgument, "a bucket needs a name of 1 to %d bytes", nameBytesMax)
	case want.Owner == "" || len(want.Owner) > nameBytesMax || len(want.Region) > nameBytesMax:
		return refuse(errs.InvalidArgument, "a bucket needs an owner of 1 to %d bytes", nameBytesMax)
	case metapb.Versioning_name[int32(want.Versioning)] == "":
		return refuse(errs.InvalidArgument, "versioning %d is unknown", want.Versioning)
	case len(want.Tags) > 0 && t.cmd.Version < uint32(topology.Format2):
		return refuse(errs.InvalidArgument, "tags are set once the bucket is there")
	case want.DefaultLock != nil || want.PublicAccessBlock != nil || want.NoOwnershipControls || want.Lifecycle != nil || len(want.Tiering) > 0 || want.Notification != nil || want.Replication != nil || want.Home != nil || want.Import != nil || want.History != nil || len(want.Settings) > 1:
		return refuse(errs.InvalidArgument, "default retention, public access block, ownership controls, lifecycle rules, tiering, notifications and all settings but one are set once the bucket is there")
	}
	for _, s := range want.Settings { // its encryption: no object is older than it
		if err := setSetting(&metapb.SysBucket{}, &metapb.SetSetting{Name: s.Name, Value: s.Value}); err != nil {
			return err
		}
	}
	if detail := checkTags(want.Tags); detail != "" {
		return refuse(errs.InvalidArgument, "%s", detail)
	}
	if err := checkOwnership(want.Ownership, want.Acl); err != nil {
		return err
	}
	cur, err := t.bucketByName(want.Name)
	if err != nil {
		return err
	}
	if cur != nil {
		t.res.Bucket = cur
		switch {
		case bytes.Equal(cur.Command, t.cmd.Id):
			return nil // a repetition whose outcome has expired; the bucket's own row shows it
		case cur.State != metapb.BucketState_BUCKET_ACTIVE:
			return refuse(errs.BucketBusy, "a bucket of this name is being created or deleted")
		case cur.Owner == want.Owner:
			return refuse(errs.BucketAlreadyOwned, "you own the bucket already")
		}
		t.res.Bucket = nil // not visible to other owners
		return refuse(errs.BucketAlreadyExists, "the name is taken")
	}
	bk := proto.CloneOf(want)
	bk.Format, bk.Id, bk.CreatedMs, bk.Generation = 1, t.store.NextBucket, t.now, 1
	bk.State, bk.Command = metapb.BucketState_BUCKET_CREATING, t.cmd.Id
	if bk.ObjectLock {
		bk.Versioning = metapb.Versioning_VERSIONING_ENABLED
	}
	if err := t.takeWaits(bk); err != nil {
		return err
	}
	t.store.NextBucket++
	t.dirty = true // the bucket is not visible yet, so the configuration has not changed
	t.res.Bucket = bk
	id := binary.BigEndian.AppendUint64(nil, bk.Id)
	if err := put(t.b, bucketKey(bk.Id), bk); err != nil {
		return err
	}
	if err := t.b.Set(nameKey(bk.Name), id, nil); err != nil {
		return err
	}
	if err := t.b.Set(ownerKey(bk.Owner, bk.Name), id, nil); err != nil {
		return err
	}
	return t.b.Set(pendingKey(bk.Id), nil, nil)
}

func (t *tx) setBucketState(op *metapb.SetBucketStateOp) error {
	const creating, active, deleting = metapb.BucketState_BUCKET_CREATING, metapb.BucketState_BUCKET_ACTIVE, metapb.BucketState_BUCKET_DELETING
	bk, err := t.bucket(op.GetBucket())
	if err != nil {
		return err
	}
	t.res.Bucket = bk
	if op.IfGeneration != 0 && bk.Generation != op.IfGeneration {
		return refuse(errs.Conflict, "the bucket is at generation %d, not %d", bk.Generation, op.IfGeneration)
	}
	if bk.State != op.From {
		return refuse(errs.Conflict, "the bucket is %s, not %s", bk.State, op.From)
	}
	switch [2]metapb.BucketState{op.From, op.To} {
	case [2]metapb.BucketState{creating, active}, [2]metapb.BucketState{creating, deleting},
		[2]metapb.BucketState{active, deleting}, [2]metapb.BucketState{deleting, active}:
	default:
		return refuse(errs.InvalidArgument, "a bucket does not go from %s to %s", op.From, op.To)
	}
	bk.State = op.To
	bk.Generation++
	t.conf = op.From == creating // a bucket that is being deleted is still visible
	if err := put(t.b, bucketKey(bk.Id), bk); err != nil {
		return err
	}
	if op.To == active {
		return t.b.Delete(pendingKey(bk.Id), nil)
	}
	return t.b.Set(pendingKey(bk.Id), nil, nil)
}

// setBucketConfig changes an active bucket's configuration. A change of settings that ranges use is a decision of its
// own, with the next generation. The bucket is pending until the ranges' rows have that generation: until
// bucketRowsDone, or until the next decision on the bucket (a deletion that is cancelled writes rows of a higher
// generation).
func (t *tx) setBucketConfig(op *metapb.SetBucketConfigOp) error {
	bk, err := t.bucket(op.GetBucket())
	if err != nil {
		return err
	}
	t.res.Bucket = bk
	if bk.State != metapb.BucketState_BUCKET_ACTIVE {
		return refuse(errs.BucketBusy, "the bucket is being created or deleted")
	}
	switch op.Versioning {
	case metapb.Versioning_VERSIONING_NEVER: // unchanged
	case metapb.Versioning_VERSIONING_SUSPENDED:
		if bk.ObjectLock || op.Lock != nil {
			return refuse(errs.InvalidState, "versioning cannot be suspended on a bucket with object lock")
		}
	case metapb.Versioning_VERSIONING_ENABLED:
	default:
		return refuse(errs.InvalidArgument, "versioning %d is unknown", op.Versioning)
	}
	if op.Lock != nil {
		if detail := checkLock(op.Lock); detail != "" {
			return refuse(errs.InvalidArgument, "%s", detail)
		}
		if bk.Versioning != metapb.Versioning_VERSIONING_ENABLED && op.Versioning != metapb.Versioning_VERSIONING_ENABLED {
			return refuse(errs.InvalidState, "object lock needs versioning enabled")
		}
	}
	if err := t.setHistory(bk, op); err != nil {
		return err
	}
	if err := t.setReplication(bk, op); err != nil {
		return err
	}
	tags, err := tagsAfter(bk.Tags, op)
	if err != nil {
		return err
	}
	if op.GetLifecycle().GetConfig().SizeVT() > lifecycleBytesMax {
		return refuse(errs.InvalidArgument, "lifecycle rules have at most %d bytes", lifecycleBytesMax)
	}
	if err := t.checkNotification(op.GetNotification().GetConfig()); err != nil {
		return err
	}
	if op.Tiering != nil {
		if err := setTiering(bk, op.Tiering); err != nil {
			return err
		}
	}
	if op.Setting != nil {
		if err := setSetting(bk, op.Setting); err != nil {
			return err
		}
	}
	if err := setOwnership(bk, op.OwnershipControls, op.Acl); err != nil {
		return err
	}
	t.conf = true
	bk.Tags = tags
	if op.PublicAccessBlock != nil {
		bk.PublicAccessBlock = op.PublicAccessBlock.Block
	}
	if op.Lifecycle != nil {
		if err := t.setLifecycle(bk, op.Lifecycle.Config); err != nil {
			return err
		}
		if bk.Import != nil && t.cmd.Version >= uint32(topology.Format4) {
			bk.Import.OwnLifecycle = true
		}
	}
	if op.Notification != nil {
		if err := t.setNotification(bk, op.Notification.Config); err != nil {
			return err
		}
	}
	if ReachesRanges(op) {
		if op.Versioning != metapb.Versioning_VERSIONING_NEVER {
			bk.Versioning = op.Versioning
		}
		if op.Lock != nil {
			bk.ObjectLock, bk.DefaultLock = true, op.Lock
		}
		bk.Generation++
		if err := t.b.Set(pendingKey(bk.Id), nil, nil); err != nil {
			return err
		}
	}
	return put(t.b, bucketKey(bk.Id), bk)
}

// ReachesRanges reports whether a change of a bucket's configuration has to be written to its ranges.
func ReachesRanges(op *metapb.SetBucketConfigOp) bool {
	return op.Versioning != metapb.Versioning_VERSIONING_NEVER || op.Lock != nil || op.Lifecycle != nil || op.Tiering != nil || op.Notification != nil ||
		op.Replication != nil || op.Home != nil || op.Import != nil || op.History != nil
}

// setLifecycle replaces the bucket's rules; nil: there are none. Ranges do not know the rules, but they know that the
// rules have changed: they reject decisions that are based on others.
func (t *tx) setLifecycle(bk *metapb.SysBucket, cfg *metapb.LifecycleConfig) error {
	if bk.Lifecycle = cfg; cfg == nil {
		return t.b.Delete(lifecycleKey(bk.Id), nil)
	}
	return t.b.Set(lifecycleKey(bk.Id), nil, nil)
}

// Object ownership settings of S3. BucketOwnerEnforced is the empty string.
const (
	bucketOwnerPreferred = "BucketOwnerPreferred"
	objectWriter         = "ObjectWriter"
)

// setOwnership changes the ownership of the bucket's objects, and its ACL; nil: unchanged.
func setOwnership(bk *metapb.SysBucket, controls *metapb.SetOwnershipControls, acl *metapb.SetACL) error {
	if controls != nil {
		bk.NoOwnershipControls, bk.Ownership = controls.Deleted, controls.Ownership
	}
	if acl != nil {
		bk.Acl = acl.Acl
	}
	return checkOwnership(bk.Ownership, bk.Acl)
}

// checkOwnership rejects an ACL where ACLs have no effect: the bucket would open to others once its ownership changes.
func checkOwnership(ownership string, acl *metapb.ACL) error {
	switch {
	case ownership != "" && ownership != bucketOwnerPreferred && ownership != objectWriter:
		return refuse(errs.InvalidArgument, "the object ownership %q is unknown", ownership)
	case acl != nil && ownership == "":
		return refuse(errs.InvalidState, "a bucket whose owner owns all objects has no ACL")
	case len(acl.GetGrants()) > grantsMax:
		return refuse(errs.InvalidArgument, "an ACL has at most %d grants", grantsMax)
	}
	return nil
}

// setSetting stores a setting that neither the system group nor the ranges use, or removes it. Settings are sorted by
// name.
func setSetting(bk *metapb.SysBucket, op *metapb.SetSetting) error {
	at, found := slices.BinarySearchFunc(bk.Settings, op.Name, func(s *metapb.BucketSetting, name string) int { return strings.Compare(s.Name, name) })
	switch {
	case op.Remove:
		if found {
			bk.Settings = slices.Delete(bk.Settings, at, at+1)
		}
		return nil
	case op.Name == "" || len(op.Name) > nameBytesMax || len(op.Value) > settingBytesMax:
		return refuse(errs.InvalidArgument, "a setting has a name of 1 to %d bytes and at most %d bytes", nameBytesMax, settingBytesMax)
	case !found && len(bk.Settings) >= settingsMax:
		return refuse(errs.InvalidArgument, "a bucket has at most %d such settings", settingsMax)
	case !found:
		bk.Settings = slices.Insert(bk.Settings, at, &metapb.BucketSetting{Name: op.Name})
	}
	bk.Settings[at].Value = op.Value
	return nil
}

// setTiering adds, replaces or removes one of the bucket's tiering configurations, which are sorted by ID. Ranges treat
// them like lifecycle rules.
func setTiering(bk *metapb.SysBucket, op *metapb.SetTiering) error {
	id := op.Remove
	if op.Put != nil {
		id = op.Put.Id
	}
	if id == "" || op.Put != nil && op.Remove != "" {
		return refuse(errs.InvalidArgument, "a tiering configuration is put or removed, by its id")
	}
	at, found := slices.BinarySearchFunc(bk.Tiering, id, func(c *metapb.TieringConfig, id string) int { return strings.Compare(c.Id, id) })
	switch {
	case op.Put == nil && !found:
		return refuse(errs.NotFound, "the bucket has no tiering configuration of this id")
	case op.Put == nil:
		bk.Tiering = slices.Delete(bk.Tiering, at, at+1)
		return nil
	case found:
		bk.Tiering[at] = op.Put
	case len(bk.Tiering) >= tieringMax:
		return refuse(errs.EntityTooLarge, "a bucket has at most %d tiering configurations", tieringMax)
	default:
		bk.Tiering = slices.Insert(bk.Tiering, at, op.Put)
	}
	size := 0
	for _, c := range bk.Tiering {
		size += c.SizeVT()
	}
	if size > tieringBytesMax {
		return refuse(errs.EntityTooLarge, "the tiering configurations of a bucket have at most %d bytes", tieringBytesMax)
	}
	return nil
}

// bucketRowsDone ends the pending state after a change of the configuration, unless there was another decision since.
func (t *tx) bucketRowsDone(op *metapb.BucketRowsDoneOp) error {
	bk, err := t.bucket(op.GetBucket())
	if err != nil {
		return err
	}
	t.res.Bucket = bk
	if bk.State != metapb.BucketState_BUCKET_ACTIVE || bk.Generation != op.GetGeneration() {
		return refuse(errs.Conflict, "the bucket is %s at generation %d", bk.State, bk.Generation)
	}
	return t.b.Delete(pendingKey(bk.Id), nil)
}

// Limits of a bucket's configuration. Those with a counterpart in S3 have S3's values.
const (
	lockDaysMax  = 36500
	lockYearsMax = 100
	tagsMax      = 50
	tagBytesMax  = 1024 // of a name or value
	grantsMax    = 100

	lifecycleBytesMax = 2 << 20 // encoded; as large as a command can be, with some space left
	settingsMax       = 32
	settingBytesMax   = 64 << 10
	tieringMax        = 1000
	tieringBytesMax   = 1 << 20 // encoded, of all together
)

func checkLock(l *metapb.BucketLock) string {
	switch {
	case l.Mode == "" && l.Days == 0 && l.Years == 0:
		return ""
	case l.Mode != "GOVERNANCE" && l.Mode != "COMPLIANCE":
		return "the mode of a default retention is GOVERNANCE or COMPLIANCE"
	case (l.Days == 0) == (l.Years == 0):
		return "a default retention has days or years"
	case l.Days > lockDaysMax || l.Years > lockYearsMax:
		return "a default retention has at most 36500 days or 100 years"
	}
	return ""
}

// tagsAfter returns a bucket's tags after a change of its configuration. If single tags change, all tags are sorted by
// name.
func tagsAfter(tags []*metapb.KV, op *metapb.SetBucketConfigOp) ([]*metapb.KV, error) {
	if op.Tags != nil {
		tags = op.Tags.Tags
	}
	if c := op.ChangeTags; c != nil {
		tags = slices.DeleteFunc(slices.Clone(tags), func(t *metapb.KV) bool {
			return slices.Contains(c.Remove, t.Name) || slices.ContainsFunc(c.Put, func(put *metapb.KV) bool { return put.Name == t.Name })
		})
		tags = append(tags, c.Put...)
		slices.SortStableFunc(tags, func(a, b *metapb.KV) int { return strings.Compare(a.Name, b.Name) })
	}
	if detail := checkTags(tags); detail != "" {
		return nil, refuse(errs.InvalidArgument, "%s", detail)
	}
	return tags, nil
}

func checkTags(tags []*metapb.KV) string {
	if len(tags) > tagsMax {
		return "a bucket has at most 50 tags"
	}
	for _, t := range tags {
		if t.GetName() == "" || len(t.Name) > tagBytesMax || len(t.Value) > tagBytesMax {
			return "a tag has a name and at most 1024 bytes of each"
		}
	}
	return ""
}

func (t *tx) removeBucket(op *metapb.RemoveBucketOp) error {
	bk, err := t.bucket(op.GetBucket())
	if err != nil {
		return err
	}
	t.res.Bucket = bk
	if bk.State != metapb.BucketState_BUCKET_DELETING {
		return refuse(errs.Conflict, "the bucket is %s: only one that is being deleted is removed", bk.State)
	}
	t.conf = true
	if err := t.unname(bk); err != nil {
		return err
	}
	if err := t.leaveWaits(bk, op.Waits); err != nil {
		return err
	}
	for _, k := range [][]byte{bucketKey(bk.Id), nameKey(bk.Name), ownerKey(bk.Owner, bk.Name), pendingKey(bk.Id), lifecycleKey(bk.Id)} {
		if err := t.b.Delete(k, nil); err != nil {
			return err
		}
	}
	return nil
}
