package objects

import (
	"context"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/rules/limit"
	"cairn/s3api/wire/s3err"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// Quotas enforces the quotas of buckets and accounts: *quota.Enforcer.
type Quotas interface {
	// Reserve returns an error if a write does not fit. Otherwise, it keeps the space from later writes of this node until
	// release is called, which may be repeated. The write still needs Admit, because other nodes may have used the space.
	Reserve(ctx context.Context, w QuotaWrite) (release func(), err error)
	// Admit returns an error if a write does not fit. Otherwise, it reserves the space while it calls commit, and returns
	// its error. Without commit, it only checks.
	Admit(ctx context.Context, w QuotaWrite, commit func() error) error
}

// QuotaWrite is a write to which a quota applies.
type QuotaWrite struct {
	Bucket                    storage.BucketID
	Owner                     string
	BucketQuota, AccountQuota limit.Quota
	Adds                      limit.Quota
	Reserved                  bool // it has passed Reserve
	Overdraft                 bool // it may exceed the quotas a little, so that full ones do not stop it
	// Replaces reads how much the write would free at present.
	Replaces func() (limit.Quota, error)
}

// WithoutQuota returns the account for the audit trail. Clients must not be able to stop it by filling a quota.
func (a Account) WithoutQuota() Account {
	a.noQuota = true
	return a
}

// growth is what a write adds to a bucket: a version, markers, an upload or a part. The zero value needs no quota.
type growth struct {
	adds    limit.Quota
	upload  storage.Seq // of a part
	part    int
	replica *metapb.ObjectRow // of a version from another site
	beside  bool              // it replaces nothing
}

func newVersion(size int64) growth { return growth{adds: limit.Quota{Bytes: size, Objects: 1}} }

func newReplica(row *metapb.ObjectRow, size int64) growth {
	return growth{adds: newVersion(size).adds, replica: row}
}

func newPart(upload storage.Seq, number int, size int64) growth {
	return growth{adds: limit.Quota{Bytes: size, Parts: 1}, upload: upload, part: number}
}

func (to *target) growth(size int64) growth {
	if to.part != 0 {
		return newPart(to.upload, to.part, size)
	}
	return newReplica(to.replica, size)
}

// reservation releases the share of the quotas that a body holds until its commit. It is nil if no quota applies.
type reservation func()

func (r reservation) release() {
	if r != nil {
		r()
	}
}

// growthOf returns the most that a command adds.
func growthOf(cmd *metapb.RangeCommand) (g growth) {
	switch op := cmd.Op.(type) {
	case *metapb.RangeCommand_PutObject:
		g = newVersion(int64(op.PutObject.Row.Size))
	case *metapb.RangeCommand_PutPart:
		g = newPart(storage.Seq(op.PutPart.UploadSeq), int(op.PutPart.Row.Number), int64(op.PutPart.Row.Size))
	case *metapb.RangeCommand_PutReplica:
		if row := op.PutReplica.Row; len(row.WriteId) > 0 || row.DeleteMarker && row.RemovedMs == 0 {
			g = newReplica(row, int64(row.Size))
		}
	case *metapb.RangeCommand_CreateUpload: // it counts as its object, so its completion adds nothing
		g = growth{adds: limit.Quota{Objects: 1}, beside: true}
	}
	return g
}

// commit proposes a command within the quotas. All commands with which clients add data go through it.
func (s *Store) commit(ctx context.Context, acct *Account, b *Bucket, key storage.Key, held reservation,
	cmd *metapb.RangeCommand) (*metapb.RangeResult, error) {
	w, limited := s.quotaWrite(ctx, acct, b, key, growthOf(cmd))
	if !limited {
		return s.cfg.Meta.Do(ctx, b.ID, key, cmd)
	}
	var res *metapb.RangeResult
	id := b.ID
	w.Reserved = held != nil
	err := s.cfg.Quotas.Admit(ctx, w, func() (err error) {
		held.release() // Admit holds the space now
		// A client that disconnects must not make the outcome unknown, because the space would stay reserved.
		res, err = s.cfg.Meta.Do(context.WithoutCancel(ctx), id, key, cmd)
		return err
	})
	return res, err
}

// reserveQuota takes the share of a body before its first byte is stored.
func (s *Store) reserveQuota(ctx context.Context, acct *Account, b *Bucket, key storage.Key, g growth) (reservation, error) {
	if w, limited := s.quotaWrite(ctx, acct, b, key, g); limited {
		return s.cfg.Quotas.Reserve(ctx, w)
	}
	return nil, nil
}

// CheckQuota returns an error if copies of this total size do not fit beside all present versions.
func (r *Reverter) CheckQuota(ctx context.Context, adds limit.Quota) error {
	w, limited := r.s.quotaWrite(ctx, &Account{ID: r.Bucket.Owner}, &r.Bucket, "", growth{adds: adds, beside: true})
	if !limited {
		return nil
	}
	return r.s.cfg.Quotas.Admit(ctx, w, nil)
}

// quotaWrite reports whether a quota applies to a write. None applies to the store itself: a secondary store and an
// import must take everything that another store has acknowledged.
func (s *Store) quotaWrite(ctx context.Context, acct *Account, b *Bucket, key storage.Key, g growth) (w QuotaWrite, limited bool) {
	if s.cfg.Quotas == nil || acct.internal || acct.noQuota || g == (growth{}) {
		return w, false
	}
	id := b.ID
	w = QuotaWrite{Bucket: id, Owner: b.Owner, Adds: g.adds, Overdraft: acct.overdraft || g.replica.GetDeleteMarker()}
	w.BucketQuota, w.AccountQuota = limit.Quotas(s.currentLimits(ctx, b))
	if limited = w.BucketQuota != (limit.Quota{}) || w.AccountQuota != (limit.Quota{}); limited {
		w.Replaces = func() (limit.Quota, error) { return s.replacedBy(ctx, id, key, g) }
	}
	return w, limited
}

// currentLimits returns the limits of a bucket and of its account, which may have changed during a long upload. A node
// that is cut off from the system group uses those that it knows.
func (s *Store) currentLimits(ctx context.Context, b *Bucket) (bucket, account *limit.Set) {
	if mark, leased := s.cfg.Meta.ConfigMark(); leased {
		now, cachedAt, ok := s.buckets.get(b.Name)
		if !ok || cachedAt != mark {
			now, ok = s.refresh(ctx, *b)
		}
		if ok && now.ID == b.ID {
			return now.Limits, now.AccountLimits
		}
	}
	return b.Limits, b.AccountLimits
}

// replacedBy returns the size of the version or part whose place a write would take.
func (s *Store) replacedBy(ctx context.Context, id storage.BucketID, key storage.Key, g growth) (old limit.Quota, err error) {
	if g.beside {
		return old, nil
	}
	if g.replica.GetDeleteMarker() {
		if exists, err := s.objectExists(ctx, id, key); exists || err != nil {
			return g.adds, err // as in commitDeletes
		}
	}
	err = s.cfg.Meta.Read(ctx, id, key, func(r rangestate.Reader) error {
		old = limit.Quota{}
		if g.part != 0 {
			part, err := r.Part(id, key, g.upload, g.part)
			old = limit.Quota{Bytes: int64(part.GetSize()), Parts: 1}
			return err
		}
		b, err := r.Bucket(id)
		if err != nil {
			return err
		}
		var version storage.VersionID // the null version
		if g.replica != nil {
			version = rangestate.IDOf(g.replica) // it may have been sent before
		} else if b.Versioning == metapb.Versioning_VERSIONING_ENABLED {
			return nil
		}
		row, err := r.Object(id, key, &version)
		old = newVersion(int64(row.GetSize())).adds
		if b.History.GetDays() > 0 && row.GetSeq() != g.replica.GetSeq() {
			old = limit.Quota{} // history keeps it
		}
		return err
	})
	switch errs.KindOf(err) {
	case errs.IsDeleteMarker:
		return old, nil
	case errs.NoSuchKey, errs.NoSuchVersion, errs.NotFound:
		return limit.Quota{}, nil
	}
	return old, err
}

// reserveBucket returns TooManyBuckets if an account may not have another bucket. Until release, this node creates no
// other bucket for an account with such a limit.
func (s *Store) reserveBucket(ctx context.Context, acct *Account, name string) (release func(), err error) {
	limits, err := s.accountLimits(ctx, acct.ID)
	if err != nil || acct.internal || limits == nil || limits.Buckets == 0 {
		return func() {}, err
	}
	if release, err = s.lockBucket(ctx, "/"+acct.ID); err != nil { // no bucket has this name
		return nil, err
	}
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) error {
		if _, err := r.BucketByName(name); !errs.Is(err, errs.NoSuchBucket) {
			return err // clients that create a bucket before each use must learn that it exists
		}
		pending, err := r.PendingBuckets(0, pendingPage) // interrupted creations will be completed
		if err != nil {
			return err
		}
		owned, err := OwnedBuckets(r, acct.ID)
		for _, b := range pending {
			if b.Owner == acct.ID && b.State == metapb.BucketState_BUCKET_CREATING {
				owned = append(owned, storage.BucketID(b.Id))
			}
		}
		if err == nil && int64(len(owned)) >= limits.Buckets {
			return s3err.Exceeded(s3err.TooManyBuckets, limits.Buckets, "buckets for this account")
		}
		return err
	})
	if err != nil {
		release()
	}
	return release, err
}

// OwnedBuckets returns the IDs of an account's buckets.
func OwnedBuckets(r sysstate.Reader, owner string) (ids []storage.BucketID, err error) {
	for after, more := "", true; more && err == nil; {
		var page []*metapb.SysBucket
		page, more, err = r.ListBuckets(owner, "", after, 1000)
		for _, b := range page {
			ids, after = append(ids, storage.BucketID(b.Id)), b.Name
		}
	}
	return ids, err
}
