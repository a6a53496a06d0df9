package failover

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
	"cairn/server/replication/site"
	"cairn/storage"
	"cairn/storage/base/errs"
)

const homesPrefix = "homes/"

func homeKey(bucket uint64) string { return homesPrefix + strconv.FormatUint(bucket, 10) }

// homeRow is what a store knows about a bucket's home in addition to the bucket's own row.
type homeRow struct {
	// The closed home with the number Closed has the successor Number and Store. Only one is ever recorded.
	Closed uint64 `json:"closed,omitempty"`
	Number uint64 `json:"number,omitempty"`
	Store  string `json:"store,omitempty"`
	// All writes that the store From has acknowledged before Until, by its clock, have arrived here.
	From  string    `json:"from,omitempty"`
	Until time.Time `json:"until,omitzero"`
	// Outside contains the destinations that did not share the home at their last response, and so cannot take it over.
	Outside []string `json:"outside,omitempty"`
}

// peer is a bucket of another cairn store to which a bucket replicates.
type peer struct{ site, store, bucket string }

func (p peer) destination() string { return p.site + "/" + p.bucket }

type siteDirectory []site.Site

// peers returns the peers of a bucket, including those of disabled rules.
func (d siteDirectory) peers(b *metapb.SysBucket) (all []peer) {
	for _, destination := range replication.Destinations(b.Replication) {
		name, bucket := replication.Split(destination)
		if store := d.store(name); store != "" {
			all = append(all, peer{name, store, bucket})
		}
	}
	return all
}

// store returns the ID of a site's store, or "" if it is not a cairn site.
func (d siteDirectory) store(name string) string {
	if i := slices.IndexFunc(d, func(s site.Site) bool { return s.Name == name && s.Kind == site.Cairn }); i >= 0 {
		return d[i].Store
	}
	return ""
}

// name returns the name of a store's site, or "" if it is not registered.
func (d siteDirectory) name(store string) string {
	if i := slices.IndexFunc(d, func(s site.Site) bool { return s.Store == store && store != "" }); i >= 0 {
		return d[i].Name
	}
	return ""
}

// displayName returns the name of a store's site, or its ID if it is not registered.
func (d siteDirectory) displayName(store string) string { return cmp.Or(d.name(store), store) }

// isMoving reports whether a move of the bucket's home has begun on this store.
func (s *Service) isMoving(b *metapb.SysBucket) bool {
	return b.Home.GetClosed() && b.Home.Store == s.self()
}

// putHome stores a home and applies it to all ranges, unless the bucket has a higher one.
func (s *Service) putHome(ctx context.Context, b *metapb.SysBucket, home *metapb.BucketHome) error {
	err := s.cfg.Objects.PutBucketHome(ctx, objects.Internal(b.Owner), b.Name, home)
	if errs.Is(err, errs.Conflict) {
		return nil
	}
	return err
}

// homeAt returns a home with its local fields.
func (s *Service) homeAt(d siteDirectory, number uint64, store string) *metapb.BucketHome {
	if store == "" || store == s.self() {
		return &metapb.BucketHome{Number: number, Store: store}
	}
	return &metapb.BucketHome{Number: number, Store: store, Closed: true, Name: d.displayName(store)}
}

// raiseHome replaces the home in b with a higher one, and returns the bucket as it is then. If a move has begun, its
// first successor is stored before. So a move cannot complete after it was cancelled, or the other way around.
func (s *Service) raiseHome(ctx context.Context, d siteDirectory, b *metapb.SysBucket, number uint64, store string, forced bool) (*metapb.SysBucket, error) {
	return s.raiseHomeTo(ctx, d, b, s.homeAt(d, number, store), forced)
}

func (s *Service) raiseHomeTo(ctx context.Context, d siteDirectory, b *metapb.SysBucket, home *metapb.BucketHome, forced bool) (*metapb.SysBucket, error) {
	if s.isMoving(b) {
		first, err := s.recordSuccessor(ctx, d, b, home)
		if err != nil {
			return nil, err
		}
		if !forced || sysstate.CompareHomes(first, home) > 0 {
			home = first
		}
	}
	if err := s.putHome(ctx, b, home); err != nil {
		return nil, err
	}
	return s.ensureHomeApplied(ctx, d, b.Name)
}

// recordSuccessor records the successor of the closed home in b, unless it has one, and returns the recorded one.
func (s *Service) recordSuccessor(ctx context.Context, d siteDirectory, b *metapb.SysBucket, want *metapb.BucketHome) (first *metapb.BucketHome, err error) {
	err = rows.Change(ctx, rows.Quiet(s.cfg.Meta), operation, func(t *rows.Tx) error {
		row, err := rows.GetOrNew[homeRow](t, homeKey(b.Id))
		if err != nil {
			return err
		}
		if row.Closed >= b.Home.Number {
			first = s.homeAt(d, row.Number, row.Store)
			return nil
		}
		first, row.Closed, row.Number, row.Store = want, b.Home.Number, want.Number, want.Store
		return t.Put(homeKey(b.Id), row)
	})
	return first, err
}

// ensureHomeApplied returns a bucket whose home is in force in all its ranges. It completes a change that was
// interrupted.
func (s *Service) ensureHomeApplied(ctx context.Context, d siteDirectory, name string) (*metapb.SysBucket, error) {
	for {
		var b *metapb.SysBucket
		var again *metapb.BucketHome
		err := s.cfg.Meta.System(ctx, func(r sysstate.Reader) (err error) {
			again = nil
			if b, err = r.BucketByName(name); err != nil || b.Home == nil {
				return err
			}
			pending, err := r.PendingBuckets(storage.BucketID(b.Id-1), 1)
			if len(pending) > 0 && pending[0].Id == b.Id {
				again = b.Home
			}
			if err != nil || !s.isMoving(b) {
				return err
			}
			row, err := rows.GetOrNew[homeRow](rows.New(r, operation), homeKey(b.Id))
			if err == nil && row.Closed == b.Home.Number {
				again = s.homeAt(d, row.Number, row.Store)
			}
			return err
		})
		if err != nil || again == nil {
			return b, err
		}
		if err := s.putHome(ctx, b, again); err != nil {
			return nil, err
		}
		if sysstate.CompareHomes(again, b.Home) == 0 {
			return b, nil
		}
	}
}

// adoptHome replaces a bucket's home with that of another site if that is higher, and returns the settled bucket.
func (s *Service) adoptHome(ctx context.Context, d siteDirectory, name string, theirs *metapb.BucketHome) (*metapb.SysBucket, error) {
	b, err := s.ensureHomeApplied(ctx, d, name)
	if err != nil || sysstate.CompareHomes(theirs, b.Home) <= 0 {
		return b, err
	}
	if theirs.Number > numberMax || len(theirs.Store) > idBytesMax || printable(theirs.Store) != theirs.Store {
		return nil, malformedError()
	}
	if b.Home.GetStore() == s.self() && theirs.Store != s.self() {
		s.cfg.Logger.Warn("another site has taken over as the bucket's home", "bucket", name, "site", d.displayName(theirs.Store))
		if err := s.holdReturned(ctx); err != nil {
			return nil, err
		}
	}
	home := s.homeAt(d, theirs.Number, theirs.Store)
	if home.SinceMs, err = s.takenOverMS(ctx, b, theirs); err != nil {
		return nil, err
	}
	return s.raiseHomeTo(ctx, d, b, home, true)
}

// replicatedUntil returns the time before which all writes of a bucket's home have arrived here, or the zero time.
func (s *Service) replicatedUntil(ctx context.Context, b *metapb.SysBucket) (until time.Time, err error) {
	err = s.cfg.Meta.System(ctx, func(r sysstate.Reader) error {
		row, err := rows.GetOrNew[homeRow](rows.New(r, operation), homeKey(b.Id))
		if err == nil && row.From == b.Home.GetStore() {
			until = row.Until
		}
		return err
	})
	return until, err
}
