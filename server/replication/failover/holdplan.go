package failover

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"cairn/s3api/objects/rows"
	"cairn/server/status"
)

// A confirmation releases only what its plan has listed. Settings are released together, so the token of the plan has their
// hash. Queued changes are released one by one, and the hold goes on for all others from before the confirmation.

// holdPlan is a plan with the state from which it was made.
type holdPlan struct {
	status.HoldPlan
	st       *authority
	settings string   // the beginning of Token, which identifies everything except the queued changes
	sites    []string // that have a queue
}

// PlanHold lists what waits for a confirmation.
func (s *Service) PlanHold(ctx context.Context) (status.HoldPlan, error) {
	plan, err := s.planHold(ctx)
	if err != nil {
		return status.HoldPlan{}, err
	}
	s.shownPlan.Store(&plan.HoldPlan)
	return plan.HoldPlan, nil
}

func (s *Service) planHold(ctx context.Context) (plan *holdPlan, err error) {
	plan = &holdPlan{}
	if plan.st, err = s.freshAuthority(ctx); err != nil {
		return nil, err
	}
	if plan.Reasons, err = s.describeSettings(ctx, plan.st); err != nil {
		return nil, err
	}
	plan.settings = fmt.Sprintf("%s-%s-%s-", plan.st.hold.token(), plan.st.generation, hashOfList(plan.Reasons))
	var queues []status.Replication
	if plan.st.hold.holdsChanges() {
		if plan.Changes, err = s.cfg.Replication().ListHeld(ctx); err != nil {
			return nil, err
		}
		if queues, err = s.cfg.Queues(ctx, ""); err != nil {
			return nil, err
		}
	}
	if len(plan.Reasons)+len(plan.Changes) > 0 {
		plan.Token = plan.settings + hashOfList(plan.Changes)
	}
	plan.addQueues(queues) // its warning is nothing that could be confirmed
	return plan, nil
}

func hashOfList[T string | status.HeldChange](list []T) string {
	hash := sha256.New()
	for _, item := range list {
		fmt.Fprintf(hash, "%#v\n", item)
	}
	return fmt.Sprintf("%x", hash.Sum(nil)[:12])
}

// addQueues says which queues have more than the plan lists. Only a sender finds out that a change is held, and it cannot
// while its destination is down.
func (p *holdPlan) addQueues(queues []status.Replication) {
	listed := map[string]uint64{}
	for _, c := range p.Changes {
		listed[queueName(c.Bucket, c.Destination)]++
	}
	var incomplete []string
	for _, q := range queues {
		name, queued := queueName(q.Bucket, q.Destination()), q.Pending+q.Failed
		p.sites = append(p.sites, q.Site)
		if listed[name] > 0 {
			p.Queued += queued
		}
		if p.st.hold.holdsChangesFor(q.Site) && (queued > listed[name] || q.Walking) {
			incomplete = append(incomplete, name)
		}
	}
	if len(incomplete) > 0 {
		p.Reasons = append(p.Reasons, fmt.Sprintf("These queues have changes that are not listed. "+
			"Any deletes among them need another confirmation: %s.", strings.Join(incomplete, ", ")))
	}
}

func queueName(bucket, destination string) string { return bucket + " to " + destination }

// describeSettings returns why settings wait, and then all of them.
func (s *Service) describeSettings(ctx context.Context, st *authority) (lines []string, err error) {
	if st.isolated {
		if lines, err = s.describeIsolation(ctx); err != nil {
			return nil, err
		}
	}
	if st.hold.Restored {
		rules, err := s.deletingRules(ctx)
		if err != nil {
			return nil, err
		}
		if len(rules) > 0 {
			lines = append(lines, fmt.Sprintf("Deletes and weaker locks for other sites wait after the restore or recovery. "+
				"Repeat any later changes of the replication rules that can delete: %s.", strings.Join(rules, ", ")))
		}
	}
	lines = append(lines, st.describePair()...)
	if st.accessWaits {
		access, err := s.describeAccess(ctx, everyEntity)
		if err != nil {
			return nil, err
		}
		lines = append(lines, "This store was restored or recovered, so only the keys in its configuration work. "+
			"Before you confirm, revoke again what was revoked after the backup, or after the last change that was recovered.")
		lines = append(lines, access...)
	}
	if st.expiryWaits {
		offsite, err := s.cfg.Offsite(ctx)
		if err != nil {
			return nil, err
		}
		lines = append(lines, offsite...)
		expiry, err := s.describeExpiry(ctx)
		if err != nil || len(expiry) == 0 {
			return lines, err
		}
		lines = append(lines, "Lifecycle rules, history and deletions of KMS keys may be outdated after the restore or recovery, "+
			"and delete nothing yet. Repeat any later changes of them, and of the tags and legal holds of objects.")
		lines = append(lines, expiry...)
	}
	return lines, nil
}

// describePair returns what waits because the other store of a pair may have different permissions.
func (st *authority) describePair() (lines []string) {
	if st.hasOldPermissions() {
		lines = append(lines, fmt.Sprintf("This store was restored, and site %s may have later permissions. "+
			"If you confirm before it responds, access that was revoked since works again here. "+
			"If it is lost, first run 'cairn replication failover --force'.", st.role.Site))
		if st.accessWaits {
			lines = append(lines, fmt.Sprintf("If site %s uses another key for this store, it waits too. "+
				"Confirm, or register this store there with its root credentials.", st.role.Site))
		}
	}
	if len(st.hold.Dropped) > 0 {
		lines = append(lines, fmt.Sprintf("Site %s took over without the last changes of this store, which may have revoked access. "+
			"Repeat them at the primary: %s.", st.role.Site, strings.Join(st.hold.Dropped, ", ")))
	}
	return lines
}

// summarizeHold returns one sentence about the settings that wait, or none. Whoever may see the status need not be allowed to
// list users or buckets, so it names none.
func (s *Service) summarizeHold(ctx context.Context, st *authority) ([]string, error) {
	var waiting []string
	if st.accessWaits || st.hasOldPermissions() || len(st.hold.Dropped) > 0 {
		waiting = append(waiting, "the requests of users and the public")
	}
	if st.isolated {
		waiting = append(waiting, "all messages to sites and targets")
	}
	if len(st.hold.Dropped) > 0 {
		waiting = append(waiting, "unsent objects")
	}
	if st.expiryWaits {
		if expiry, err := s.describeExpiry(ctx); err != nil {
			return nil, err
		} else if len(expiry) > 0 {
			waiting = append(waiting, "lifecycle rules and other automatic deletions")
		}
		if offsite, err := s.cfg.Offsite(ctx); err != nil {
			return nil, err
		} else if len(offsite) > 0 {
			waiting = append(waiting, "off-site backups and deletes in their buckets")
		}
	}
	if st.hold.Restored {
		if rules, err := s.deletingRules(ctx); err != nil {
			return nil, err
		} else if len(rules) > 0 {
			waiting = append(waiting, "deletes for other sites")
		}
	}
	if len(waiting) == 0 {
		return nil, nil
	}
	return []string{fmt.Sprintf("This store may have outdated settings, so these wait until you run 'cairn confirm': %s.",
		strings.Join(waiting, ", "))}, nil
}

// ConfirmHold releases what the plan with a token has listed. InvalidState: other settings wait now, or that plan is unknown.
func (s *Service) ConfirmHold(ctx context.Context, token string) error {
	plan, err := s.planHold(ctx)
	if err != nil {
		return err
	}
	listed := &plan.HoldPlan
	if shown := s.shownPlan.Load(); shown != nil && shown.Token == token { // the queues of a busy store never stand still
		listed = shown
	}
	changed := refuse("nothing was changed, because the list of what waits has changed: repeat the command")
	if token != listed.Token || !strings.HasPrefix(token, plan.settings) {
		return changed
	}
	var releasedMS int64
	if err := rows.Change(ctx, s.cfg.Meta, operation, func(t *rows.Tx) error {
		if err := editHold(t, func(st *authority) error {
			if st.hold.token() != plan.st.hold.token() {
				return changed
			}
			releasedMS = st.hold.confirm(plan.sites, s.cfg.Meta.NowMS())
			return nil
		}); err != nil {
			return err
		}
		return releaseSettings(t, plan.st.generation)
	}); err != nil {
		return err
	}
	return s.cfg.Replication().Release(ctx, listed.Changes, releasedMS)
}

// confirm ends the holds of the whole store. They go on for the earlier changes in the queues of each site. It returns
// the time for the releases, which is not before any of these holds, even if a clock was ahead.
func (h *holdRow) confirm(sites []string, nowMS int64) (releasedMS int64) {
	releasedMS = nowMS
	if h.Unlisted == nil {
		h.Unlisted = map[string]unlistedHold{}
	}
	for _, at := range slices.Compact(slices.Sorted(slices.Values(sites))) {
		kept := h.Unlisted[at]
		if h.Restored {
			kept.RestoredMS = nowMS
		}
		kept.ReturnedMS = max(kept.ReturnedMS, h.ReturnedMS)
		h.Unlisted[at] = kept
		releasedMS = max(releasedMS, kept.RestoredMS, kept.ReturnedMS, h.ReplacedMS[at])
	}
	h.Count++
	h.Restored, h.ReturnedMS, h.Outdated, h.Dropped = false, 0, false, nil
	return releasedMS
}
