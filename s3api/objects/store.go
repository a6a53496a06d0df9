package objects

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/rules/limit"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/syncx"
	"cairn/storage/chunkio/compress"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/chunkio/pins"
	"cairn/storage/codec/checksum"
)

// Config contains the settings of a Store. All fields are required, except those whose comment gives the meaning of
// their zero value.
type Config struct {
	Meta       *metaclient.Client
	Chunks     *compress.Plane
	Crypt      *crypt.Crypt // below Chunks, for encrypted data; nil: nothing can be encrypted
	Keys       Keys         // nil: the only keys are those that clients send (SSE-C)
	Pins       *pins.Registry
	MayRead    func() bool                 // false: this gateway must not start reads: garbage collection would not wait for them; nil: true
	AwaitRead  func(context.Context) error // returns once MayRead is true, or Unavailable if that is not near; required with MayRead
	Logger     *slog.Logger
	Region     string
	CacheBytes int64 // memory for cached buckets and their settings; 0: 128 MiB
	// RestoreTimes returns how long the restore of a version from an archive class takes with a tier; nil: as long as at
	// S3. Day is the length of each day of a restore. Days end at multiples of it since the epoch. Whole milliseconds; 0:
	// 24 h.
	RestoreTimes func(class storage.StorageClass, tier string) time.Duration
	Day          time.Duration
	HistoryDay   time.Duration // the length of a day of history; 0: 24 h
	// RetrieveOffsite passes restores on. It is required if versions have off-site data.
	RetrieveOffsite OffsiteRetriever
	// CheckCapacity returns DriveFull while the store accepts no more data of a class. It is called before a body is read,
	// even one that needs no shards. Nil: there is always room.
	CheckCapacity func(storage.StorageClass) error
	// Blocks stores the public access blocks of accounts; nil: no account has one.
	Blocks Blocks
	// AccountLimits returns the limits of an account, or nil. It must be fast; nil: no account has any.
	AccountLimits func(ctx context.Context, account string) (*limit.Set, error)
	Quotas        Quotas // nil: quotas are not enforced
	// ReadOnly returns why clients cannot create buckets or change those with MirrorSetting, or ""; nil: they can.
	ReadOnly func(context.Context) (string, error)
	// MayWrite returns why clients cannot write to the buckets whose home is this store; nil: they can.
	MayWrite func(context.Context) error
	// MayServe returns why only their owners can use buckets; nil: permissions decide.
	MayServe func(context.Context) error
	// OldStore returns the store from which buckets are imported; nil: none is.
	OldStore func() OldStore
	// ManyAccesses, if not nil, is called when FlushAccesses should run soon. It is called often, and in the path of a
	// read.
	ManyAccesses func()
	// StandardHashes turns off cairn's own assembly for the MD5 and the SHA-256 of bodies.
	StandardHashes bool
	// KeyID returns how sites name a KMS key when they compare versions: see kms.Service.SharedID. nil: they do not.
	KeyID func(ctx context.Context, arn string) (string, error)
}

// Blocks stores what accounts, named by their canonical user IDs, forbid the public in all their buckets. *iam.Service
// implements it.
type Blocks interface {
	// PublicAccessBlock returns the account's block, or nil. It is called whenever a bucket is looked up, and must be
	// fast.
	PublicAccessBlock(ctx context.Context, account string) (*PublicAccessBlock, error)
	// PutPublicAccessBlock replaces the account's block; nil removes it. When it returns, every gateway applies the
	// change.
	PutPublicAccessBlock(ctx context.Context, account string, p *PublicAccessBlock) error
}

// Store implements S3's operations. It has no state that must not be lost: only caches and the registry of reads in
// progress.
type Store struct {
	cfg       Config
	buckets   bucketCache
	decoded   decodedBuckets
	accesses  accesses
	hashes    checksum.Digests
	hashed    atomic.Int64 // see BytesHashed
	retrieved retrieved
	pending   atomic.Pointer[map[pendingBucket]int] // used by FinishBuckets: how often it has found each one
	// lifecycle serializes the creation, deletion and configuration of one bucket on this gateway, so that FinishBuckets
	// does not interfere with an operation in progress.
	lifecycle syncx.KeyedMutex[string]
}

// New returns a Store.
func New(cfg Config) *Store {
	if cfg.Chunks != nil && !cfg.Meta.TakesChunks() {
		panic("objects: without metaclient.Config.Staged, committed chunks would be discarded")
	}
	if cfg.CacheBytes == 0 {
		cfg.CacheBytes = 128 << 20
	}
	if cfg.RestoreTimes == nil {
		cfg.RestoreTimes = RestoreTime
	}
	if cfg.HistoryDay == 0 {
		cfg.HistoryDay = 24 * time.Hour
	}
	if cfg.Day == 0 {
		cfg.Day = 24 * time.Hour
	}
	s := &Store{cfg: cfg, retrieved: newRetrieved()}
	s.buckets.byName.bytesMax, s.decoded.byName.bytesMax = cfg.CacheBytes/4, cfg.CacheBytes/4*3
	s.hashes.Standard = cfg.StandardHashes
	return s
}

// bucketCache caches buckets by name. An entry may be stale. The bucket's row in the range decides, and if the range
// rejects a command, the entry is dropped (design rule 8). Requests begin with an entry only under a lease (see
// remembered).
type bucketCache struct {
	mu     sync.RWMutex
	byName sizedMap[cachedBucket]
}

type cachedBucket struct {
	Bucket
	mark uint64 // metaclient.Client.ConfigMark from before the lookup
}

func (c *bucketCache) get(name string) (b Bucket, mark uint64, ok bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	e, ok := c.byName.get(name)
	return e.Bucket, e.mark, ok
}

// remembered returns a cached bucket if no configuration change was acknowledged since the lookup. Without a lease, this
// node cannot know that. The owner is no exception: the entry may lack a policy, or have a previous default encryption.
func (s *Store) remembered(name string) (b Bucket, ok bool) {
	now, leased := s.cfg.Meta.ConfigMark()
	b, mark, ok := s.buckets.get(name)
	return b, ok && leased && mark == now
}

// put caches the brief form of a complete bucket, unless the cached entry is newer.
func (c *bucketCache) put(b Bucket, mark uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	have, ok := c.byName.get(b.Name)
	newer := have.Generation > b.Generation || have.mark > mark
	if ok && have.ID == b.ID && newer {
		return
	}
	c.byName.put(b.Name, cachedBucket{b.brief(), mark}, b.briefBytes())
}

func (c *bucketCache) drop(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byName.drop(name)
}

// lockBucket waits for the lock of a bucket's name or for ctx.
func (s *Store) lockBucket(ctx context.Context, name string) (unlock func(), err error) {
	unlock, err = s.lifecycle.LockContext(ctx, name)
	return unlock, errs.Wrap(errs.Busy, "bucket", name, err)
}

// withBucket looks up the bucket, checks that the account is allowed to do what it requests there (to the object at
// key, unless key is ""), and calls fn with the brief bucket.
//
// The cached entry may describe a bucket that no longer exists. So if access is denied or a range returns NoSuchBucket,
// withBucket looks up the name again before it returns an error. If another bucket has the name now, it calls fn once
// more.
func (s *Store) withBucket(ctx context.Context, acct Account, name string, key storage.Key, fn func(Bucket) error) error {
	old, cached := s.remembered(name)
	var gone error
	if cached && s.authorize(ctx, acct, &old, key) == nil {
		if gone = fn(old); !errs.Is(gone, errs.NoSuchBucket) {
			return s.maskNotFound(ctx, acct, &old, key, gone)
		}
		s.buckets.drop(name)
	}
	mark, _ := s.cfg.Meta.ConfigMark()
	b, err := s.lookupBucket(ctx, name)
	switch {
	case errs.Is(err, errs.NoSuchBucket):
		s.buckets.drop(name)
		return err
	case err != nil:
		return err
	case gone != nil && b.ID == old.ID:
		return gone // the bucket is being deleted
	}
	s.buckets.put(b, mark)
	b = b.brief()
	if err = s.authorize(ctx, acct, &b, key); err != nil {
		return err
	}
	if err = fn(b); errs.Is(err, errs.NoSuchBucket) {
		s.buckets.drop(name)
	}
	return s.maskNotFound(ctx, acct, &b, key, err)
}

// Authorize returns AccessDenied if the account is not allowed to do what it requests with an object. The object need
// not exist.
func (s *Store) Authorize(ctx context.Context, acct Account, bucket string, key storage.Key) error {
	return s.withBucket(ctx, acct, bucket, key, func(Bucket) error { return nil })
}

// rulesWait is how long a request waits for the settings of its bucket. They are available immediately, unless this
// node is cut off.
const rulesWait = 250 * time.Millisecond

// rulesAt returns the lifecycle rules of a bucket whose range knows the given generation of its configuration. It
// returns nil if there are no rules, or if they cannot be determined now. Responses only mention the rules, so no
// request fails without them. They cost no read, unless the configuration has changed or has left the cache.
func (s *Store) rulesAt(ctx context.Context, b Bucket, generation uint64) *metapb.LifecycleConfig {
	if b.Generation >= generation && !b.hasRules {
		return nil
	}
	if d := s.decoded.last(b.Name); d != nil && d.ID == b.ID && d.Generation >= max(generation, b.Generation) {
		return d.Lifecycle
	}
	now, _ := s.refresh(ctx, b)
	return now.Lifecycle
}

// current returns a bucket from withBucket with the settings that have changed since its request began. A node that
// cannot reach the system group keeps those from the beginning.
func (s *Store) current(ctx context.Context, b Bucket) Bucket {
	mark, leased := s.cfg.Meta.ConfigMark()
	if cached, cachedAt, ok := s.buckets.get(b.Name); leased && ok && cachedAt == mark && cached.Generation <= b.Generation {
		return b
	}
	if now, ok := s.refresh(ctx, b); ok {
		return now.brief()
	}
	return b
}

// refresh looks up the bucket and caches it. ok is false if that is not possible now, or if another bucket has its
// name.
func (s *Store) refresh(ctx context.Context, b Bucket) (now Bucket, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, rulesWait)
	defer cancel()
	mark, _ := s.cfg.Meta.ConfigMark()
	now, err := s.lookupBucket(ctx, b.Name)
	if err != nil || now.ID != b.ID {
		return Bucket{}, false
	}
	s.buckets.put(now, mark)
	return now, true
}

// viewOf reads from the range of a key; see metaclient.Client.Read.
func (s *Store) viewOf(ctx context.Context, b Bucket, key storage.Key, fn func(rangestate.Reader) error) error {
	return s.cfg.Meta.Read(ctx, b.ID, key, fn)
}

// requester returns the caller that events report for a change. Every command contains it, because only the range knows
// whether the change causes events.
func (s *Store) requester(acct Account) *metapb.Requester {
	principal := "AWS:" + acct.ID
	switch {
	case acct.Identity != nil && acct.Identity.Service != "":
		principal = acct.Identity.Service
	case acct.ID == "":
		principal = "ANONYMOUS"
	case !acct.itself(acct.ID):
		principal = "AWS:" + acct.Identity.UserID
	}
	return &metapb.Requester{
		Principal: principal, User: userName(acct), SourceIp: acct.Request.SourceIP, RequestId: acct.Request.ID, HostId: acct.Request.HostID,
	}
}

// userName returns the name by which MinIO's events know a caller: a service account counts as its user.
func userName(acct Account) string {
	id := acct.Identity
	if id == nil {
		return acct.Request.AccessKey
	}
	id = cmp.Or(id.Parent, id)
	return cmp.Or(id.Username, id.Name, acct.Request.AccessKey)
}

// do proposes a command that changes an object for an account; see metaclient.Client.Do.
func (s *Store) do(ctx context.Context, acct Account, b Bucket, key storage.Key, held reservation, cmd *metapb.RangeCommand) (*metapb.RangeResult, error) {
	if cmd.GetPutReplica() == nil && cmd.GetCompleteUpload().GetReplica() == nil {
		if err := s.mayWrite(ctx, &b); err != nil {
			return nil, err
		}
	} else {
		cmd.Mirrored = uint64(acct.mirrored)
	}
	if err := s.checkClearText(ctx, &b, cmd); err != nil {
		return nil, err
	}
	cmd.Requester = s.requester(acct)
	return s.commit(ctx, &acct, &b, key, held, cmd)
}

// conditionsPB returns the conditions in the format of a command; nil if there are none.
func conditionsPB(c Conditions) *metapb.Conditions {
	if len(c.IfMatch) == 0 && len(c.IfNoneMatch) == 0 && c.IfMatchModified.IsZero() && c.IfMatchSize == nil {
		return nil
	}
	pb := &metapb.Conditions{IfMatch: c.IfMatch, IfNoneMatch: c.IfNoneMatch}
	if !c.IfMatchModified.IsZero() {
		pb.IfMatchModifiedMs = c.IfMatchModified.UnixMilli()
	}
	if c.IfMatchSize != nil {
		pb.IfMatchSize, pb.HasMatchSize = *c.IfMatchSize, true
	}
	return pb
}
