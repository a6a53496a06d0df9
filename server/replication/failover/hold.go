package failover

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"cairn/cluster"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/objects"
	"cairn/s3api/replication"
	"cairn/s3api/rows"
	"cairn/server/replication/replicate"
	"cairn/server/status"
	"cairn/storage/errs"
)

// What comes back from the past must not destroy or expose anything before an operator has confirmed it. As for the
// layout of data, a restore begins a hold by itself: the store is then in another era than the row.
//
//	After                        This waits                              And ends by itself
//	a restore or a known loss    outgoing deletes, weaker locks, ACLs    if no rule can delete, and none waits
//	                             in a pair, all requests but the owner's when the primary's settings have arrived
//	the restore of a backup      those requests                          if nobody else has access (oldaccess.go)
//	that, or a recovery          lifecycle, expiry of history and keys   if no setting asks for it (oldexpiry.go)
//	another site has taken over  unsent deletes, weaker locks, ACLs      if there are none
//	                             unsent objects, and those requests      if no unsent setting is replaced (unsent.go)
//	a site was replaced          queued deletes that name no store       if there are none
const holdKey = "history/hold"

// holdRow says what waits. Earlier releases ignore it.
type holdRow struct {
	Era   cluster.Era `json:"era,omitempty"`
	Count uint64      `json:"count,omitempty"` // rises when more is held, so that a confirmation covers only its plan

	// See replicate.Hold for these.
	Restored   bool             `json:"restored,omitempty"`
	ReturnedMS int64            `json:"returned_ms,omitempty"`
	ReplacedMS map[string]int64 `json:"replaced_ms,omitempty"` // by site
	// Unlisted contains, by site, what a confirmation has not released, because its plan could not list it.
	Unlisted map[string]unlistedHold `json:"unlisted,omitempty"`

	Outdated bool `json:"outdated,omitempty"` // the other store of the pair may have later permissions
	// Unsent contains the slots in which this former primary has unsent changes, until it has the new one's settings.
	Unsent  []int    `json:"unsent,omitempty"`
	Dropped []string `json:"dropped,omitempty"` // the first of these changes that the new primary has replaced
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

func (h *holdRow) token() string { return fmt.Sprintf("%d-%d", h.Era, h.Count) }

// editHold calls fn, and stores the hold that it leaves.
func editHold(t *rows.Tx, fn func(*authority) error) error {
	st, err := readAuthority(t)
	if err != nil || !st.supported && !st.recorded && !st.marked {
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
	return replicate.Hold{Restored: h.Restored, RestoredMS: kept.RestoredMS, ReturnedMS: max(h.ReturnedMS, kept.ReturnedMS), ReplacedMS: h.ReplacedMS[at]}, nil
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
	case st.fromBackup:
		return refuse("this store was restored, and its permissions may be outdated: requests wait for 'cairn confirm'")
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
// key, so the calls pass with which it brings its role and its permissions. They do not after the restore of a backup,
// whose keys may have been revoked long ago.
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
	case st.fromBackup:
	case call == sitepb.CallRole && role.UnmarshalVT(message) == nil && st.role.active() && st.role.Peer == role.Store,
		call == sitepb.CallItems && items.UnmarshalVT(message) == nil && st.role.isSecondaryOf(items.Store) && !items.Plan,
		call == sitepb.CallApply && apply.UnmarshalVT(message) == nil && st.role.isSecondaryOf(apply.Store):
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
				all = append(all, b.Name+" to "+destination)
			}
		}
	}
	return all, err
}

// holdReasons returns what waits even if no change is queued. join makes a text of a list.
func (s *Service) holdReasons(ctx context.Context, st *authority, join func([]string) string) (reasons []string, err error) {
	if st.hold.Restored {
		rules, err := s.deletingRules(ctx)
		if err != nil {
			return nil, err
		}
		if len(rules) > 0 {
			reasons = append(reasons, fmt.Sprintf("This store was restored, so deletes and weaker locks wait. Repeat any later changes of the replication rules that can delete: %s.", join(rules)))
		}
	}
	if st.fromBackup {
		reasons = append(reasons, "This store was restored, so only the keys in its configuration work. Before you confirm, revoke again what was revoked after the backup.")
	}
	if st.marked {
		expiry, err := s.describeExpiry(ctx, 1)
		if err != nil {
			return nil, err
		}
		if len(expiry) > 0 {
			reasons = append(reasons, "Lifecycle rules, history and deletions of KMS keys may be outdated after the restore or recovery, and delete nothing yet. Repeat any later changes of them.")
		}
	}
	if st.hasOldPermissions() {
		reasons = append(reasons, fmt.Sprintf("This store was restored, and site %s may have later permissions. If you confirm before it responds, access that was revoked since works again here. If it is lost, first run 'cairn replication failover --force'.", st.role.Site))
		if st.fromBackup {
			reasons = append(reasons, fmt.Sprintf("If site %s uses another key for this store, it waits too. Confirm, or register this store there with its root credentials.", st.role.Site))
		}
	}
	if len(st.hold.Dropped) > 0 {
		reasons = append(reasons, fmt.Sprintf("Site %s took over without the last changes of this store, which may have revoked access. Repeat them at the primary: %s.", st.role.Site, join(st.hold.Dropped)))
	}
	return reasons, nil
}

// PlanHold lists what waits for a confirmation.
func (s *Service) PlanHold(ctx context.Context) (status.HoldPlan, error) {
	plan, _, err := s.planHold(ctx)
	return plan, err
}

func (s *Service) planHold(ctx context.Context) (plan status.HoldPlan, scope holdScope, err error) {
	st, err := s.freshAuthority(ctx)
	if err != nil {
		return plan, scope, err
	}
	h := st.hold
	plan.Reasons, err = s.holdReasons(ctx, st, func(all []string) string { return strings.Join(all, ", ") })
	if err == nil && st.fromBackup {
		var access []string
		access, err = s.describeAccess(ctx, accessShown)
		plan.Reasons = append(plan.Reasons, access...)
	}
	if err == nil && st.marked {
		var expiry []string
		expiry, err = s.describeExpiry(ctx, accessShown)
		plan.Reasons = append(plan.Reasons, expiry...)
	}
	if err == nil && h.holdsChanges() {
		err = s.cfg.Replication().ListHeld(ctx, &plan)
	}
	if err != nil || len(plan.Reasons)+len(plan.Changes) == 0 {
		return plan, scope, err
	}
	if h.Restored || len(plan.Changes) > 0 {
		queues, err := s.cfg.Queues(ctx, "")
		if err != nil {
			return plan, scope, err
		}
		scope = scopeOf(plan.Changes, queues)
		plan.Reasons = append(plan.Reasons, scope.warnings()...)
	}
	plan.Token = fmt.Sprintf("%s-%d-%d", h.token(), len(scope.listed), len(scope.released))
	return plan, scope, nil
}

// ConfirmHold releases what the plan with a token has listed. InvalidState: more is held now.
func (s *Service) ConfirmHold(ctx context.Context, token string) error {
	plan, scope, err := s.planHold(ctx)
	if err != nil {
		return err
	}
	return rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
		return editHold(t, func(st *authority) error {
			h := st.hold
			if token != plan.Token || !strings.HasPrefix(token, h.token()+"-") {
				return refuse("nothing was changed, because the list of what waits has changed: repeat the command")
			}
			h.confirmSites(scope, s.cfg.Meta.NowMS())
			// While all objects wait, the senders have not found the deletes among them for the plan.
			if len(plan.Changes) > 0 && st.whyUnsent() == "" {
				h.ReturnedMS = 0
			}
			h.Count, h.Restored, h.Outdated, h.Dropped = h.Count+1, false, false, nil
			return t.Remove(sysstate.RestoreMarkKey)
		})
	})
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
