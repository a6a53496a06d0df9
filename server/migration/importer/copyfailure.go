package importer

import (
	"context"
	"net/http"
	"time"

	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/s3api/objects"
)

// Providers bill every request, so the row of a version records its last failure. That survives restarts and changes of
// the leader. The pause begins with waitMin, and grows by pauseFactor after each attempt.
const (
	failurePauseMax = 12 * time.Hour // a restored copy of an archived object exists for at least a day
	pauseFactor     = 4
)

func isArchived(err error) bool { return client.HasCode(err, "InvalidObjectState") }

// pauseAfter returns how long a version waits for its next attempt.
func pauseAfter(f *metapb.CopyFailure) time.Duration {
	if f.Refused {
		return failurePauseMax
	}
	pause := waitMin
	for n := uint32(1); n < f.Count && pause < failurePauseMax; n++ {
		pause *= pauseFactor
	}
	return min(pause, failurePauseMax)
}

// isDue reports whether a version gets an attempt now. f is its last failure, or nil.
func (w *jobRunner) isDue(f *metapb.CopyFailure) bool {
	switch {
	case f == nil, f.AtMs <= w.job.RetryMS:
		return true
	case w.job.Phase == Finishing && !f.Refused: // the operator waits, and the rounds are limited
		return true
	}
	return w.cfg.Meta.NowMS() >= f.AtMs+pauseAfter(f).Milliseconds()
}

// recordFailure returns the failure of an attempt, and stores it in the version's row.
func (w *jobRunner) recordFailure(ctx context.Context, b *objects.Bucket, v *metapb.KeyedRow, err error) *metapb.CopyFailure {
	f := &metapb.CopyFailure{
		AtMs:    w.cfg.Meta.NowMS(),
		Count:   v.Row.Origin.Failure.GetCount() + 1,
		Refused: !isTemporary(err) && client.HasStatus(err, http.StatusBadRequest, http.StatusForbidden),
		Kind:    ProblemUnreadable,
	}
	switch {
	case needsKey(err):
		f.Kind, f.Why = ProblemCustomerKey, whyCustomerKey
	case isArchived(err):
		f.Why = whyArchived
	case isSourceError(err) && client.AsError(err) == nil:
		f.Why = clip(ofOldStore(err))
	default:
		f.Why = clip(explain(err))
	}
	_ = w.amend(ctx, b, string(v.Key), v.Row, &metapb.AmendImportOp{Failure: f}) // otherwise, the next round tries it again
	return f
}
