package failover

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/s3api/objects/rows"
	"cairn/server/replication/replicate"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// What comes back from the past must not destroy or expose anything before an operator has confirmed it. As for the
// layout of data, a restore begins a hold by itself: the store is then in another era than the row.
//
//	After                        This waits                              And ends by itself
//	a restore or a recovery      lifecycle, expiry of history and keys   if no setting asks for it (oldexpiry.go)
//	                             all requests but the owner's            if nobody else has access (oldaccess.go)
//	that, or a known loss        outgoing deletes, weaker locks, ACLs    if no rule can delete, and none waits
//	                             in a pair, those requests               when the primary's settings have arrived
//	a restore from a round       all contact with sites and targets      never (newstore.go)
//	another site has taken over  unsent deletes, weaker locks, ACLs      if there are none
//	                             unsent objects, and those requests      if no unsent setting is replaced (unsent.go)
//	a site was replaced          queued deletes that name no store       if there are none
const holdKey = "history/hold"

// holdRow says what waits. Earlier releases ignore it.
type holdRow struct {
	Era   topology.Era `json:"era,omitempty"`
	Count uint64       `json:"count,omitempty"` // rises when more is held, so that a confirmation covers only its plan

	// See replicate.Hold for these.
	Restored   bool             `json:"restored,omitempty"`
	ReturnedMS int64            `json:"returned_ms,omitempty"`
	ReplacedMS map[string]int64 `json:"replaced_ms,omitempty"` // by site
	// Unlisted contains, by site, what goes on after a confirmation for the changes that it has not listed.
	Unlisted map[string]unlistedHold `json:"unlisted,omitempty"`

	Outdated bool `json:"outdated,omitempty"` // the other store of the pair may have later permissions
	// Unsent contains the slots in which this former primary has unsent changes, until it has the new one's settings.
	Unsent  []int    `json:"unsent,omitempty"`
	Dropped []string `json:"dropped,omitempty"` // the first of these changes that the new primary has replaced
}

// unlistedHold is the part of a hold that outlasts a confirmation, until the queues of a site have no earlier change. See
// replicate.Hold for the fields.
type unlistedHold struct {
	RestoredMS int64 `json:"restored_ms,omitempty"`
	ReturnedMS int64 `json:"returned_ms,omitempty"`
}

// readHold reads the hold of a store whose other rows are in st.
func readHold(t *rows.Tx, st *authority) (*holdRow, error) {
	h, err := rows.Get[holdRow](t, holdKey)
	if err != nil {
		return nil, err
	}
	if h == nil {
		h = &holdRow{Era: st.Era}
	}
	if h.Era != st.era {
		h.Era = st.era
		h.wentBack()
	}
	return h, nil
}

func (h *holdRow) wentBack() { h.Count, h.Restored, h.Outdated = h.Count+1, true, true }

func (h *holdRow) returned(nowMS int64) { h.Count, h.ReturnedMS = h.Count+1, nowMS }

// holdsChanges reports whether queued changes may have to wait.
func (h *holdRow) holdsChanges() bool {
	return h.Restored || h.ReturnedMS != 0 || len(h.ReplacedMS)+len(h.Unlisted) > 0
}

// holdsChangesFor is holdsChanges for the queues of one site.
func (h *holdRow) holdsChangesFor(at string) bool {
	_, unlisted := h.Unlisted[at]
	return h.Restored || h.ReturnedMS != 0 || h.ReplacedMS[at] != 0 || unlisted
}

func (h *holdRow) token() string { return fmt.Sprintf("%d-%d", h.Era, h.Count) }

// editHold calls fn, and stores the hold that it leaves.
func editHold(t *rows.Tx, fn func(*authority) error) error {
	st, err := readAuthority(t)
	if err != nil {
		return err
	}
	before, err := readHold(t, st)
	if err != nil {
		return err
	}
	if err := fn(st); err != nil || reflect.DeepEqual(before, st.hold) {
		return err
	}
	return t.Put(holdKey, st.hold)
}

// changeHold is editHold in a transaction of its own, which may call fn more than once.
func (s *Service) changeHold(ctx context.Context, fn func(*holdRow)) error {
	return rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
		return editHold(t, func(st *authority) error { fn(st.hold); return nil })
	})
}

// holdReturned begins the hold of a home that learns of its successor. Many homes that move together share one change.
func (s *Service) holdReturned(ctx context.Context) error {
	return s.changeHold(ctx, func(h *holdRow) {
		if now := s.cfg.Meta.NowMS(); now-h.ReturnedMS > cleanupInterval.Milliseconds()/2 {
			h.returned(now)
		}
	})
}

// Hold implements replicate.Config.Hold.
func (s *Service) Hold(ctx context.Context, at string) (replicate.Hold, error) {
	st, err := s.authority(ctx)
	if err != nil {
		return replicate.Hold{}, err
	}
	h, kept := st.hold, st.hold.Unlisted[at]
	return replicate.Hold{
		Restored: h.Restored, RestoredMS: kept.RestoredMS, ReturnedMS: max(h.ReturnedMS, kept.ReturnedMS), ReplacedMS: h.ReplacedMS[at],
		Count: h.Count,
	}, nil
}

// PrepareSite must precede the registration of a site. replaced means that its name has stood for another store.
func (s *Service) PrepareSite(ctx context.Context, at string, replaced bool) error {
	// Without that row, the restore of a backup from now on would pass for a restart.
	if err := s.changeStaleness(ctx, func(*authority) {}); err != nil || !replaced {
		return err
	}
	return s.changeHold(ctx, func(h *holdRow) {
		if h.ReplacedMS == nil {
			h.ReplacedMS = map[string]int64{}
		}
		h.Count, h.ReplacedMS[at] = h.Count+1, s.cfg.Meta.NowMS()
	})
}

// hasOldPermissions reports whether the other store of the pair may have revoked what this one allows.
func (st *authority) hasOldPermissions() bool {
	return st.hold.Outdated && st.role.active() && (st.role.isSecondaryOf(st.role.Peer) || st.whyClosed() != "")
}

// whyUnsent returns why a former primary neither sends nor serves its objects, or "".
func (st *authority) whyUnsent() string {
	switch {
	case !st.role.isSecondaryOf(st.role.Peer):
	case len(st.hold.Dropped) > 0:
		return "the new primary has replaced permissions that this store had changed: its objects wait for 'cairn confirm'"
	case len(st.hold.Unsent) > 0:
		return "this store was the primary, and its objects wait until it has compared its permissions with those of the new one"
	}
	return ""
}

// MayServe returns InvalidState if this store must not act on its permissions.
func (s *Service) MayServe(ctx context.Context) error {
	switch st, err := s.authority(ctx); {
	case err != nil:
		return err
	case st.accessWaits:
		return refuse("this store was restored or recovered, and its permissions may be outdated: requests wait for 'cairn confirm'")
	case st.hasOldPermissions():
		return refuse("this store was restored, and its permissions may be outdated: requests wait for the other site, or for 'cairn confirm'")
	case st.whyUnsent() != "":
		return refuse("%s", st.whyUnsent())
	}
	return nil
}

// CheckCaller is MayServe for other APIs than S3. AccessDenied: the caller's access may have been revoked.
func (s *Service) CheckCaller(ctx context.Context, caller objects.Account) error {
	if caller.HasConfiguredKey() {
		return nil
	}
	err := s.MayServe(ctx)
	if errs.Is(err, errs.InvalidState) {
		return errs.New(errs.AccessDenied, operation, "", "this store may have outdated users and permissions: "+
			"use the server's root credentials, and see 'cairn confirm'")
	}
	return err
}

// checkSiteCall is MayServe for a call of failover.proto. The other store of a pair may be registered with a stored
// key, so the calls pass with which it brings its role and its permissions. They do not after a restore or recovery,
// because that key may have been revoked.
func (s *Service) checkSiteCall(ctx context.Context, caller objects.Account, call string, message []byte) error {
	if caller.HasConfiguredKey() {
		return nil
	}
	held := s.MayServe(ctx)
	if held == nil {
		return nil
	}
	st, err := s.freshAuthority(ctx)
	if err != nil {
		return err
	}
	var role sitepb.RoleRequest
	var items sitepb.ItemsRequest
	var apply sitepb.ApplyRequest
	switch {
	case st.accessWaits:
	case call == sitepb.CallRole && proto.Unmarshal(message, &role) == nil && st.role.active() && st.role.Peer == role.Store,
		call == sitepb.CallItems && proto.Unmarshal(message, &items) == nil && st.role.isSecondaryOf(items.Store) && !items.Plan,
		call == sitepb.CallApply && proto.Unmarshal(message, &apply) == nil && st.role.isSecondaryOf(apply.Store):
		return nil
	}
	return held
}

// deletingRules returns the destinations whose restored rules can destroy something. At a site of kind s3, every rule
// can, because the sender replaces its locks whatever their dates.
func (s *Service) deletingRules(ctx context.Context) (all []string, err error) {
	d, err := s.cfg.Sites.List(ctx)
	if err != nil {
		return nil, err
	}
	buckets, err := s.bucketsOfAnyAccount(ctx)
	for _, b := range buckets {
		for _, destination := range replication.Destinations(b.Replication) {
			rules := replication.RulesTo(b.Replication, destination)
			if !slices.ContainsFunc(rules, isMirrorRule) && slices.ContainsFunc(rules, func(r *metapb.ReplicationRule) bool {
				return r.GetVersionDeletes() || siteDirectory(d).store(r.Site) == ""
			}) {
				all = append(all, queueName(b.Name, destination))
			}
		}
	}
	return all, err
}

// holdTask ends the holds that have nothing to hold.
type holdTask struct {
	*Service
	token string
	since time.Time // when it first saw the hold with that token
}

func (t *holdTask) step(ctx context.Context) error {
	st, err := t.authority(ctx)
	if err != nil {
		return err
	}
	h := st.hold
	if t.token != h.token() { // the change that has begun the hold gets time to complete
		t.token, t.since = h.token(), t.cfg.Now()
		return nil
	}
	if !h.Outdated && !h.holdsChanges() {
		return nil
	}
	rules, err := t.deletingRules(ctx)
	if err != nil {
		return err
	}
	queues, err := t.cfg.Queues(ctx, "")
	if err != nil {
		return err
	}
	needed := len(rules) > 0 || slices.ContainsFunc(queues, func(q status.Replication) bool { return q.Held })
	queues = slices.DeleteFunc(queues, func(q status.Replication) bool { return q.Drained() || q.CompleteUntil.After(t.since) })
	return rows.Change(ctx, t.cfg.Meta, operation, func(tx *rows.Tx) error {
		// The ranges of a pending bucket may still act on its former rules.
		if pending, err := tx.Reader.PendingBuckets(0, 1); err != nil || len(pending) > 0 {
			return err
		}
		return editHold(tx, func(st *authority) error {
			if h := st.hold; h.token() == t.token {
				h.Restored, h.Outdated = h.Restored && needed, st.hasOldPermissions()
				h.endDrained(queues)
			}
			return nil
		})
	})
}

// endDrained ends the holds of queued changes that concern none of the queues which still have such changes.
func (h *holdRow) endDrained(behind []status.Replication) {
	if len(behind) == 0 {
		h.ReturnedMS = 0
	}
	drained := func(at string) bool {
		return !slices.ContainsFunc(behind, func(q status.Replication) bool { return q.Site == at })
	}
	maps.DeleteFunc(h.ReplacedMS, func(at string, _ int64) bool { return drained(at) })
	maps.DeleteFunc(h.Unlisted, func(at string, _ unlistedHold) bool { return drained(at) })
}
