package replicate

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/auth/ruleauth"
	"cairn/s3api/objects"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Destination is a bucket at another site. Its methods may be called concurrently. An error that they return concerns
// the destination as a whole, and the caller repeats the call later.
type Destination interface {
	// Test checks that the bucket exists and that the site's credentials may send what the rules select. Stores other than
	// cairn leave the state's Store and Mark empty.
	Test(ctx context.Context, src *Source, rules []*metapb.ReplicationRule) (*sitepb.BucketState, error)
	// Send brings the present state of the changes' versions to the destination. It sets Err for each change that has
	// failed by itself. The state may be nil.
	Send(ctx context.Context, src *Source, changes []*Change) (*sitepb.BucketState, error)
	// Compare returns the differences between a page of versions and the destination.
	Compare(ctx context.Context, src *Source, page *Page) ([]Difference, error)
}

// Planner is a destination that keeps only the latest state of each key, and can predict the effects of rules.
type Planner interface {
	// Plan calls found, with one of status.Merge*, for each object of the destination that Send would change.
	Plan(ctx context.Context, src *Source, found func(key, effect string)) error
}

// Change is an entry of a queue.
type Change struct {
	*metapb.QueueEntry
	// Quick means that the change is in the pool of small versions, where Send must not wait for a large one: see
	// ErrLarge.
	Quick bool
	Err   error // the result

	seq      uint64 // in the queue
	undelete bool   // see Service.Undelete
}

// ErrLarge is the result of a quick change that depends on the transfer of a large version. The change is sent again
// outside of its pool.
var ErrLarge = errors.New("it waits for a large version of the same key")

// Page contains all rows of a bucket after one position and through another one; nil is the bucket's start or end.
type Page struct {
	After, Through *metapb.VersionPos
	Rows           []*metapb.KeyedRow
	Rules          *metapb.ReplicationConfig // read-only
	// Only contains the rows in which a walk is interested, in their order; nil: all, and what only the destination has.
	Only []*metapb.VersionPos
	// Exact means that clients must see no difference at all, as in a whole store. Versions count even if no rule selects
	// them, and so does what an ordinary destination may choose for itself. Only cairn sites support it.
	Exact bool

	strict bool // a version that only one cairn site has expired is an ordinary difference, and so is one that is Gone
	// otherKeys is a result: the rows whose replicas do not have the same KMS key, by their index.
	otherKeys map[int]keyPair
	kept      uint64 // a result: the number of differences of the kind Kept
	gone      uint64 // the same for Gone
}

// rowAt returns the row at a position, or nil.
func (p *Page) rowAt(at *metapb.VersionPos) *metapb.ObjectRow {
	n, found := slices.BinarySearchFunc(p.Rows, at, func(r *metapb.KeyedRow, at *metapb.VersionPos) int {
		return rangestate.ComparePos(posOf(r), at)
	})
	if !found {
		return nil
	}
	return p.Rows[n].Row
}

// Kept is the kind of a Difference that is intended, and so is only counted: one site keeps what a lifecycle rule has
// expired at the other one, or a destination without versioning keeps a deleted object.
const Kept = "kept"

// Gone is the kind of a Difference that may be intended, and so is only counted: a version has expired here, and a site
// of kind s3 no longer has its copy. Such a site does not tell whether it has expired or lost that.
const Gone = "gone"

// Difference is a version that differs between a bucket and a destination.
type Difference struct {
	Key       []byte
	Seq       uint64 // 0: only the destination has the key, and it has no version numbers
	VersionID string
	Kind      string // one of status.Differs*, Kept or Gone; "": only the numbers of the last changes differ
	Fixable   bool   // sending the version may remove the difference
	// Permanent means that the row is a delete marker that would destroy the destination's only version of the key.
	Permanent bool

	changes []byte // see sitepb.Digest
	older   bool   // the version is missing because it is from before a rule for new objects
}

// Source is the local bucket of a queue.
type Source struct {
	Bucket      storage.BucketID
	Name        string
	Destination string // see replication.Destination
	Store       string // ID of this store
	Home        *metapb.BucketHome
	ObjectLock  bool

	row     *metapb.SysBucket
	planned *metapb.ReplicationConfig // replaces the stored rules in Rules; may be nil
	mark    string                    // of the destination as its sender has last heard it; may be ""
	hold    Hold                      // of its sender
	standby bool                      // the destination shares the home, so one site expires objects for both
	keys    *keyLocks
	objects *objects.Store
	access  ruleauth.Checker
	meta    *metaclient.Client
}

func (s *Service) source(b *metapb.SysBucket, destination string) *Source {
	return &Source{
		Bucket: storage.BucketID(b.Id), Name: b.Name, Destination: destination, Store: s.cfg.Meta.StoreID(), Home: b.Home, ObjectLock: b.ObjectLock,
		row: b, keys: &s.keys, objects: s.cfg.Objects, access: s.cfg.Access, meta: s.cfg.Meta,
	}
}

// Version is a version that is being sent. The caller must close it.
type Version struct {
	*objects.Outgoing
	Rule *metapb.ReplicationRule
}

// errSuspended keeps a change in its queue until its rule is enabled again, or removed.
var errSuspended = errors.New("its replication rule is disabled: enable or remove the rule")

// Open returns the version of a key with this number or its tombstone, or the key's newest version for objects.Newest.
// It returns nil if there is none, or if no rule selects it any longer: then there is nothing to send.
func (s *Source) Open(ctx context.Context, key []byte, seq uint64) (*Version, error) {
	o, err := s.objects.OpenOutgoing(ctx, s.Bucket, s.Name, storage.Key(key), storage.Seq(seq))
	if errs.Is(err, errs.NotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	rule := s.SendingRule(o.Rules, key, o.Row)
	if rule == nil && !s.standby && replication.IsExpiry(o.Row) { // it stays here, even if a disabled rule is enabled again
		o.Close()
		return nil, nil
	}
	if o.Row.RemovedMs != 0 { // the entry may be that of an earlier change of the version
		if sends, err := s.SendsDelete(ctx, key, o.Row); !sends {
			o.Close()
			return nil, err
		}
	}
	if rule != nil {
		if err := s.access.MaySend(ctx, s.Name, rule, &metapb.KeyedRow{Key: key, Row: o.Row}); err != nil {
			o.Close()
			return nil, err
		}
		return &Version{o, rule}, nil
	}
	o.Close()
	if replication.Suspended(o.Rules, s.Destination, key, o.Row) {
		return nil, errSuspended
	}
	return nil, nil
}

// SendsDelete reports whether the destination may get a tombstone: see rangestate.SendsDelete.
func (s *Source) SendsDelete(ctx context.Context, key []byte, tomb *metapb.ObjectRow) (bool, error) {
	var q *metapb.QueueRow
	err := s.meta.Read(ctx, s.Bucket, storage.Key(key), func(v rangestate.Reader) error {
		page, err := v.Entries(&metapb.EntriesQuery{Bucket: uint64(s.Bucket), Destination: s.Destination})
		if q = proto.CloneOf(page.GetQueue()); q != nil && s.mark != "" { // the queue learns of another store later
			q.Mark = s.mark
		}
		if err != nil || q != nil && rangestate.SendsDelete(s.Destination, q, tomb) {
			return err
		}
		// Before a delete is dropped, a read of the key proves that this is still its range.
		_, err = v.Versions(&metapb.VersionsQuery{Bucket: uint64(s.Bucket), After: rangestate.Before(key), Limit: 1})
		return err
	})
	return err == nil && q != nil && rangestate.SendsDelete(s.Destination, q, tomb), err
}

// Rows returns up to limit rows of the bucket, as metaclient.Client.Versions does.
func (s *Source) Rows(ctx context.Context, after, through *metapb.VersionPos, limit int) (rows []*metapb.KeyedRow, more bool, err error) {
	return s.meta.Versions(ctx, s.Bucket, after, through, limit)
}

// RuleFor returns the rule that sends a row of a page, or nil.
func (s *Source) RuleFor(page *Page, r *metapb.KeyedRow) *metapb.ReplicationRule {
	return s.SendingRule(page.Rules, r.Key, r.Row)
}

// SendingRule returns the rule that sends a row, or nil.
func (s *Source) SendingRule(rules *metapb.ReplicationConfig, key []byte, row *metapb.ObjectRow) *metapb.ReplicationRule {
	return replication.SendingRule(rules, s.Destination, s.standby, key, row)
}

// sharesHome reports whether a destination in this state has the bucket's home too. During a failover, each of the two
// stores can take itself or the other one for the home. state may be nil.
func (s *Source) sharesHome(state *sitepb.BucketState) bool {
	mine, theirs := s.Home.GetStore(), state.GetHome().GetStore()
	if mine == "" || theirs == "" {
		return false
	}
	pair := []string{s.Store, state.Store}
	return mine == theirs || (slices.Contains(pair, mine) && slices.Contains(pair, theirs))
}

// WasSent reports whether a version has reached the destination at some time. It misses the entry of a version that a
// walk has queued again, so a sender must also look at its own changes.
func (s *Source) WasSent(ctx context.Context, key []byte, rule *metapb.ReplicationRule, row *metapb.ObjectRow) (bool, error) {
	q, waits, err := s.findEntry(ctx, key, row)
	return err == nil && q != nil && !waits && rangestate.WasSent(q, rule, row), err
}

// findEntry returns the queue of a key, or nil, and whether it has an entry under the last change of a version.
func (s *Source) findEntry(ctx context.Context, key []byte, row *metapb.ObjectRow) (q *metapb.QueueRow, found bool, err error) {
	change := row.GetSync().GetChange()
	err = s.meta.Read(ctx, s.Bucket, storage.Key(key), func(v rangestate.Reader) error {
		for _, failed := range []bool{false, true} { // entries move in this order
			page, err := v.Entries(&metapb.EntriesQuery{
				Bucket: uint64(s.Bucket), Destination: s.Destination, Failed: failed, After: max(change, 1) - 1, Limit: 1,
			})
			q, found = page.GetQueue(), slices.Contains(page.GetSeqs(), change)
			if err != nil || found {
				return err
			}
		}
		return nil
	})
	return q, found, err
}

// VersionID returns the ID by which clients know a version.
func VersionID(seq, nonce uint64, null bool) string {
	if null {
		return storage.VersionID{}.String()
	}
	return storage.VersionID{Seq: storage.Seq(seq), Nonce: nonce}.String()
}

func posOf(r *metapb.KeyedRow) *metapb.VersionPos {
	return &metapb.VersionPos{Key: r.Key, Seq: r.Row.Seq}
}
