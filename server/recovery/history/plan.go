package history

import (
	"context"
	"fmt"

	"cairn/s3api/rules/limit"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// Plan returns what a restore would do now. progress may be nil.
func (r *Restorer) Plan(ctx context.Context, q status.RestoreRequest, progress func(status.ScanProgress)) (*status.RestorePlan, error) {
	if q.Examples < 0 {
		return nil, errs.New(errs.InvalidArgument, restoreOp, "", "the number of examples must not be negative")
	}
	s, err := r.selectPast(ctx, q)
	if err != nil {
		return nil, err
	}
	if err := s.prepare(ctx); err != nil {
		return nil, err
	}
	unsent, err := s.unsentWrites(ctx)
	if err != nil {
		return nil, err
	}
	sum, copies := tally{examples: q.Examples}, copyBytes{}
	expiresMS, oldDates := int64(never), int64(0)
	for from, more := "", true; more; more = from != "" {
		var keys []*keyState
		if keys, from, err = s.readKeys(ctx, from, scanRows); err != nil {
			return nil, err
		}
		if err := s.decideAll(ctx, keys); err != nil {
			return nil, err
		}
		for _, k := range keys {
			if k.method != noChange {
				expiresMS = min(expiresMS, k.expiresMS)
			}
			if k.notes&noteOldDate != 0 {
				oldDates++
			}
		}
		copies.add(keys)
		if sum.add(keys); progress != nil {
			progress(status.ScanProgress{Keys: sum.Counts.Examined})
		}
	}
	plan := &status.RestorePlan{
		RestoreRequest: s.RestoreRequest, RestoreCounts: sum.Counts, Warnings: s.warnings(),
		Changes: sum.notes(changeNotes), Notes: sum.notes(^changeNotes),
		Gaps: append(append(s.unseen, unsent...), sum.senderGaps()...), OldDates: oldDates, CheckSeconds: s.checking.Seconds(),
	}
	if err := s.checkSpace(ctx, copies); err != nil {
		plan.Refusal = errs.Message(err)
	}
	if expiresMS != never {
		plan.Expires = timeOfMS(expiresMS)
	}
	if plan.Copied > 0 {
		s.checkCopies(ctx, plan)
	}
	return plan, ctx.Err()
}

// checkCopies adds what the bucket's settings mean for the copies of a plan.
func (s *selection) checkCopies(ctx context.Context, plan *status.RestorePlan) {
	if lock := s.reverter.Bucket.Lock; lock.Mode != "" {
		n, unit := lock.Days, "day"
		if lock.Years > 0 {
			n, unit = lock.Years, "year"
		}
		if n != 1 {
			unit += "s"
		}
		plan.Retention = fmt.Sprintf("%s for %d %s", lock.Mode, n, unit)
	}
	if err := s.reverter.CheckQuota(ctx, limit.Quota{Bytes: plan.CopiedBytes, Objects: plan.Copied}); err != nil && !transient(err) {
		plan.Notes = append(plan.Notes, status.RestoreNote{Kind: "quota", Keys: plan.Copied, Examples: []string{}, Text: fmt.Sprintf(
			"The copies need %s, and do not all fit into the quota of the bucket or its account. Do not delete old versions, "+
				"which the restore may need: check 'cairn limits list', and raise the quota with 'cairn limits set'.", status.Bytes(plan.CopiedBytes))})
	}
}
