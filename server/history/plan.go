package history

import (
	"context"
	"fmt"

	"cairn/proto/metapb"
	"cairn/s3api/lifecycle"
	"cairn/s3api/limit"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/errs"
)

// undoHorizonDays is how far a plan looks ahead for rules that delete the replaced versions.
const undoHorizonDays = 3650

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
	sum := tally{examples: q.Examples}
	expiresMS := int64(never)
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
				s.checkUndo(k)
			}
		}
		if sum.add(keys); progress != nil {
			progress(status.ScanProgress{Keys: sum.Counts.Examined})
		}
	}
	plan := &status.RestorePlan{
		RestoreRequest: s.RestoreRequest, RestoreCounts: sum.Counts, Warnings: s.warnings(),
		Changes: sum.notes(changeNotes), Notes: sum.notes(^changeNotes),
	}
	if expiresMS != never {
		plan.Expires = timeOfMS(expiresMS)
	}
	if plan.Copied > 0 {
		s.checkCopies(ctx, plan)
	}
	return plan, ctx.Err()
}

// checkUndo notes what may keep another restore from bringing back the present version of a key that changes.
func (s *selection) checkUndo(k *keyState) {
	if k.method == moveRows || k.now == k.then || !isObject(k.now) {
		return
	}
	k.notes.addIf(k.now.GetAttributes().GetEncryption().GetMode() == metapb.Encryption_SSE_C, noteUndoCustomerKey)
	if s.bucket.History.GetDays() > 0 || s.rules.Empty() {
		return
	}
	o := lifecycle.Object{
		Key: storage.Key(k.key), Size: k.now.Size, Tags: k.now.GetAttributes().GetTags(), ModifiedMS: k.now.ModifiedMs,
		Kind: lifecycle.Noncurrent, NoncurrentMS: s.nowMS,
		Class: storage.DeepArchive, // so that no transition comes first
	}
	k.notes.addIf(s.rules.Decide(&o, s.nowMS+undoHorizonDays*s.cfg.LifecycleDay.Milliseconds()).What != lifecycle.Nothing, noteUndoExpires)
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
