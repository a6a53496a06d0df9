package sysstate

import (
	"github.com/cockroachdb/pebble/v2"

	"cairn/proto/metapb"
	"cairn/storage"
)

// Reader is what users of buckets read from the system group: a View if the leader is in this process, and otherwise
// queries to the leader's node. Each call returns the state at a moment that is not before the call. In addition to
// their own errors, all calls may return NotLeader, Unavailable, Busy and Timeout. The caller owns the returned rows. A
// Reader is not safe for concurrent use, and must not be retained.
type Reader interface {
	Store() (*metapb.SysStore, error)
	TimeMS() (int64, error)
	DriveStarts(id storage.DriveID) (uint64, error)
	BucketByName(name string) (*metapb.SysBucket, error)
	BucketByID(id storage.BucketID) (*metapb.SysBucket, error)
	ListBuckets(owner, prefix, after string, max int) (page []*metapb.SysBucket, more bool, err error)
	PendingBuckets(after storage.BucketID, max int) ([]*metapb.SysBucket, error)
	AllBuckets(after storage.BucketID, max int, settings ...string) ([]*metapb.SysBucket, error)
	// LifecycleBuckets may return fewer than max although more follow. Only an empty page is the end.
	LifecycleBuckets(after storage.BucketID, max int) ([]*metapb.SysBucket, error)
	BucketsWithSetting(name string) ([]*metapb.SysBucket, error)
	CountBuckets() (int64, error)
	Targets() ([]*metapb.SysTarget, error)
	Target(name string) (*metapb.SysTarget, error)
	// Identities returns the rows with these keys, at most IdentityKeysMax, with nil for those that do not exist.
	Identities(keys ...string) ([]*metapb.SysIdentity, error)
	// IdentityPage returns up to max rows whose keys begin with prefix and come after after, sorted by key, and whether
	// there are more.
	IdentityPage(prefix, after string, max int) (page []Identity, more bool, err error)
}

// View is the Reader for a local state.
type View struct{ r pebble.Reader }

var _ Reader = View{}

// NewView returns a View.
func NewView(r pebble.Reader) View { return View{r} }

// Store calls Store.
func (v View) Store() (*metapb.SysStore, error) { return Store(v.r) }

// TimeMS calls TimeMS.
func (v View) TimeMS() (int64, error) { return TimeMS(v.r) }

// DriveStarts calls DriveStarts.
func (v View) DriveStarts(id storage.DriveID) (uint64, error) { return DriveStarts(v.r, id) }

// BucketByName calls BucketByName.
func (v View) BucketByName(name string) (*metapb.SysBucket, error) { return BucketByName(v.r, name) }

// BucketByID calls BucketByID.
func (v View) BucketByID(id storage.BucketID) (*metapb.SysBucket, error) { return BucketByID(v.r, id) }

// ListBuckets calls ListBuckets.
func (v View) ListBuckets(owner, prefix, after string, max int) ([]*metapb.SysBucket, bool, error) {
	return ListBuckets(v.r, owner, prefix, after, max)
}

// PendingBuckets calls PendingBuckets.
func (v View) PendingBuckets(after storage.BucketID, max int) ([]*metapb.SysBucket, error) {
	return PendingBuckets(v.r, after, max)
}

// CountBuckets calls CountBuckets.
func (v View) CountBuckets() (int64, error) { return CountBuckets(v.r) }

// Targets calls Targets.
func (v View) Targets() ([]*metapb.SysTarget, error) { return Targets(v.r) }

// Target calls Target.
func (v View) Target(name string) (*metapb.SysTarget, error) { return Target(v.r, name) }

// TargetsPage calls TargetsPage.
func (v View) TargetsPage(after string, max, bytesMax int) ([]*metapb.SysTarget, bool, error) {
	return TargetsPage(v.r, after, max, bytesMax)
}

// AllBuckets calls AllBuckets.
func (v View) AllBuckets(after storage.BucketID, max int, settings ...string) ([]*metapb.SysBucket, error) {
	return AllBuckets(v.r, after, max, settings...)
}

// BucketsWithSetting calls BucketsWithSetting.
func (v View) BucketsWithSetting(name string) ([]*metapb.SysBucket, error) {
	return BucketsWithSetting(v.r, name)
}

// LifecycleBuckets calls LifecycleBuckets.
func (v View) LifecycleBuckets(after storage.BucketID, max int) ([]*metapb.SysBucket, error) {
	return LifecycleBuckets(v.r, after, max)
}

// Identities implements Reader.
func (v View) Identities(keys ...string) ([]*metapb.SysIdentity, error) { return Identities(v.r, keys) }

// IdentityPage implements Reader.
func (v View) IdentityPage(prefix, after string, max int) ([]Identity, bool, error) {
	return IdentityPage(v.r, prefix, after, max, identityPageBytes)
}
